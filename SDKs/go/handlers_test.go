package flotilla_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	. "flotilla.example/flotilla"
	"flotilla.example/flotilla/flotillatest"
)

var (
	credit  = NewUpdate[int, int]("credit")
	closing = NewSignal[None]("closing")
)

// simulated starts a function as the run "run". The end of the test replays it.
func simulated[O any](t *testing.T, code func(*Context) (O, error), others ...Definition) (*flotillatest.Simulation, *Run[O]) {
	t.Helper()
	workflow := simple(code)
	sim := flotillatest.New(t, flotillatest.Options{Nodes: 1}, append(others, workflow)...)
	run, err := workflow.Start(limited(t), sim, "run", none)
	must(t, err)
	return sim, run
}

func forever(w *Context) error { return Condition(w, "forever", func() bool { return false }) }

func shielded(w *Context, log *journal, name string) error {
	return Shield(w, func(w *Context) error { return Do(w, name, log.step(name)) })
}

func TestHandlersOverlapAndOutliveTheScopeThatRegisteredThem(t *testing.T) {
	sim, run := simulated(t, func(w *Context) (seen []string, _ error) {
		_, _ = Timeout(w, time.Second, func(w *Context) (None, error) {
			_ = word.Handle(w, func(w *Context, text string) error {
				seen = append(seen, "+"+text)
				defer func() { seen = append(seen, "-"+text) }()
				return Sleep(w, time.Duration(len(text))*time.Hour)
			})
			return none, forever(w)
		})
		_, _ = closing.Receive(w)
		err := WaitForHandlers(w)
		return seen, err
	})
	ctx := limited(t)
	must(t, word.Send(ctx, sim, "run", "slow"))
	sim.Skip(time.Minute)
	must(t, NewSignal[int]("word").Send(ctx, sim, "run", 7))
	must(t, word.Send(ctx, sim, "run", "a"))
	sim.Advance(time.Second)
	must(t, closing.Send(ctx, sim, "run", none))
	returns(t, []string{"+slow", "+a", "-a", "-slow"})(run.Result(ctx))
}

func TestMisusedHandlersAreRefused(t *testing.T) {
	sim, _ := simulated(t, func(w *Context) (None, error) {
		handler := func(w *Context, n int) (int, error) {
			if n == 0 {
				return 0, WaitForHandlers(w)
			}
			return 0, ContinueAsNew(w, none)
		}
		fails(t, credit.Handle(w, nil), ErrInvalidInput, "nil")
		fails(t, NewUpdate[int, int]("$x").Handle(w, handler), ErrInvalidName, "$x")
		equal(t, credit.Handle(w, handler), nil)
		fails(t, credit.Handle(w, handler), ErrDuplicateStep, "has a handler already")
		return none, forever(w)
	})
	fails(t, second(credit.Send(limited(t), sim, "run", 0)), ErrRejected, "a handler cannot wait")
	fails(t, second(credit.Send(limited(t), sim, "run", 1)), ErrRejected, "a handler cannot continue")
}

