package flotilla_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	. "flotilla.example/flotilla"
	"flotilla.example/flotilla/flotillatest"
)

// Wrapper is a registered error whose field cannot be decoded from JSON.
type Wrapper struct{ Err error }

func (e Wrapper) Error() string { return "wrapped" }
func (e Wrapper) Unwrap() error { return e.Err }

// Lopsided is a registered error that cannot decode its own JSON.
type Lopsided struct{}

func (Lopsided) Error() string                { return "lopsided" }
func (Lopsided) MarshalJSON() ([]byte, error) { return []byte("1"), nil }

// oldLimit and newLimit are two releases of one registered error. The first registration of a name decodes it.
type (
	oldLimit struct{ Limit int }
	newLimit struct{ Limit string }
)

func (oldLimit) Error() string { return "over the limit" }
func (newLimit) Error() string { return "over the limit" }

func init() {
	RegisterError[Wrapper]("Wrapper")
	RegisterError[Lopsided]("Lopsided")
	RegisterError[newLimit]("Limit")
	RegisterError[oldLimit]("Limit")
}

func failing(err error) func(context.Context) error {
	return func(context.Context) error { return err }
}

// settled waits until the run "run" has paused or ended.
func settled(t *testing.T, node *Node) (run RunDescription) {
	t.Helper()
	eventually(t, "the run stops", func() bool {
		run, _ = node.Describe(context.Background(), "run")
		return run.Status != "" && run.Status != "running"
	})
	return run
}

func TestEveryRecordedValueThatDoesNotDecodePausesTheRunWithoutCompensation(t *testing.T) {
	number := NewWorkflow("number", 1, func(*Context, None) (int, error) { return 7, nil })
	refusing := NewWorkflow("refusing", 1, func(*Context, None) (int, error) { return 0, oldLimit{7} })
	counter := NewObject("counter", 1, 7)
	NewMethod(counter, "read", func(state *int, _ None) (int, error) { return *state, nil })
	graph := map[string]any{"tasks": map[string]any{"only": map[string]any{"task": "count", "queue": "work"}},
		"output": map[string]any{"$from": "only"}}
	for name, read := range map[string]func(*Context) error{
		"child": func(w *Context) error { return second(NewWorkflow[None, string]("number", 1, nil).RunChild(w, none)) },
		"checkpoint": func(w *Context) error {
			_ = Checkpoint(w, "total", 7)
			_, _, err := Latest[string](w, "total")
			return err
		},
		"object": func(w *Context) error {
			return second(NewMethod[int, None, string](counter, "read", nil).CallFrom(w, "key", none))
		},
		"task":           func(w *Context) error { return second(Task[string](w, "count", none, TaskOptions{Queue: "work"})) },
		"graph":          func(w *Context) error { return second(RunGraph[string](w, graph, none)) },
		"error of step":  func(w *Context) error { return Do(w, "charge", failing(oldLimit{7})) },
		"error of child": func(w *Context) error { return second(refusing.RunChild(w, none)) },
	} {
		name, read := name, read
		t.Run(name, func(t *testing.T) {
			var undone journal
			workflow := simple(func(w *Context) (None, error) {
				return Compensating(w, func(w *Context, saga *Saga) (None, error) {
					_ = saga.Undo("undo", undone.step("undone"))
					return none, read(w)
				})
			})
			node := openNode(t, Config{}, workflow, number, refusing, counter)
			must(t, second(workflow.Start(limited(t), node, "run", none)))
			if name == "task" || name == "graph" {
				completeTask(t, node, "work", 7)
			}
			if run := settled(t, node); run.Status != "paused" || !strings.Contains(run.Reason, "cannot be decoded") {
				t.Errorf("the run is %s: %s %v", run.Status, run.Reason, run.Failure)
			}
			equal(t, undone.String(), "")
		})
	}
}

