package flotilla_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	. "flotilla.example/flotilla"
)

func TestOpenExplainsABadConfiguration(t *testing.T) {
	ctx := limited(t)
	quiet := Config{Memory: true, Log: func(LogRecord) {}}
	fails(t, second(Open(ctx, Config{})), ErrInvalidConfiguration, "data")
	fails(t, second(Open(ctx, Config{Memory: true, Settings: map[string]any{"nonsense": 1}})), ErrInvalidConfiguration, "nonsense")
	fails(t, second(Open(ctx, quiet, echo, echo)), ErrDuplicateWorkflow, "echo")
	fails(t, second(Open(ctx, quiet, NewWorkflow[int, int]("remote", 1, nil))), ErrInvalidConfiguration, "no function")
	fails(t, second(Open(ctx, quiet, NewObject("o", 0, 0))), ErrInvalidInput, "version")
	t.Setenv("FLOTILLA_LIBRARY", t.TempDir()+"/missing.so")
	fails(t, second(Open(ctx, quiet)), ErrInvalidConfiguration, "o such file")
	t.Setenv("FLOTILLA_LIBRARY", "")
	fails(t, second(Open(ctx, quiet)), ErrInvalidConfiguration, "flotilla/native")
}

func TestAStepThatAStopInterruptsRunsAgainWithTheSameKey(t *testing.T) {
	for _, isAbrupt := range []bool{false, true} {
		attempts := make(chan string, 2)
		workflow := simple(func(w *Context) (bool, error) {
			return Step(w, "slow", func(ctx context.Context) (bool, error) {
				if attempts <- IdempotencyKey(ctx); !CurrentAttempt(ctx).MayBeDuplicate {
					<-ctx.Done()
				}
				return true, ctx.Err()
			})
		})
		config := Config{Data: t.TempDir(), Settings: map[string]any{"step-grace-period": 10 * time.Millisecond}}
		ctx, node := limited(t), openNode(t, config, workflow)
		run, err := workflow.Start(ctx, node, "run", none)
		must(t, err)
		key, waiting := <-attempts, make(chan error)
		go func() { waiting <- second(run.Result(ctx)) }()
		if isAbrupt {
			ended, cancel := context.WithCancel(ctx)
			cancel()
			fails(t, node.Shutdown(ended), context.Canceled, "")
		}
		must(t, node.Close())
		<-node.Done()
		fails(t, <-waiting, ErrStopped, "")
		fails(t, second(node.Describe(ctx, "run")), ErrStopped, "closed")

		returns(t, true)(workflow.Attach(openNode(t, config, workflow), "run").Result(ctx))
		equal(t, <-attempts, key)
	}
}

func TestAStepThatASignalBreaksJustBeforeCloseRunsAgain(t *testing.T) {
	for _, failure := range []error{
		fmt.Errorf("%w", exec.Command("sh", "-c", "kill $$").Run()),
		fmt.Errorf("converting: %v", exec.Command("sh", "-c", "exit 130").Run()),
		fmt.Errorf("querying: %w", context.Canceled),
		fmt.Errorf("quoting: %v", context.Canceled),
		fmt.Errorf("terminated signal received"),
		fmt.Errorf("signal: killed"),
	} {
		failure := failure
		died := make(chan None, 1)
		var attempts atomic.Int32
		workflow := simple(func(w *Context) (None, error) {
			return none, Do(w, "convert", func(context.Context) error {
				if attempts.Add(1) > 1 {
					return nil
				}
				defer close(died)
				return Permanent(failure)
			})
		})
		config := Config{Data: t.TempDir()}
		node := openNode(t, config, workflow)
		must(t, second(workflow.Start(limited(t), node, "run", none)))
		<-died
		time.Sleep(50 * time.Millisecond)
		must(t, node.Close())
		must(t, second(workflow.Attach(openNode(t, config, workflow), "run").Result(limited(t))))
	}
}

func TestAStepThatASignalBreaksRunsAgainAfterADrainThatOutlastsItsTimeout(t *testing.T) {
	failure, died := exec.Command("sh", "-c", "kill $$").Run(), make(chan None)
	with := func(step func(context.Context) error) *Workflow[None, None] {
		return simple(func(w *Context) (None, error) {
			return none, Do(w, "convert", step, Retry{Attempts: 1, AttemptTimeout: 2 * time.Second})
		})
	}
	first := with(func(context.Context) error { close(died); return failure })
	config := Config{Data: t.TempDir()}
	node := openNode(t, config, first)
	run, err := first.Start(limited(t), node, "run", none)
	must(t, err)
	<-died
	// If the failure or a timeout were recorded, the run would end within this time.
	drain, cancel := context.WithTimeout(context.Background(), 3500*time.Millisecond)
	defer cancel()
	_, _ = run.Result(drain)
	must(t, node.Close())
	next := with(func(context.Context) error { return nil })
	must(t, second(next.Attach(openNode(t, config, next), "run").Result(limited(t))))
}

