import BrokerServer
import CheckBack
import Settings

extension CheckBackSettings {
    /// The function that asks this check-back about half messages.
    var halfCheck: HalfCheck {
        let runner = CheckBackRunner(self)
        return { question, completion in
            let values = [
                ("topic", question.topic), ("partition", "\(question.partition)"),
                ("name", question.name), ("attempt", "\(question.attempt)"),
            ]
            runner.ask(values) { result in
                switch result {
                case .success("commit"): completion(.commit)
                case .success("rollback"): completion(.rollback)
                case .success: completion(.unknown("it said neither commit nor rollback"))
                case .failure(let error): completion(.unknown("\(error)"))
                }
            }
        }
    }
}
