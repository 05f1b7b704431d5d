//go:build linux

package flotilla_test

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	. "flotilla.example/flotilla"
)

// launch starts a process that ends with the test. It returns the rest of the first line of output that has a marker.
func launch(t *testing.T, process *exec.Cmd, marker string) string {
	t.Helper()
	output, err := process.StdoutPipe()
	must(t, err)
	must(t, process.Start())
	t.Cleanup(func() { _, _ = process.Process.Kill(), process.Wait() })
	for lines := bufio.NewScanner(output); lines.Scan(); {
		if _, rest, found := strings.Cut(lines.Text(), marker); found {
			return rest
		}
	}
	t.Fatalf("%v has not printed %q", process, marker)
	return ""
}

func flotillaCommand(t *testing.T, words ...string) *exec.Cmd {
	return exec.CommandContext(limited(t), filepath.Join(filepath.Dir(os.Getenv("FLOTILLA_LIBRARY")), "flotilla"), words...)
}

// stockNode returns the HTTP address of a node that has no workflows.
func stockNode(t *testing.T) string {
	node := flotillaCommand(t, "dev", "--memory", "--http", "127.0.0.1:0", "--listen", "127.0.0.1:0")
	return strings.TrimSuffix(launch(t, node, "http://"), "/")
}

// openWorker waits for the registration, which OpenWorker does for only 3 s.
func openWorker(t *testing.T, address string, config Config, definitions ...Definition) *Client {
	t.Helper()
	log := new(journal)
	config.Join, config.Log, config.LogLevel = []string{address}, log.log, LevelInfo
	worker, err := OpenWorker(limited(t), config, "shop", definitions...)
	must(t, err)
	t.Cleanup(func() { must(t, worker.Close()) })
	eventually(t, "the worker has registered", func() bool { return strings.Contains(log.String(), "from queue shop") })
	return worker
}

func TestAWorkerBringsItsWorkflowsAndObjectsAndNoOtherQueueCanTakeThem(t *testing.T) {
	ctx, address := limited(t), stockNode(t)
	order := NewWorkflow("order", 1, func(w *Context, item string) (string, error) {
		return Step(w, "ship", constant("shipped "+item))
	})
	counter := NewObject("counter", 1, 40)
	add := NewMethod(counter, "add", func(count *int, amount int) (int, error) { *count += amount; return *count, nil })
	config := Config{Health: "127.0.0.1:0", Concurrency: 100_000, GracePeriod: time.Minute, ReconnectWindow: time.Second}
	worker := openWorker(t, address, config, order, counter)

	start := flotillaCommand(t, "workflow", "start", "order", "--input", `"kettle"`, "--wait", "--http", address)
	returns(t, []byte("\"shipped kettle\"\n"))(start.Output())
	returns(t, 42)(add.Call(ctx, worker, "key", 2))
	began := time.Now()
	other, err := OpenWorker(ctx, Config{Join: []string{address}}, "other", order)
	// Only a refusal that OpenWorker has stopped waiting for may come later.
	if err == nil && time.Since(began) >= 3*time.Second {
		err = other.Serve(ctx)
	}
	fails(t, err, ErrConflict, "shop")
}

func TestAPinnedRunWaitsForItsBuild(t *testing.T) {
	ctx, address, began := limited(t), stockNode(t), new(journal)
	on := func(build string) *Workflow[None, string] {
		return simple(func(w *Context) (string, error) {
			if err := Do(w, "begin", began.step(build)); err != nil {
				return "", err
			}
			return build, second(word.Receive(w))
		}).Pinned()
	}
	old := openWorker(t, address, Config{Build: "a"}, on("a"))
	must(t, second(on("").Start(ctx, old, "old", none)))
	eventually(t, "the run has begun", func() bool { return began.String() == "a" })
	must(t, old.Close())

	next := openWorker(t, address, Config{Build: "b"}, on("b"))
	must(t, word.Send(ctx, next, "old", "go"))
	returns(t, "b")(on("").Run(ctx, next, "new", none, word.With("go")))
	openWorker(t, address, Config{Build: "a"}, on("a"))
	returns(t, "a")(on("").Attach(next, "old").Result(ctx))
	run, err := next.Describe(ctx, "old")
	returns(t, "a")(run.Build, err)
}

