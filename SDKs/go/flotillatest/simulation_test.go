package flotillatest_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"flotilla.example/flotilla"
	"flotilla.example/flotilla/flotillatest"
)

var (
	ctx     = context.Background()
	errBusy = errors.New("busy")
)

func init() { flotilla.RegisterSentinel("Busy", errBusy) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// monthly runs a step after each of some months.
func monthly(version int, step string, effects *atomic.Int64) *flotilla.Workflow[int, int] {
	return flotilla.NewWorkflow("monthly", version, func(w *flotilla.Context, months int) (_ int, err error) {
		for i := 0; i < months && err == nil; i++ {
			if err = flotilla.Sleep(w, 30*24*time.Hour); err == nil {
				err = flotilla.Do(w, step, func(context.Context) error { effects.Add(1); return nil })
			}
		}
		return version, err
	})
}

func TestARunOfMonthsSurvivesCrashesAndPartitions(t *testing.T) {
	var effects atomic.Int64
	workflow := monthly(1, "bill", &effects)
	sim := flotillatest.New(t, flotillatest.Options{Seed: time.Now().UnixMilli() % 1e9}, workflow)
	began := sim.State().Now
	run, err := workflow.Start(ctx, sim, "run", 3)
	must(t, err)
	for node, stop := range []func(int){sim.Crash, sim.CutPower, sim.Stop} {
		stop(node + 1)
		sim.Advance(5 * time.Second)
		if running := sim.State().Running; len(running) != 2 {
			t.Error(running)
		}
		sim.Restart(node + 1)
	}
	sim.Partition([]int{1}, []int{2, 3})
	sim.Advance(5 * time.Second)
	sim.Heal()
	_, err = run.Result(ctx)
	must(t, err)
	if days := sim.State().Now.Sub(began) / (24 * time.Hour); effects.Load() != 3 || days != 90 {
		t.Errorf("%d effects in %d days", effects.Load(), days)
	}
}

func TestAnInjectedErrorKeepsItsIdentityAndHitsOnlyItsRun(t *testing.T) {
	var effects atomic.Int64
	workflow := monthly(1, "bill", &effects)
	sim := flotillatest.New(t, flotillatest.Options{Nodes: 1, ReplayAlways: true}, workflow)
	sim.FailStep("bill", flotillatest.Fault{WorkflowID: "unlucky", Err: errBusy})
	_, err := workflow.Run(ctx, sim, "lucky", 1)
	must(t, err)
	if _, err := workflow.Run(ctx, sim, "unlucky", 1); !errors.Is(err, errBusy) || effects.Load() != 1 {
		t.Error(err, effects.Load())
	}
}

func TestWithManualTimeATimerFiresOnlyAfterSkip(t *testing.T) {
	var effects atomic.Int64
	workflow := monthly(1, "bill", &effects)
	sim := flotillatest.New(t, flotillatest.Options{ManualTime: true}, workflow)
	run, err := workflow.Start(ctx, sim, "run", 1)
	must(t, err)
	sim.Advance(time.Second)
	sim.Skip(29 * 24 * time.Hour)
	if sim.Advance(time.Second); effects.Load() != 0 {
		t.Error("the timer fired early")
	}
	sim.Skip(24 * time.Hour)
	_, err = run.Result(ctx)
	must(t, err)
}

func TestARunWaitsForANodeThatHasItsVersion(t *testing.T) {
	var effects atomic.Int64
	old, current := monthly(1, "bill", &effects), monthly(2, "invoice", &effects)
	sim := flotillatest.New(t, flotillatest.Options{Nodes: 1}, old, current)
	run, err := old.Start(ctx, sim, "run", 1)
	must(t, err)
	sim.Stop(1)
	sim.Restart(1, current)
	sim.Advance(30 * time.Second)
	if info, err := sim.Describe(ctx, "run"); err != nil || info.Status != "parked" {
		t.Error(info.Status, err)
	}
	if node := sim.AddNode(old); node != 2 {
		t.Error(node)
	}
	if version, err := run.Result(ctx); err != nil || version != 1 {
		t.Error(version, err)
	}
}

func TestReplayFindsARenamedStepAndRunsNoStep(t *testing.T) {
	var effects atomic.Int64
	workflow := monthly(1, "bill", &effects)
	sim := flotillatest.New(t, flotillatest.Options{}, workflow)
	_, err := workflow.Run(ctx, sim, "a/b", 2)
	must(t, err)
	history, err := sim.ExportHistory(ctx, "a/b")
	must(t, err)
	must(t, flotillatest.Replay(history, workflow))
	if err := flotillatest.Replay(history, monthly(1, "invoice", &effects)); !errors.Is(err, flotillatest.ErrMismatch) {
		t.Error(err)
	}
	if err := flotillatest.Replay([]byte("{"), workflow); err == nil || effects.Load() != 2 {
		t.Error(err, effects.Load())
	}
}

// recorder takes the failures that the kit reports.
type recorder struct {
	testing.TB
	failures string
}

func (r *recorder) Error(arguments ...any) { r.failures += fmt.Sprint(arguments...) }

func TestTheEndOfATestFindsAWorkflowThatReadsTheClock(t *testing.T) {
	workflow := flotilla.NewWorkflow("clock", 1, func(*flotilla.Context, flotilla.None) (int64, error) {
		return time.Now().UnixNano(), nil
	})
	var r recorder
	t.Run("inner", func(t *testing.T) {
		r.TB = t
		_, err := workflow.Run(ctx, flotillatest.New(&r, flotillatest.Options{}, workflow), "careless", flotilla.None{})
		must(t, err)
	})
	if !strings.Contains(r.failures, `"careless": the code does not repeat`) {
		t.Errorf("the kit reported %q", r.failures)
	}
}

func TestTheFinalReplayAcceptsRunsInEveryState(t *testing.T) {
	word := flotilla.NewSignal[string]("word")
	counter := flotilla.NewObject("counter", 1, 0)
	add := flotilla.NewMethod(counter, "add", func(total *int, n int) (int, error) { *total += n; return *total, nil })
	child := monthly(1, "bill", new(atomic.Int64))
	workflow := flotilla.NewWorkflow("states", 1, func(w *flotilla.Context, _ int) (int, error) {
		return flotilla.Compensating(w, func(w *flotilla.Context, saga *flotilla.Saga) (int, error) {
			saga.Undo("undo", func(context.Context) error { return nil })
			branch := flotilla.Go(w, func(w *flotilla.Context) (int, error) { return child.RunChild(w, 1) })
			if err := flotilla.Do(w, "busy", func(context.Context) error { return errBusy }); !errors.Is(err, errBusy) {
				return 0, err
			}
			if _, err := add.CallFrom(w, "key", 1); err != nil {
				return 0, err
			}
			switch next, err := word.Receive(w); next {
			case "failed":
				return 0, errBusy
			case "continued":
				return 0, flotilla.ContinueAsNew(w, 1)
			case "completed":
				return branch.Get(w)
			default:
				return 0, err
			}
		})
	})
	sim := flotillatest.New(t, flotillatest.Options{}, workflow, child, counter)
	for _, id := range []string{"completed", "failed", "continued", "cancelled", "terminated", "paused", "running"} {
		_, err := workflow.Start(ctx, sim, id, 0)
		must(t, err)
	}
	sim.Advance(time.Second)
	for _, id := range []string{"completed", "failed", "continued"} {
		must(t, word.Send(ctx, sim, id, id))
	}
	must(t, sim.Cancel(ctx, "cancelled", ""))
	must(t, sim.Terminate(ctx, "terminated", ""))
	must(t, sim.Pause(ctx, "paused", ""))
	_, err := workflow.Attach(sim, "completed").Result(ctx)
	must(t, err)
	must(t, sim.ReplayAll())
}

func TestARestartWithOtherCodeForAVersionFailsTheTest(t *testing.T) {
	r := recorder{TB: t}
	sim := flotillatest.New(&r, flotillatest.Options{}, monthly(1, "bill", nil))
	sim.AddNode(monthly(1, "bill", nil))
	sim.Stop(1)
	sim.Restart(1, flotilla.NewWorkflow("monthly", 1, func(*flotilla.Context, int) (int, error) { return 0, nil }))
	if strings.Count(r.failures, "cannot swap") != 1 {
		t.Errorf("the kit reported %q", r.failures)
	}
}
