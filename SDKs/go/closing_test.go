package flotilla_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	. "flotilla.example/flotilla"
)

// failAtClose runs a step whose first attempt fails at Close, with an error that its predicate refuses. It returns the
// number of attempts and the run's error after a restart.
func failAtClose(t *testing.T, failure error, options ...Option) (int32, error) {
	var attempts atomic.Int32
	options = append(options, Retry{Attempts: 3, If: func(error) bool { return false }})
	workflow := simple(func(w *Context) (None, error) {
		return none, Do(w, "charge", func(ctx context.Context) error {
			if attempts.Add(1) > 1 {
				return nil
			}
			<-CurrentAttempt(ctx).Closing()
			return failure
		}, options...)
	})
	config := Config{Data: t.TempDir()}
	node := openNode(t, config, workflow)
	must(t, second(workflow.Start(limited(t), node, "run", none)))
	eventually(t, "the step runs", func() bool { return attempts.Load() > 0 })
	must(t, node.Close())
	_, err := workflow.Attach(openNode(t, config, workflow), "run").Result(limited(t))
	return attempts.Load(), err
}

func TestAStepThatHandsOverAtCloseRunsAgainDespiteItsPredicate(t *testing.T) {
	returns(t, int32(2))(failAtClose(t, errors.New("closing")))
}

func TestThePredicateOfAnAtMostOnceStepStandsAtClose(t *testing.T) {
	// The second error looks as if the program's exit had caused it.
	for _, text := range []string{"no reply", "signal: terminated"} {
		t.Run(text, func(t *testing.T) {
			attempts, err := failAtClose(t, errors.New(text), AtMostOnce())
			equal(t, attempts, 1)
			fails(t, err, ErrFailed, text)
		})
	}
}
