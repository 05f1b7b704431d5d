package flotilla_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	. "flotilla.example/flotilla"
)

// cancelDuring runs code, and cancels the run while code is in its call of last. The steps must be the wanted ones, also
// if the function is replayed after each record.
func cancelDuring(t *testing.T, want, status string, code func(w *Context, effects *journal, last func() error) error) {
	t.Helper()
	for _, replaysAlways := range []bool{false, true} {
		effects, began := new(journal), make(chan None, 1)
		node, _ := start(t, Config{ReplayAlways: replaysAlways}, func(w *Context) (None, error) {
			return none, code(w, effects, func() error {
				return Do(w, "last", func(ctx context.Context) error {
					began <- none
					<-CurrentAttempt(ctx).RunCancelled()
					return nil
				})
			})
		})
		<-began
		must(t, node.Cancel(limited(t), "run", ""))
		equal(t, settled(t, node).Status, status)
		equal(t, effects.String(), want)
	}
}

func TestDeferredStepsRunIfTheRunIsCancelledDuringItsLastStep(t *testing.T) {
	cancelDuring(t, "timed first second direct method shielded", "completed", func(w *Context, effects *journal, last func() error) error {
		defer Shield(w, func(w *Context) error { return effects.do(w, "shielded") })
		defer effects.do(w, "method")
		defer Do(w, "direct", effects.step("direct"))
		defer func() {
			if _, err := Now(w); err == nil && effects.do(w, "first") == nil {
				_ = effects.do(w, "second")
			}
		}()
		defer func() { _ = timed(w, effects, "timed") }()
		return last()
	})
}

func TestTheStepAfterADeferredOneGetsTheCancellation(t *testing.T) {
	cancelDuring(t, "release undo outer", "cancelled", func(w *Context, effects *journal, last func() error) error {
		defer effects.do(w, "outer")
		return effects.saga(w, "undo", func() error {
			_ = func() error {
				defer effects.do(w, "release")
				return last()
			}()
			return effects.do(w, "charge")
		})
	})
}

func TestAStepInALocalFunctionIsNotTakenForADeferredOne(t *testing.T) {
	cancelDuring(t, "release", "cancelled", func(w *Context, effects *journal, last func() error) error {
		do := func(name string) error { return effects.do(w, name) }
		defer do("release")
		_ = last()
		return do("charge")
	})
}

func TestAStepWithTheNameOfADeferredOneGetsTheCancellation(t *testing.T) {
	cancelDuring(t, "summary", "cancelled", func(w *Context, effects *journal, last func() error) error {
		defer Do(w, "send", effects.step("summary"))
		_ = last()
		return Do(w, "send", effects.step("customer"))
	})
}

func TestAStepInADeferredTimeoutRunsAfterACancellation(t *testing.T) {
	cancelDuring(t, "unlock", "completed", func(w *Context, effects *journal, last func() error) error {
		defer timed(w, effects, "unlock")
		return last()
	})
}

func timed(w *Context, effects *journal, name string) error {
	return second(Timeout(w, time.Hour, func(w *Context) (None, error) { return none, effects.do(w, name) }))
}

func TestAFunctionThatIsDeferredElsewhereStillGetsTheCancellation(t *testing.T) {
	cancelDuring(t, "release", "cancelled", func(w *Context, effects *journal, last func() error) error {
		defer timed(w, effects, "release")
		_ = last()
		return timed(w, effects, "charge")
	})
}

func TestAFunctionThatHoldsALockCanBeCancelled(t *testing.T) {
	var mutex sync.Mutex
	cancelDuring(t, "", "cancelled", func(w *Context, effects *journal, last func() error) error {
		mutex.Lock()
		defer mutex.Unlock()
		_ = last()
		return effects.do(w, "charge")
	})
}

func TestTheStepsThatBranchesAndLoopsDeferRunAfterACancellation(t *testing.T) {
	cancelDuring(t, "branch 1 0", "completed", func(w *Context, effects *journal, last func() error) error {
		for i := 0; i < 2; i++ {
			defer effects.do(w, fmt.Sprint(i))
		}
		return second(branchOf(w, func() error {
			defer effects.do(w, "branch")
			return last()
		}).Get(w))
	})
}

