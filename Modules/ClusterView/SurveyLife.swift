import KafkaClient

/// Decides how long a survey is kept.
///
/// The survey of a large cluster is kept for long. But one that was taken in the middle of a
/// change, such as a new topic whose partitions still elect their leaders, is wrong a moment later.
/// So a survey is kept only for about as long as the cluster has been as it is.
struct SurveyLife {
    private var last: (counts: [Int], since: ContinuousClock.Instant)?

    /// Takes a new survey, and says how long it may be kept.
    ///
    /// - Parameter took: how long the brokers needed for it; busy ones are asked less often.
    mutating func next(_ survey: Survey, took: Duration, at now: ContinuousClock.Instant)
        -> Duration
    {
        var (led, inSync) = (0, 0)
        for topic in survey.cluster.topics {
            for partition in topic.partitions where partition.leader >= 0 {
                led += 1
                inSync += partition.inSync.count
            }
        }
        let counts = [survey.cluster.brokers.count, survey.partitionCount, led, inSync]
        let since = last.flatMap { $0.counts == counts ? $0.since : nil } ?? now
        last = (counts, since)
        return min(
            ClusterViewer.life(survey.partitionCount),
            max(.seconds(1), now - since, took * 4)
        )
    }
}
