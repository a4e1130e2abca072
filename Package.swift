// swift-tools-version: 6.2
// The architecture in one file: what exists, and what may import what. Arrows only go down.
import PackageDescription

typealias Imports = [Target.Dependency]

let settings: [SwiftSetting] = [
    .swiftLanguageMode(.v6),
    .treatAllWarnings(as: .error),
    .enableUpcomingFeature("ExistentialAny"),
    .enableUpcomingFeature("MemberImportVisibility"),
    // LLVM looks for dead stores within a block only: across blocks it drops parts of the results
    // of async functions (CompilerTests). Tools/release-build says the same for other packages.
    .unsafeFlags(["-Xllvm", "-dse-memoryssa-otherbb-cost=1000"]),
]

/// For code whose speed no test depends on: `Tools/check` optimises all other code, and that takes
/// three times as long.
let unoptimised = settings + [.unsafeFlags(["-Xfrontend", "-Onone"], .when(configuration: .debug))]

/// The plain `Tools/check` compiles no tests that it skips, and one executable for all verbs.
let isPlainCheck = Context.environment["MARTLET_PLAIN_CHECK"] == "1"

/// The plain `Tools/check` would need longer to optimise these than it would save in their tests.
let coldIfQuick = [
    "BrokerServer", "KafkaProtocol", "Metadata", "InterBroker", "RaftTransport", "Security", "TLS",
    "ActivityLog", "RaftHost", "Simulation",
]

/// The modules that are not on the way of a record through a broker.
let coldModules = Set([
    "Systemd", "Certificates", "Backup", "Daemon", "JournalHistory", "DaemonAssembly", "Wording",
    "ClusterView", "Activator", "CheckBack", "KafkaClient", "Settings", "Console", "ConsolePage",
    "ControllerAssembly", "BrokerAssembly", "Controller", "InterBrokerProtocol", "ClusterHarness",
    "Captures", "Cryptography", "HostNames", "martlet", "kafka-codegen", "martlet-simulate",
]).union(Context.environment["MARTLET_QUICK"] == "1" ? coldIfQuick : [])

/// A module of ours: its folder is `Modules/NAME`, and excluding its README makes one mandatory.
func module(_ name: String, _ dependencies: Imports = [], exclude: [String] = []) -> Target {
    .target(
        name: name,
        dependencies: dependencies,
        path: "Modules/\(name)",
        exclude: ["README.md"] + exclude,
        swiftSettings: coldModules.contains(name) ? unoptimised : settings
    )
}

/// A C library of Debian's, seen through a module map and a shim header.
func clibrary(_ name: String, pkgConfig: String, apt: String) -> Target {
    .systemLibrary(
        name: name,
        path: "Modules/\(name)",
        pkgConfig: pkgConfig,
        providers: [.apt([apt])]
    )
}

/// A small executable: its folder is `Tools/NAME`.
func tool(_ name: String, _ dependencies: Imports = []) -> Target {
    .executableTarget(
        name: name,
        dependencies: dependencies,
        path: "Tools/\(name)",
        swiftSettings: coldModules.contains(name) ? unoptimised : settings
    )
}

/// A verb of `martlet`: its folder is `Tools/martlet-NAME`, and its code is a library for two
/// executables, `martlet-NAME` and `verbs`.
func verb(_ name: String, _ dependencies: Imports) -> [Target] {
    let words = name.split(separator: "-").map { $0.prefix(1).uppercased() + $0.dropFirst() }
    let library = words.joined() + "Verb"
    return [
        .target(
            name: library,
            dependencies: ["ToolSupport", arguments] + dependencies,
            path: "Tools/martlet-\(name)",
            exclude: ["Main"],
            swiftSettings: unoptimised
        ),
        .executableTarget(
            name: "martlet-\(name)",
            dependencies: ["ToolSupport", .init(stringLiteral: library)],
            path: "Tools/martlet-\(name)/Main",
            swiftSettings: settings
        ),
    ]
}

