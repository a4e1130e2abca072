import ToolSupport
import TopVerb

@main
enum Main {
    static func main() async { await topVerb.main() }
}
