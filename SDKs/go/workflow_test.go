package flotilla_test

import (
	"context"
	"testing"
	"time"

	. "flotilla.example/flotilla"
)

func TestCancellingAChildWaitsForItsCleanup(t *testing.T) {
	for name, c := range map[string]struct {
		option Option
		cancel func(*Context, *Child[None]) error
		err    error
		order  string
	}{
		"directly":           {nil, func(w *Context, c *Child[None]) error { return c.Cancel(w) }, nil, "clean after"},
		"unless told not to": {nil, func(w *Context, c *Child[None]) error { return c.Cancel(w, NoWait()) }, nil, "after clean"},
		"by a timeout": {CancelWithCaller(), func(w *Context, c *Child[None]) error {
			return second(Timeout(w, time.Second, c.Result))
		}, ErrTimedOut, "clean after"},
		"by a lost race": {CancelWithCaller(), func(w *Context, c *Child[None]) error {
			loser := Go(w, c.Result)
			_, _ = First(w, loser, Go(w, sleeper("winner")))
			_ = loser.Cancel(w)
			return second(loser.Get(w))
		}, context.Canceled, "clean after"},
		"in the cleanup of a scope": {nil, func(w *Context, c *Child[None]) error {
			return second(Timeout(w, time.Second, func(w *Context) (None, error) { defer c.Cancel(w); return c.Result(w) }))
		}, ErrTimedOut, "clean after"},
	} {
		t.Run(name, func(t *testing.T) {
			log := new(journal)
			tidy := NewWorkflow("tidy", 1, func(w *Context, _ None) (None, error) {
				err := forever(w)
				_ = Sleep(w, time.Hour)
				_ = Do(w, "clean", log.step("clean"))
				return none, err
			})
			_, run := simulated(t, func(w *Context) (None, error) {
				child, _ := tidy.StartChild(w, none, c.option)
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
