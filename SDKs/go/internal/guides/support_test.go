// Package guides runs the Go snippets of docs/guides. SDKs/python/tests/test_manual.py compares the marked regions with
// the pages.
package guides

import (
	"context"
	"errors"
	"reflect"
	"testing"

	"flotilla.example/flotilla"
	"flotilla.example/flotilla/flotillatest"
)

var (
	ctx            = context.Background()
	ErrCardRefused = errors.New("card refused")
)

func charge(order, key string) (string, error) { return "receipt", nil }
func notify(receipt string) error              { return nil }

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func equal(t *testing.T, got, want any) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func simulate(t *testing.T, definitions ...flotilla.Definition) *flotillatest.Simulation {
	return flotillatest.New(t, flotillatest.Options{}, definitions...)
}

// start runs a function as the workflow "order-17" in a new simulation.
func start[I, O any](
	t *testing.T, input I, code func(*flotilla.Context, I) (O, error), others ...flotilla.Definition,
) (*flotillatest.Simulation, *flotilla.Run[O]) {
	workflow := flotilla.NewWorkflow("snippet", 1, code)
	sim := simulate(t, append(others, workflow)...)
	return sim, must(workflow.Start(ctx, sim, "order-17", input))
}