/// Tests that are not of one module: their folder is `Tests/NAMETests`.
func suite(_ name: String, _ dependencies: Imports = [], exclude: [String] = []) -> Target {
    .testTarget(
        name: "\(name)Tests",
        dependencies: dependencies,
        path: "Tests/\(name)Tests",
        exclude: exclude,
        swiftSettings: unoptimised
    )
}

/// The tests of one module: `Tests/NAMETests`, run with `swift test --filter NAMETests`.
///
/// They may import what the module imports; `dependencies` is what they need beside that.
func tests(_ name: String, _ dependencies: Imports = [], exclude: [String] = []) -> Target {
    suite(name, [.init(stringLiteral: name)] + dependencies, exclude: exclude)
}

/// What several tests share: its folder is `Tests/NAME`.
func shared(_ name: String, _ dependencies: Imports = [], exclude: [String] = []) -> Target {
    .target(
        name: name,
        dependencies: dependencies,
        path: "Tests/\(name)",
        exclude: exclude,
        swiftSettings: coldModules.contains(name) ? unoptimised : settings
    )
}

let nioCore: Target.Dependency = .product(name: "NIOCore", package: "swift-nio")
let nioPosix: Target.Dependency = .product(name: "NIOPosix", package: "swift-nio")
let nioHTTP1: Target.Dependency = .product(name: "NIOHTTP1", package: "swift-nio")
let nioTLS: Target.Dependency = .product(name: "NIOTLS", package: "swift-nio")
let nioEmbedded: Target.Dependency = .product(name: "NIOEmbedded", package: "swift-nio")
let nioSSL: Target.Dependency = .product(name: "NIOSSL", package: "swift-nio-ssl")
let logging: Target.Dependency = .product(name: "Logging", package: "swift-log")
let metrics: Target.Dependency = .product(name: "CoreMetrics", package: "swift-metrics")
let lifecyclePackage = "swift-service-lifecycle"
let lifecycle: Target.Dependency = .product(name: "ServiceLifecycle", package: lifecyclePackage)
let deque: Target.Dependency = .product(name: "DequeModule", package: "swift-collections")
let signals: Target.Dependency = .product(name: "UnixSignals", package: lifecyclePackage)
let arguments = Target.Dependency.product(name: "ArgumentParser", package: "swift-argument-parser")

