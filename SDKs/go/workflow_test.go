package flotilla_test

import (
	"context"
	"testing"
	"time"

	. "flotilla.example/flotilla"
)

// tidying returns a workflow that waits until it is cancelled, and then cleans up slowly.
func tidying(log *journal) *Workflow[None, None] {
	return NewWorkflow("tidy", 1, func(w *Context, _ None) (None, error) {
		err := forever(w)
		_ = Sleep(w, time.Hour)
		_ = Do(w, "clean", log.step("clean"))
		return none, err
	})
}

func TestCancellingAChildWaitsForItsCleanup(t *testing.T) {
	for name, c := range map[string]struct {
		cancel func(*Context, *Child[None]) error
		err    error
		order  string
	}{
		"directly":           {func(w *Context, c *Child[None]) error { return c.Cancel(w) }, nil, "clean after"},
		"unless told not to": {func(w *Context, c *Child[None]) error { return c.Cancel(w, NoWait()) }, nil, "after clean"},
		"in the cleanup of a scope": {func(w *Context, c *Child[None]) error {
			return second(Timeout(w, time.Second, func(w *Context) (None, error) { defer c.Cancel(w); return c.Result(w) }))
		}, ErrTimedOut, "clean after"},
	} {
		t.Run(name, func(t *testing.T) {
			log := new(journal)
			tidy := tidying(log)
			_, run := simulated(t, func(w *Context) (None, error) {
				child, _ := tidy.StartChild(w, none)
				if err := c.cancel(w, child); err != c.err {
					fails(t, err, c.err, "")
				}
				_ = Do(w, "after", log.step("after"))
				fails(t, second(child.Result(w)), ErrCancelled, "")
				return none, child.Cancel(w)
			}, tidy)
			must(t, second(run.Result(limited(t))))
			equal(t, log.String(), c.order)
		})
	}
}

func TestACancelledCallerWaitsForTheCleanupOfItsChildren(t *testing.T) {
	type code = func(*Context) (None, error)
	for name, c := range map[string]struct {
		cancel func(*Context, code) error
		err    error
		order  string
	}{
		"in a timeout": {func(w *Context, child code) error {
			return second(Timeout(w, time.Second, child))
		}, ErrTimedOut, "clean after"},
		"in a lost race": {func(w *Context, child code) error {
			loser := Go(w, child)
			_, _ = First(w, loser, Go(w, sleeper("winner")))
			_ = loser.Cancel(w)
			return second(loser.Get(w))
		}, context.Canceled, "clean after"},
		"in two branches": {func(w *Context, child code) error {
			return second(Timeout(w, time.Second, func(w *Context) (None, error) {
				a, b := Go(w, child), Go(w, child)
				if _, err := a.Get(w); err != nil {
					return none, err
				}
				return b.Get(w)
			}))
		}, ErrTimedOut, "clean clean after"},
	} {
		t.Run(name, func(t *testing.T) {
			log := new(journal)
			tidy := tidying(log)
			child := func(w *Context) (None, error) { return tidy.RunChild(w, none, CancelWithCaller()) }
			_, run := simulated(t, func(w *Context) (None, error) {
				if err := c.cancel(w, child); err != c.err {
					fails(t, err, c.err, "")
				}
				return none, Do(w, "after", log.step("after"))
			}, tidy)
			must(t, second(run.Result(limited(t))))
			equal(t, log.String(), c.order)
		})
	}
}

func TestStartChildRefusesToCancelWithItsCaller(t *testing.T) {
	tidy := tidying(new(journal))
	_, run := simulated(t, func(w *Context) (None, error) {
		fails(t, second(tidy.StartChild(w, none, CancelWithCaller())), ErrInvalidInput, "use RunChild, in branches")
		return none, nil
	}, tidy)
	must(t, second(run.Result(limited(t))))
}
