package flotilla

import (
	"context"
	"encoding/json"
	"errors"
	"runtime/pprof"
	"sync/atomic"
	"time"

	"flotilla.example/flotilla/internal/wire"
)

// abandonAfter is how long code may ignore its cancelled context once nobody wants its result. Go cannot stop it, so
// it keeps running.
const abandonAfter = 2 * time.Second

// work is an attempt, an object's method or a service's instance. The library gets one answer for it, and an earlier
// one if it is abandoned.
type work struct {
	session *session
	frame   wire.Frame
	// execution is nil unless this is an attempt.
	execution  *execution
	ctx        context.Context
	cancel     context.CancelFunc
	isAnswered atomic.Bool
	// hasTimedOut says that a timeout has cancelled ctx, so a result may be partial.
	hasTimedOut atomic.Bool
	// isSettling says that only the code can tell whether its transaction has committed, so a timeout waits for it.
	isSettling atomic.Bool
	// sql is nil unless this is an attempt of a SQL step.
	sql *sqlProgress
}

// startWork runs code on a new goroutine, and answers with its result.
func (s *session) startWork(f wire.Frame, e *execution, policy step, code func(*work) ([]byte, error)) {
	w := &work{session: s, frame: f, execution: e}
	if policy.database != nil {
		w.sql = new(sqlProgress)
		w.isSettling.Store(f.Flags&wire.MayBeDuplicate != 0)
	}
	w.ctx, w.cancel = context.WithCancel(context.Background())
	s.mutex.Lock()
	s.works[f.Call] = w
	s.mutex.Unlock()
	s.running.Add(1)
	s.conn.Expect()
	go func() {
		defer s.running.Done()
		dropProfilerLabels()
		s.conn.Arrive()
		var result []byte
		protectThen(w.log, func() (err error) {
			if result, err = code(w); err != nil {
				err = explainNil(err)
			}
			return err
		}, func(err error) {
			if err != nil && w.sql != nil {
				result, err = policy.database.reconcile(w, policy.name, err)
			}
			if err != nil {
				w.fail(err, policy)
			} else {
				if w.hasTimedOut.Load() && !w.isSettling.Load() {
					// A failure would repeat the effect of a step that has only finished late.
					w.log(LevelWarning, "an attempt has returned a result after its timeout; if it is partial, return ctx.Err()")
				}
				w.answer(w.answerFrame(result, nil, false, false))
			}
		})
	}()
}

// fail answers with an error, a panic or a Goexit, and says whether it may be retried.
func (w *work) fail(err error, policy step) {
	cause := err
	// An interceptor may have wrapped a panic.
	findError(err, func(link error) bool {
		panicked, ok := link.(*panicError)
		if ok && panicked.cause != nil {
			cause = panicked.cause
		}
		return ok
	})
	mayHold := w.execution != nil && !policy.isAtMostOnce
	isPermanent := false
	var delayed *delayedError
	protectThen(w.log, func() error {
		// An error whose Unwrap panics counts as that panic.
		findMark := func() error {
			isPermanent = errors.As(err, new(*permanentError)) || errors.As(cause, new(*permanentError))
			if !errors.As(err, &delayed) {
				errors.As(cause, &delayed)
			}
			return nil
		}
		if panicked := protect(w.log, findMark); panicked != nil {
			err, cause = panicked, panicked
		}
		// After STOP, the library records only permanent failures.
		if mayHold && w.holdForExit(err, isPermanent) {
			isPermanent = false
		}
		// A predicate cannot know the errors that a shutdown causes.
		if handsOver := mayHold && isClosed(w.session.stopSent); !isPermanent && !handsOver && policy.isRetryable != nil {
			isPermanent = true // This stands if the predicate does not return.
			isPermanent = !policy.isRetryable(cause)
		}
		return nil
	}, func(problem error) {
		if problem != nil && isPermanent {
			w.log(LevelWarning, "Retry.If has failed, so the step is not retried", "error", problem.Error())
		}
		f := w.answerFrame(nil, err, isPermanent, w.ctx.Err() != nil)
		if delayed != nil {
			f.Options = []byte(`{"retryAfter":"` + durationText(delayed.delay) + `"}`)
		}
		w.answer(f)
	})
}

