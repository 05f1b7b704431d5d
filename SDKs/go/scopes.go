package flotilla

import (
	"context"
	"time"

	"flotilla.example/flotilla/internal/wire"
)

// scoped runs code on the calling branch, inside a scope of the library. A panic becomes the scope's error.
func scoped[T any](w *Context, f wire.Frame, o *options, code func(*scope) (T, error)) (value T, err error) {
	b, err := w.caller()
	if err != nil {
		return value, err
	}
	c, err := b.start(f, o)
	if err != nil {
		return value, err
	}
	var inner *scope
	c.enter = func(s *scope) { inner = s; b.schedule() }
	for inner == nil && !c.isDone {
		b.park()
	}
	var thrown error
	if inner != nil {
		b.scope, inner.kind = inner, c.kind
		defer func() {
			if b.isLeaving && !inner.isClosed && !b.execution.isOver.Load() {
				b.leaveScope(c, inner)
			}
		}()
		thrown = protect(b.execution.log, func() (err error) { value, err = code(inner); return err })
		e := b.execution
		if thrown == nil {
			e.releaseListeners(inner, false)
		} else if inner.joins || e.hasHandlers(inner) {
			// A running step may still register its undo step.
			e.pauseIfBug(thrown)
			e.releaseListeners(inner, true)
			b.finishBranches(inner)
		}
		b.scope = c.scope
		e.exit(inner, nil, thrown)
	}
	if _, err = b.wait(c); c.reply.Kind == wire.Rethrow {
		err = thrown
		b.execution.noteOrigin(err, c.number)
	} else {
		keepSagaCause(w, err, thrown)
	}
	return value, err
}

// Timeout runs code, and cancels it at a durable deadline. Calls inside then return context.Canceled. If code returns
// that error, Timeout fails with ErrTimedOut. If it still returns a value, you get the value.
//
// Options: Named (default: "timeout").
func Timeout[T any](w *Context, limit time.Duration, code func(w *Context) (T, error), opts ...Option) (value T, err error) {
	o, err := collect("Timeout", "Named", opts)
	if err != nil {
		return value, err
	}
	o.set("duration", durationText(limit))
	f := wire.Frame{Kind: wire.Timeout, Name: o.nameOr("timeout")}
	return scoped(w, f, &o, func(*scope) (T, error) { return code(w) })
}

// Shield runs cleanup that no cancellation interrupts. The cancellation reaches the first call after it.
//
// A plain deferred step runs although the run is cancelled. Shield it if it depends on a condition, or if its branch or
// a Timeout around it may be cancelled.
//
//	defer flotilla.Shield(w, func(w *flotilla.Context) error { return flotilla.Do(w, "release", release) })
func Shield(w *Context, code func(w *Context) error) error {
	_, err := scoped(w, wire.Frame{Kind: wire.Shield}, &options{}, func(*scope) (None, error) { return None{}, code(w) })
	return err
}

// Saga collects the undo steps of one call of Compensating.
type Saga struct {
	w     *Context
	scope *scope
	undos []uint32
	// err is the first failure of Undo.
	err error
}

// Compensating runs code. If that fails, panics or is cancelled, the undo steps that it has registered run in reverse
// order, shielded from cancellation. Before that, the branches that it has started are cancelled and waited for. It
// returns the error of code, or ErrCompensationFailed if an undo step failed. If one of those branches has panicked by
// the end of code, and nobody has called its Get, the saga fails with that panic.
//
// A handler that code registers counts as such a branch, and its registration ends with the saga, even on success.
func Compensating[T any](w *Context, code func(w *Context, saga *Saga) (T, error)) (T, error) {
	saga := &Saga{w: w}
	value, err := scoped(w, wire.Frame{Kind: wire.Compensating}, &options{}, func(s *scope) (T, error) {
		saga.scope = s
		value, err := code(w, saga)
		if err == nil {
			err = saga.err
		}
		if err == nil {
			err = saga.takeUnseenPanic()
		}
		return value, err
	})
	if len(saga.undos) > 0 {
		w.execution.mutex.Lock()
		for _, number := range saga.undos {
			delete(w.execution.steps, number)
		}
		w.execution.mutex.Unlock()
	}
	return value, err
}

// sagaPanicPatch is missing from histories in which a saga succeeded despite the panic of a branch.
const sagaPanicPatch = "flotilla.undo-after-branch-panic"

// takeUnseenPanic returns the first unseen panic of the saga's branches, which would otherwise fail the run when
// nothing can be undone.
func (s *Saga) takeUnseenPanic() error {
	var unseen []*future
	for _, f := range s.w.execution.panicked {
		for outer := f.scope; outer != nil && !f.wasSeen; outer = outer.parent {
			if outer == s.scope {
				unseen = append(unseen, f)
			}
		}
	}
	if len(unseen) == 0 {
		return nil
	}
	if undoes, err := Patched(s.w, sagaPanicPatch); !undoes {
		return err
	}
	for _, f := range unseen {
		f.wasSeen = true
	}
	return unseen[0].err
}

// Undo registers an undo step. Call it after the step that it compensates, or before if that step can fail and still
// have its effect. By default, an undo step is retried until it succeeds.
//
// It fails only if it is misused. An option that does not apply also fails the saga, so most callers can ignore the
// error. A retry policy that is out of range pauses the run. A handler from outside the saga is refused, and fails.
// In a handler that outlasts its successful saga, Undo does nothing.
//
// Options: Attempts, Retry, Key.
func (s *Saga) Undo(name string, code func(ctx context.Context) error, opts ...Option) error {
	b, err := s.w.caller()
	if err != nil {
		return err
	}
	handler := b.scope.handler()
	if s.scope.isClosed {
		if !s.scope.isFailing && s.scope.contains(handler) {
			return nil
		}
		return newError(ErrWrongState, "Undo was called after its saga had ended")
	}
	if handler != nil && !handler.contains(s.scope) && !s.scope.contains(handler) {
		handler.misuse = newError(ErrWrongState, "the saga would not wait for this handler; register the handler inside it")
		return handler.misuse
	}
	f := wire.Frame{Kind: wire.Undo, Name: name, Scope: s.scope.number}
	o, err := collect("Undo", "Attempts, Retry, Key", opts)
	if err == nil {
		o.set("from", b.scope.number)
		f.Options, err = o.encode()
	}
	if err == nil {
		err = checkFrame(&f, ErrInvalidInput)
	}
	if err != nil {
		if s.err == nil {
			s.err = err
		}
		return err
	}
	e := s.w.execution
	e.lastCall++
	f.Call = e.lastCall
	s.undos = append(s.undos, f.Call)
	undo := func(ctx context.Context) ([]byte, error) { return []byte("null"), code(ctx) }
	e.addStep(f.Call, step{name, undo, o.isRetryable, false, o.database})
	e.write(f)
	return nil
}
