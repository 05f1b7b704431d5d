import Flotilla
import FlotillaIO
import Glibc

/// The `flotilla` command with the sample workflows and a service. Another executable with its own needs only the call of
/// `FlotillaCommand.main`.
@main
struct Main {
    static func main() async {
        guard registersSamples() else { await FlotillaCommand.main(workflows: []) }
        let samples: [any RegisterableWorkflow] = [
            orderProcessing, sampleWords, sampleCounter, benchmarkSteps, benchmarkTasks, benchmarkChain, benchmarkWaits,
        ]
        await FlotillaCommand.main(
            workflows: samples.map { sample in
                var definition = sample.definition
                definition.isSample = true
                return definition
            }, services: [sampleClock], sample: #"sample_words --input '["step:hello", "sleep:500", "step:world"]'"#)
    }

    /// A newly installed package and the container image set FLOTILLA_SAMPLES=false. `dev` always has the samples.
    private static func registersSamples() -> Bool {
        switch Terminal.environment("FLOTILLA_SAMPLES") ?? "" {
        case "", "true": return true
        case "false": return CommandLine.arguments.dropFirst().first == "dev"
        case let other:
            Terminal.writeLine("flotilla: FLOTILLA_SAMPLES must be true or false, not '\(other)'", to: .error)
            exit(UsageError.exitCode)
        }
    }
}
