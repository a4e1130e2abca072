import DeadLettersVerb
import ToolSupport

@main
enum Main {
    static func main() async { await deadLettersVerb.main() }
}