func TestAStepWhoseSubprocessDiesWithoutACloseFails(t *testing.T) {
	HoldNoFailures(t)
	_, err := runOnce(t, Config{}, func(w *Context) (None, error) {
		return none, Do(w, "convert", func(context.Context) error { return exec.Command("sh", "-c", "kill $$").Run() })
	})
	fails(t, err, ErrFailed, "signal: terminated")
}

func TestASecondNodeOnOneDirectoryIsAClientUntilTheFirstEnds(t *testing.T) {
	ctx, data := limited(t), t.TempDir()
	first := openNode(t, Config{Data: data}, listener)
	other := openNode(t, Config{Data: data}, listener)
	equal(t, []bool{first.Info().IsNode, other.Info().IsNode}, []bool{true, false})
	fails(t, second(Open(ctx, Config{Data: data, Exclusive: true})), ErrDataUnusable, "")
	run, err := listener.Start(ctx, other, "run", none, word.With("before"))
	must(t, err)
	must(t, first.Close())
	must(t, word.Send(ctx, other, run.ID, "end"))
	returns(t, []string{"before"})(run.Result(ctx))
	eventually(t, "it has taken over", func() bool { return other.Info().IsNode })
}

func TestTheOnlyVoterLeavesAndTheOtherNodeContinues(t *testing.T) {
	quick := simple(func(w *Context) (string, error) { return "ok", nil })
	first := openNode(t, Config{Listen: "127.0.0.1:0"}, quick)
	other := openNode(t, Config{ID: 2, Listen: "127.0.0.1:0", Join: []string{first.Info().Listen}}, quick)
	must(t, first.Leave(limited(t)))
	returns(t, "ok")(quick.Run(limited(t), other, "", none))
}

func TestAWorkerRunsTheFunctionsOfANode(t *testing.T) {
	where := func(place string) *Workflow[None, string] {
		return simple(func(w *Context) (string, error) { return Step(w, "where", constant(place)) })
	}
	ctx := limited(t)
	node := openNode(t, Config{HTTP: "127.0.0.1:0", Settings: map[string]any{"workflows-on": "shop"}}, where("node"))
	worker, err := OpenWorker(ctx, Config{Join: []string{node.Info().HTTP}, LogLevel: LevelError}, "shop", where("worker"))
	must(t, err)
	returns(t, "worker")(where("").Run(ctx, worker, "", none))
	must(t, worker.Close())
}

func TestTheDeathOfTheSubprocessEndsStepsAndRequestsWithAReason(t *testing.T) {
	// This stands in for the command, and reveals its process ID.
	folder := t.TempDir()
	command := filepath.Join(filepath.Dir(os.Getenv("FLOTILLA_LIBRARY")), "flotilla")
	script := fmt.Sprintf("#!/bin/sh\necho $$ >'%s/pid'\nexec '%s' host\n", folder, command)
	must(t, os.WriteFile(folder+"/flotilla", []byte(script), 0o700))
	t.Setenv("FLOTILLA_LIBRARY", folder+"/libflotilla.so")
	contexts := make(chan context.Context, 1)
	workflow := simple(func(w *Context) (None, error) {
		return none, Do(w, "hang", func(ctx context.Context) error { contexts <- ctx; <-ctx.Done(); return ctx.Err() })
	})
	node, err := Open(limited(t), Config{Memory: true, Subprocess: true, LogLevel: LevelError}, workflow)
	must(t, err)
	defer node.Close()
	run, err := workflow.Start(limited(t), node, "", none)
	must(t, err)
	step := <-contexts

	text, err := os.ReadFile(folder + "/pid")
	must(t, err)
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	must(t, err)
	process, err := os.FindProcess(pid)
	must(t, err)
	must(t, process.Kill())
	fails(t, second(run.Result(limited(t))), ErrStopped, "killed")
	fails(t, node.Close(), ErrStopped, "killed")
	fails(t, step.Err(), context.Canceled, "")
}

