package flotilla

import (
	"time"

	"flotilla.example/flotilla/internal/wire"
)

// Context gives a workflow function its durable calls. It works only in that function and in the branches that Go and
// Map start. It is deliberately not a context.Context, so it cannot be passed to a network call.
//
// When the run is evicted, moves to another node or is terminated, a waiting call does not return. It ends its
// goroutine with runtime.Goexit. Deferred functions then run, but their workflow calls have no effect. At a return or
// a ContinueAsNew, deferred calls work. Put them into a Shield, so that a cancellation cannot skip them.
type Context struct {
	execution *execution
	// origin is the frame that has the headers: that of the start, or of the message of a handler or a validator.
	origin *wire.Frame
}

// WorkflowID returns the ID that the run was started with.
func (w *Context) WorkflowID() string { return w.execution.identity().WorkflowID }

// RunID returns the run's unique ID.
func (w *Context) RunID() string { return w.execution.identity().RunID }

// ExecutionNumber starts at 1, and grows with each ContinueAsNew.
func (w *Context) ExecutionNumber() int { return w.execution.identity().Execution }

// IsReplaying reports whether the function is repeating recorded work or being unwound. Use it only to suppress logs
// and metrics.
func (w *Context) IsReplaying() bool {
	return w.execution.isReplaying.Load() || w.execution.isOver.Load()
}

// Sleep waits on a durable timer. Options: Named (default: "sleep").
func Sleep(w *Context, d time.Duration, opts ...Option) error {
	return sleep(w, "duration", durationText(d), opts)
}

// SleepUntil waits until the fleet's clock reaches t. Options: Named (default: "sleep").
func SleepUntil(w *Context, t time.Time, opts ...Option) error {
	return sleep(w, "until", timeText(t), opts)
}

func sleep(w *Context, member, value string, opts []Option) error {
	o, err := collect("Sleep", "Named", opts)
	if err == nil {
		o.set(member, value)
		_, err = w.perform(wire.Frame{Kind: wire.Sleep, Name: o.nameOr("sleep")}, &o, nil)
	}
	return err
}

// ask makes a call that has only a name and a value.
func ask[T any](w *Context, kind wire.Kind, call string, opts []Option) (value T, err error) {
	o, err := collect(call, "Named", opts)
	if err != nil {
		return value, err
	}
	payload, err := w.perform(wire.Frame{Kind: kind, Name: o.name}, &o, nil)
	return recorded[T](w, call, payload, err)
}

// Now returns the time in UTC, and records it for replays. Options: Named.
func Now(w *Context, opts ...Option) (time.Time, error) {
	nanoseconds, err := ask[int64](w, wire.Now, "Now", opts)
	if err != nil {
		return time.Time{}, err
	}
	return time.Unix(0, nanoseconds).UTC(), nil
}

// Random returns a random number, and records it for replays. Options: Named.
func Random(w *Context, opts ...Option) (uint64, error) {
	return ask[uint64](w, wire.Random, "Random", opts)
}

// UUID returns a random UUID, and records it for replays. Options: Named.
func UUID(w *Context, opts ...Option) (string, error) { return ask[string](w, wire.UUID, "UUID", opts) }

// IsCancelled reports whether the run was cancelled. A replay gets the same answer at the same call. Options: Named.
func IsCancelled(w *Context, opts ...Option) (bool, error) {
	return ask[bool](w, wire.IsCancelled, "IsCancelled", opts)
}

// Patched guards a change of code. It returns false in runs that passed this point before the change, and true in
// all others. No other branch runs until it returns, unless the run first reached it while the fleet had nodes of
// version 0.2.0.
func Patched(w *Context, change string) (bool, error) {
	payload, err := w.perform(wire.Frame{Kind: wire.Patched, Name: change}, &options{}, func(c *call) {
		w.execution.holdAtPatch(c.branch, change)
	})
	return recorded[bool](w, "Patched", payload, err)
}

// Task has a worker run the named task, and returns its result.
//
// Options: TaskOptions, Attempts, Retry, Named.
func Task[O any](w *Context, name string, input any, opts ...Option) (output O, err error) {
	o, err := collect("Task", "TaskOptions, Attempts, Retry, Named", opts)
	if err != nil {
		return output, err
	}
	if o.isRetryable != nil {
		return output, newError(ErrInvalidInput, "Retry.If does not apply to a task; its worker decides what is retryable")
	}
	o.nameAs("step")
	payload, err := performWith(w, wire.Task, name, input, &o)
	return recorded[O](w, name, payload, err)
}

// RunGraph runs a graph of tasks, and returns its output. The graph is any value that encodes to the JSON of the
// HTTP API, such as a json.RawMessage.
func RunGraph[O any](w *Context, graph, input any) (output O, err error) {
	payload, err := performWith(w, wire.Graph, "", input, &options{members: object{"graph": graph}})
	return recorded[O](w, "graph", payload, err)
}