func TestASenderGetsTheErrorOfAValidatorOrAHandler(t *testing.T) {
	for _, replays := range []bool{false, true} {
		node, run := start(t, Config{ReplayAlways: replays}, func(w *Context) (total int, _ error) {
			_, _ = closing.Receive(w)
			_ = credit.HandleValidated(w, func(w *Context, n int) error {
				switch n {
				case -1:
					return Declined{[]string{w.Headers()["user"]}}
				case -2:
					return errSoldOut
				case -3:
					return Sleep(w, time.Second)
				case -4:
					panic("in the validator")
				}
				return nil
			}, func(w *Context, n int) (int, error) {
				switch n {
				case 1:
					return 0, fmt.Errorf("booking: %w", Do(w, "book", func(context.Context) error { return errSoldOut }, Attempts(1)))
				case 2:
					panic("in the handler")
				}
				total += n
				return total, nil
			})
			err := Condition(w, "full", func() bool { return total >= 10 })
			return total, err
		})
		ctx, asAnn := limited(t), WithHeaders(map[string]string{"user": "ann"})
		early, err := credit.Start(ctx, node, "run", -1, asAnn)
		must(t, err)
		must(t, closing.Send(ctx, node, "run", none))
		returns(t, 3)(credit.Send(ctx, node, "run", 3))
		for _, err := range []error{second(early.Result(ctx)), second(credit.Send(ctx, node, "run", -1, asAnn))} {
			var declined Declined
			fails(t, err, ErrRejected, "ann")
			errors.As(err, &declined)
			equal(t, declined.Reasons, []string{"ann"})
		}
		fails(t, second(credit.Start(ctx, node, "run", -2)), errSoldOut, "sold out")
		fails(t, second(credit.Send(ctx, node, "run", 1)), errSoldOut, "booking")
		for n, text := range map[int]string{-3: "a workflow call", -4: "in the validator", 2: "in the handler"} {
			fails(t, second(credit.Send(ctx, node, "run", n)), ErrRejected, text)
		}
		fails(t, second(NewUpdate[string, int]("credit").Send(ctx, node, "run", "x")), ErrRejected, "invalid value")
		returns(t, 10)(credit.Send(ctx, node, "run", 7))
		returns(t, 10)(run.Result(ctx))
	}
}

func TestAnUpdateAndACheckpointCanBeAwaitedLater(t *testing.T) {
	sim, run := simulated(t, func(w *Context) (None, error) {
		_ = credit.Handle(w, func(w *Context, n int) (int, error) {
			_ = Sleep(w, 50*time.Second)
			_ = Checkpoint(w, "a/b", n)
			return n * 2, Sleep(w, 50*time.Second)
		})
		return closing.Receive(w)
	})
	ctx := limited(t)
	sent, err := credit.Start(ctx, sim, "run", 4, ID("a&b c"))
	must(t, err)
	returns(t, 4)(AwaitCheckpoint[int](ctx, sim, "run", "a/b"))
	returns(t, 8)(sent.Result(ctx))
	returns(t, 10)(credit.Send(ctx, sim, "run", 5))
	must(t, closing.Send(ctx, sim, "run", none))
	must(t, second(run.Result(ctx)))
	returns(t, 8)(credit.Attach(sim, "run", sent.ID).Result(ctx))
	returns(t, 5)(AwaitCheckpoint[int](ctx, sim, "run", "a/b"))
	fails(t, second(credit.Attach(sim, "run", "other").Result(ctx)), ErrNotFound, "other")
	fails(t, second(AwaitCheckpoint[string](ctx, sim, "run", "a/b")), ErrUndecodableResult, "a/b")
	fails(t, second(AwaitCheckpoint[int](ctx, sim, "run", "other")), ErrWrongState, "no checkpoint")
}

func TestTheErrorOfASignalsHandlerUnwindsTheFunctionAndFailsTheRun(t *testing.T) {
	for name, wait := range map[string]func(*Context) error{
		"a call":   forever,
		"a future": func(w *Context) error { return second(Go(w, sleeper("nap")).Get(w)) },
		"a loop that ignores errors": func(w *Context) error {
			for {
				_ = Sleep(w, time.Hour)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			log := new(journal)
			sim, run := simulated(t, func(w *Context) (None, error) {
				defer shielded(w, log, "release")
				_ = word.Handle(w, func(*Context, string) error { return errSoldOut })
				return Compensating(w, func(w *Context, saga *Saga) (None, error) {
					_ = saga.Undo("undo", log.step("undo"))
					return none, wait(w)
				})
			})
			must(t, word.Send(limited(t), sim, "run", ""))
			fails(t, second(run.Result(limited(t))), errSoldOut, "failed")
			equal(t, log.String(), "undo release")
		})
	}
}

func TestTheEndOfTheFunctionCancelsAHandlerAndWaitsForItsCleanup(t *testing.T) {
	log := new(journal)
	sim, run := simulated(t, func(w *Context) (None, error) {
		hasBegun := false
		_ = credit.Handle(w, func(w *Context, _ int) (int, error) {
			defer shielded(w, log, "release")
			hasBegun = true
			return 0, forever(w)
		})
		return none, Condition(w, "begun", func() bool { return hasBegun })
	})
	fails(t, second(credit.Send(limited(t), sim, "run", 1)), ErrWrongState, "has not answered")
	must(t, second(run.Result(limited(t))))
	equal(t, log.String(), "release")
}

