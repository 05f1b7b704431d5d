package flotilla_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	. "flotilla.example/flotilla"
)

func TestAFailedSagaWaitsForItsHandlersBeforeItUndoes(t *testing.T) {
	for _, end := range []string{"error", "cancel", "handler", "continue"} {
		t.Run(end, func(t *testing.T) {
			effects := new(journal)
			sim, run := simulated(t, func(w *Context) (None, error) {
				if w.ExecutionNumber() > 1 {
					return none, nil
				}
				return Compensating(w, func(w *Context, saga *Saga) (None, error) {
					_ = saga.Undo("first", effects.step("-a"))
					_ = word.Handle(w, func(*Context, string) error { return errSoldOut })
					_ = credit.Handle(w, func(w *Context, _ int) (int, error) {
						err := forever(w)
						_ = shielded(w, effects, "+b")
						_ = saga.Undo("second", effects.step("-b"))
						return 0, err
					})
					if _, err := closing.Receive(w); err != nil {
						return none, err
					}
					if end == "continue" {
						return none, ContinueAsNew(w, none)
					}
					return none, errSoldOut
				})
			})
			ctx, expected := limited(t), "+b -b -a"
			must(t, second(credit.Start(ctx, sim, "run", 1)))
			sim.Advance(time.Second)
			switch end {
			case "cancel":
				must(t, sim.Cancel(ctx, "run", ""))
			case "handler":
				must(t, word.Send(ctx, sim, "run", ""))
			case "continue":
				expected = "+b -b"
				fallthrough
			default:
				must(t, closing.Send(ctx, sim, "run", none))
			}
			equal(t, second(run.Result(ctx)) == nil, end == "continue")
			equal(t, effects.String(), expected)
		})
	}
}

func TestTheNextAttemptOfNestedSagasGetsTheLaterMessagesAfterACrash(t *testing.T) {
	effects := new(journal)
	sim, run := simulated(t, func(w *Context) (None, error) {
		for _, attempt := range []string{"a", "b"} {
			attempt := attempt
			_, _ = Compensating(w, func(w *Context, outer *Saga) (None, error) {
				_, _ = Compensating(w, func(w *Context, _ *Saga) (None, error) {
					_ = credit.Handle(w, func(w *Context, n int) (int, error) {
						_ = outer.Undo("release", effects.step(fmt.Sprint(attempt, n)))
						defer Shield(w, func(w *Context) error { return second(closing.Receive(w)) })
						return 0, forever(w)
					})
					return none, second(word.Receive(w))
				})
				return none, errSoldOut
			})
		}
		return none, nil
	})
	ctx := limited(t)
	must(t, second(credit.Start(ctx, sim, "run", 1)))
	must(t, word.Send(ctx, sim, "run", ""))
	must(t, second(credit.Start(ctx, sim, "run", 2)))
	sim.Crash(1)
	sim.Restart(1)
	equal(t, effects.String(), "")
	must(t, closing.Send(ctx, sim, "run", none))
	must(t, word.Send(ctx, sim, "run", ""))
	must(t, closing.Send(ctx, sim, "run", none))
	must(t, second(run.Result(ctx)))
	equal(t, effects.String(), "a1 b2")
}

func TestASuccessfulSagaRemovesItsHandlerAndLetsARunningOneFinish(t *testing.T) {
	effects := new(journal)
	sim, run := simulated(t, func(w *Context) (None, error) {
		for _, base := range []int{10, 20} {
			base := base
			_, _ = Compensating(w, func(w *Context, saga *Saga) (None, error) {
				_ = credit.Handle(w, func(w *Context, n int) (int, error) {
					if err := Sleep(w, 20*time.Second); err != nil {
						return 0, err
					}
					return base + n, saga.Undo("release", effects.step("release"))
				})
				return none, Sleep(w, 5*time.Second)
			})
			_ = Sleep(w, time.Minute)
		}
		return none, nil
	})
	returns(t, 11)(credit.Send(limited(t), sim, "run", 1))
	returns(t, 22)(credit.Send(limited(t), sim, "run", 2))
	must(t, second(run.Result(limited(t))))
	equal(t, effects.String(), "")
}

func TestASagaInsideAShieldRefusesOnlyTheHandlersOfSignals(t *testing.T) {
	var outside, update, signal error
	_, run := simulated(t, func(w *Context) (None, error) {
		return none, Shield(w, func(w *Context) error {
			outside = closing.Handle(w, func(*Context, None) error { return nil })
			return second(Compensating(w, func(w *Context, _ *Saga) (None, error) {
				update = credit.Handle(w, func(_ *Context, n int) (int, error) { return n, nil })
				signal = word.Handle(w, func(*Context, string) error { return nil })
				return none, nil
			}))
		})
	})
	must(t, second(run.Result(limited(t))))
	must(t, outside)
	must(t, update)
	fails(t, signal, ErrWrongState, "inside a shield")
}

func TestAHandlerFromOutsideASagaFailsIfItRegistersAnUndoStep(t *testing.T) {
	sim, _ := simulated(t, func(w *Context) (None, error) {
		var saga *Saga
		_ = credit.Handle(w, func(_ *Context, n int) (int, error) {
			_ = saga.Undo("release", func(context.Context) error { return nil })
			return n, nil
		})
		return Compensating(w, func(w *Context, s *Saga) (None, error) { saga = s; return none, forever(w) })
	})
	fails(t, second(credit.Send(limited(t), sim, "run", 1)), ErrRejected, "register the handler inside")
}