// dropProfilerLabels keeps a new goroutine from inheriting the labels of whichever caller has exchanged frames.
func dropProfilerLabels() { pprof.SetGoroutineLabels(context.Background()) }

func (w *work) answerFrame(result []byte, err error, isPermanent, isAborted bool) wire.Frame {
	f := wire.Frame{Kind: wire.Done, Call: w.frame.Call, Payload: result}
	if err == nil {
		if err = checkFrame(&f, ErrResultTooLarge); err == nil {
			return f
		}
		isPermanent = true
	}
	r := w.report(err, isAborted)
	if w.frame.Kind == wire.Attempt {
		r.Stack = stackOf(err)
	}
	f.Kind, f.Payload = wire.Failed, r.bytes()
	if isPermanent {
		f.Flags = wire.Permanent
	}
	return f
}

func (w *work) answer(f wire.Frame) {
	if w.isAnswered.Swap(true) && f.Flags&wire.Abandoned != 0 {
		return
	}
	w.cancel()
	w.session.mutex.Lock()
	delete(w.session.works, f.Call)
	w.session.mutex.Unlock()
	w.session.conn.Queue(f)
	w.session.conn.FlushSoon()
}

// write sends a report that has no answer.
func (w *work) write(f wire.Frame) {
	f.Scope = w.frame.Call
	w.session.conn.Send(f)
}

func (w *work) log(level Level, message string, fields ...any) {
	w.session.log(level, message, append([]any{"in", w.frame.Name}, fields...)...)
}

// call makes a call on behalf of the work. It does not end with the work's context, since cancelled code may still
// want to record something.
func (w *work) call(f wire.Frame) ([]byte, error) {
	if w == nil {
		return nil, newError(ErrWrongState, "this context does not belong to a step")
	}
	if w.isAnswered.Load() {
		return nil, newError(ErrContextEnded, "the attempt or instance has ended")
	}
	f.Scope = w.frame.Call
	reply, err := w.session.request(context.Background(), f)
	if err != nil {
		return nil, err
	}
	return reply.Payload, nil
}

func (s *session) abortWork(f wire.Frame) {
	s.mutex.Lock()
	w := s.works[f.Call]
	s.mutex.Unlock()
	if w == nil {
		return
	}
	if f.Flags&wire.TimedOut != 0 && w.ctx.Err() == nil {
		w.hasTimedOut.Store(true)
	}
	w.cancel()
	if w.execution == nil {
		return
	}
	// A step of a cancelled branch is waited for as long as its execution lasts, because it may still return a value.
	var check func()
	check = func() {
		switch {
		case w.isAnswered.Load():
		case (f.Flags&wire.TimedOut == 0 || w.isSettling.Load()) && !w.execution.isOver.Load():
			time.AfterFunc(abandonAfter, check)
		default:
			w.log(LevelWarning, "a step ignores its cancelled context, and is left running")
			early := w.answerFrame(nil, context.Canceled, false, true)
			early.Flags |= wire.Abandoned
			w.answer(early)
		}
	}
	time.AfterFunc(abandonAfter, check)
}

// refuseWork answers work whose execution has ended.
func (s *session) refuseWork(f wire.Frame) {
	reason := errorReport{Code: ErrUnavailable, Message: "the run has stopped on this node"}
	s.conn.Queue(wire.Frame{Kind: wire.Failed, Call: f.Call, Payload: reason.bytes()})
}

// serve runs an object's method or a service's instance.
func (s *session) serve(f wire.Frame) {
	s.startWork(f, nil, step{}, func(w *work) ([]byte, error) {
		var target struct {
			Object  string
			Version int
		}
		if err := json.Unmarshal(f.Options, &target); err != nil {
			return nil, err
		}
		if f.Kind == wire.Instance {
			return nil, s.catalog.services[typeKey{f.Name, target.Version}].serve(w)
		}
		return s.catalog.objects[typeKey{target.Object, target.Version}][f.Name](s, f.Payload)
	})
}
