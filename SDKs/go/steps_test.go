package flotilla_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"regexp"
	"sort"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	. "flotilla.example/flotilla"
)

func TestAResultPassesThroughJSONInTheFirstExecutionToo(t *testing.T) {
	type value struct {
		Big    uint64
		Text   string
		hidden int `json:"-"`
	}
	must(t, second(runOnce(t, Config{}, func(w *Context) (None, error) {
		got, err := Step(w, "value", constant(value{math.MaxUint64, "<é\x00😀>", 1}))
		equal(t, got, value{math.MaxUint64, "<é\x00😀>", 0})
		return none, err
	})))
}

func TestRegisteredErrorsSurviveWrappingRetriesReplayAndTheClient(t *testing.T) {
	HoldNoFailures(t)
	_, err := runOnce(t, Config{ReplayAlways: true}, func(w *Context) (None, error) {
		err := Do(w, "sentinel", func(context.Context) error { return fmt.Errorf("shelf 3: %w", errSoldOut) })
		fails(t, err, errSoldOut, "shelf 3: sold out")
		fails(t, err, ErrStepFailed, "")

		var plain *Error
		err = Do(w, "plain", func(context.Context) error { return &os.PathError{Op: "open", Path: "x", Err: os.ErrNotExist} })
		if !errors.As(err, &plain) || plain.Failure.Type != "fs.PathError" || errors.Is(err, os.ErrNotExist) {
			t.Errorf("an unregistered error came back as %#v", err)
		}
		// This cancellation is the step's own affair, and not that of its branch.
		fails(t, Do(w, "own", func(context.Context) error { return context.Canceled }), ErrStepFailed, "canceled")

		return Timeout(w, time.Hour, func(w *Context) (None, error) {
			err := Do(w, "typed", func(context.Context) error { return Declined{[]string{"funds"}} }, Attempts(2))
			return none, fmt.Errorf("charging: %w", err)
		})
	})
	var declined Declined
	fails(t, err, ErrFailed, "charging")
	if !errors.As(err, &declined) || declined.Reasons[0] != "funds" {
		t.Errorf("got %#v", err)
	}
}

func TestRetriesStopAtAnErrorThatIsNotRetryable(t *testing.T) {
	var attempts journal
	must(t, second(runOnce(t, Config{}, func(w *Context) (None, error) {
		err := Do(w, "step", func(ctx context.Context) error {
			number := CurrentAttempt(ctx).Number
			if attempts.add(fmt.Sprint(number)); number < 3 {
				panic("flaky")
			}
			return errSoldOut
		}, Retry{Delay: time.Millisecond, If: func(err error) bool { return err != errSoldOut }})
		fails(t, err, errSoldOut, "")
		return none, nil
	})))
	equal(t, attempts.String(), "1 2 3")
}

func TestAStepThatIgnoresItsTimeoutIsAbandonedAndRetried(t *testing.T) {
	t.Parallel()
	release := make(chan struct{})
	defer close(release)
	returns(t, 2)(runOnce(t, Config{}, func(w *Context) (int, error) {
		return Step(w, "deaf", func(ctx context.Context) (int, error) {
			number := CurrentAttempt(ctx).Number
			if number == 1 {
				<-release
			}
			return number, nil
		}, Retry{Attempts: 2, AttemptTimeout: 500 * time.Millisecond})
	}))
}

func TestAHoldNamesTheRunOfAnAbandonedStepUntilItReturns(t *testing.T) {
	t.Parallel()
	ctx := limited(t)
	deaf, release := context.WithCancel(ctx)
	defer release()
	workflow := simple(func(w *Context) (None, error) {
		return none, Do(w, "deaf", func(context.Context) error { <-deaf.Done(); return nil },
			Retry{Attempts: 1, AttemptTimeout: 500 * time.Millisecond})
	})
	node := openNode(t, Config{Data: t.TempDir()}, workflow)
	fails(t, second(workflow.Run(ctx, node, "run", none)), ErrFailed, "")
	named := func(method string) string {
		var status struct{ InterruptedRuns []string }
		must(t, node.Request(ctx, method, "/v1/fleet/hold", nil, &status))
		return strings.Join(status.InterruptedRuns, " ")
	}
	equal(t, named("POST"), "run")
	release()
	for named("GET") != "" {
		time.Sleep(10 * time.Millisecond)
	}
}

