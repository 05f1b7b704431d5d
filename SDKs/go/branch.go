package flotilla

import (
	"context"
	"errors"
	"runtime"

	"flotilla.example/flotilla/internal/goroutine"
	"flotilla.example/flotilla/internal/wire"
)

// branch is a goroutine that runs while it has its execution's baton.
type branch struct {
	execution *execution
	number    int
	// scope is the innermost open scope. It is nil for a chore, which may not make workflow calls.
	scope *scope
	// hasHeard says that the branch has been given the run's cancellation.
	hasHeard    bool
	isScheduled bool
	// mayHaveHeard says that First has returned a future that had heard. See settleHearing.
	mayHaveHeard bool
	// hasContinued says that it has called ContinueAsNew, and isLeaving that it unwinds because any branch has.
	hasContinued, isLeaving bool
	// failures counts its failed calls since then.
	failures int
	// lastFlags are those of the reply that it has got last.
	lastFlags wire.Flags
	// lastKind is the kind of the call that got that reply.
	lastKind wire.Kind
	// lastResume is the number of its latest resume.
	lastResume int
	waits      recentWaits
	code       func(*branch)
	// wake is nil until the goroutine has started.
	wake chan struct{}
}

// scope is a part of the function that the library cancels as a whole.
type scope struct {
	number                uint32
	parent                *scope
	isCancelled, isClosed bool
	// joins says that it ends its branches before it fails.
	joins bool
	// waiter waits for a future, which the library cannot interrupt.
	waiter *branch
	// origin has the headers that its calls inherit.
	origin *wire.Frame
	// isHandler says that its output and its error leave the function.
	isHandler bool
	output    []byte
	// misuse fails a handler that ignores the error of Undo.
	misuse error
	// isFailing says that a saga's code has failed, so that it takes no handlers.
	isFailing bool
	// kind is the call that has opened a saga, a shield or a timeout.
	kind wire.Kind
}

// call is a frame that waits for its reply.
type call struct {
	number uint32
	kind   wire.Kind
	name   string
	scope  *scope
	// branch is scheduled by the reply.
	branch *branch
	enter  func(*scope)
	// check answers a CHECK frame.
	check  func(payload []byte)
	reply  wire.Frame
	isDone bool
	// listener is set while a HANDLE call waits for its message.
	listener *listener
}

// spawn schedules a new branch.
func (e *execution) spawn(s *scope, hasHeard bool, code func(*branch)) {
	e.lastBranch++
	(&branch{execution: e, number: e.lastBranch, scope: s, hasHeard: hasHeard, code: code}).schedule()
}

// chore schedules user code that must not overlap with the branches, such as a query's handler.
func (e *execution) chore(code func()) { e.spawn(nil, false, func(*branch) { code() }) }

func (b *branch) schedule() {
	if b != nil && !b.isScheduled {
		b.isScheduled = true
		b.execution.runnable = append(b.execution.runnable, b)
	}
}

// resume hands the baton to b.
func (b *branch) resume() {
	e := b.execution
	b.isScheduled, e.current = false, b
	if b.scope != nil {
		e.hasRun = true
		e.noteResume(b)
	}
	e.session.conn.Expect()
	if b.wake != nil {
		b.wake <- struct{}{}
		return
	}
	b.wake = make(chan struct{}, 1)
	e.branches[b] = struct{}{}
	go b.run(e)
}

// run keeps e as a live argument, by which findLockWait recognizes the goroutine.
func (b *branch) run(e *execution) {
	defer func() {
		delete(e.branches, b)
		// A late reply must not schedule it.
		b.isScheduled = true
		e.pass()
		e.session.conn.FlushSoon()
	}()
	dropProfilerLabels()
	e.session.conn.Arrive()
	if b.scope != nil {
		e.holder.Store(goroutine.ID())
	}
	b.code(b)
	runtime.KeepAlive(e)
}

// park gives up the baton until b is scheduled. It does not return if the execution ends.
func (b *branch) park() {
	e := b.execution
	// A branch that is being unwound keeps the baton until its goroutine ends.
	e.exitIfOver()
	e.pass()
	e.session.conn.FlushSoon()
	<-b.wake
	e.session.conn.Arrive()
	e.holder.Store(goroutine.ID())
	e.exitIfOver()
}

func (e *execution) exitIfOver() {
	if e.isOver.Load() {
		e.noteUnwinding()
		runtime.Goexit()
	}
}

// caller returns the branch that is making a workflow call.
func (w *Context) caller() (*branch, error) { return w.callerOf("") }

// callerOf takes the name of the call if that is a step.
func (w *Context) callerOf(step string) (*branch, error) {
	if w == nil || w.execution == nil {
		return nil, newError(ErrWrongState, "this Context does not belong to a run")
	}
	e := w.execution
	if e.holder.Load() == goroutine.ID() {
		e.noteCall(step)
		e.exitIfOver()
		return e.current, nil
	}
	if e.isOver.Load() {
		return nil, newError(ErrContextEnded, "the Context was used after its execution had ended")
	}
	return nil, newError(ErrWrongState, "a workflow call was made from a plain goroutine, a step, a query handler, "+
		"a validator or a condition, where it cannot be replayed in order; make it in the workflow function, and "+
		"start concurrent branches with flotilla.Go instead of the go statement")
}

