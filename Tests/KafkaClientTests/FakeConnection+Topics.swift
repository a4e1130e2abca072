import KafkaProtocol
import Model

extension FakeConnection {
    func create(
        _ request: CreateTopicsRequest,
        _ refusal: KafkaError
    ) -> CreateTopicsResponse {
        var response = CreateTopicsResponse()
        for topic in request.topics {
            var answer = CreateTopicsResponse.CreatableTopicResult()
            answer.name = topic.name
            answer.numPartitions = topic.numPartitions
            if refusal != .none {
                answer.errorCode = refusal.rawValue
            } else if state.topics[topic.name] != nil {
                answer.errorCode = KafkaError.topicAlreadyExists.rawValue
                answer.errorMessage = "it is there"
            } else if !request.validateOnly {
                state.topics[topic.name] = Array(
                    repeating: FakeBroker.Partition(),
                    count: Int(topic.numPartitions)
                )
                if state.electsLate {
                    answer.errorCode = KafkaError.requestTimedOut.rawValue
                    answer.errorMessage = KafkaError.createdWithoutLeaders
                }
            }
            response.topics.append(answer)
        }
        return response
    }

    func delete(_ request: DeleteTopicsRequest, _ version: Int16) -> DeleteTopicsResponse {
        var response = DeleteTopicsResponse()
        for name in version >= 6 ? request.topics.map({ $0.name ?? "" }) : request.topicNames {
            var answer = DeleteTopicsResponse.DeletableTopicResult()
            answer.name = name
            if state.topics.removeValue(forKey: name) == nil {
                answer.errorCode = KafkaError.unknownTopicOrPartition.rawValue
            }
            response.responses.append(answer)
        }
        return response
    }

    func settings(_ request: DescribeConfigsRequest) -> DescribeConfigsResponse {
        var response = DescribeConfigsResponse()
        for resource in request.resources {
            var answer = DescribeConfigsResponse.DescribeConfigsResult()
            answer.resourceName = resource.resourceName
            if state.hiddenSettings.contains(resource.resourceName) {
                answer.errorCode = KafkaError.topicAuthorizationFailed.rawValue
            }
            let own = state.settings.last ?? [:]
            answer.configs = state.clusterSettings.merging(own) { $1 }.map { name, value in
                var config = DescribeConfigsResponse.DescribeConfigsResult
                    .DescribeConfigsResourceResult()
                (config.name, config.value) = (name, value)
                config.configSource = own[name] == nil ? 3 : 1
                config.synonyms = [.init()]
                config.synonyms[0].source = 3
                config.synonyms[0].value = state.clusterSettings[name]
                return config
            }
            response.results.append(answer)
        }
        return response
    }

    /// Changes settings, unless one of them is called "unknown".
    func alter(_ request: IncrementalAlterConfigsRequest) -> IncrementalAlterConfigsResponse {
        var response = IncrementalAlterConfigsResponse()
        response.responses = [.init()]
        let changes = request.resources.flatMap(\.configs)
        if state.settingsTimeouts > 0 {
            state.settingsTimeouts -= 1
            response.responses[0].errorCode = KafkaError.requestTimedOut.rawValue
        } else if changes.contains(where: { $0.name == "unknown" }) {
            response.responses[0].errorCode = KafkaError.invalidConfig.rawValue
        } else if !request.validateOnly {
            var settings = state.settings.last ?? [:]
            for change in changes { settings[change.name] = change.value }
            state.settings.append(settings)
        }
        return response
    }

    func enlarge(_ request: CreatePartitionsRequest) -> CreatePartitionsResponse {
        var response = CreatePartitionsResponse()
        for topic in request.topics {
            var answer = CreatePartitionsResponse.CreatePartitionsTopicResult()
            answer.name = topic.name
            let added = Int(topic.count) - (state.topics[topic.name]?.count ?? 0)
            if added > 0 {
                state.topics[topic.name]? += Array(repeating: FakeBroker.Partition(), count: added)
            } else {
                answer.errorCode = KafkaError.invalidPartitions.rawValue
            }
            response.results.append(answer)
        }
        return response
    }
}