type explosive struct{}

func (explosive) MarshalJSON() ([]byte, error) { panic("boom") }

func TestBadArgumentsFailTheirCallAndLeaveTheRunAlive(t *testing.T) {
	returns(t, "alive")(runOnce(t, Config{}, func(w *Context) (string, error) {
		one := constant(1)
		for _, name := range []string{"", "$now", "\xff", strings.Repeat("n", 100_000)} {
			fails(t, second(Step(w, name, one)), ErrInvalidName, "")
			fails(t, second(NewSignal[int](name).Receive(w)), ErrInvalidName, "")
			fails(t, NewQuery[int, int](name).Handle(w, nil), ErrInvalidName, "")
		}
		fails(t, second(Step(w, "nan", constant(math.NaN()))), ErrUnencodable, "NaN")
		fails(t, second(Step(w, "nan", constant(math.NaN()), Attempts(9))), ErrStepFailed, "attempt 1")
		fails(t, second(Step(w, "explosive", constant(explosive{}))), ErrUnencodable, "boom")
		fails(t, second(Step(w, "huge", constant(strings.Repeat("x", 5<<20)))), ErrResultTooLarge, "")
		fails(t, second(Step(w, "key", one, Key(make(chan int)))), ErrUnencodable, "chan")
		fails(t, second(Step(w, "attempts", one, Attempts(0))), ErrInvalidInput, "attempts")
		fails(t, second(Step(w, "option", one, Within(time.Second))), ErrInvalidInput, "Step does not take the option Within")
		fails(t, Do(w, "nil", func(context.Context) error { return (*os.PathError)(nil) }), ErrStepFailed, "")
		fails(t, Do(w, "long", func(context.Context) error { return errors.New(strings.Repeat("\xff", 1<<20)) }), ErrStepFailed, "")
		fails(t, Checkpoint(w, "function", func() {}), ErrUnencodable, "func")
		fails(t, second(First(w)), ErrInvalidInput, "future")
		fails(t, second(new(Child[int]).Result(w)), ErrWrongState, "belong")
		fails(t, second(new(Future[int]).Get(w)), ErrWrongState, "belong")
		for _, option := range []Option{Within(1), AtMostOnce()} {
			fails(t, second(Compensating(w, func(w *Context, saga *Saga) (None, error) {
				saga.Undo("undo", nil, option)
				return none, nil
			})), ErrInvalidInput, "")
		}
		if err := Sleep(w, math.MinInt64); err != nil {
			return "", err
		}
		if err := SleepUntil(w, time.Time{}); err != nil {
			return "", err
		}
		fails(t, second(Timeout(w, 1, func(w *Context) (None, error) { return none, Sleep(w, math.MaxInt64) })), ErrTimedOut, "")
		fails(t, second(Timeout(w, 1, func(w *Context) (None, error) {
			return none, SleepUntil(w, time.Date(99_999, 1, 1, 0, 0, 0, 0, time.UTC))
		})), ErrTimedOut, "")
		return "alive", nil
	}))
}

func TestAnInputOrOutputThatDoesNotFitFailsTheRun(t *testing.T) {
	divide := NewWorkflow("divide", 1, func(_ *Context, n float64) (float64, error) { return 1 / n, nil })
	ctx, node := limited(t), openNode(t, Config{}, divide)
	for _, input := range []any{"text", nil} {
		fails(t, second(NewWorkflow[any, any]("divide", 1, nil).Run(ctx, node, "", input)), ErrFailed, "float64")
	}
	fails(t, second(divide.Run(ctx, node, "", 0)), ErrFailed, "Inf")
	fails(t, second(NewWorkflow[int, string]("divide", 1, nil).Run(ctx, node, "", 2)), ErrUndecodableResult, "string")
}