let modules: [Target] = [
    // Floor 0, words: values only, standard library only.
    module("Model"),
    module("Raft", ["Model"]),
    module("Wording"),

    // Floor 1, pure: no clock, socket, file or randomness except passed in.
    clibrary("CISAL", pkgConfig: "libisal", apt: "libisal-dev"),
    module("RecordBatch", ["Model", "CISAL"]),
    module("Metadata", ["Model"]),
    module("KafkaProtocol", ["Model", nioCore], exclude: ["Schemas"]),
    module("InterBrokerProtocol", ["Model", nioCore]),

    // Floor 2, edges: one outside thing each.
    clibrary("CSystemd", pkgConfig: "libsystemd", apt: "libsystemd-dev"),
    module("Systemd", ["CSystemd", logging]),
    module("Disk"),
    module("HostNames", ["Model", "Systemd", nioCore, nioPosix]),
    clibrary("CZlib", pkgConfig: "zlib", apt: "zlib1g-dev"),
    clibrary("CSnappy", pkgConfig: "snappy", apt: "libsnappy-dev"),
    clibrary("CLZ4", pkgConfig: "liblz4", apt: "liblz4-dev"),
    clibrary("CZstd", pkgConfig: "libzstd", apt: "libzstd-dev"),
    module("Compression", ["CZlib", "CSnappy", "CLZ4", "CZstd"]),
    clibrary("CPCRE2", pkgConfig: "libpcre2-8", apt: "libpcre2-dev"),
    module("Patterns", ["CPCRE2"]),
    module("Telemetry", [metrics]),
    clibrary("CYAML", pkgConfig: "yaml-0.1", apt: "libyaml-dev"),
    module("Settings", ["Model", "CYAML"]),
    clibrary("COpenSSL", pkgConfig: "libcrypto", apt: "libssl-dev"),
    module("Cryptography", ["COpenSSL"]),
    module("Certificates", ["COpenSSL"]),
    module("TLS", ["Cryptography", nioCore, nioTLS, nioSSL, nioEmbedded]),
    module("Security", ["Model", "Metadata", "Cryptography", nioCore]),

    // Floor 3, mechanisms.
    module("RaftLog", ["Model", "Raft", "RecordBatch", "Disk", "Telemetry", nioCore]),
    module("Compaction", ["Model", "RecordBatch", "Compression", "Disk", "RaftLog"]),
    module(
        "InterBroker",
        [
            "Model", "RecordBatch", "InterBrokerProtocol", "Security", "Systemd", "TLS",
            "HostNames", nioCore, nioPosix, logging, metrics,
        ]
    ),
    module(
        "KafkaClient",
        [
            "Model", "KafkaProtocol", "RecordBatch", "Compression", "Cryptography", "Security",
            "TLS", "HostNames", nioCore, nioPosix, deque,
        ]
    ),
    // Topics in a folder.
    module("Backup", ["Model", "Disk", "RecordBatch"]),
    module(
        "Daemon",
        [
            "Model", "Systemd", "Settings", "Security", "TLS", "Telemetry", "Cryptography",
            lifecycle, signals, logging,
        ]
    ),

    module("JournalHistory", ["Systemd"]),
    module("ActivityLog", ["Cryptography", "Disk", "RecordBatch", "Systemd", nioCore, deque]),
    module("CheckBack", ["Disk", "Model", "Settings"]),

    // Floor 4, hosts: the pure core meets disk, clock and wire.
    module(
        "RaftHost",
        ["Model", "Disk", "Raft", "RaftLog", "Systemd", "Telemetry", nioCore, logging, deque]
    ),
    module(
        "RaftTransport",
        [
            "Model", "Raft", "RaftLog", "RaftHost", "RecordBatch", "InterBroker",
            "InterBrokerProtocol", nioCore, nioPosix, logging, metrics,
        ]
    ),
    // What a client can find out of a cluster, for people.
    module(
        "ClusterView",
        [
            "ActivityLog", "JournalHistory", "KafkaClient", "KafkaProtocol", "Metadata", "Model",
            "Systemd", "Wording", nioCore,
        ]
    ),

    // Floor 5, roles; these never import each other.
    module(
        "Activator",
        ["Model", "Daemon", "KafkaClient", "RecordBatch", "Settings", "Systemd", "TLS", logging]
    ),
    module(
        "Controller",
        [
            "Model", "Metadata", "RecordBatch", "Disk", "Raft", "RaftLog", "RaftHost",
            "InterBroker", "InterBrokerProtocol", "Security", "Systemd", "Telemetry", nioCore,
            logging,
        ]
    ),
    module(
        "BrokerServer",
        [
            "Model", "Metadata", "KafkaProtocol", "RecordBatch", "Compression", "Compaction",
            "Disk", "Raft", "RaftLog", "RaftHost", "InterBroker", "InterBrokerProtocol", "Systemd",
            "Telemetry", "Security", "TLS", "Patterns", "ActivityLog", nioCore, nioPosix, logging,
            deque,
        ]
    ),
    module("Console", ["Model", "Telemetry", "TLS", "HostNames", nioCore, nioPosix, nioHTTP1]),

    // Floor 6: what both daemons are put together from.
    module(
        "DaemonAssembly",
        [
            "Console", "Daemon", "Disk", "InterBroker", "InterBrokerProtocol", "Model", "RaftHost",
            "RaftLog", "RaftTransport", "Settings", "Systemd", "TLS", "Telemetry", "ActivityLog",
            nioCore, nioPosix, logging,
        ]
    ),

    // Floor 6, too: the web page, which only brokerd has.
    module(
        "ConsolePage",
        [
            "ClusterView", "Console", "Cryptography", "KafkaClient", "KafkaProtocol", "Model",
            "RecordBatch", "Security", nioCore,
        ],
        exclude: ["Page", "Screenshots"]
    ),

    // Floor 7: each daemon, put together.
    module(
        "BrokerAssembly",
        [
            "BrokerServer", "Console", "Daemon", "DaemonAssembly", "Disk", "InterBroker",
            "InterBrokerProtocol", "Metadata", "Model", "RaftHost", "RaftLog", "RaftTransport",
            "Settings", "Systemd", "ActivityLog", "ConsolePage", "KafkaClient", "Security", "TLS",
            "CheckBack", nioCore, lifecycle,
        ]
    ),
    module(
        "ControllerAssembly",
        [
            "Controller", "Console", "Daemon", "DaemonAssembly", "InterBroker",
            "InterBrokerProtocol", "Metadata", "Model", "Raft", "RaftHost", "RaftLog",
            "RaftTransport", "Settings", "ActivityLog", nioCore, lifecycle,
        ]
    ),
]

