package flotilla_test

import (
	"context"
	"encoding/json"
	"strings"
	"sync"
	"testing"
	"time"

	. "flotilla.example/flotilla"
)

func TestAHandlerThatWaitsForTheLockOfAnotherPausesOnlyItsRun(t *testing.T) {
	WatchEvery(t, 10*time.Millisecond)
	var shared, slow sync.Mutex
	slow.Lock()
	release, arrived := make(chan struct{}), make(chan struct{}, 3)
	workflow := simple(func(w *Context) (int, error) {
		id, hasHandled := w.WorkflowID(), false
		if id != "no-handlers" {
			_ = word.Handle(w, func(w *Context, _ string) error {
				if hasHandled = true; id == "stuck" {
					shared.Lock()
				}
				return Sleep(w, time.Hour)
			})
		}
		if id == "stuck" {
			return 0, Sleep(w, time.Hour)
		}
		Go(w, sleeper("other"))
		if id != "no-handlers" {
			_ = Condition(w, "handled", func() bool { return hasHandled })
		}
		if id == "step" {
			running := make(chan struct{})
			Go(w, func(w *Context) (int, error) {
				return 0, Do(w, "hold", func(context.Context) error { close(running); <-release; return nil })
			})
			_ = Do(w, "meet", func(context.Context) error { <-running; return nil })
		}
		_, err := Step(w, "first", constant(1))
		arrived <- struct{}{}
		if id == "no-lock" {
			<-release
		}
		slow.Lock()
		defer slow.Unlock()
		return 1, err
	})
	node, ctx := openNode(t, Config{}, workflow), limited(t)
	others := []string{"no-handlers", "no-lock", "step"}
	for _, id := range others {
		must(t, second(workflow.Start(ctx, node, id, none)))
		must(t, word.Send(ctx, node, id, "a"))
		<-arrived
	}
	must(t, second(workflow.Start(ctx, node, "stuck", none)))
	must(t, word.Send(ctx, node, "stuck", "a"))
	must(t, word.Send(ctx, node, "stuck", "b"))
	waitForStatus(t, node, "stuck", "paused")
	var run json.RawMessage
	must(t, node.Request(ctx, "GET", "/v1/workflows/stuck", nil, &run))
	equal(t, strings.Contains(string(run), "watchdog_test.go"), true)
	shared.Unlock()
	slow.Unlock()
	close(release)
	for _, id := range others {
		returns(t, 1)(workflow.Run(ctx, node, id, none))
	}
}
