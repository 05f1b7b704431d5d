import Flotilla

/// The `flotilla` command with the sample workflows and a service. Another executable with its own needs no more than this.
@main
struct Main {
    static func main() async {
        await FlotillaCommand.main(
            workflows: [
                orderProcessing, sampleWords, sampleCounter, benchmarkSteps, benchmarkTasks, benchmarkChain,
                benchmarkWaits,
            ], services: [sampleClock], sample: #"sample_words --input '["step:hello", "sleep:500", "step:world"]'"#)
    }
}