func TestACancellationReachesTheFunctionAndItsHandlersWhichKeepReceiving(t *testing.T) {
	sim, run := simulated(t, func(w *Context) (None, error) {
		hasBegun := false
		_ = word.Handle(w, func(w *Context, _ string) error { hasBegun = true; return fmt.Errorf("wrapped: %w", forever(w)) })
		_ = credit.Handle(w, func(_ *Context, n int) (int, error) { return n, nil })
		_ = Condition(w, "begun", func() bool { return hasBegun })
		err := WaitForHandlers(w)
		_, _ = closing.Receive(w)
		return none, err
	})
	ctx := limited(t)
	must(t, word.Send(ctx, sim, "run", ""))
	sim.Advance(time.Second)
	must(t, sim.Cancel(ctx, "run", ""))
	returns(t, 1)(credit.Send(ctx, sim, "run", 1))
	returns(t, 2)(credit.Send(ctx, sim, "run", 2))
	must(t, closing.Send(ctx, sim, "run", none))
	fails(t, second(run.Result(ctx)), ErrCancelled, "")
}

func TestDeferredStepsAreFoundInAndBesideInterceptedHandlers(t *testing.T) {
	log, begun := new(journal), make(chan None, 2)
	work := func(w *Context) error {
		defer Do(w, "release", log.step("release"))
		return Do(w, "work", func(ctx context.Context) error {
			begun <- none
			<-CurrentAttempt(ctx).RunCancelled()
			return nil
		})
	}
	passes := new(journal)
	hook := func(ctx context.Context, call *Call, next func(context.Context) error) error {
		if call.Workflow != nil {
			_, _ = UUID(call.Workflow)
			if call.Kind == CallWorkflow && !call.IsReplaying() {
				passes.add("live")
			}
		}
		return next(ctx)
	}
	node, run := start(t, Config{Interceptors: []Interceptor{hook}}, func(w *Context) (None, error) {
		_ = credit.HandleValidated(w, func(*Context, int) error { return nil }, func(w *Context, n int) (int, error) { return n, work(w) })
		_ = work(w)
		return none, Shield(w, func(w *Context) error { return WaitForHandlers(w) })
	})
	ctx := limited(t)
	<-begun
	sent, err := credit.Start(ctx, node, "run", 1)
	must(t, err)
	<-begun
	must(t, node.Cancel(ctx, "run", ""))
	returns(t, 1)(sent.Result(ctx))
	_, _ = run.Result(ctx)
	equal(t, log.String(), "release release")
	equal(t, passes.String(), "live")
}

func TestContinueAsNewRunsDeferredStepsBesideOpenHandlers(t *testing.T) {
	log := new(journal)
	twice := NewWorkflow("twice", 1, func(w *Context, round int) (int, error) {
		_ = word.Handle(w, func(*Context, string) error { return nil })
		if round == 1 {
			defer Do(w, "release", log.step("release"))
			return 0, ContinueAsNew(w, 2)
		}
		return round, nil
	})
	returns(t, 2)(twice.Run(limited(t), flotillatest.New(t, flotillatest.Options{Nodes: 1}, twice), "run", 1))
	equal(t, log.String(), "release")
}

