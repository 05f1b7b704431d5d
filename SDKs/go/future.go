package flotilla

import (
	"context"
	"errors"
	"sort"

	"flotilla.example/flotilla/internal/wire"
)

// Future is the result of a branch that Go has started.
type Future[T any] struct {
	future
	value T
}

// AnyFuture is a Future of any type.
type AnyFuture interface {
	// Cancel cancels the branch.
	Cancel(w *Context) error
	state() *future
}

type future struct {
	// execution and call are nil if the branch could not be started.
	execution *execution
	call      *call
	// scope is nil until the branch has begun.
	scope *scope
	// order numbers the finished futures from 1.
	order                          int
	err                            error
	isCancelled, hasHeard, wasSeen bool
	mayHaveHeard                   bool
	waiters                        map[*branch]struct{}
}

func (f *future) state() *future { return f }

// Go starts a concurrent branch of the workflow. Use it instead of the go statement.
//
// Only one branch runs at a time, until it waits in a workflow call. Branches can therefore share variables without
// locks, and every replay runs them in the same order. When the workflow function returns, the remaining branches are
// cancelled and waited for. A panic becomes the branch's error, and fails its saga or the run if nobody has called Get
// by the end of that. Any error but a cancellation is logged if nothing is waiting for the branch.
func Go[T any](w *Context, code func(w *Context) (T, error)) *Future[T] {
	f := new(Future[T])
	parent, err := w.caller()
	if err == nil {
		f.call, err = parent.start(wire.Frame{Kind: wire.Branch}, &options{})
	}
	if err != nil {
		f.err, f.order = err, -1
		return f
	}
	e, hasHeard := w.execution, parent.hasHeard
	f.execution, f.call.branch = e, nil
	e.futures[&f.future] = struct{}{}
	f.call.enter = func(s *scope) {
		f.scope = s
		e.spawn(s, hasHeard, func(b *branch) {
			b.runScope(func() (err error) { f.value, err = code(w); return err }, func(err error) { f.finish(b, err) })
		})
	}
	return f
}

// runScope runs the code of a branch, closes its scope, and passes its error to then.
func (b *branch) runScope(code func() error, then func(error)) {
	e, s := b.execution, b.scope
	protectThen(e.log, code, func(err error) {
		if e.isOver.Load() {
			return
		}
		if b.isLeaving {
			err = context.Canceled
		}
		if b.hasContinued {
			e.endCaller()
		}
		e.exit(s, s.output, err)
		then(err)
	})
}

func (f *future) finish(b *branch, err error) {
	e := f.execution
	e.lastFuture++
	f.order, f.err = e.lastFuture, err
	f.hasHeard = b.hasHeard && !f.isCancelled
	f.mayHaveHeard = b.mayHaveHeard && !f.isCancelled
	delete(e.futures, f)
	if _, isPanic := err.(*panicError); isPanic {
		e.panicked = append(e.panicked, f)
	}
	if err != nil && len(f.waiters) == 0 && e.probe == nil && !isCancellation(err) {
		e.context.Log(LevelWarning, "a branch has failed while nothing waits for it", "error", err)
	}
	waiters := make([]*branch, 0, len(f.waiters))
	for waiter := range f.waiters {
		waiters = append(waiters, waiter)
	}
	sort.Slice(waiters, func(i, j int) bool { return waiters[i].number < waiters[j].number })
	for _, waiter := range waiters {
		waiter.schedule()
	}
}

func isCancellation(err error) bool {
	// The error's methods may panic.
	defer func() { _ = recover() }()
	return errors.Is(err, context.Canceled) || errors.Is(err, ErrCancelled)
}

// Get waits for the branch, and returns its result. If the caller is cancelled and the branch is not, it returns
// context.Canceled.
func (f *Future[T]) Get(w *Context) (value T, err error) {
	if _, err := waitForFirst(w, []AnyFuture{f}, true); err != nil {
		return value, err
	}
	f.wasSeen = true
	return f.value, f.err
}

// Cancel cancels the branch without waiting for it. Its open and later calls return context.Canceled, except in a
// Shield. A running step's context is cancelled, and the step may still return a value.
func (f *Future[T]) Cancel(w *Context) error {
	if _, err := w.caller(); err != nil {
		return err
	}
	if err := f.checkOwner(w); err != nil {
		return err
	}
	f.cancel()
	return nil
}

func (f *future) cancel() {
	if f.order == 0 && !f.isCancelled {
		f.isCancelled = true
		f.execution.write(wire.Frame{Kind: wire.Cancel, Call: f.call.number})
	}
}

