import KafkaProtocol
import Model
import NIOCore

// The records that a member holds: renewing their locks, and acknowledging them.
extension LoopShareConsumer {
    private static let notHeld = KafkaClientError.refused(
        .invalidRecordState,
        message: "the member does not hold the record any more"
    )

    func acknowledge(
        _ ticket: UInt64,
        as outcome: Acknowledgement,
        _ completion: @escaping (KafkaClientError?) -> Void
    ) {
        guard let lock = locks.removeValue(forKey: ticket) else { return completion(Self.notHeld) }
        tickets[lock.place] = nil
        // This takes the place of a renewal that was not sent yet.
        answers[lock.place] = ShareAnswer(
            partition: lock.place.partition,
            offsets: lock.place.offset...lock.place.offset,
            type: outcome.rawValue,
            ticket: ticket,
            deadline: .now() + core.options.deadline,
            completion: completion
        )
        planStep()
    }

    /// Ends an earlier delivery of a record, so that nothing that was said of it counts for the
    /// next one.
    func forget(_ place: Place) {
        answers.removeValue(forKey: place)?.completion?(Self.notHeld)
        guard let ticket = tickets.removeValue(forKey: place) else { return }
        locks[ticket] = nil
        handler(.lost(ticket: ticket))
    }

    /// Renews each lock after a third of its time, and gives up what is too late.
    func watchLocks() {
        let now = NIODeadline.now()
        for (ticket, lock) in locks {
            if lock.end <= now {
                forget(lock.place)
            } else if !lock.isRenewing,
                (lock.end - now).nanoseconds * 3 < lock.duration.nanoseconds * 2
            {
                locks[ticket]?.isRenewing = true
                answers[lock.place] = ShareAnswer(
                    partition: lock.place.partition,
                    offsets: lock.place.offset...lock.place.offset,
                    type: ShareAnswer.renew,
                    ticket: ticket,
                    deadline: lock.end
                )
            }
        }
        for (place, answer) in answers where answer.deadline <= now {
            answers[place] = nil
            answer.completion?(.timedOut("the partition's leader took no acknowledgement"))
        }
    }

    /// Sends as many of these answers as can go in one request.
    func send(_ due: [ShareAnswer], to session: ShareSession) {
        let now = NIODeadline.now()
        guard session.isOpen, !session.isAcknowledging, session.nextAcknowledgement <= now else {
            return
        }
        var sent: [ShareAnswer] = []
        for answer in due.sorted(by: {
            ($0.partition, $0.offsets.lowerBound) < ($1.partition, $1.offsets.lowerBound)
        }) {
            if let last = sent.last, last.partition == answer.partition,
                last.goesAlone || answer.goesAlone || last.offsets.overlaps(answer.offsets)
            {
                continue
            }
            sent.append(answer)
            answers[answer.place] = nil
        }
        session.acknowledge(sent) { [self, sent] result in
            for (partition, answers) in Dictionary(grouping: sent, by: \.partition) {
                let error = Self.error(of: partition, in: result)
                if let error, !error.isInvalidRecordState {
                    fail(error)
                    session.nextAcknowledgement = .now() + core.options.retryPause
                }
                for answer in answers {
                    if let error {
                        failed(answer, error, wasAlone: answers.count == 1)
                    } else {
                        stored(answer, sentAt: now, try? result.get())
                    }
                }
            }
            planStep()
        }
    }

    private static func error(
        of partition: SharePartition,
        in result: Result<ShareAcknowledgeResponse, KafkaClientError>
    ) -> KafkaClientError? {
        switch result {
        case .failure(let error): return error
        case .success(let response):
            let data = response.responses.lazy.filter { $0.topicId == partition.topic }
                .flatMap(\.partitions).first { $0.partitionIndex == partition.index }
            guard let data else {
                return .refused(.unknownServerError, message: "the answer lacks a partition")
            }
            return KafkaClientError(code: data.errorCode, message: data.errorMessage)
        }
    }

    private func stored(
        _ answer: ShareAnswer,
        sentAt time: NIODeadline,
        _ response: ShareAcknowledgeResponse?
    ) {
        answer.completion?(nil)
        guard let ticket = answer.ticket, var lock = locks[ticket] else { return }
        if let duration = response?.acquisitionLockTimeoutMs, duration > 0 {
            lock.duration = .milliseconds(Int64(duration))
        }
        (lock.end, lock.isRenewing) = (time + lock.duration, false)
        locks[ticket] = lock
    }

    private func failed(_ answer: ShareAnswer, _ error: KafkaClientError, wasAlone: Bool) {
        let isRenewal = answer.type == ShareAnswer.renew
        // The user has acknowledged the record meanwhile, or has lost it.
        if isRenewal, answer.ticket.flatMap({ locks[$0] }) == nil { return }
        let isDeliveredAgain =
            !isRenewal && (tickets[answer.place] ?? answers[answer.place]?.ticket) != nil
        let canSucceed = error.isInvalidRecordState ? !wasAlone : error.isRetriable
        if canSucceed, !isDeliveredAgain, !isClosed {
            var again = answer
            again.goesAlone = answer.goesAlone || error.isInvalidRecordState
            answers[answer.place] = again
        } else if isRenewal {
            forget(answer.place)
        } else {
            answer.completion?(error)
        }
    }
}

extension ShareAnswer {
    fileprivate var place: LoopShareConsumer.Place {
        LoopShareConsumer.Place(partition: partition, offset: offsets.lowerBound)
    }
}

extension KafkaClientError {
    fileprivate var isInvalidRecordState: Bool {
        if case .refused(.invalidRecordState, _) = self { true } else { false }
    }
}
