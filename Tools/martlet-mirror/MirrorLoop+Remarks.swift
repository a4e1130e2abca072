import KafkaClient
import Model
import ToolSupport

extension MirrorLoop {
    /// Says what is special about the place at which a partition goes on.
    func tell(_ remark: CopyStart.Remark?, _ name: PartitionName) {
        switch remark {
        // The latter is told once for a whole topic.
        case nil, .appended: break
        case .startedOver:
            say("martlet mirror: \(name) is another one than before: it is copied from its start")
        case .reused(let offset, let missed):
            say(
                "martlet mirror: \(name) has lost its records from offset \(offset) on there, and "
                    + "uses these offsets again: the copy gets the new records behind the old"
            )
            if missed > 0 { tell(.missed(missed), name) }
        case .missed(let count):
            // The last run may have copied some of them after its last note.
            say(
                "martlet mirror: \(name) has lost up to \(Words.count(Int(count), "offset")) "
                    + "there before they were copied"
            )
        }
    }
}
