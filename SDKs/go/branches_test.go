package flotilla_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	. "flotilla.example/flotilla"
	"flotilla.example/flotilla/flotillatest"
)

func TestRacingBranchesRepeatTheirOrderInEveryReplay(t *testing.T) {
	seed := time.Now().UnixNano()
	t.Log("seed", seed)
	order := NewQuery[None, []string]("order")
	racing := NewWorkflow("racing", 1, func(w *Context, seed int64) (events []string, _ error) {
		random := rand.New(rand.NewSource(seed))
		_ = order.Handle(w, func(None) ([]string, error) { return events, nil })
		var futures []AnyFuture
		for i := 0; i < 5; i++ {
			i := i
			futures = append(futures, Go(w, func(w *Context) (None, error) {
				for round := 0; round < 3; round++ {
					delay := time.Duration(random.Intn(3000)) * time.Microsecond
					err := Do(w, "work", func(context.Context) error { time.Sleep(delay); return nil })
					events = append(events, fmt.Sprint(i, err))
				}
				return none, nil
			}))
		}
		first, err := First(w, futures...)
		_ = futures[(first+1)%5].Cancel(w)
		for _, future := range futures {
			_, _ = First(w, future)
		}
		return append(events, fmt.Sprint(first)), err
	})
	ctx, node := limited(t), openNode(t, Config{}, racing)
	for i := int64(0); i < 15; i++ {
		id := fmt.Sprint("run-", i)
		events, err := racing.Run(ctx, node, id, seed+i)
		must(t, err)
		// A query of a finished run replays it.
		returns(t, events)(order.Ask(ctx, node, id, none))
		history, err := node.ExportHistory(ctx, id)
		must(t, err)
		must(t, flotillatest.Replay(history, racing))
	}
}

func TestAWorkflowCallFromAPlainGoroutineOrAStepFailsWithAnExplanation(t *testing.T) {
	var escaped *Context
	returns(t, 7)(runOnce(t, Config{}, func(w *Context) (int, error) {
		escaped = w
		misuse := func() {
			fails(t, Sleep(w, 0), ErrWrongState, "flotilla.Go")
			fails(t, second(Go(w, sleeper("never")).Get(w)), ErrWrongState, "plain goroutine")
			fails(t, Shield(w, nil), ErrWrongState, "plain goroutine")
		}
		var group sync.WaitGroup
		group.Add(1)
		go func() { defer group.Done(); misuse() }()
		group.Wait()
		return Step(w, "outer", func(context.Context) (int, error) { misuse(); return 7, nil })
	}))
	eventually(t, "the context has ended", func() bool { return errors.Is(Sleep(escaped, 0), ErrContextEnded) })
	fails(t, Sleep(new(Context), 0), ErrWrongState, "does not belong")
}

func TestEvictionRunsDeferredFunctionsOneAtATimeAndRecordsNothing(t *testing.T) {
	t.Parallel()
	var effects, unwound journal
	node, run := start(t, Config{EvictAfter: 10 * time.Millisecond}, func(w *Context) (string, error) {
		// The race detector watches this variable.
		var order []string
		defer func() { unwound.add(strings.Join(order, "")) }()
		for _, name := range []string{"a", "b", "c"} {
			name := name
			Go(w, func(w *Context) (None, error) {
				defer func() { order = append(order, name); panic("while unwinding") }()
				defer func() { _ = recover(); _ = Do(w, "deferred", effects.step("deferred")) }()
				return Timeout(w, time.Hour, sleeper(name))
			})
		}
		return word.Receive(w)
	})
	eventually(t, "the run is evicted", func() bool { return strings.Contains(unwound.String(), "cba") })
	must(t, node.Terminate(limited(t), run.ID, "enough"))
	fails(t, second(run.Result(limited(t))), ErrTerminated, "enough")
	equal(t, effects.String(), "")
}

func TestBranchesThatOutliveTheFunctionAreCancelledAndCompensate(t *testing.T) {
	for _, replayAlways := range []bool{false, true} {
		var effects journal
		returns(t, "done")(runOnce(t, Config{ReplayAlways: replayAlways}, func(w *Context) (string, error) {
			armed := 0
			Go(w, func(w *Context) (None, error) {
				return Compensating(w, func(w *Context, saga *Saga) (None, error) {
					saga.Undo("outer", effects.step("outer"))
					return Go(w, func(w *Context) (None, error) {
						return Compensating(w, func(w *Context, saga *Saga) (None, error) {
							saga.Undo("inner", effects.step("inner"))
							armed++
							return sleeper("inner")(w)
						})
					}).Get(w)
				})
			})
			return "done", Condition(w, "armed", func() bool { return armed == 1 })
		}))
		equal(t, effects.String(), "inner outer")
	}
}

