package flotilla_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	. "flotilla.example/flotilla"
	"flotilla.example/flotilla/flotillatest"
)

// continues runs code as the first execution of a run, with and without replays, and compares the steps that have run.
func continues(t *testing.T, want string, code func(w *Context, effects *journal) error) {
	t.Helper()
	for _, replaysAlways := range []bool{false, true} {
		effects := new(journal)
		workflow := NewWorkflow("rounds", 1, func(w *Context, round int) (int, error) {
			if round > 0 {
				return round, Do(w, "next", effects.step("next"))
			}
			return -1, code(w, effects)
		}).Strict()
		ctx, node := limited(t), openNode(t, Config{ReplayAlways: replaysAlways}, workflow)
		returns(t, 1)(workflow.Run(ctx, node, "run", 0))
		equal(t, effects.String(), want)
		history, err := node.ExportHistory(ctx, "run~1")
		must(t, err)
		must(t, flotillatest.Replay(history, workflow))
	}
}

// do makes a step that notes its name.
func (j *journal) do(w *Context, name string) error { return Do(w, name, j.step(name)) }

// saga runs code with an undo step.
func (j *journal) saga(w *Context, undo string, code func() error) error {
	return second(Compensating(w, func(_ *Context, saga *Saga) (None, error) {
		_ = saga.Undo(undo, j.step(undo))
		return none, code()
	}))
}

func branchOf(w *Context, code func() error) *Future[None] {
	return Go(w, func(*Context) (None, error) { return none, code() })
}

// continueSoon gives the other branches time to reach their waits.
func continueSoon(w *Context) error {
	if err := Sleep(w, 20*time.Millisecond, Named("soon")); err != nil {
		return err
	}
	return ContinueAsNew(w, 1)
}

func TestContinueAsNewRunsDeferredStepsAndThenTheUndoStepsOfOtherBranches(t *testing.T) {
	continues(t, "release undo next", func(w *Context, effects *journal) error {
		defer effects.do(w, "release")
		branchOf(w, func() error { return effects.saga(w, "undo", func() error { return Sleep(w, time.Hour) }) })
		_ = continueSoon(w)
		return effects.do(w, "unreachable")
	})
}

func TestContinueAsNewLeavesItsScopesWithoutTheirUndoSteps(t *testing.T) {
	continues(t, "inner outer next", func(w *Context, effects *journal) error {
		defer effects.do(w, "outer")
		return effects.saga(w, "first", func() error {
			return second(Timeout(w, time.Hour, func(w *Context) (None, error) {
				defer effects.do(w, "inner")
				return none, effects.saga(w, "second", func() error { return Shield(w, continueSoon) })
			}))
		})
	})
}

func TestABranchThatContinuesAsNewEndsTheFunctionWhereverThatWaits(t *testing.T) {
	for name, wait := range map[string]func(*Context, *Future[None]) error{
		"future":    func(w *Context, f *Future[None]) error { return second(f.Get(w)) },
		"sleep":     func(w *Context, _ *Future[None]) error { return Sleep(w, time.Hour) },
		"signal":    func(w *Context, _ *Future[None]) error { return second(word.Receive(w)) },
		"condition": func(w *Context, _ *Future[None]) error { return Condition(w, "never", func() bool { return false }) },
		"timeout":   func(w *Context, _ *Future[None]) error { return second(Timeout(w, time.Hour, sleeper("long"))) },
		"map": func(w *Context, _ *Future[None]) error {
			return second(Branches(w, []func(*Context) (None, error){sleeper("long")}))
		},
		"step": func(w *Context, _ *Future[None]) error {
			return Do(w, "slow", func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() })
		},
	} {
		wait := wait
		t.Run(name, func(t *testing.T) {
			continues(t, "branch function next", func(w *Context, effects *journal) error {
				defer effects.do(w, "function")
				_ = wait(w, branchOf(w, func() error {
					defer effects.do(w, "branch")
					return continueSoon(w)
				}))
				return effects.do(w, "unreachable")
			})
		})
	}
}

