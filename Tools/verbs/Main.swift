import AclVerb
import AuditVerb
import BackupVerb
import BenchVerb
import CertVerb
import ClusterVerb
import ConsumeVerb
import DeadLettersVerb
import DelayedVerb
import Glibc
import GroupVerb
import LogVerb
import MetricsVerb
import MirrorVerb
import ProduceVerb
import RestoreVerb
import ToolSupport
import TopVerb
import TopicVerb
import TxnVerb
import UserVerb
import WhyVerb

/// All verbs of `martlet` in one executable, which does what its name says.
///
/// The verbs share most of their code. So only this executable is installed, and `martlet-topic`
/// and the others are links to it. A verb of a third party is still an executable of its own.
@main
enum Main {
    static let verbs = [
        aclVerb, auditVerb, backupVerb, benchVerb, certVerb, clusterVerb, consumeVerb,
        deadLettersVerb, delayedVerb, groupVerb, logVerb, metricsVerb, mirrorVerb, produceVerb,
        restoreVerb,
        topVerb, topicVerb, txnVerb, userVerb, whyVerb,
    ]

    static func main() async {
        let name = CommandLine.arguments.first?.split(separator: "/").last ?? ""
        if let verb = verbs.first(where: { $0.executable == name }) { return await verb.main() }
        // Tools/install asks for the names of the links.
        if CommandLine.arguments.dropFirst() == ["--list"] {
            for verb in verbs { print(verb.executable) }
            return
        }
        Terminal.say("\(name): this runs as martlet-VERB; see `martlet help`")
        exit(ToolStatus.usage.rawValue)
    }
}
