package flotilla_test

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"testing"
	"time"

	. "flotilla.example/flotilla"
)

func draining(t *testing.T) Config {
	stopping := make(chan struct{})
	close(stopping)
	return Config{Data: t.TempDir(), Stopping: stopping}
}

func withStep(step func(context.Context) error) *Workflow[None, None] {
	return simple(func(w *Context) (None, error) { return none, Do(w, "call", step) })
}

func TestAStepThatFailsInADrainEndsOnlyTheWaitsForItsRunAndRunsAgain(t *testing.T) {
	for name, step := range map[string]func(context.Context) error{
		"error":     failing(errors.New("connection refused")),
		"cancelled": failing(Permanent(context.Canceled)),
		"panic":     func(context.Context) error { panic("send on closed channel") },
		"goexit":    func(context.Context) error { runtime.Goexit(); return nil },
	} {
		first, next := withStep(step), withStep(failing(nil))
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			healthy := NewWorkflow("healthy", 1, func(*Context, None) (None, error) { return none, nil })
			ctx, config := limited(t), draining(t)
			node := openNode(t, config, first, healthy)
			fails(t, second(first.Run(ctx, node, "a run", none)), ErrStopped, "")
			fails(t, NewStream[int]("s").Follow(ctx, node, "a run", "", nil), ErrStopped, "")
			must(t, second(node.Describe(ctx, "a run")))
			must(t, second(healthy.Run(ctx, node, "a run too", none)))
			must(t, node.Close())
			must(t, second(next.Attach(openNode(t, config, next), "a run").Result(ctx)))
		})
	}
}

func TestADrainThatWaitsForTheParentOfAHeldRunEndsAndRecordsNoFailure(t *testing.T) {
	HoldFailuresFor(t, 200*time.Millisecond)
	child := withStep(failing(errors.New("connection refused")))
	parent := NewWorkflow("parent", 1, func(w *Context, _ None) (None, error) { return child.RunChild(w, none) })
	ctx, config := limited(t), draining(t)
	node := openNode(t, config, parent, child)
	fails(t, second(parent.Run(ctx, node, "run", none)), ErrStopped, "")
	must(t, node.Close())
	must(t, second(parent.Attach(openNode(t, config, parent, withStep(failing(nil))), "run").Result(ctx)))
}

func TestAnErrorThatThePredicateDeclinesInADrainRunsAgain(t *testing.T) {
	policy := Retry{Attempts: 3, If: func(error) bool { return false }}
	for name, call := range map[string]func(*Context, error) error{
		"step": func(w *Context, err error) error { return Do(w, "ship", failing(err), policy) },
		"undo": func(w *Context, err error) error {
			_, ended := Compensating(w, func(_ *Context, saga *Saga) (None, error) {
				saga.Undo("refund", failing(err), policy)
				return none, errors.New("sold out")
			})
			if errors.Is(ended, ErrCompensationFailed) {
				return ended
			}
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			first := simple(func(w *Context) (None, error) { return none, call(w, errors.New("database is closed")) })
			next := simple(func(w *Context) (None, error) { return none, call(w, nil) })
			ctx, config := limited(t), draining(t)
			node := openNode(t, config, first)
			fails(t, second(first.Run(ctx, node, "run", none)), ErrStopped, "")
			must(t, node.Close())
			must(t, second(next.Attach(openNode(t, config, next), "run").Result(ctx)))
		})
	}
}

func TestAPermanentErrorInADrainIsRecorded(t *testing.T) {
	workflow := withStep(failing(Permanent(errors.New("sold out"))))
	fails(t, second(workflow.Run(limited(t), openNode(t, draining(t), workflow), "run", none)), ErrFailed, "sold out")
}

func TestAFailureWithAHugeMessageIsRecorded(t *testing.T) {
	huge := errors.New(strings.Repeat("this is the output ", 2<<20))
	fails(t, second(runOnce(t, Config{}, func(w *Context) (None, error) {
		return none, Do(w, "call", failing(huge), Retry{Attempts: 1})
	})), ErrFailed, "this is the output")
}
