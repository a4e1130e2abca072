import KafkaClient

extension MirrorLoop {
    /// Else the last line of a mirror that works again would be its failure.
    func tellOfReturn(after error: KafkaClientError) {
        var wasAway = error.isUnreachable
        if case .login = error { wasAway = true }
        if wasAway { say("martlet mirror: both clusters answer again") }
    }

    /// Says when written records are not confirmed, until the task is cancelled.
    ///
    /// The producer tries again without a word, and the loop may be waiting for it.
    func watchTarget(of session: CopySession) -> Task<Void, any Error> {
        Task { [say, pauses] in
            let looksMax = 10
            var (count, vainLooks) = (session.recordCount, 0)
            while !Task.isCancelled {
                try await Task.sleep(for: pauses.silence / looksMax)
                let now = session.recordCount
                if now != count, vainLooks >= looksMax {
                    say("martlet mirror: the cluster here takes records again")
                }
                vainLooks = now == count && session.isWriting ? vainLooks + 1 : 0
                count = now
                if vainLooks == looksMax {
                    say("martlet mirror: records have to wait: the cluster here confirms none")
                }
            }
        }
    }
}
