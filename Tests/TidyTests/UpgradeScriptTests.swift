import Foundation
import Testing

/// What the package's postinst restarts, with stand-ins for systemd.
@Suite struct UpgradeScriptTests {
    private static let brokers = ["brokerd.service", "brokerd@2.service", "brokerd@3.service"]
    private static let activator = "martlet-activatord@a.service"

    /// A unit is active while there is no file with its name.
    private static let standIns = """
        systemctl() {
            case "$*" in
            *is-active*) [ ! -e "$3" ] ;;
            *brokerd*) printf '%s loaded\\n' \(brokers.joined(separator: " ")) ;;
            *) echo '\(activator) loaded' ;;
            esac
        }
        invoke() {
            echo "restarts $2"
            [ "$2" != "$broken" ] || { touch "$2" && false; }
        }

        """

    @Test(arguments: [("brokerd.service", 1), ("brokerd@2.service", 2), ("none", 3)])
    func `no broker is stopped after one that has not come back`(broken: String, count: Int) throws
    {
        let files = FileManager.default
        let folder = files.temporaryDirectory.appendingPathComponent("martlet-\(UUID().uuidString)")
        try files.createDirectory(at: folder, withIntermediateDirectories: true)
        defer { try? files.removeItem(at: folder) }
        let script = Repository.here.lines("systemd/debian/martlet.postinst")
            .joined(separator: "\n")
            .replacingOccurrences(of: "/run/systemd/system", with: ".")
            .replacingOccurrences(of: "#DEBHELPER#", with: "invoke restart brokerd.service || true")
            .replacingOccurrences(of: "deb-systemd-invoke", with: "invoke")
        let result = try run(
            ["broken=\(broken)", "sh", "-c", Self.standIns + script, "sh", "configure", "0.1"],
            in: folder
        )
        #expect(result.status == 0, "\(result.output)")
        let restarts = result.output.split(separator: "\n").filter { $0.hasPrefix("restarts ") }
        let wanted: [String] = Array(Self.brokers.prefix(count)) + [Self.activator]
        #expect(restarts.map(String.init) == wanted.map { "restarts \($0)" })
        #expect(result.output.contains("\(broken) has not come back") == (count < 3))
    }
}
