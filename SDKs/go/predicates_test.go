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

func TestThePolicyOfAStepOrAnUndoStepAppliesHoweverItFails(t *testing.T) {
	never := func(error) bool { return false }
	isSoldOut := func(err error) bool { return errors.Is(err, errSoldOut) }
	broken := func(error) bool { panic("broken") }
	exits := func(error) bool { runtime.Goexit(); return true }
	for name, c := range map[string]struct {
		end           func()
		retryIf       func(error) bool
		effects, text string
	}{
		"a declined panic":         {func() { panic("bug") }, never, "x", "panic: bug"},
		"an accepted panic":        {func() { panic(errSoldOut) }, isSoldOut, "x x", "panic: "},
		"a permanent panic":        {func() { panic(Permanent(errSoldOut)) }, nil, "x", "panic: "},
		"a declined Goexit":        {runtime.Goexit, never, "x", "Goexit"},
		"If panics":                {func() {}, broken, "x", "the real error"},
		"If calls Goexit":          {func() {}, exits, "x", "the real error"},
		"If panics after a Goexit": {runtime.Goexit, broken, "x", "Goexit"},
	} {
		t.Run(name, func(t *testing.T) {
			var steps, undos, lines journal
			code := func(effects *journal) func(context.Context) error {
				return func(context.Context) error { effects.add("x"); c.end(); return errors.New("the real error") }
			}
			policy := Retry{Attempts: 2, Delay: time.Millisecond, If: c.retryIf}
			must(t, second(runOnce(t, Config{Log: lines.log}, func(w *Context) (None, error) {
				fails(t, Do(w, "charge", code(&steps), policy), ErrStepFailed, c.text)
				fails(t, second(Compensating(w, func(_ *Context, saga *Saga) (None, error) {
					saga.Undo("refund", code(&undos), policy)
					return none, errSoldOut
				})), ErrCompensationFailed, "")
				return none, nil
			})))
			equal(t, steps.String(), c.effects)
			equal(t, undos.String(), c.effects)
			if strings.HasPrefix(name, "If") && !t.Failed() {
				eventually(t, "a log line", func() bool { return strings.Contains(lines.String(), "Retry.If has failed") })
			}
		})
	}
}

func TestAnAttemptThatTimesOutIsRetriedWhateverThePredicateSays(t *testing.T) {
	var attempts journal
	policy := Retry{Attempts: 2, AttemptTimeout: 50 * time.Millisecond, If: func(error) bool { return false }}
	_, err := runOnce(t, Config{}, func(w *Context) (None, error) {
		return none, Do(w, "slow", func(ctx context.Context) error { attempts.add("ran"); <-ctx.Done(); return ctx.Err() }, policy)
	})
	fails(t, err, ErrFailed, "took longer")
	equal(t, attempts.String(), "ran ran")
}