func (f *future) checkOwner(w *Context) error {
	if f.execution != w.execution && f.order >= 0 {
		return newError(ErrWrongState, "the future does not belong to this execution")
	}
	return nil
}

// isEnding reports whether a cancellation has reached the branch.
func (f *future) isEnding() bool {
	return f.isCancelled || f.call.scope.isCancelled || f.scope != nil && f.scope.isCancelled
}

// First waits until one of the futures has finished, and returns the index of the one that finished first. Use it
// instead of the select statement. The others keep running until you cancel them. If the caller is cancelled and the
// futures are not, it returns context.Canceled.
//
// A future that has failed or was cancelled has finished too, so check the winner's error with Get. Without that, the
// caller's next call gets the run's cancellation.
func First(w *Context, futures ...AnyFuture) (int, error) { return waitForFirst(w, futures, false) }

// firstPatch is missing from histories in which the calls after First have ignored the run's cancellation.
const firstPatch = "flotilla.cancel-after-first"

// settleHearing precedes each call, so that firstPatch is recorded only where it matters.
func (b *branch) settleHearing() {
	// A scope's reply may have delivered the cancellation since First.
	isUnsettled := b.mayHaveHeard && !b.hasHeard
	b.mayHaveHeard = false
	if isUnsettled {
		isStillOwed, _ := Patched(&b.execution.context, firstPatch) // A cancelled branch starts no step anyway.
		b.hasHeard = b.hasHeard || !isStillOwed
	}
}

func waitForFirst(w *Context, futures []AnyFuture, readsResult bool) (int, error) {
	b, err := w.caller()
	if err != nil {
		return -1, err
	}
	if len(futures) == 0 {
		return -1, newError(ErrInvalidInput, "First needs at least one future")
	}
	states := make([]*future, len(futures))
	for i, f := range futures {
		states[i] = f.state()
		if err := states[i].checkOwner(w); err != nil {
			return -1, err
		}
	}
	for {
		b.leaveIfInterrupted()
		first, isEnding := -1, false
		for i, f := range states {
			if f.order == 0 {
				isEnding = isEnding || f.isEnding()
			} else if first < 0 || f.order < states[first].order {
				first = i
			}
		}
		if first >= 0 {
			if f := states[first]; f.hasHeard && readsResult {
				b.hasHeard, b.mayHaveHeard = true, false
			} else if !b.hasHeard && (f.hasHeard || f.mayHaveHeard) {
				b.mayHaveHeard = true
			}
			return first, nil
		}
		// A branch that is cancelled too is waited for, so that its compensation comes before the caller's.
		if b.scope.isCancelled && !isEnding {
			return -1, context.Canceled
		}
		b.waitForAny(states...)
	}
}

// waitForAny parks until one of the futures finishes or the branch's scope is cancelled.
func (b *branch) waitForAny(futures ...*future) {
	for _, f := range futures {
		if f.waiters == nil {
			f.waiters = map[*branch]struct{}{}
		}
		f.waiters[b] = struct{}{}
	}
	b.scope.waiter = b
	b.park()
	b.scope.waiter = nil
	b.noteWait(wire.Branch)
	for _, f := range futures {
		delete(f.waiters, b)
	}
}

// cancelOutermost cancels the branches of a scope, and returns them. The library passes the cancellation on to nested
// branches, except through shields.
func (e *execution) cancelOutermost(number uint32) (outermost []*future) {
	for f := range e.futures {
		s := f.call.scope
		for s.isClosed {
			s = s.parent
		}
		if s.number == number {
			outermost = append(outermost, f)
		}
	}
	sort.Slice(outermost, func(i, j int) bool { return outermost[i].call.number < outermost[j].call.number })
	for _, f := range outermost {
		f.cancel()
	}
	return outermost
}

// finishBranches cancels the branches that outlive the code of a scope, and waits for them.
//
// Only runtime.Goexit leaves an inner scope open. The library cancels what is inside it.
func (b *branch) finishBranches(s *scope) {
	for outermost := b.execution.cancelOutermost(s.number); len(outermost) > 0; {
		for _, f := range outermost {
			for f.order == 0 {
				b.waitForAny(f)
			}
		}
		outermost = b.execution.cancelOutermost(s.number)
	}
}

// unseenPanic returns the panic of a branch whose result nobody has asked for.
func (e *execution) unseenPanic() error {
	for _, f := range e.panicked {
		if !f.wasSeen {
			return f.err
		}
	}
	return nil
}
