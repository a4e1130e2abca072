public import NIOCore
import NIOPosix

/// The event loops of those who bring none of their own: tools, the console and the activator.
///
/// NIO's singletons start a thread for each core at once, and each of their loops opens three
/// files. With hundreds of cores that is more than a unit or a shell allows, and NIO traps.
/// - Thread: any.
public enum SharedThreads {
    /// How many threads a pool gets on this machine.
    public static let count = threadCount(cores: System.coreCount)

    /// The loops; they start at the first use and are never shut down.
    public static let loops: any EventLoopGroup = MultiThreadedEventLoopGroup(
        numberOfThreads: SharedThreads.count
    )

    /// One for each core, but no more than eight.
    static func threadCount(cores: Int) -> Int { min(max(1, cores), 8) }
}