// status returns a number from /proc/self/status.
func status(t *testing.T, name string) (value int) {
	text, err := os.ReadFile("/proc/self/status")
	must(t, err)
	_, rest, _ := strings.Cut(string(text), "\n"+name+":")
	_, err = fmt.Sscan(rest, &value)
	must(t, err)
	return value
}

func TestClosingReleasesGoroutinesAndFiles(t *testing.T) {
	cycle := func() (goroutines, files int) {
		node, run := start(t, Config{}, func(w *Context) (None, error) { return Go(w, sleeper("s")).Get(w) })
		waitForTimers(t, node, run.ID, 1)
		must(t, node.Close())
		entries, err := os.ReadDir("/proc/self/fd")
		must(t, err)
		return runtime.NumGoroutine(), len(entries)
	}
	goroutines, files := cycle()
	for i := 0; i < 10; i++ {
		cycle()
	}
	if laterGoroutines, laterFiles := cycle(); laterGoroutines > goroutines+4 || laterFiles > files+4 {
		t.Errorf("goroutines: %d, then %d; files: %d, then %d", goroutines, laterGoroutines, files, laterFiles)
	}
}

// FLOTILLA_TEST_RUNS sets the number of runs.
func TestResourcesDoNotGrowWithFinishedEvictedCancelledAndTerminatedRuns(t *testing.T) {
	total, err := strconv.Atoi(os.Getenv("FLOTILLA_TEST_RUNS"))
	if err != nil {
		total = 1000
	}
	// Many callers wait for evictions at once, since a busy node evicts in batches.
	callers := 200
	if total >= 20_000 {
		callers = 1000
	}
	kept := fmt.Sprint("1h,", 3*callers)
	// evicted holds a channel for each run, which is closed when its first execution ends.
	var evicted sync.Map
	workflow := NewWorkflow("mixed", 1, func(w *Context, waits bool) (string, error) {
		if ended, ok := evicted.LoadAndDelete(w.WorkflowID()); ok {
			defer close(ended.(chan struct{}))
		}
		Go(w, sleeper("forgotten"))
		if err := Do(w, "step", func(context.Context) error { return nil }); err != nil || !waits {
			return "", err
		}
		return word.Receive(w)
	})
	node := openNode(t, Config{EvictAfter: 10 * time.Millisecond, Log: func(LogRecord) {}, Settings: map[string]any{
		"keep-finished": kept, "keep-failed": kept, "max-remembered-ids": 1000,
	}}, workflow)
	one := func(ctx context.Context, i int64) (got, want error) {
		id, ended := fmt.Sprint("run-", i), make(chan struct{})
		evicted.Store(id, ended)
		run, err := workflow.Start(ctx, node, id, i%4 != 0)
		switch {
		case err != nil:
		case i%4 == 1:
			<-ended
			err = word.Send(ctx, node, id, "wake")
		case i%4 == 2:
			err, want = node.Cancel(ctx, id, ""), ErrCancelled
		case i%4 == 3:
			err, want = node.Terminate(ctx, id, ""), ErrTerminated
		}
		if err == nil {
			_, err = run.Result(ctx)
		}
		evicted.Delete(id)
		return err, want
	}
	var next atomic.Int64
	baseline := runtime.NumGoroutine()
	var threads, memory [5]int
	for round := range threads {
		var group sync.WaitGroup
		for caller := 0; caller < callers; caller++ {
			group.Add(1)
			go func() {
				defer group.Done()
				for i := 0; i < total/callers/len(threads); i++ {
					if got, want := one(context.Background(), next.Add(1)); got != nil || want != nil {
						fails(t, got, want, "")
					}
				}
			}()
		}
		group.Wait()
		eventually(t, "all goroutines have ended", func() bool { return runtime.NumGoroutine() <= baseline })
		debug.FreeOSMemory()
		threads[round], memory[round] = status(t, "Threads"), status(t, "VmRSS")>>10
		t.Logf("%d runs: %d goroutines, %d threads, %d MiB", next.Load(), runtime.NumGoroutine(), threads[round], memory[round])
	}
	if threads[4] > threads[1]+8 || memory[4] > memory[1]+64 {
		t.Errorf("threads %v, MiB %v", threads, memory)
	}
}

func BenchmarkStep(b *testing.B) {
	workflow := NewWorkflow("steps", 1, func(w *Context, count int) (_ None, err error) {
		for i := 0; i < count && err == nil; i++ {
			_, err = Step(w, "step", constant(i))
		}
		return none, err
	})
	node := openNode(b, Config{}, workflow)
	b.ResetTimer()
	must(b, second(workflow.Run(limited(b), node, "", b.N)))
}
