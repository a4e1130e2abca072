extension MirrorLoop {
    /// How long it waits; tests choose shorter times.
    struct Pauses {
        /// Between two looks at what there is to copy.
        var look = Duration.seconds(30)
        /// Between two looks at what groups have committed.
        var group = Duration.seconds(10)
        /// Between two notes of how far it is; after a crash so much is compared.
        var note = Duration.seconds(2)
        /// Between two words about how it goes.
        var word = Duration.seconds(60)
        /// After a failure.
        var retry = Duration.seconds(2)
        /// Until it says that the cluster here confirms no records.
        var silence = Duration.seconds(10)
    }
}
