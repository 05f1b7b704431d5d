package flotilla_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"testing"

	. "flotilla.example/flotilla"
)

type shortOfCents struct{ Cents int }

func (shortOfCents) Error() string { return "short" }

type shortOfAmount struct{ Amount int }

func (shortOfAmount) Error() string { return "short" }

type relayError struct{ cause error }

func (e relayError) Error() string { return "gateway: " + e.cause.Error() }

func init() {
	// The first type of a name decodes its records.
	RegisterError[shortOfAmount]("ShortOf")
	RegisterError[shortOfCents]("ShortOf")
	RegisterError[relayError]("Relay")
}

func TestARenamedFieldOfAnErrorPausesTheRun(t *testing.T) {
	node, _ := start(t, Config{}, func(w *Context) (None, error) { return none, Do(w, "charge", failing(shortOfCents{5})) })
	isPaused(t, node, "'Cents' of the error of step 'charge'")
}

func finding[T any](value T) *Workflow[None, string] {
	return simple(func(w *Context) (string, error) {
		_, _ = ConditionValue(w, "bid", func() (T, bool) { return value, true })
		return word.Receive(w)
	})
}

func TestARenamedFieldOfAConditionPausesTheRun(t *testing.T) {
	isPaused(t, deploy(t, Config{}, finding(shortOfCents{5}), finding(shortOfAmount{5})), "'Cents' of condition 'bid'")
}

func TestARenamedFieldOfACheckpointPausesAStrictRun(t *testing.T) {
	node, _ := start(t, Config{StrictReplay: true}, func(w *Context) (string, error) {
		_ = Checkpoint(w, "total", shortOfCents{5})
		_, _, _ = Latest[shortOfAmount](w, "total")
		return "", nil
	})
	isPaused(t, node, "'Cents' of checkpoint 'total'")
}

func TestAStepThatFailsOnItsProgressPausesTheRun(t *testing.T) {
	node, _ := start(t, Config{}, func(w *Context) (None, error) {
		return none, Do(w, "upload", func(ctx context.Context) error {
			if _, _, err := Progress[string](CurrentAttempt(ctx)); err != nil {
				return fmt.Errorf("cannot resume: %w", err)
			}
			_ = CurrentAttempt(ctx).Heartbeat(7)
			return errors.New("reset")
		}, Attempts(2))
	})
	isPaused(t, node, "the progress cannot be decoded")
}

func TestAnErrorKeepsTheMessageOfItsUnexportedCause(t *testing.T) {
	returns(t, "gateway: reset")(runOnce(t, Config{}, func(w *Context) (string, error) {
		var found relayError
		errors.As(Do(w, "charge", failing(relayError{errors.New("reset")})), &found)
		return found.Error(), nil
	}))
}

type decodedAmount struct{ Amount int }

func (a *decodedAmount) UnmarshalJSON(data []byte) error {
	type plain decodedAmount
	return json.Unmarshal(data, (*plain)(a))
}

func TestARenamedFieldOfATypeWithItsOwnDecoderPausesTheRun(t *testing.T) {
	node := deploy(t, Config{}, quoting(struct{ Cents int }{42}), quoting(decodedAmount{}))
	isPaused(t, node, "ignores the member 'Cents'")
}