func TestSIGTERMHandsARunOverWithoutRepeatingItsStep(t *testing.T) {
	ctx := limited(t)
	trip := func(where func(context.Context) (string, error)) *Workflow[None, string] {
		return simple(func(w *Context) (string, error) {
			from, err := Step(w, "from", where)
			if err != nil {
				return "", err
			}
			to, err := Step(w, "to", where)
			return from + " to " + to, err
		})
	}
	if address := os.Getenv("WORKER_JOIN"); address != "" {
		// Nothing tells when Serve listens, so the parent repeats its signal, and this absorbs the others.
		signal.Notify(make(chan os.Signal, 1), syscall.SIGTERM)
		workflow := trip(func(ctx context.Context) (string, error) {
			fmt.Println("in the step")
			<-CurrentAttempt(ctx).Closing()
			return "first", nil
		})
		worker := openWorker(t, address, Config{ReconnectWindow: 10 * time.Second}, workflow)
		must(t, second(workflow.Start(ctx, worker, "trip", none)))
		must(t, worker.Serve(context.Background()))
		return
	}
	address, workflow := stockNode(t), trip(constant("second"))
	first := exec.CommandContext(ctx, os.Args[0], "-test.run=^"+t.Name()+"$")
	first.Env = append(os.Environ(), "WORKER_JOIN="+address)
	launch(t, first, "in the step")
	next := openWorker(t, address, Config{}, workflow)
	eventually(t, "the run has ended", func() bool {
		must(t, first.Process.Signal(syscall.SIGTERM))
		run, _ := next.Describe(ctx, "trip")
		return !run.FinishedAt.IsZero()
	})
	returns(t, "first to second")(workflow.Attach(next, "trip").Result(ctx))
	must(t, first.Wait())
}

func TestAStepThatFailsAsSoonAsItsWorkerClosesRunsAgain(t *testing.T) {
	ctx, address, began := limited(t), stockNode(t), new(journal)
	with := func(step func(context.Context) (string, error)) *Workflow[None, string] {
		return simple(func(w *Context) (string, error) { return Step(w, "work", step) })
	}
	first := openWorker(t, address, Config{}, with(func(ctx context.Context) (string, error) {
		began.add("first")
		<-CurrentAttempt(ctx).Closing()
		return "", errSoldOut
	}))
	must(t, second(with(nil).Start(ctx, first, "run", none)))
	eventually(t, "the step has begun", func() bool { return began.String() != "" })
	must(t, first.Close())
	next := openWorker(t, address, Config{}, with(constant("second")))
	returns(t, "second")(with(nil).Attach(next, "run").Result(ctx))
}

func TestServeClosesANodeWhenItsContextEnds(t *testing.T) {
	ctx, cancel := context.WithCancel(limited(t))
	defer cancel()
	seen := new(journal)
	workflow := simple(func(w *Context) (None, error) {
		return none, Do(w, "stop", func(step context.Context) error {
			cancel()
			<-CurrentAttempt(step).Closing()
			seen.add("closing")
			return nil
		})
	})
	node := openNode(t, Config{}, workflow)
	must(t, second(workflow.Start(limited(t), node, "", none)))
	must(t, node.Serve(ctx))
	equal(t, seen.String(), "closing")
}

func TestAForkTakesAVersionAndFiltersTakeAVersionAndABuild(t *testing.T) {
	ctx := limited(t)
	of := func(version int) *Workflow[None, int] {
		return NewWorkflow("test", version, func(w *Context, _ None) (int, error) {
			return Step(w, "version", constant(version))
		}).Pinned()
	}
	worker := openWorker(t, stockNode(t), Config{Build: "a"}, of(1), of(2))
	returns(t, 1)(of(1).Run(ctx, worker, "run", none))
	must(t, second(worker.ForkToVersion(ctx, "run", "version", "fork", 2)))
	returns(t, 2)(of(2).Attach(worker, "fork").Result(ctx))
	for want, filter := range []Filter{{Build: "b"}, {Type: "test", Version: 2}, {Build: "a"}} {
		counts, err := worker.Count(ctx, filter)
		returns(t, want)(counts["completed"], err)
	}
}
