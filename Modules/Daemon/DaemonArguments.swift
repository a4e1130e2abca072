/// The command line of a daemon.
public struct DaemonArguments: Equatable, Sendable {
    /// What the command line asks for.
    public enum Action: Equatable, Sendable {
        /// Run the daemon.
        case run
        /// Read the settings, say what is wrong, and end.
        case checkConfig
        /// Print this text and end with ``ExitStatus/success``.
        case show(String)
        /// Print this text on stderr and end with ``ExitStatus/usage``.
        case refuse(String)
    }

    /// What to do.
    public var action: Action
    /// `--config`.
    public var config = ""
    /// `--data-directory`, which wins over the settings file.
    public var dataDirectory: String?

    /// Reads the arguments, the program's own name not among them.
    ///
    /// - Parameter hasDataDirectory: whether the daemon takes `--data-directory`.
    public init(
        _ arguments: some Sequence<String>,
        program: String,
        version: String,
        hasDataDirectory: Bool = true
    ) {
        let help = hasDataDirectory ? Self.help(program) : Self.helpWithoutData(program)
        action = .run
        var rest = Array(arguments)[...]
        while var option = rest.popFirst() {
            var value: String?
            if option.hasPrefix("--"), let equals = option.firstIndex(of: "=") {
                value = String(option[option.index(after: equals)...])
                option = String(option[..<equals])
            }
            switch option {
            case "--help", "-h": action = .show(help)
            case "--version": action = .show("\(program) \(version)")
            case "--check-config": action = .checkConfig
            case "--config", "-c",
                "--data-directory" where hasDataDirectory:
                guard let text = value ?? rest.popFirst(), !text.isEmpty else {
                    action = .refuse("\(program): \(option) needs a value\n\(help)")
                    return
                }
                if let reason = problem(with: text, for: option) {
                    action = .refuse("\(program): \(reason)\n\(help)")
                    return
                }
                if option == "--data-directory" { dataDirectory = text } else { config = text }
                continue
            default:
                action = .refuse("\(program): unknown argument \(option)\n\(help)")
                return
            }
            if case .show = action { return }
            if value != nil {
                action = .refuse("\(program): \(option) takes no value\n\(help)")
                return
            }
        }
        if config.isEmpty {
            action = .refuse("\(program): --config is missing\n\(help)")
        }
    }

    /// Why an option cannot have this value; nil if it can.
    private func problem(with text: String, for option: String) -> String? {
        let isDirectory = option == "--data-directory"
        let earlier = isDirectory ? dataDirectory ?? "" : config
        // Who names two files or folders expects both to count.
        guard earlier.isEmpty || earlier == text else { return "\(option) is given twice" }
        // Neither systemd nor, behind an equals sign, a shell replaces the tilde.
        guard isDirectory, let first = text.first, first == "~" || first == "$" else { return nil }
        return "\(option): \(first) is not replaced here, so write the whole path. "
            + "If the data is in a folder of this very name, write \"./\(text)\""
    }

    private static func helpWithoutData(_ program: String) -> String {
        """
        usage: \(program) --config FILE [--check-config]

          --config FILE          the settings, YAML; see \(program)(8)
          --check-config         say what is wrong with the settings and end
          --version, --help
        """
    }

    private static func help(_ program: String) -> String {
        """
        usage: \(program) --config FILE [--data-directory DIR]
               \(program) --config FILE --check-config

          --config FILE          the settings, YAML; configs/ shows every key
          --data-directory DIR   where the log lives; wins over the settings' key
          --check-config         say what is wrong with the settings and end
          --version, --help
        """
    }
}