let verbs: [Target] = [
    verb("acl", ["KafkaClient", "Model", "Security"]),
    verb("audit", ["JournalHistory", "KafkaClient", "Model"]),
    verb(
        "cert",
        [
            "Certificates", "HostNames", "KafkaClient", "Model", "Settings", "TLS", nioCore,
            nioPosix, nioSSL,
        ]
    ),
    verb("user", ["KafkaClient", "Model"]),
    verb("topic", ["KafkaClient", "KafkaProtocol", "Model", "Settings"]),
    verb("group", ["KafkaClient", "KafkaProtocol", "Model", "Settings"]),
    verb("dead-letters", ["Compression", "KafkaClient", "KafkaProtocol", "Model", "RecordBatch"]),
    verb("txn", ["KafkaClient", "Model"]),
    verb("delayed", ["KafkaClient", "Model"]),
    verb(
        "cluster",
        [
            "KafkaClient", "BrokerServer", "Controller", "Disk", "JournalHistory", "Metadata",
            "Model", "Settings", "ClusterView", nioCore,
        ]
    ),
    verb("top", ["ClusterView", "KafkaClient"]),
    verb("why", ["JournalHistory", "Model"]),
    verb(
        "log",
        ["KafkaClient", "RaftLog", "Backup", "RecordBatch", "Compression", "Raft", "Disk", "Model"]
    ),
    verb("produce", ["KafkaClient", "Compression", "RecordBatch", "Model", nioCore]),
    verb("metrics", ["Telemetry"]),
    verb("mirror", ["KafkaClient", "Model", nioCore]),
    verb("backup", ["Backup", "KafkaClient", "Disk", "Model", "RecordBatch", nioCore]),
    verb("restore", ["Backup", "KafkaClient", "Model", "RecordBatch", nioCore]),
    verb("consume", ["KafkaClient", "RecordBatch", "Model", nioCore]),
    verb("bench", ["KafkaClient", "KafkaProtocol", "RecordBatch", "Model", nioCore]),
].flatMap { $0 }.filter { !isPlainCheck || $0.type != .executable }

