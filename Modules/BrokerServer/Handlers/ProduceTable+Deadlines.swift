import NIOCore

// Requests whose partitions take longer than their clients want to wait.
extension ProduceTable {
    /// Everything was handed to the partitions: answers now, or waits until the deadline.
    func started(_ number: Int) {
        requests[number].isStarted = true
        if requests[number].missing == 0 { return answer(number) }
        // Without acks nobody waits, and the only answer would be a closed connection.
        guard requests[number].acks != 0 else { return }
        timeouts.add(number, after: timeout(of: number))
    }

    /// Answers the requests whose time is over: what has not ended may or may not be written.
    ///
    /// Their batches may still wait to be checked. So their memory counts for as long as that can
    /// take: otherwise a client that names a short timeout could send without any limit.
    func expire(at now: NIODeadline) {
        while let number = timeouts.takeExpired(at: now) {
            guard !requests[number].isOverdue else {
                uncountOverdue(number)
                continue
            }
            let rest = WorkTurns.waitMax - timeout(of: number)
            answer(number)
            guard rest > .zero, let request = requests[number].request else { continue }
            requests[number].isOverdue = true
            requests[number].bytes += KafkaRequest.objectBytes
            request.connection.reserve(requests[number].bytes)
            timeouts.add(number, after: rest, at: now)
        }
    }

    /// Gives back what `expire` has counted.
    func uncountOverdue(_ number: Int) {
        guard requests[number].isOverdue, let request = requests[number].request else { return }
        requests[number].isOverdue = false
        timeouts.remove(number)
        request.connection.reserve(-requests[number].bytes)
    }

    private func timeout(of number: Int) -> TimeAmount {
        .milliseconds(Int64(max(0, requests[number].timeout)))
    }
}
