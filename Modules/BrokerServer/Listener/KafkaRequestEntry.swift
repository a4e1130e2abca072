import KafkaProtocol
import Model

/// A right that the requests of an API ask for: something is done with things of a kind.
struct RequiredRight: Hashable, Sendable {
    let operation: AccessOperation
    let kind: AccessResource.Kind

    static func topic(_ operation: AccessOperation) -> RequiredRight {
        RequiredRight(operation: operation, kind: .topic)
    }

    static func group(_ operation: AccessOperation) -> RequiredRight {
        RequiredRight(operation: operation, kind: .group)
    }

    static func transactionalID(_ operation: AccessOperation) -> RequiredRight {
        RequiredRight(operation: operation, kind: .transactionalID)
    }

    static func cluster(_ operation: AccessOperation) -> RequiredRight {
        RequiredRight(operation: operation, kind: .cluster)
    }
}

/// One API that the client listener answers.
///
/// A class, since it is looked up for every request.
final class KafkaRequestEntry: Sendable {
    let api: ApiKey
    /// What ApiVersions says.
    let advertised: ClosedRange<Int16>
    /// What is answered; narrower than `advertised` only for Produce, see `KafkaVersions`.
    let served: ClosedRange<Int16>
    /// The rights that its handler asks for, each where the request needs it; none if everybody may
    /// send it and its answer hides what the client may not see.
    let needs: [RequiredRight]
    /// The largest request, in bytes: what a large cluster's clients need, and no more.
    let requestBytesMax: Int
    /// Memory that a request takes for each of its bytes, decoded values included; an estimate.
    let memoryPerByte: Int
    /// The most elements, all arrays together, that the handler looks at in one turn.
    let itemsMax: Int
    /// How a request with more of them is answered; nil if it is refused.
    let divider: RequestDivider?
    /// Whether answers may be much longer than their requests: a connection gets one after the
    /// other, while there is memory for them.
    let hasLongAnswers: Bool
    /// Decodes the body and answers; runs on the event loop of the connection.
    let handle: Handle

    /// A handler: a function without state.
    typealias Handle =
        @Sendable (Broker, KafkaRequest, inout KafkaReader) throws(KafkaCodecError) -> Void

    init(
        _ api: ApiKey,
        needs: [RequiredRight],
        requestBytesMax: Int = KafkaFrameSplitter.smallBytesMax,
        memoryPerByte: Int = 4,
        itemsMax: Int = LongRequests.itemsMax,
        divider: RequestDivider? = nil,
        hasLongAnswers: Bool = false,
        _ handle: @escaping Handle
    ) {
        guard let versions = KafkaVersions.advertised(api), let served = KafkaVersions.served(api)
        else { preconditionFailure("\(api) has a handler and is not advertised") }
        self.api = api
        self.advertised = versions
        self.served = served
        self.needs = needs
        self.requestBytesMax = requestBytesMax
        self.memoryPerByte = memoryPerByte
        self.itemsMax = itemsMax
        self.divider = divider
        self.hasLongAnswers = hasLongAnswers
        self.handle = handle
    }
}
