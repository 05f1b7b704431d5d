package flotilla

import (
	"context"
	"runtime"

	"flotilla.example/flotilla/internal/wire"
)

// ContinueAsNew replaces the run with one that has the same ID, the given input and an empty history. Unreceived
// messages carry over. It returns only if it fails, and any branch outside a handler may call it.
//
// The calling branch ends with runtime.Goexit, so its deferred steps run. The undo steps of the sagas around the call
// are dropped. The other branches then end as they do when the function returns: they are cancelled, and their undo
// steps run. If the caller is not the workflow function itself, that function's open call is cancelled too. It exits
// there, or at its next call other than Shield if that one still succeeds.
//
// Options: Version.
func ContinueAsNew(w *Context, input any, opts ...Option) error {
	o, err := collect("ContinueAsNew", "Version", opts)
	if err != nil {
		return err
	}
	o.set("unwinds", true)
	encodeInput := encodeUndeclared
	if _, hasVersion := o.members["version"]; !hasVersion && w.session() != nil {
		encodeInput = w.execution.continuation.encodeInput
	}
	payload, err := encodeInput(w, input)
	if err != nil {
		return err
	}
	// The next execution would hide that a branch has not done its work.
	if w.session() != nil && !w.execution.continuation.isAnnounced {
		if err = w.execution.unseenPanic(); err != nil {
			return err
		}
	}
	if _, err = w.perform(wire.Frame{Kind: wire.ContinueAsNew, Payload: payload}, &o, nil); err != nil {
		return err
	}
	e := w.execution
	b, c := e.current, &e.continuation
	if b != e.root && !b.hasContinued {
		c.callers++
		c.interruptsRoot = c.interruptsRoot || !c.isAnnounced && !c.hasRootEnded
	}
	c.isAnnounced, b.hasContinued = true, true
	b.leave()
	return nil
}

// encodeDeclared encodes the next input as a start does, if it is an I.
func encodeDeclared[I any](w *Context, input any) ([]byte, error) {
	// No assertion holds for nil, which is a value of every interface.
	if typed, ok := input.(I); ok || input == nil && any(typed) == nil {
		return encodeIn(w, typed, "the next input")
	}
	return encodeUndeclared(w, input)
}

func encodeUndeclared(w *Context, input any) ([]byte, error) {
	return encodeIn(w, encodeByInterface(input), "the next input")
}

// continuation is the state of an execution that unwinds after ContinueAsNew.
type continuation struct {
	// encodeInput is encodeDeclared for the workflow's input type.
	encodeInput func(*Context, any) ([]byte, error)
	isAnnounced bool
	// callers counts the branches, except the root, that have called ContinueAsNew and still run deferred functions.
	callers int
	// interruptsRoot says that another branch has made the call, and that the root has yet to leave.
	interruptsRoot, hasRootEnded bool
	// rootCall is the root's latest call outside any scope, unless that is a shield.
	rootCall *call
}

// failuresMax is how many failed calls end a branch after ContinueAsNew or the failure of a signal's handler. A loop that
// ignores its errors would otherwise hold up the run forever.
const failuresMax = 100

// leave ends the branch's goroutine. Unlike at the end of an execution, its deferred functions can make calls.
func (b *branch) leave() {
	b.isLeaving = true
	if b == b.execution.root {
		b.endRoot()
	}
	runtime.Goexit()
}

// endRoot waits for the deferred functions of the branches that have continued, so that nothing cancels their steps.
func (b *branch) endRoot() {
	c := &b.execution.continuation
	for c.callers > 0 {
		b.park()
	}
	c.interruptsRoot, c.hasRootEnded = false, true
}

// leaveIfInterrupted does for the root what a cancelled scope does for other branches. No frame cancels scope
// 0, where a function that ignored an error would continue to its next step.
func (b *branch) leaveIfInterrupted() {
	if b.execution.continuation.interruptsRoot && b.scope.number == 0 {
		b.leave()
	}
}

// noteFailure is called before a branch gets the error of a call.
func (b *branch) noteFailure() {
	if !b.execution.continuation.isAnnounced && !b.execution.isAbandoned {
		return
	}
	b.leaveIfInterrupted()
	if b.failures++; b.failures == failuresMax {
		b.failures = 0
		b.leave()
	}
}

// leaveScope closes a scope that a leaving branch was in.
func (b *branch) leaveScope(c *call, inner *scope) {
	var err error
	if !b.hasContinued {
		err = context.Canceled
	}
	if b.execution.hasHandlers(inner) {
		// ContinueAsNew has dropped the undo steps so far, but a cancelled handler may register another.
		err = context.Canceled
		b.execution.releaseListeners(inner, true)
		b.finishBranches(inner)
	}
	b.scope = c.scope
	b.execution.exit(inner, nil, err)
	_, _ = b.wait(c) // Nobody is left to take an error.
}

// endCaller cancels the rest of the function once the last branch that has continued is done. That precedes the end of
// the branch's scope, so whoever waits for it starts nothing new.
func (e *execution) endCaller() {
	c := &e.continuation
	if c.callers--; c.callers > 0 {
		return
	}
	if c.interruptsRoot {
		e.cancelOutermost(0)
		if c.rootCall != nil && !c.rootCall.isDone {
			e.write(wire.Frame{Kind: wire.Cancel, Call: c.rootCall.number})
		}
	}
	e.root.schedule()
}
