import KafkaProtocol
import Model

extension ConsumerGroupCoordinator {
    /// Answers DeleteGroups for one group; `answer` gets Kafka's code once the group is deleted.
    func deleteGroup(_ id: String, answer: @escaping (Int16) -> Void) {
        switch partition(of: id) {
        case .success(let partition):
            if let live = partition.modern[id], live.group.kind == .share {
                return deleteShareGroup(live, of: partition) { answer($0.code) }
            }
            partition.delete(id) { answer($0.code) }
        case .failure(let error): answer(error.rawValue)
        }
    }

    /// Answers OffsetDelete, once the offsets are deleted.
    ///
    /// A partition that does not exist gets an error of its own, and the others go on.
    func offsetDelete(
        _ request: OffsetDeleteRequest,
        _ client: CoordinatorClient,
        answer: @escaping (OffsetDeleteResponse) -> Void
    ) {
        func refuse(_ error: KafkaError) {
            var response = OffsetDeleteResponse()
            response.errorCode = error.rawValue
            answer(response)
        }
        typealias Place = OffsetsPartition.OffsetPlace
        let asked = request.topics.flatMap { topic in
            topic.partitions.map { Place(topic: topic.name, partition: $0.partitionIndex) }
        }
        let known = asked.filter { partitionExists($0.topic, $0.partition) }
        switch partition(ofMembersOf: request.groupId) {
        case .failure(let error): refuse(error)
        case .success(let partition):
            partition.deleteOffsets(request.groupId, known) { result in
                switch result {
                case .failure(let error): refuse(error)
                case .success(let results):
                    let codes = Dictionary(
                        zip(known, results.map(\.code)),
                        uniquingKeysWith: { first, _ in first }
                    )
                    answer(OffsetDeleteResponse(to: request, codes))
                }
            }
        }
    }
}

extension OffsetDeleteResponse {
    /// Answers every partition of a request; those without a code do not exist.
    fileprivate init(
        to request: OffsetDeleteRequest,
        _ codes: [OffsetsPartition.OffsetPlace: Int16]
    ) {
        self.init()
        topics = request.topics.map { topic in
            var one = OffsetDeleteResponseTopic()
            one.name = topic.name
            one.partitions = topic.partitions.map { asked in
                let place = OffsetsPartition.OffsetPlace(
                    topic: topic.name,
                    partition: asked.partitionIndex
                )
                var result = OffsetDeleteResponseTopic.OffsetDeleteResponsePartition()
                result.partitionIndex = asked.partitionIndex
                result.errorCode = codes[place] ?? KafkaError.unknownTopicOrPartition.rawValue
                return result
            }
            return one
        }
    }
}