let tools: [Target] = [
    tool("brokerd", ["BrokerAssembly", "Daemon"]),
    tool("controllerd", ["ControllerAssembly", "Daemon"]),
    tool("martlet-activatord", ["Activator", "Daemon"]),
    tool("kafka-codegen"),
    // Counts calls for heap memory, in whatever links it.
    .target(name: "AllocationCounter", path: "Tools/AllocationCounter"),
    tool("raft-benchmark", ["Model", "Raft", "AllocationCounter"]),
    // What the verbs share: options, exit codes, words.
    .target(
        name: "ToolSupport",
        dependencies: [
            "Model", "KafkaProtocol", "Compression", "KafkaClient", "JournalHistory", "Settings",
            "TLS", "Wording", "Cryptography", nioCore, arguments,
        ],
        path: "Tools/ToolSupport",
        swiftSettings: unoptimised
    ),
    tool("martlet", ["Model"]),
    tool("martlet-simulate", ["Simulation", "RaftModel", arguments]),
    // Every verb under its own name: what is installed.
    tool(
        "verbs",
        ["ToolSupport"] + verbs.filter { $0.type == .regular }.map { .byName(name: $0.name) }
    ),
]

/// Right messages of every kind, and ways to spoil them.
let captures = shared("Captures", ["Model", "InterBrokerProtocol"])

/// What tests need that count calls for heap memory.
let counting: Imports = ["AllocationCounter", "TestBuild"]

let testTargets: [Target] = [
    tests("ToolSupport"),
    tests("Raft", counting + ["RaftModel", "raft-benchmark"], exclude: ["PORTED.md", "scripts"]),
    tests(
        "KafkaProtocol",
        ["ClusterHarness", "TestBuild"],
        exclude: ["golden.txt", "make_golden.py", "oracle.py"]
    ),
    tests("InterBrokerProtocol", ["Captures", "TestBuild"]),
    tests("Systemd", exclude: ["lab"]),
    tests("ActivityLog", [logging]),
    tests("TopVerb"),
    tests("Compression", exclude: ["make_streams.py"]),
    tests("TLS", ["Certificates", nioEmbedded]),
    tests("RaftLog", counting, exclude: ["golden"]),
    tests("InterBroker", ["Certificates", "LogCapture"]),
    tests(
        "KafkaClient",
        ["Certificates", "DeadLettersVerb", "MirrorVerb", "RestoreVerb", "TopicVerb", nioEmbedded]
    ),
    tests("Activator", ["LogCapture"]),
    tests("RaftHost", counting + ["RecordBatch", "LogCapture", nioEmbedded]),
    tests("RaftTransport", ["Disk", "Certificates", "Security", "TLS", "TestBuild"]),
    tests("Controller", ["LogCapture", "TestBuild"]),
    tests("BrokerServer", counting + ["LogCapture", "Captures", "Certificates", nioEmbedded]),
    tests("Console", ["Certificates", nioEmbedded]),
    tests("DaemonAssembly", ["Certificates", "LogCapture"]),
    shared("TestBuild"),
    // All tests are one executable, and this makes them run one at a time.
    .target(name: "TestSetup", path: "Tests/TestSetup"),
    tests("TestSetup"),
    // Log lines that are kept.
    shared("LogCapture", [logging]),
    captures,
    // What Raft allows, judged from traces alone: it imports nothing of ours.
    shared("RaftModel", exclude: ["README.md"]),
    // A whole cluster in one thread, from one seed; the tool martlet-simulate runs it too.
    shared(
        "Simulation",
        [
            "RaftModel", "Model", "Raft", "RaftLog", "RaftHost", "RecordBatch", "Disk", nioCore,
            nioEmbedded, logging,
        ],
        exclude: ["README.md"]
    ),
    tests("Simulation", ["TestBuild"]),
    // Not of one module: the laws of the house.
    suite("Tidy"),
    .testTarget(name: "CompilerTests", swiftSettings: settings),
]

/// The tests of all other modules: they need nothing beside their module, and so no line.
let plainTests: [Target] = modules.filter { module in
    module.type == .regular && !testTargets.contains { $0.name == "\(module.name)Tests" }
}.map { tests($0.name) }

/// Every module that decodes what comes from a socket or a file, and what the attacks need beside.
let decoders: Imports = [
    "Captures", "Model", "Raft", "RecordBatch", "Metadata", "KafkaProtocol", "InterBrokerProtocol",
    "Systemd", "Disk", "Compression", "Settings", "RaftLog", "KafkaClient", "JournalHistory",
    "RaftHost", "RaftTransport", "BrokerServer", "Controller", "Security", "ActivityLog", "Backup",
    nioCore,
]

