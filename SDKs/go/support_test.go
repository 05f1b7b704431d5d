package flotilla_test

import (
	"context"
	"errors"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	. "flotilla.example/flotilla"
)

// Declined is a registered error type.
type Declined struct{ Reasons []string }

func (d Declined) Error() string { return "declined: " + strings.Join(d.Reasons, ", ") }

var (
	errSoldOut = errors.New("sold out")
	word       = NewSignal[string]("word")
	none       = None{}
)

func init() {
	RegisterError[Declined]("Declined")
	RegisterSentinel("SoldOut", errSoldOut)
}

// limited returns a context that ends a test which hangs.
func limited(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// journal collects lines from any goroutine.
type journal struct {
	mutex sync.Mutex
	lines []string
}

func (j *journal) add(line string) {
	j.mutex.Lock()
	defer j.mutex.Unlock()
	j.lines = append(j.lines, line)
}

func (j *journal) log(record LogRecord) { j.add(record.String()) }

func (j *journal) String() string {
	j.mutex.Lock()
	defer j.mutex.Unlock()
	return strings.Join(j.lines, " ")
}

func (j *journal) step(line string) func(context.Context) error {
	return func(context.Context) error { j.add(line); return nil }
}

// openNode opens a node that ends with the test. Without Data, it is in memory.
func openNode(t testing.TB, config Config, definitions ...Definition) *Node {
	t.Helper()
	config.Memory = config.Data == ""
	log := new(journal)
	if config.Log == nil {
		config.Log = log.log
	}
	node, err := Open(limited(t), config, definitions...)
	must(t, err)
	t.Cleanup(func() {
		if err := node.Close(); err != nil {
			t.Errorf("the node has failed: %v", err)
		}
		if t.Failed() {
			t.Log(log)
		}
	})
	return node
}

func simple[O any](code func(w *Context) (O, error)) *Workflow[None, O] {
	return NewWorkflow("test", 1, func(w *Context, _ None) (O, error) { return code(w) })
}

// runOnce runs a function as a workflow on a node of its own.
func runOnce[O any](t *testing.T, config Config, code func(w *Context) (O, error)) (O, error) {
	t.Helper()
	workflow := simple(code)
	return workflow.Run(limited(t), openNode(t, config, workflow), "run", none)
}

// start starts a function as the run "run" on a node of its own.
func start[O any](t *testing.T, config Config, code func(w *Context) (O, error)) (*Node, *Run[O]) {
	t.Helper()
	workflow := simple(code)
	node := openNode(t, config, workflow)
	run, err := workflow.Start(limited(t), node, "run", none)
	must(t, err)
	return node, run
}

func constant[T any](value T) func(context.Context) (T, error) {
	return func(context.Context) (T, error) { return value, nil }
}

func sleeper(name string) func(*Context) (None, error) {
	return func(w *Context) (None, error) { return none, Sleep(w, time.Hour, Named(name)) }
}

func second[T any](_ T, err error) error { return err }

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func equal[T any](t testing.TB, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %#v, want %#v", got, want)
	}
}

func returns[T any](t testing.TB, want T) func(T, error) {
	return func(got T, err error) {
		t.Helper()
		must(t, err)
		equal(t, got, want)
	}
}

func fails(t testing.TB, err, want error, text string) {
	t.Helper()
	if !errors.Is(err, want) || !strings.Contains(err.Error(), text) {
		t.Errorf("got the error %#v, want %v with %q", err, want, text)
	}
}

func eventually(t testing.TB, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !holds(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

func waitForTimers(t testing.TB, node *Node, id string, count int) {
	t.Helper()
	eventually(t, "the run sleeps", func() bool {
		var run struct{ Timers []any }
		return node.Request(context.Background(), "GET", "/v1/workflows/"+id, nil, &run) == nil && len(run.Timers) >= count
	})
}

func waitForStatus(t testing.TB, node *Node, id, status string) (run RunDescription) {
	t.Helper()
	eventually(t, id+" is "+status, func() bool {
		run, _ = node.Describe(context.Background(), id)
		return run.Status == status
	})
	return run
}
