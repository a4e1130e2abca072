import ArgumentParser
import ClusterView
import KafkaClient
public import ToolSupport

/// `martlet top`, as an executable runs it.
public let topVerb = Verb("top") { await Top.start() }

struct Top: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "martlet top",
        abstract: "Shows live how the cluster is: brokers, topics, groups, rates, lag.",
        usage: "martlet top [<option> ...]",
        discussion: """
            Keys: 1 overview, 2 topics, 3 groups, 4 events, Tab the next of them; arrows, j, k, \
            PageUp and PageDown move; Enter opens a topic or group, and goes back; s sorts by \
            another column; t lets the charts show the last minutes, an hour or a day; q ends. \
            Where the output is no terminal, one picture is printed, as with --once. NO_COLOR \
            switches colours off.

            So that the picture does not stand still, a broker has 3 seconds for each answer. \
            It ends if the first picture fails; if --timeout is given, it tries so long for that.
            """
    )

    @Option(help: "What to begin with.")
    var view = TopView.overview

    @Option(help: ArgumentHelp("Begin with one topic.", valueName: "name"))
    var topic: String?

    @Option(help: ArgumentHelp("Begin with one group.", valueName: "name"))
    var group: String?

    @Option(help: "How far the charts go back.")
    var span = ChartSpan.minutes

    @Option(help: ArgumentHelp("How long a picture stays.", valueName: "seconds"))
    var interval = 2.0

    @Flag(help: "Print one picture and end.")
    var once = false

    @OptionGroup var output: OutputOptions

    @OptionGroup var cluster: ClusterOptions

    func validate() throws {
        guard [topic != nil, group != nil, view != .overview].count(where: \.self) <= 1 else {
            throw ValidationError("--view, --topic and --group exclude each other")
        }
        guard (0.5...3_600).contains(interval) else {
            throw ValidationError("--interval must be from 0.5 to 3600")
        }
    }

    func perform() async throws {
        try await cluster.withClient("martlet-top") { options in
            options = ClusterViewer.options(options)
            // A line on stderr would tear the picture.
            options.onDelay = nil
        } _: { client in
            let viewer = ClusterViewer(client)
            let isLive = !once && !output.json && RawTerminal.isThere
            var state = TopState(view: topic != nil ? .topics : group != nil ? .groups : view)
            (state.opened, state.span) = (topic ?? group, span)
            state.size = isLive ? RawTerminal.size : (RawTerminal.size.columns, nil)
            // What fails at the start is told as by every verb.
            let data = try await firstData(viewer, for: state.question, client)
            if let error = data.error, !isLive || state.opened != nil { throw error }
            state.take(.success(data))
            if isLive { return await live(viewer, state) }
            if output.isJSON(cluster) { return try Terminal.put(json: data) }
            let lines = TopScreen(state, look: .ofOutput).lines
            let text = lines.joined(separator: "\n") + "\n"
            _ = try Terminal.deliver(Array(text.utf8), to: 1)
        }
    }

    /// Asks for the first picture, until `--timeout` is over if that is given.
    private func firstData(
        _ viewer: ClusterViewer,
        for question: TopQuestion,
        _ client: ClusterClient
    ) async throws -> TopData {
        let end = ContinuousClock.now + Duration.seconds(cluster.givenTimeout ?? 0)
        var isTold = false
        while true {
            let result = await TopData.result(viewer, for: question)
            let failure: KafkaClientError?
            switch result {
            case .success(let data): failure = data.error
            case .failure(let error): failure = error
            }
            guard let failure, failure.isRetriable, ContinuousClock.now < end else {
                return try result.get()
            }
            // While nobody takes a connection, `withClient` says so.
            let silence = await client.silence
            if !isTold, silence == nil {
                Terminal.say("martlet top: \(failure); trying again (--timeout)")
                isTold = true
            }
            try await Task.sleep(for: .milliseconds(250))
        }
    }

    private enum Happening: Sendable {
        case terminal(RawTerminal.Input)
        case due
        case read(TopQuestion, Result<TopData, KafkaClientError>)
    }

    /// Draws until somebody ends it; keys work at once, also while the cluster lets it wait.
    private func live(_ viewer: ClusterViewer, _ first: TopState) async {
        let (happenings, happen) = AsyncStream<Happening>.makeStream()
        let terminal = RawTerminal { happen.yield(.terminal($0)) }
        let clock = Task { [interval] in
            while (try? await Task.sleep(for: .seconds(interval))) != nil { happen.yield(.due) }
        }
        defer {
            clock.cancel()
            terminal.restore()
        }
        var (state, isReading, answered) = (first, false, first.question)
        terminal.draw(TopScreen(state, look: .ofOutput).lines)
        for await happening in happenings {
            var isDue = false
            switch happening {
            case .terminal(.key(.quit)): return
            case .terminal(.key(let key)): state.press(key)
            case .terminal(.signal(let number)):
                terminal.handle(signal: number)
                state.size = RawTerminal.size
            case .due: isDue = true
            case .read(let question, let result):
                (isReading, answered) = (false, question)
                state.take(result)
            }
            if !isReading, isDue || state.question != answered {
                isReading = true
                Task { [question = state.question] in
                    happen.yield(.read(question, await TopData.result(viewer, for: question)))
                }
            }
            if !isDue { terminal.draw(TopScreen(state, look: .ofOutput).lines) }
        }
    }
}

extension TopView: ExpressibleByArgument {}
extension ChartSpan: ExpressibleByArgument {}