/// Tests that drive real daemons and clients; they need MARTLET_SLOW=1.
let slowTests: [Target] = [
    shared("ClusterHarness", ["Certificates", "Systemd"], exclude: ["README.md"]),
    suite(
        "Cluster",
        [
            "Backup", "BackupVerb", "Certificates", "ClusterHarness", "ConsumeVerb",
            "DeadLettersVerb", "Disk", "GroupVerb", "KafkaClient", "MirrorVerb", "Model",
            "RecordBatch", "RestoreVerb", "ToolSupport",
        ],
        exclude: ["README.md", "scripts"] + (isPlainCheck ? ["Daemons", "Verbs"] : [])
    ),
    suite("Client", ["ClusterHarness"], exclude: ["README.md", "scripts", "java", "go"]),
    .testTarget(
        name: "AttackTests",
        dependencies: decoders + ["ClusterHarness", "TestBuild"],
        path: "Tests/AttackTests",
        exclude: ["README.md", "Decoders/Fuzzer.swift"],
        swiftSettings: settings
    ),
].filter { !isPlainCheck || $0.name != "ClientTests" }

/// What `Tools/fuzz` builds instead of tools and tests: the decoders of AttackTests and libFuzzer.
let fuzzer: [Target] = [
    captures,
    .executableTarget(
        name: "martlet-fuzz",
        dependencies: decoders,
        path: "Tests/AttackTests/Decoders",
        swiftSettings: settings
    ),
]

/// Everything, or what `MARTLET_ONLY=RaftLogTests,RaftHostTests` needs, which builds much faster.
///
/// `MARTLET_WITHOUT` names one test target that `Tools/check` builds later.
///
/// Each target also gets its indirect dependencies as direct ones. Without that SwiftPM would not
/// compile it again when a type there changes its size, and the old code would crash.
func wanted(_ targets: [Target]) -> [Target] {
    var direct: [String: Set<String>] = [:]
    for target in targets {
        var own: Set<String> = []
        for case .byNameItem(let name, _) in target.dependencies { own.insert(name) }
        direct[target.name] = own
    }
    func withAllBelow(_ names: Set<String>) -> Set<String> {
        let more = names.union(names.flatMap { direct[$0, default: []] })
        return more == names ? names : withAllBelow(more)
    }
    for target in targets {
        let own = direct[target.name, default: []]
        target.dependencies += withAllBelow(own).subtracting(own).sorted().map { .target(name: $0) }
    }
    guard let only = Context.environment["MARTLET_ONLY"] else {
        return targets.filter { $0.name != Context.environment["MARTLET_WITHOUT"] }
    }
    let needed = withAllBelow(Set(only.split(separator: ",").map(String.init) + ["TestSetupTests"]))
    return targets.filter { needed.contains($0.name) }
}

let package = Package(
    name: "martlet",
    platforms: [.macOS(.v15)],
    dependencies: [
        .package(url: "https://github.com/apple/swift-argument-parser", exact: "1.8.2"),
        .package(url: "https://github.com/apple/swift-collections", exact: "1.6.0"),
        .package(url: "https://github.com/apple/swift-log", exact: "1.16.2"),
        .package(url: "https://github.com/apple/swift-metrics", exact: "2.13.0"),
        .package(url: "https://github.com/apple/swift-nio", exact: "2.101.2"),
        .package(url: "https://github.com/apple/swift-nio-ssl", exact: "2.37.6"),
        .package(url: "https://github.com/swift-server/swift-service-lifecycle", exact: "2.13.0"),
    ],
    targets: wanted(
        modules
            + (Context.environment["MARTLET_FUZZ"] == nil
                ? tools + verbs + testTargets + plainTests + slowTests : fuzzer)
    )
)
