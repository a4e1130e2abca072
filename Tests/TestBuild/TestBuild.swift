/// How the modules under test were compiled.
public enum TestBuild {
    /// True in the build of `Tools/check`, and false in that of a plain `swift test`.
    ///
    /// Without the optimiser even a loop over a range asks for heap memory, so limits on that hold
    /// only with it. A test cannot tell by its own module, which is never optimised.
    public static var isOptimised: Bool { !_isDebugAssertConfiguration() }

    /// The same for BrokerServer and RaftHost, which the plain check does not optimise.
    public static var isBrokerOptimised: Bool { isOptimised && !TestSize.isQuick }
}