func TestAnOperatorsRetryRedoesOnlyTheStepThatFailedTheRun(t *testing.T) {
	var effects journal
	var isRepaired atomic.Bool
	node, run := start(t, Config{}, func(w *Context) (None, error) {
		_ = Do(w, "tolerated", func(context.Context) error { effects.add("tolerated"); return errSoldOut })
		_, err := Go(w, func(w *Context) (None, error) {
			return Timeout(w, time.Hour, func(w *Context) (None, error) {
				return none, Do(w, "fragile", func(context.Context) error {
					if effects.add("fragile"); !isRepaired.Load() {
						return errors.New("broken")
					}
					return nil
				})
			})
		}).Get(w)
		if err != nil {
			err = fmt.Errorf("wrapped: %w", err)
		}
		return none, err
	})
	fails(t, second(run.Result(limited(t))), ErrFailed, "wrapped: broken")
	isRepaired.Store(true)
	must(t, node.Retry(limited(t), run.ID))
	must(t, second(run.Result(limited(t))))
	equal(t, effects.String(), "tolerated fragile fragile")
}

func TestTheWorkflowLogIsSilentInReplays(t *testing.T) {
	t.Parallel()
	var log journal
	node, run := start(t, Config{Log: log.log, EvictAfter: 10 * time.Millisecond}, func(w *Context) (string, error) {
		defer log.add("unwound")
		defer w.Log(LevelInfo, "after")
		w.Log(LevelInfo, "before", "n", 1)
		_ = Do(w, "step", log.step("step"))
		w.Log(LevelDebug, "hidden")
		return word.Receive(w)
	})
	eventually(t, "the run is evicted", func() bool { return strings.Contains(log.String(), "unwound") })
	must(t, word.Send(limited(t), node, run.ID, "go"))
	must(t, second(run.Result(limited(t))))
	for text, count := range map[string]int{`info: before n="1" workflow="run"`: 1, "info: after": 1, "hidden": 0} {
		equal(t, strings.Count(log.String(), text), count)
	}
}

func TestStepCodeCanBeCalledOutsideAWorkflow(t *testing.T) {
	attempt := CurrentAttempt(context.Background())
	equal(t, IdempotencyKey(context.Background()), "")
	fails(t, attempt.Heartbeat(1), ErrWrongState, "step")
	must(t, Permanent(nil))
}

// matches returns the sorted, distinct first groups of a pattern in a file of the repository.
func matches(t *testing.T, file, pattern string) (found []string) {
	text, err := os.ReadFile(file)
	must(t, err)
	seen := map[string]bool{}
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(string(text), -1) {
		if !seen[match[1]] {
			seen[match[1]], found = true, append(found, match[1])
		}
	}
	sort.Strings(found)
	return found
}

func TestEveryErrorCodeOfSwiftHasAConstant(t *testing.T) {
	// That page is generated from Swift's enumerations.
	want := append(matches(t, "../../docs/reference/errors.md", "(?m)^\\| `(\\w+)` \\|"), "protocolError")
	sort.Strings(want)
	equal(t, matches(t, "codes.go", `Code = "(\w+)"`), want)
}

func TestTheFrameNumbersAreThoseOfTheHeader(t *testing.T) {
	normalize := func(entries []string) map[string]bool {
		set := map[string]bool{}
		for _, entry := range entries {
			set[strings.ToUpper(regexp.MustCompile(`_| +(Kind|Flags)? *`).ReplaceAllString(entry, ""))] = true
		}
		return set
	}
	equal(t, normalize(matches(t, "internal/wire/kinds.go", `(\w+ +\w+ = \d+)`)),
		normalize(matches(t, "../c/flotilla.h", `FLOTILLA_(?:FRAME|FLAG)_(\w+ = \d+)`)))
}

func TestAValueThatAnAttemptReturnsAfterItsTimeoutCountsAndIsLogged(t *testing.T) {
	var log journal
	returns(t, 1)(runOnce(t, Config{Log: log.log}, func(w *Context) (int, error) {
		late := func(ctx context.Context) (int, error) { <-ctx.Done(); return 1, nil }
		return Step(w, "charge", late, Retry{Attempts: 2, AttemptTimeout: 50 * time.Millisecond})
	}))
	equal(t, strings.Count(log.String(), "after its timeout"), 1)
}
