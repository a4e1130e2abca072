public import Disk

/// Why a backup cannot be read or written.
public enum BackupError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The folder holds no backup.
    case noBackup(String)
    /// The file was written by a later release, in a format that is not known here.
    case unknownFormat(file: String, Int)
    /// A file is not as it was written.
    case damaged(file: String, reason: String)
    /// The manifest was not replaced, because the new one could not be read again.
    case tooLarge(file: String)
    /// The manifest was not replaced, because no cluster can have what the new one describes.
    case impossible(String)
    /// The file system failed.
    case disk(DiskError)

    /// One sentence for a person.
    public var description: String {
        switch self {
        case .noBackup(let folder): "'\(folder)' holds no backup"
        case .unknownFormat(let file, let format):
            "\(file) has format \(format): a later release has written it"
        case .damaged(let file, let reason): "\(file) is damaged: \(reason)"
        case .tooLarge(let file): "\(file) would become too large to be read again"
        case .impossible(let flaw): "what the brokers say cannot be right: \(flaw)"
        case .disk(let error): "\(error)"
        }
    }
}
