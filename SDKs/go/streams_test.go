package flotilla_test

import (
	"context"
	"encoding/json"
	"strings"
	"testing"
	"time"

	. "flotilla.example/flotilla"
)

func TestAnAttemptThatPanicsIsRetractedAndLeavesItsStack(t *testing.T) {
	ctx, numbers := limited(t), NewStream[int]("numbers")
	node, run := start(t, Config{}, func(w *Context) (int, error) {
		return Step(w, "model", func(ctx context.Context) (int, error) {
			attempt := CurrentAttempt(ctx)
			if err := numbers.Emit(attempt, attempt.Number); err != nil {
				return 0, err
			}
			panic("busy")
		}, Retry{Attempts: 2, Delay: time.Millisecond})
	})
	fails(t, second(run.Result(ctx)), ErrFailed, "busy")
	var got []any
	must(t, numbers.FollowChanges(ctx, node, "run", "1.1", func(c StreamChange[int]) error {
		got = append(got, c.Position, c.Step, c.AttemptID, c.IsRetraction)
		return nil
	}))
	equal(t, got, []any{"1.2", "model#0", "1.2", false, "1.3", "model#0", "1.2", true})

	// The first page has no events.
	got = nil
	must(t, numbers.Follow(ctx, node, "run", "1.0", func(e StreamEvent[int]) error { got = append(got, e.Value); return nil }))
	equal(t, got, []any{2})

	var history json.RawMessage
	must(t, node.Request(ctx, "GET", "/v1/workflows/run/history?values=1", nil, &history))
	equal(t, strings.Count(string(history), `"stack":"panic(`), 2)
	equal(t, strings.Count(string(history), "streams_test.go"), 2)
}