func TestABranchInsideAShieldFinishesAlthoughTheFunctionHasReturned(t *testing.T) {
	var effects journal
	must(t, second(runOnce(t, Config{}, func(w *Context) (None, error) {
		hasBegun := false
		Go(w, func(w *Context) (None, error) {
			return none, Shield(w, func(w *Context) error {
				return second(Go(w, func(w *Context) (None, error) {
					hasBegun = true
					if err := Sleep(w, 30*time.Millisecond); err != nil {
						return none, err
					}
					return none, Do(w, "cleanup", effects.step("cleanup"))
				}).Get(w))
			})
		})
		return none, Condition(w, "begun", func() bool { return hasBegun })
	})))
	equal(t, effects.String(), "cleanup")
}

func TestATimeoutEndsAWaitForAnOuterBranchAndLeavesItRunning(t *testing.T) {
	expired := make(chan error, 100)
	node, run := start(t, Config{}, func(w *Context) (string, error) {
		outer := Go(w, func(w *Context) (string, error) { return word.Receive(w) })
		expired <- second(Timeout(w, 10*time.Millisecond, outer.Get))
		return outer.Get(w)
	})
	fails(t, <-expired, ErrTimedOut, "timeout")
	must(t, word.Send(limited(t), node, run.ID, "late"))
	returns(t, "late")(run.Result(limited(t)))
}

func TestCancellingABranchCancelsTheContextOfItsStep(t *testing.T) {
	began := make(chan struct{})
	node, run := start(t, Config{}, func(w *Context) (bool, error) {
		unstarted := Go(w, sleeper("unstarted"))
		_ = unstarted.Cancel(w)
		branch := Go(w, func(w *Context) (None, error) {
			return none, Do(w, "hang", func(ctx context.Context) error {
				close(began)
				<-ctx.Done()
				return fmt.Errorf("interrupted: %w", ctx.Err())
			})
		})
		_, err := word.Receive(w)
		_ = branch.Cancel(w)
		return second(branch.Get(w)) == context.Canceled && second(unstarted.Get(w)) == context.Canceled, err
	})
	<-began
	must(t, word.Send(limited(t), node, run.ID, "stop"))
	returns(t, true)(run.Result(limited(t)))
}

func TestAWrappedCancellationEndsTheRunAsCancelledAfterItsDeferredCleanup(t *testing.T) {
	var effects journal
	node, run := start(t, Config{ReplayAlways: true}, func(w *Context) (None, error) {
		defer Do(w, "cleanup", effects.step("cleanup"))
		return none, fmt.Errorf("waiting: %w", second(Go(w, sleeper("long")).Get(w)))
	})
	waitForTimers(t, node, run.ID, 1)
	must(t, node.Cancel(limited(t), run.ID, "no longer needed"))
	fails(t, second(run.Result(limited(t))), ErrCancelled, "no longer needed")
	equal(t, effects.String(), "cleanup")
}

func TestAPanicFailsOnlyItsRun(t *testing.T) {
	var log, effects journal
	var missing *Declined
	crash := func(*Context) (None, error) { return none, errors.New(missing.Reasons[0]) }
	cases := map[string]func(*Context) (None, error){
		"function":  crash,
		"nil":       func(*Context) (None, error) { panic(nil) },
		"goexit":    func(*Context) (None, error) { runtime.Goexit(); return none, nil },
		"forgotten": func(w *Context) (None, error) { Go(w, crash); return none, Sleep(w, time.Millisecond) },
		"step": func(w *Context) (None, error) {
			return Step(w, "s", func(context.Context) (None, error) { return crash(w) })
		},
		"step exit": func(w *Context) (None, error) {
			return none, Do(w, "s", func(context.Context) error { runtime.Goexit(); return nil })
		},
		"scope exit": func(w *Context) (None, error) {
			return Timeout(w, time.Hour, func(w *Context) (None, error) { Go(w, sleeper("s")); runtime.Goexit(); return none, nil })
		},
		"predicate": func(w *Context) (None, error) {
			return none, Condition(w, "c", func() bool { return len(missing.Reasons) > 0 })
		},
		"map": func(w *Context) (None, error) {
			return none, second(Branches(w, []func(*Context) (None, error){sleeper("s"), crash}))
		},
		"saga": func(w *Context) (None, error) {
			return Compensating(w, func(w *Context, saga *Saga) (None, error) {
				saga.Undo("undo", effects.step("undone"))
				return crash(w)
			})
		},
	}
	workflow := NewWorkflow("panics", 1, func(w *Context, name string) (None, error) { return cases[name](w) })
	node := openNode(t, Config{Log: log.log}, workflow)
	for name := range cases {
		var failed *Error
		if _, err := workflow.Run(limited(t), node, name, name); !errors.As(err, &failed) || failed.Code != ErrFailed || failed.Failure.Type != "Panic" {
			t.Errorf("%s: %v", name, err)
		}
	}
	equal(t, effects.String(), "undone")
	if !strings.Contains(log.String(), "branches_test.go") {
		t.Error("the log has no stack:", &log)
	}
}

