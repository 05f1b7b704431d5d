import Flotilla

/// The reference program of the conformance suite. See README.md in the folder above.
@main
enum Main {
    static func main() async {
        await FlotillaCommand.main(
            workflows: [
                values, steps, attempts, errors, stepTimeouts, atMostOnce, recordedValues, records, payloads, repair,
                patch, mismatch,
                parallel, race, timeouts, cancellation, cancelledStep, saga, maps, branches, countdown, scopes,
                sum, account, awakeables, double, children, parent, parentSwift, onlySwift, counter, objects, tasks,
                cart, facts, tidy, cancelChildren, throttled, retraction, transcripts,
                orderProcessing, benchmarkSteps, portableSwift, sendPortableSwift,
            ], services: [beacon])
    }
}
