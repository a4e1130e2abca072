import DelayedVerb
import ToolSupport

@main
enum Main {
    static func main() async { await delayedVerb.main() }
}