func TestARunWithTooManyResultsLogsTheDeferredStepThatItSkips(t *testing.T) {
	var effects, log journal
	began := make(chan None)
	config := Config{Log: log.log}
	node, _ := start(t, config, func(w *Context) (None, error) {
		defer effects.do(w, "release")
		for size := 0; size <= 4<<20; size += 100_000 {
			_, _ = Step(w, "large", constant(strings.Repeat("x", 100_000)))
		}
		return none, Do(w, "last", func(ctx context.Context) error {
			close(began)
			<-CurrentAttempt(ctx).RunCancelled()
			return nil
		})
	})
	<-began
	must(t, node.Cancel(limited(t), "run", ""))
	settled(t, node)
	equal(t, effects.String(), "")
	if text := log.String(); !strings.Contains(text, "put it into a Shield") || !strings.Contains(text, "release") {
		t.Fatal(text)
	}
}

func TestADeferredFunctionFinishesIfTheRunIsCancelledDuringOneOfItsSteps(t *testing.T) {
	cancelDuring(t, "work stop unlock", "cancelled", func(w *Context, effects *journal, last func() error) error {
		_ = func() error {
			defer func() {
				_ = effects.do(w, "stop")
				_ = last()
				_ = effects.do(w, "unlock")
			}()
			return effects.do(w, "work")
		}()
		return effects.do(w, "charge")
	})
}

//go:noinline
func phase(code func() error) error { return code() }

func TestAWrapperThatIsAlsoDeferredMakesNoOtherStepCleanup(t *testing.T) {
	cancelDuring(t, "unlock", "cancelled", func(w *Context, effects *journal, last func() error) error {
		return phase(func() error {
			_ = func() error {
				defer phase(func() error { return effects.do(w, "unlock") })
				return last()
			}()
			return effects.do(w, "charge")
		})
	})
}

func settleOrder(w *Context, effects *journal, charges bool, isDone *bool) error {
	if charges {
		return effects.do(w, "charge")
	} else if !*isDone {
		return effects.do(w, "rollback")
	}
	return nil
}

func TestAFunctionThatIsDeferredWithOtherArgumentsIsNoCleanup(t *testing.T) {
	cancelDuring(t, "", "cancelled", func(w *Context, effects *journal, last func() error) error {
		isDone := false
		defer settleOrder(w, effects, false, &isDone)
		isDone = last() == nil
		return settleOrder(w, effects, true, &isDone)
	})
}

//go:noinline
func unless(w *Context, effects *journal, step string, skips *bool) func() error {
	return func() error {
		if *skips {
			return nil
		}
		return effects.do(w, step)
	}
}

func TestAClosureFromTheFactoryOfADeferredOneIsNoCleanup(t *testing.T) {
	cancelDuring(t, "", "cancelled", func(w *Context, effects *journal, last func() error) error {
		isDone, isFree := false, false
		rollback := unless(w, effects, "rollback", &isDone)
		defer rollback()
		isDone = last() == nil
		return unless(w, effects, "charge", &isFree)()
	})
}

func TestADeferredStepRunsBehindOneThatItsConditionSkips(t *testing.T) {
	cancelDuring(t, "unlock", "completed", func(w *Context, effects *journal, last func() error) error {
		isDone := false
		defer func() {
			if !isDone {
				_ = effects.do(w, "rollback")
			}
			_ = effects.do(w, "unlock")
		}()
		err := last()
		isDone = true
		return err
	})
}

func TestAWrapperWhoseDeferredStepHasBecomeNeedlessMakesNoStepCleanup(t *testing.T) {
	cancelDuring(t, "", "cancelled", func(w *Context, effects *journal, last func() error) error {
		isDone := false
		defer phase(func() error {
			if isDone {
				return nil
			}
			return effects.do(w, "rollback")
		})
		isDone = last() == nil
		return phase(func() error { return effects.do(w, "charge") })
	})
}

func TestTheStepAfterARaceThatTheCancellationHasEndedGetsIt(t *testing.T) {
	cancelDuring(t, "", "cancelled", func(w *Context, effects *journal, last func() error) error {
		timer := Go(w, func(w *Context) (None, error) { return none, Sleep(w, time.Hour) })
		must(t, last())
		if _, err := First(w, timer); err != nil {
			return err
		}
		return effects.do(w, "ship")
	})
}