func TestBlockedWorkflowCodeIsReportedAndHoldsUpNoOtherRun(t *testing.T) {
	t.Parallel()
	var log journal
	release := make(chan struct{})
	workflow := NewWorkflow("blocks", 1, func(w *Context, blocks bool) (int, error) {
		if blocks {
			<-release
		}
		return Step(w, "step", constant(1))
	})
	ctx, node := limited(t), openNode(t, Config{Log: log.log}, workflow)
	blocked, err := workflow.Start(ctx, node, "blocked", true)
	must(t, err)
	returns(t, 1)(workflow.Run(ctx, node, "free", false))
	eventually(t, "it is reported", func() bool { return strings.Contains(log.String(), `into a step workflow="blocked"`) })
	close(release)
	returns(t, 1)(blocked.Result(ctx))
}

func TestAMapOfThousandsOfItemsKeepsTheirOrder(t *testing.T) {
	items := rand.Perm(2000)
	returns(t, items)(runOnce(t, Config{}, func(w *Context) ([]int, error) {
		result, err := Map(w, items, func(w *Context, item int) (int, error) { return Step(w, "echo", constant(item)) }, Concurrency(300))
		return result.Values(), err
	}))
}

func TestMapsHandleNoItemsGoMapsAndTheErrorsOfTheirBranches(t *testing.T) {
	returns(t, []uint8{2, 10, 30})(runOnce(t, Config{ReplayAlways: true}, func(w *Context) ([]uint8, error) {
		fail := func(*Context, int) (int, error) { return 0, Declined{[]string{"item"}} }
		if empty, err := Map(w, nil, fail); err != nil || empty.End != "completed" {
			t.Error(empty, err)
		}
		if result, err := Map(w, []int{1, 2}, fail, Concurrency(1)); !errors.As(err, new(Declined)) || result.Outcomes[1].IsFinished {
			t.Error(result, err)
		}
		fails(t, second(Map(w, []int{1}, fail, Concurrency(0))), ErrInvalidInput, "concurrency")
		result, err := MapEntries(w, map[uint8]bool{30: true, 2: true, 10: true}, func(w *Context, key uint8, _ bool) (uint8, error) {
			return Step(w, "echo", constant(key))
		})
		return result.Values(), err
	}))
}

func TestAnErrorOfTheFunctionLeavesItsScopesUnchanged(t *testing.T) {
	unregistered := errors.New("unregistered")
	must(t, second(runOnce(t, Config{ReplayAlways: true}, func(w *Context) (None, error) {
		for _, want := range []error{unregistered, Declined{[]string{"cannot be compared"}}} {
			_, got := Go(w, func(w *Context) (None, error) {
				return Timeout(w, time.Hour, func(w *Context) (None, error) {
					return Compensating(w, func(w *Context, saga *Saga) (None, error) {
						saga.Undo("undo", func(context.Context) error { return nil })
						return none, Shield(w, func(*Context) error { return want })
					})
				})
			}).Get(w)
			equal(t, got, want)
		}
		return none, nil
	})))
}

