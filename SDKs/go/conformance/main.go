// Command conformance is the Go program of the suite in Tests/Conformance, whose README has the contract.
package main

import (
	"context"
	"errors"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"flotilla.example/flotilla"
)

var definitions = []flotilla.Definition{
	values, steps, attempts, stepErrors, stepTimeouts, atMostOnce, recordedValues, records, payloads, repair, patch,
	mismatch, parallel, race, timeouts, cancellation, cancelledStep, saga, maps, branches, countdown, sum, account,
	awakeables, double, children, parent, parentGo, onlyGo, counter, objects, tasks, orderProcessing, benchmarkSteps,
	scopes, portableGo, sendPortableGo, cart, facts, tidy, cancelChildren, throttled, retraction, transcripts,
}

func main() {
	if err := run(os.Args[1:]); err != nil && !errors.Is(err, context.Canceled) {
		log.Fatal(err)
	}
}

func run(words []string) error {
	if len(words) < 2 || words[1] != "run" {
		return errors.New("usage: host node|worker run [--NAME[=VALUE]]...")
	}
	flotilla.RegisterError[*declined]("Declined")
	config := flotilla.Config{
		Settings: map[string]any{}, ReplayAlways: os.Getenv("FLOTILLA_CONFORMANCE_REPLAY_ALWAYS") != "",
	}
	for _, word := range words[2:] {
		name, value, hasValue := strings.Cut(strings.TrimPrefix(word, "--"), "=")
		if config.Settings[name] = value; !hasValue {
			config.Settings[name] = true
		}
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	client, err := open(ctx, words[0], config)
	if err != nil {
		return err
	}
	select {
	case <-ctx.Done():
	case <-client.Done():
	}
	return client.Close()
}

func open(ctx context.Context, role string, config flotilla.Config) (*flotilla.Client, error) {
	if role == "worker" {
		return flotilla.OpenWorker(ctx, config, "", definitions...)
	}
	node, err := flotilla.Open(ctx, config, append(definitions, beacon)...)
	if err != nil {
		return nil, err
	}
	return node.Client, nil
}
