/// This release of Martlet.
public enum Release {
    /// What `--version` says; the newest entry of the package's changelog has the same number.
    public static let version = "0.11.1"
}