func TestAStepThatReadsACheckpointOfAnotherTypeGetsAnError(t *testing.T) {
	returns(t, true)(runOnce(t, Config{}, func(w *Context) (bool, error) {
		_ = Checkpoint(w, "total", 7)
		return Step(w, "read", func(ctx context.Context) (bool, error) {
			_, _, err := Latest[string](CurrentAttempt(ctx), "total")
			return errors.Is(err, ErrUndecodableResult), nil
		})
	}))
}

func TestARegisteredErrorThatCouldNeverBeDecodedPausesNothing(t *testing.T) {
	for _, thrown := range []error{Wrapper{errors.New("inner")}, Lopsided{}} {
		returns(t, true)(runOnce(t, Config{}, func(w *Context) (bool, error) {
			return errors.Is(Do(w, "step", failing(thrown)), ErrStepFailed), nil
		}))
	}
}

// cancelled cancels a sleeping run, whose function then returns the result of cleanUp.
func cancelled(t *testing.T, cleanUp func(*Context, error) error) (*Node, RunDescription) {
	t.Helper()
	node, _ := start(t, Config{}, sleepThen(cleanUp))
	waitForTimers(t, node, "run", 1)
	must(t, node.Cancel(limited(t), "run", ""))
	return node, settled(t, node)
}

func sleepThen(cleanUp func(*Context, error) error) func(*Context) (None, error) {
	return func(w *Context) (None, error) { return none, cleanUp(w, second(sleeper("long")(w))) }
}

func TestARunWhoseErrorWrapsItsCancellationEndsAsCancelled(t *testing.T) {
	for _, wrap := range []func(*Context, error) error{
		func(_ *Context, err error) error { return fmt.Errorf("waiting: %w", err) },
		func(_ *Context, err error) error { return fmt.Errorf("waiting: %w", Wrapper{err}) },
	} {
		_, run := cancelled(t, wrap)
		equal(t, run.Status, "cancelled")
	}
}

func TestAnUnrelatedErrorDuringCleanupFailsACancelledRun(t *testing.T) {
	_, run := cancelled(t, func(w *Context, _ error) error { return Wrapper{Do(w, "release", failing(errSoldOut))} })
	equal(t, run.Status, "failed")
}

func TestAHistoryThatFailedWithAWrappedCancellationStillReplays(t *testing.T) {
	// Version 0.2.0 recorded the wrapper as the run's failure.
	node, run := cancelled(t, func(*Context, error) error { return Wrapper{} })
	equal(t, run.Status, "failed")
	history, err := node.ExportHistory(limited(t), "run")
	must(t, err)
	must(t, flotillatest.Replay(history, simple(sleepThen(func(_ *Context, err error) error { return Wrapper{err} }))))
}

type unlisted struct{ Declined }

func TestAHistoryThatFailedWithAPointerToARegisteredTypeStillReplays(t *testing.T) {
	// Version 0.2.0 recorded the pointer as an unregistered error.
	node, _ := start(t, Config{}, func(*Context) (None, error) { return none, unlisted{} })
	equal(t, settled(t, node).Status, "failed")
	history, err := node.ExportHistory(limited(t), "run")
	must(t, err)
	must(t, flotillatest.Replay(history, simple(func(*Context) (None, error) { return none, &Declined{} })))
}

// completeTask acts as a worker for one task named "count".
func completeTask(t *testing.T, node *Node, queue string, output any) {
	t.Helper()
	ctx, worker := limited(t), map[string]any{"id": "worker", "queue": queue, "tasks": []string{"count"}}
	must(t, node.Request(ctx, "POST", "/v1/workers", worker, nil))
	delete(worker, "id")
	worker["slots"], worker["running"] = 1, 0
	var polled struct{ Tasks []struct{ Token string } }
	for len(polled.Tasks) == 0 {
		must(t, node.Request(ctx, "POST", "/v1/workers/worker/poll?wait=5s", worker, &polled))
	}
	must(t, node.Request(ctx, "POST", "/v1/tasks/"+polled.Tasks[0].Token, map[string]any{"output": output}, nil))
}