func TestAConditionReturnsOnlyWhileItsPredicateHolds(t *testing.T) {
	for _, replaysAlways := range []bool{false, true} {
		returns(t, 1)(runOnce(t, Config{ReplayAlways: replaysAlways}, func(w *Context) (most int, _ error) {
			holders := 1
			var futures []*Future[None]
			for i := 0; i < 4; i++ {
				futures = append(futures, branchOf(w, func() error {
					if err := Condition(w, "free", func() bool { return holders == 0 }, Within(time.Hour)); err != nil {
						return err
					}
					if holders++; holders > most {
						most = holders
					}
					defer func() { holders-- }()
					return Sleep(w, 5*time.Millisecond)
				}))
			}
			_ = Sleep(w, 5*time.Millisecond, Named("first"))
			holders--
			for _, future := range futures {
				if _, err := future.Get(w); err != nil {
					return 0, err
				}
			}
			return most, nil
		}))
	}
}

func TestAPredicateThatPanicsWhenItIsCheckedAgainFailsItsWait(t *testing.T) {
	_, err := runOnce(t, Config{}, func(w *Context) (None, error) {
		answers := []bool{true}
		return none, Condition(w, "once", func() bool { answer := answers[0]; answers = nil; return answer })
	})
	fails(t, err, ErrFailed, "out of range")
}

func TestAFailedSagaEndsItsBranchesFirstAndUndoesTheirRunningSteps(t *testing.T) {
	effects, isCharging := new(journal), make(chan None)
	node, _ := start(t, Config{}, func(w *Context) (None, error) {
		_, _ = Compensating(w, func(w *Context, saga *Saga) (None, error) {
			branchOf(w, func() error {
				err := Do(w, "charge", func(ctx context.Context) error {
					close(isCharging)
					<-ctx.Done()
					return effects.step("charge")(ctx)
				})
				if err != nil {
					return err
				}
				_ = saga.Undo("refund", effects.step("refund"))
				return effects.do(w, "receipt")
			})
			return none, Do(w, "book", func(context.Context) error { <-isCharging; return errors.New("sold out") })
		})
		return none, effects.do(w, "apologize")
	})
	equal(t, settled(t, node).Status, "completed")
	equal(t, effects.String(), "charge refund apologize")
}

func TestASagaIsUndoneOnlyByAnUnseenPanicOfItsOwnBranches(t *testing.T) {
	crash := func(*Context) (None, error) { panic("broken") }
	for _, replays := range []bool{false, true} {
		var effects journal
		returns(t, "<nil> <nil> panic: broken")(runOnce(t, Config{ReplayAlways: replays}, func(w *Context) (string, error) {
			book := func(name string, code func()) error {
				return second(Compensating(w, func(w *Context, saga *Saga) (None, error) {
					_ = saga.Undo(name, effects.step(name))
					code()
					return none, Do(w, "book", func(context.Context) error { return nil })
				}))
			}
			outer := Go(w, crash)
			defer outer.Get(w)
			return fmt.Sprint(
				book("outside", func() {}),
				book("seen", func() { _, _ = Go(w, crash).Get(w) }),
				book("unseen", func() { Go(w, crash); _, _ = First(w, Go(w, crash)) })), nil
		}))
		equal(t, effects.String(), "unseen")
	}
}

func TestABranchThatFailsWhileNothingWaitsForItIsLoggedAtOnce(t *testing.T) {
	var log journal
	node, _ := start(t, Config{Log: log.log}, func(w *Context) (None, error) {
		_ = Go(w, sleeper("cancelled")).Cancel(w)
		branchOf(w, func() error { return errors.New("broken handler") })
		_, _ = Go(w, func(*Context) (None, error) { return none, errSoldOut }).Get(w)
		_ = Do(w, "note", log.step("continued"))
		return none, second(word.Receive(w))
	})
	eventually(t, "the run continues", func() bool { return strings.Contains(log.String(), "continued") })
	must(t, node.Close())
	equal(t, strings.Count(log.String(), "nothing waits for it"), 1)
	equal(t, strings.Count(log.String(), "broken handler"), 1)
}

func TestCleanupRunsAfterAScopeAroundFirstHasReturnedTheCancellation(t *testing.T) {
	effects := new(journal)
	sim, run := simulated(t, func(w *Context) (None, error) {
		_, err := Timeout(w, time.Hour, func(w *Context) (_ None, err error) {
			_, _ = First(w, Go(w, func(w *Context) (None, error) { err = forever(w); return none, err }))
			return none, err
		})
		_ = Do(w, "clean", effects.step("clean"))
		return none, err
	})
	sim.Advance(time.Second)
	must(t, sim.Cancel(limited(t), "run", ""))
	fails(t, second(run.Result(limited(t))), ErrCancelled, "")
	equal(t, effects.String(), "clean")
}
