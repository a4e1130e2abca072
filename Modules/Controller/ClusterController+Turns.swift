// Changes that depend on what the metadata say are made one after another.
//
// While a command is being committed, the actor serves others, and the metadata do not show it yet.
// And commands that are proposed at the same time reach the log in any order.
extension ClusterController {
    /// What only one task at a time may do.
    enum Turn: Hashable {
        /// To choose brokers: a request must see the load that earlier requests added.
        case placing
        /// To change the topic or group of this name; all brokers together have the empty name.
        case changing(String)
        /// To change the user of this name.
        case changingUser(String)
    }

    /// Waits until those who came earlier have ended their turn; `endTurn` must follow.
    func takeTurn(_ turn: Turn) async {
        guard turns[turn] != nil else {
            turns[turn] = []
            return
        }
        await withCheckedContinuation { turns[turn]?.append($0) }
    }

    /// Gives the turn to the next one who waits.
    func endTurn(_ turn: Turn) {
        guard turns[turn]?.isEmpty == false else {
            turns[turn] = nil
            return
        }
        turns[turn]?.removeFirst().resume()
    }
}
