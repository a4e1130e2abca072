import ArgumentParser
import KafkaClient
import ToolSupport

struct ReplaceBroker: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "replace-broker",
        abstract: "Lets a new machine take the number of a broker that is gone for good.",
        usage: "martlet cluster replace-broker <id> [<option> ...]",
        discussion: """
            A broker that comes back to its address takes its number by itself, with its data or \
            without. Elsewhere, and with an empty data directory, it needs this command, so that \
            nobody inherits a number by mistake. Run it, then start brokerd on the new machine \
            within ten minutes: its copies are filled from the others. Until then, martlet cluster \
            status names the broker as one that may be replaced. The command waits for the new \
            broker, so start that from another terminal, or use --no-wait. It is refused while \
            the old broker is known to run.
            """
    )

    @Argument(help: "The broker's number.")
    var id: Int32

    @Flag(inversion: .prefixedNo, help: "Wait until the new one is there.")
    var wait = true

    @OptionGroup var cluster: ClusterOptions

    func validate() throws {
        guard id >= 0 else { throw ValidationError("a broker's number is 0 or more") }
    }

    func perform() async throws {
        try await cluster.withClient("martlet-cluster") { client in
            // Afterwards its address is forgotten, and a recovery could not find out that it runs.
            try await client.requireNoSignOfLife(of: [id])
            try await client.releaseBroker(id)
            print("broker \(id) may be started elsewhere now, with an empty data directory")
            guard wait else { return }
            for _ in 0..<Self.looksMax {
                let brokers = try await client.describe(topics: []).brokers
                if let new = brokers.first(where: { $0.id == id }) {
                    return print("broker \(id) is at \(new.address) from now on")
                }
                try await Task.sleep(for: .milliseconds(500))
            }
            throw ToolFailure(
                .refused,
                "no broker \(id) has come within ten minutes",
                advice: """
                    martlet cluster status says whether its number is still free. If not, run this \
                    again, then start brokerd on the new machine.
                    """
            )
        }
    }

    /// How often the new broker is looked for: as long as the controllers keep its number free.
    private static let looksMax = 1_200
}