func TestABusyRunContinuesAsNewWithoutLosingMessagesOrNestingStacks(t *testing.T) {
	const messages, senders = 2100, 20
	busy := NewWorkflow("busy", 1, func(w *Context, count int) ([]int, error) {
		depths := map[int]bool{}
		_ = word.Handle(w, func(*Context, string) error {
			depths[runtime.Callers(0, make([]uintptr, 100))] = true
			count++
			return nil
		})
		_ = Condition(w, "done", func() bool { return count == messages || w.ShouldContinueAsNew() })
		if err := WaitForHandlers(w, StopHandling()); err != nil || len(depths) > 1 || !w.ShouldContinueAsNew() {
			return []int{count, w.ExecutionNumber()}, err
		}
		return nil, ContinueAsNew(w, count)
	})
	ctx, node := limited(t), openNode(t, Config{}, busy)
	run, err := busy.Start(ctx, node, "run", 0)
	must(t, err)
	var sending sync.WaitGroup
	for i := 0; i < senders; i++ {
		sending.Add(1)
		go func() {
			defer sending.Done()
			for i := 0; i < messages/senders; i++ {
				equal(t, word.Send(ctx, node, "run", ""), nil)
			}
		}()
	}
	sending.Wait()
	returns(t, []int{messages, 2})(run.Result(ctx))
}

func TestAnEvictionEndsHandlersWithoutAFailureForAnInterceptor(t *testing.T) {
	log := new(journal)
	config := Config{EvictAfter: 20 * time.Millisecond, Interceptors: []Interceptor{
		func(ctx context.Context, call *Call, next func(context.Context) error) (err error) {
			defer func() { log.add(fmt.Sprint(call.Kind, ":", err, ":", call.IsReplaying())) }()
			return next(ctx)
		},
	}}
	node, _ := start(t, config, func(w *Context) (None, error) {
		_ = credit.Handle(w, func(w *Context, n int) (int, error) { return n, second(closing.Receive(w)) })
		return none, forever(w)
	})
	ctx := limited(t)
	sent, err := credit.Start(ctx, node, "run", 1)
	must(t, err)
	eventually(t, "both goroutines have ended", func() bool {
		_, later, _ := strings.Cut(log.String(), "handler:<nil>:true")
		return strings.Contains(later, "workflow:<nil>:true")
	})
	must(t, closing.Send(ctx, node, "run", none))
	returns(t, 1)(sent.Result(ctx))
}

func TestABugInAHandlerPausesAStrictRun(t *testing.T) {
	node, _ := start(t, Config{StrictReplay: true, Interceptors: []Interceptor{wrapping}}, func(w *Context) (None, error) {
		_ = credit.Handle(w, func(_ *Context, n int) (int, error) { return 1 / n, nil })
		return none, forever(w)
	})
	must(t, second(credit.Start(limited(t), node, "run", 0)))
	equal(t, strings.Contains(waitForStatus(t, node, "run", "paused").Reason, "divide by zero"), true)
}

func TestAHandlerThatFailsEarlierInAReplayIsAMismatch(t *testing.T) {
	code := func(failure error) func(*Context) (None, error) {
		return func(w *Context) (None, error) {
			_ = credit.Handle(w, func(w *Context, n int) (int, error) {
				if failure != nil {
					return 0, failure
				}
				_, _ = Step(w, "book", constant(n))
				_ = Checkpoint(w, "booked", n)
				return 0, forever(w)
			})
			return none, forever(w)
		}
	}
	ctx := limited(t)
	sim, _ := simulated(t, code(nil))
	must(t, second(credit.Start(ctx, sim, "run", 1)))
	returns(t, 1)(AwaitCheckpoint[int](ctx, sim, "run", "booked"))
	history, err := sim.ExportHistory(ctx, "run")
	must(t, err)
	fails(t, flotillatest.Replay(history, simple(code(errSoldOut))), flotillatest.ErrMismatch, "sold out")
}

func TestWarningsNameAHandlerThatTheReturnHasCutOff(t *testing.T) {
	node, run := start(t, Config{}, func(w *Context) (None, error) {
		hasBegun := false
		if err := closing.Handle(w, func(w *Context, _ None) error { hasBegun = true; return forever(w) }); err != nil {
			return none, err
		}
		return none, Condition(w, "begun", func() bool { return hasBegun })
	})
	must(t, closing.Send(limited(t), node, run.ID, none))
	must(t, second(run.Result(limited(t))))
	warnings, err := node.Warnings(limited(t), run.ID)
	must(t, err)
	equal(t, strings.Count(strings.Join(warnings, ""), "signal/closing#0"), 1)
}