func TestABranchThatContinuesAsNewUndoesOnlyTheSagasThatAreNotAroundIt(t *testing.T) {
	continues(t, "beside next", func(w *Context, effects *journal) error {
		return effects.saga(w, "around", func() error {
			branchOf(w, func() error { return continueSoon(w) })
			return effects.saga(w, "beside", func() error { return Sleep(w, time.Hour) })
		})
	})
}

func TestNothingStartsAfterANestedBranchOrAnItemHasContinuedAsNew(t *testing.T) {
	continues(t, "release next", func(w *Context, effects *journal) error {
		defer effects.do(w, "release")
		return second(branchOf(w, func() error {
			_, _ = branchOf(w, func() error { return continueSoon(w) }).Get(w)
			return effects.do(w, "unreachable")
		}).Get(w))
	})
	for _, items := range [][]int{{0}, {0, 1}} {
		continues(t, "release next", func(w *Context, effects *journal) error {
			defer effects.do(w, "release")
			return second(Map(w, items, func(w *Context, item int) (None, error) {
				if item > 0 {
					return none, effects.do(w, "unreachable")
				}
				return none, continueSoon(w)
			}, Concurrency(1), Tolerate(1)))
		})
	}
}

func TestTheFirstOfTwoBranchesThatContinueAsNewDecides(t *testing.T) {
	continues(t, "next", func(w *Context, _ *journal) error {
		branchOf(w, func() error { return ContinueAsNew(w, 1) })
		branchOf(w, func() error { return ContinueAsNew(w, 2) })
		return Sleep(w, time.Hour)
	})
}

func TestALoopThatIgnoresItsErrorsDoesNotHoldUpAContinuation(t *testing.T) {
	continues(t, "undo next", func(w *Context, effects *journal) error {
		branchOf(w, func() error {
			return effects.saga(w, "undo", func() error {
				for {
					_, _ = word.Receive(w)
				}
			})
		})
		return continueSoon(w)
	})
}

func TestAContinuationThatFailsReturnsItsError(t *testing.T) {
	_, err := runOnce(t, Config{}, func(w *Context) (None, error) { return none, ContinueAsNew(w, none, Version(9)) })
	fails(t, err, ErrFailed, "9")
}

func TestNoSignalIsLostOrRepeatedAcrossContinuations(t *testing.T) {
	workflow := NewWorkflow("collect", 1, func(w *Context, words []string) ([]string, error) {
		defer Do(w, "release", failing(nil))
		had := len(words)
		branchOf(w, func() error {
			for {
				next, err := word.Receive(w)
				if err != nil {
					return err
				}
				words = append(words, next)
			}
		})
		if err := Condition(w, "more", func() bool { return len(words) > had }); err != nil || len(words) == 30 {
			return words, err
		}
		return nil, ContinueAsNew(w, words)
	})
	ctx, node := limited(t), openNode(t, Config{}, workflow)
	run, err := workflow.Start(ctx, node, "run", nil)
	must(t, err)
	var sent []string
	for i := 0; i < 30; i++ {
		sent = append(sent, fmt.Sprint(i))
		must(t, word.Send(ctx, node, "run", sent[i]))
	}
	returns(t, sent)(run.Result(ctx))
}

func TestABugInTheCleanupForAContinuationPausesAStrictRun(t *testing.T) {
	hasRun := false
	node, _ := start(t, Config{StrictReplay: true}, func(w *Context) (None, error) {
		if hasRun {
			return none, nil
		}
		hasRun = true
		var counts map[string]int
		defer func() { counts["flushed"]++ }()
		return none, ContinueAsNew(w, none)
	})
	equal(t, settled(t, node).Status, "paused")
}

func TestContinueAsNewReturnsAPanicThatNobodyHasSeen(t *testing.T) {
	workflow := NewWorkflow("test", 1, func(w *Context, isNext bool) (None, error) {
		if isNext {
			return none, nil
		}
		branchOf(w, func() error { panic("broken handler") })
		if err := Sleep(w, time.Millisecond); err != nil {
			return none, err
		}
		return none, ContinueAsNew(w, true)
	})
	fails(t, second(workflow.Run(limited(t), openNode(t, Config{}, workflow), "run", false)), ErrFailed, "broken handler")
}