// start makes a call without waiting for its reply.
func (b *branch) start(f wire.Frame, o *options) (*call, error) {
	isInterruptible := f.Kind != wire.Shield && f.Kind != wire.FixInput
	if isInterruptible {
		b.leaveIfInterrupted()
	}
	b.settleHearing()
	var err error
	if f.Options, err = o.encode(); err != nil {
		return nil, err
	}
	if err := checkFrame(&f, ErrResultTooLarge); err != nil {
		return nil, err
	}
	e := b.execution
	e.lastCall++
	c := &call{number: e.lastCall, kind: f.Kind, name: f.Name, scope: b.scope, branch: b}
	e.calls[c.number] = c
	if b.scope.number == 0 && isInterruptible && f.Kind != wire.Branch {
		e.continuation.rootCall = c
	}
	f.Call, f.Scope = c.number, b.scope.number
	if b.hasHeard {
		f.Flags |= wire.Heard
	}
	e.write(f)
	return c, nil
}

// wait returns the value or the error of a call.
func (b *branch) wait(c *call) ([]byte, error) {
	for !c.isDone {
		b.park()
	}
	b.noteWait(c.kind)
	b.lastFlags, b.lastKind = c.reply.Flags, c.kind
	b.hasHeard = b.hasHeard || c.reply.Flags&wire.Heard != 0
	b.execution.hasHeard = b.execution.hasHeard || b.hasHeard
	if c.reply.Kind == wire.Value {
		return c.reply.Payload, nil
	}
	b.noteFailure()
	err, problem := parseRecordedError(c.reply.Payload)
	// A scope that rethrows returns its own error, not the record.
	if c.reply.Kind != wire.Rethrow {
		b.requireDecoded("error", c.name, problem)
	}
	b.execution.noteOrigin(err, c.number)
	return nil, b.execution.session.warnOfForeign(err)
}

// perform makes a call from the current branch, and waits for it. prepare may be nil.
func (w *Context) perform(f wire.Frame, o *options, prepare func(*call)) ([]byte, error) {
	b, err := w.caller()
	if err != nil {
		return nil, err
	}
	c, err := b.start(f, o)
	if err != nil {
		return nil, err
	}
	if prepare != nil {
		prepare(c)
	}
	return b.wait(c)
}

// performWith is perform for a call that carries a value.
func performWith[T any](w *Context, kind wire.Kind, name string, value T, o *options) ([]byte, error) {
	payload, err := encodeIn(w, value, "the value for '"+cut(name, 100)+"'")
	if err != nil {
		return nil, err
	}
	return w.perform(wire.Frame{Kind: kind, Name: name, Payload: payload}, o, nil)
}

// recorded decodes the result of a successful call. It does not return if the result does not fit.
func recorded[T any](w *Context, name string, payload []byte, err error) (T, error) {
	return recordedWithKey[T](w, name, nil, payload, err)
}

func recordedWithKey[T any](w *Context, name string, key any, payload []byte, err error) (value T, _ error) {
	if err != nil {
		return value, err
	}
	value, err = decodeRecord[T](payload)
	w.execution.current.requireDecoded("value", name, err)
	return withRecordedRounding(w, payload, withFixedDefaults(w, name, key, payload, value)), nil
}

// requireDecoded takes the outcome of decoding each recorded value and error. A problem means that the code differs
// from the code that made the record. The run is then paused, and requireDecoded does not return.
func (b *branch) requireDecoded(kind, name string, problem error) {
	if problem == nil {
		return
	}
	if name != "" {
		kind += " of '" + name + "'"
	}
	text := "the recorded " + kind + " " + problem.Error()
	b.execution.write(wire.Frame{Kind: wire.Mismatch, Payload: []byte(cut(text, messageSizeMax))})
	for {
		b.park()
	}
}

// exit closes a scope, with its output or its error.
func (e *execution) exit(s *scope, output []byte, err error) {
	s.isClosed = true
	delete(e.scopes, s.number)
	f := wire.Frame{Kind: wire.Exit, Call: s.number, Payload: output}
	if err == nil {
		err = checkFrame(&f, ErrResultTooLarge)
	}
	if err != nil {
		r := e.session.report(err, true)
		if f.Scope, f.Flags = e.origin(err); s.number == 0 || s.isHandler {
			r, f.Flags = e.ending(err, r, f.Flags)
			if call := e.originOfCause(err); call != 0 {
				f.Scope, f.Flags = call, 0
			}
		}
		if r.IsBug = isBug(err); r.IsBug || e.isReplaying.Load() {
			r.Stack = stackOf(err)
		}
		f.Kind, f.Payload = wire.Throw, r.bytes()
	}
	e.write(f)
}

// endsAsCancelled reports whether the function's final error wraps the run's cancellation.
func (e *execution) endsAsCancelled(err error) bool {
	if !e.hasHeard {
		return false
	}
	// Version 0.2.0 failed a run whose cancellation was inside a registered error. Its history must still replay.
	if _, hasFailed := e.session.failedRuns.Load(e.identity().RunID); hasFailed {
		return false
	}
	defer func() { _ = recover() }()
	for ; err != nil; err = errors.Unwrap(err) {
		if own, ok := err.(*Error); ok {
			return own.Code == ErrCancelled
		}
	}
	return false
}

func (e *execution) noteOrigin(err error, call uint32) {
	// An error that cannot be compared cannot be a key.
	if !isSame(err, err) || err == context.Canceled {
		return
	}
	if e.origins == nil {
		e.origins = map[error]uint32{}
	}
	e.origins[err] = call
}

// origin returns the call whose failure caused err. An operator's retry redoes that call.
func (e *execution) origin(err error) (call uint32, flags wire.Flags) {
	defer func() { _ = recover() }()
	flags = wire.Unchanged
	findError(err, func(err error) bool {
		if isSame(err, err) {
			call = e.origins[err]
		}
		if call == 0 {
			flags = 0
		}
		return call != 0
	})
	return call, flags
}
