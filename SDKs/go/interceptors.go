package flotilla

import (
	"context"
	"sync/atomic"

	"flotilla.example/flotilla/internal/wire"
)

// Interceptor is a hook for tracing, metrics or a tenant's context. Install it in Config.Interceptors.
//
// It calls next once, with ctx or a context derived from it, or refuses the call by returning an error. A step or a
// request gets that context. next returns the call's error or panic, which the hook may wrap. If it returns nil instead,
// the error still counts. A hook's error after the commit of a SQL step is only logged.
//
// If call.Workflow is set, the hook is workflow code: it runs in every replay, must be deterministic, and must call next
// on its own goroutine. At an eviction or a ContinueAsNew, next does not return, and only deferred functions run.
type Interceptor func(ctx context.Context, call *Call, next func(context.Context) error) error

// CallKind says what an Interceptor runs around.
type CallKind string

const (
	// CallStart is a client's start of a run.
	CallStart CallKind = "start"
	// CallSignal is a signal that a client or a workflow sends.
	CallSignal CallKind = "signal"
	// CallUpdate is Update.Send or Update.Start.
	CallUpdate CallKind = "update"
	// CallQuery is a client's query, which carries no headers.
	CallQuery CallKind = "query"
	// CallWorkflow is one pass of a workflow function.
	CallWorkflow CallKind = "workflow"
	// CallHandler is one pass of the handler of a signal or an update.
	CallHandler CallKind = "handler"
	// CallStep is one attempt of a step or an undo step.
	CallStep CallKind = "step"
	// CallChild is the start of a child, without the wait for its result.
	CallChild CallKind = "child"
)

// Call describes an operation to an Interceptor.
type Call struct {
	Kind CallKind
	// Name is that of the workflow, the message or the step.
	Name string
	// WorkflowID is the run that executes, or the target of an outgoing call. It is empty if the fleet chooses it.
	WorkflowID string
	// Headers is the call's own copy, and is not nil. A start, a signal, an update or a child is sent with your changes.
	// A header that it inherits from a workflow can be replaced, but not deleted.
	Headers map[string]string
	// Workflow is nil for a client's call and for a step.
	Workflow *Context
}

// IsReplaying reports whether the call repeats recorded work, is being unwound, or belongs to a replay without effects.
// It can change during next. Use it only to suppress logs, metrics and spans.
func (c *Call) IsReplaying() bool {
	return c.Workflow != nil && (c.Workflow.IsReplaying() || c.Workflow.execution.identity().IsDryRun)
}

// intercept runs code inside a chain of hooks. Each of them gets a panic from further inside as an error.
func intercept[T any](
	ctx context.Context, log logFunc, chain []Interceptor, call *Call, code func(context.Context) (T, error),
) (zero T, err error) {
	if len(chain) == 0 {
		return code(ctx)
	}
	// A hook may call next on another goroutine, and return before it.
	var isSpent, hasFinished atomic.Bool
	var value T
	var failure error
	err = chain[0](ctx, call, func(ctx context.Context) error {
		if isSpent.Swap(true) {
			return call.misuse("has called next twice, or after its own end")
		}
		failure = protectInside(log, func() (err error) {
			value, err = intercept(ctx, log, chain[1:], call, code)
			return explainNil(err)
		})
		hasFinished.Store(true)
		return failure
	})
	isSpent.Store(true)
	switch {
	case err != nil:
		return zero, err
	case !hasFinished.Load():
		return zero, call.misuse("has skipped the call; it must wait for next, or return an error")
	}
	return value, failure
}

func (c *Call) misuse(problem string) error {
	return newError(ErrWrongState, "an interceptor of %s '%s' %s", c.Kind, c.Name, problem)
}

// outgoing makes a client's request, whose body o gets the headers.
func outgoing[T any](
	ctx context.Context, c Caller, kind CallKind, name, id string, o *options, send func(context.Context) (T, error),
) (T, error) {
	s := c.client().session
	if len(s.config.Interceptors) == 0 && o.headers == nil {
		return send(ctx)
	}
	call := &Call{Kind: kind, Name: name, WorkflowID: id, Headers: merged(nil, o.headers)}
	return intercept(ctx, s.log, s.config.Interceptors, call, func(ctx context.Context) (zero T, _ error) {
		if err := o.setHeaders(call.Headers); err != nil {
			return zero, err
		}
		return send(ctx)
	})
}

// performOutgoing is perform for a child or a signal.
func (w *Context) performOutgoing(kind CallKind, f wire.Frame, o *options, prepare func(*call)) ([]byte, error) {
	s := w.session()
	if s == nil || len(s.config.Interceptors) == 0 && o.headers == nil {
		return w.perform(f, o, prepare)
	}
	b, err := w.caller()
	if err != nil {
		return nil, err
	}
	inherited := headersOf(b.scope.origin)
	id, _ := o.members["id"].(string)
	call := &Call{Kind: kind, Name: f.Name, WorkflowID: id, Headers: merged(inherited, o.headers), Workflow: w}
	return w.intercept(call, func() ([]byte, error) {
		if len(merged(inherited, call.Headers)) > len(call.Headers) {
			return nil, call.misuse("has deleted an inherited header; set it to an empty text instead")
		}
		if err := o.setHeaders(call.Headers); err != nil {
			return nil, err
		}
		return w.perform(f, o, prepare)
	})
}

// runIntercepted runs the function or the handler that w belongs to.
func (w *Context) runIntercepted(kind CallKind, name string, code func(*Context, []byte) ([]byte, error)) ([]byte, error) {
	if len(w.execution.session.config.Interceptors) == 0 {
		return code(w, w.origin.Payload)
	}
	call := &Call{Kind: kind, Name: name, WorkflowID: w.WorkflowID(), Headers: w.Headers(), Workflow: w}
	return w.intercept(call, func() ([]byte, error) { return code(w, w.origin.Payload) })
}

// intercept also runs the hooks in a probe, which must make the same calls as its execution.
func (w *Context) intercept(call *Call, code func() ([]byte, error)) ([]byte, error) {
	e := w.execution
	return intercept(context.Background(), e.log, e.session.config.Interceptors, call, func(context.Context) ([]byte, error) {
		if _, err := w.caller(); err != nil {
			return nil, err
		}
		return code()
	})
}

func (w *work) interceptStep(ctx context.Context, s step) ([]byte, error) {
	call := &Call{Kind: CallStep, Name: s.name, WorkflowID: w.execution.identity().WorkflowID, Headers: headersOf(&w.frame)}
	code := func(ctx context.Context) ([]byte, error) {
		// The step would lose its idempotency key and its timeouts.
		if ctx == nil || ctx.Value(workKey{}) != w {
			return nil, call.misuse("has passed a context that is not derived from its own")
		}
		return s.code(ctx)
	}
	var result []byte
	err := protectInside(w.log, func() (err error) {
		result, err = intercept(ctx, w.log, w.session.config.Interceptors, call, code)
		return explainNil(err)
	})
	return result, err
}
