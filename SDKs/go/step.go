package flotilla

import (
	"context"
	"encoding/json"
	"time"

	"flotilla.example/flotilla/internal/wire"
)

// step is the code of a step or an undo step.
type step struct {
	name         string
	code         func(context.Context) ([]byte, error)
	isRetryable  func(error) bool
	isAtMostOnce bool
	// database is nil unless this is a SQL step.
	database *Database
}

// Step runs code and records its result or its error. A replay returns the record without running the code.
//
// The code runs at least once, on a goroutine of its own, and may do anything but use w. It runs again if the node
// crashes before the outcome is recorded, so pass IdempotencyKey(ctx) to what it calls. The result passes through
// JSON, and is refused with ErrUnencodable if that would change it. An error or a panic comes back as an *Error with
// ErrStepFailed.
//
// Options: Attempts, Retry, Key, AtMostOnce.
func Step[T any](w *Context, name string, code func(ctx context.Context) (T, error), opts ...Option) (value T, err error) {
	o, err := collect("Step", "Attempts, Retry, Key, AtMostOnce", opts)
	if err != nil {
		return value, err
	}
	payload, err := w.performStep(name, &o, step{name, func(ctx context.Context) ([]byte, error) {
		s := w.execution.session
		s.warnOfType(typeOf[T](), "the result of step", name)
		result, err := code(ctx)
		if err != nil {
			return nil, err
		}
		data, err := encodeResult(s, name, result)
		return data, Permanent(err)
	}, o.isRetryable, o.members["atMostOnce"] == true, o.database})
	if failed, ok := err.(*Error); ok && failed.Failure != nil {
		w.execution.checkRegistered(name, failed.Failure)
	}
	compares := err == nil && w.execution.current.lastFlags&wire.Compare != 0
	if value, err = recordedWithKey[T](w, name, o.members["key"], payload, err); compares {
		compare(w.execution, "step", name, payload, value)
	}
	return value, err
}

// checkRegistered reports a step's error that has lost its registered name or a field since it was recorded.
func (e *execution) checkRegistered(step string, failure *Failure) {
	if failure.Cause == nil || failure.Cause.Type == "WorkflowError" || failure.Cause.Type == panicType {
		return
	}
	for _, entry := range registered() {
		if entry.name == failure.Cause.Type {
			if entry.compareFields != nil {
				entry.compareFields(e, step, withoutAnnex(failure.Cause.Value))
			}
			return
		}
	}
	text := "the recorded error type '" + cut(failure.Cause.Type, 200) + "' is not registered under that name"
	e.session.warnOnce(text, text)
	e.write(wire.Frame{Kind: wire.Mismatch, Options: []byte(`{"ifStrict":true}`), Payload: []byte(text)})
}

// Do is Step for code without a result.
func Do(w *Context, name string, code func(ctx context.Context) error, opts ...Option) error {
	_, err := Step(w, name, func(ctx context.Context) (None, error) { return None{}, code(ctx) }, opts...)
	return err
}

// Poll repeats a step at an interval until isDone accepts its result. The run can be evicted in between. After the
// number of Attempts, if that option is given, it returns the last result with ErrTimedOut.
func Poll[T any](
	w *Context, name string, every time.Duration, code func(ctx context.Context) (T, error), isDone func(T) bool,
	opts ...Option,
) (value T, err error) {
	o, err := collect("Poll", "Attempts", opts)
	if err != nil {
		return value, err
	}
	limit, isLimited := o.group("retry")["attempts"].(int)
	if isLimited && limit < 1 {
		return value, newError(ErrInvalidInput, "attempts must be at least 1, got %d", limit)
	}
	for attempt := 1; ; attempt++ {
		if value, err = Step(w, name, code); err != nil || isDone(value) {
			return value, err
		}
		if attempt == limit {
			return value, newError(ErrTimedOut, "'%s' was not done after %d attempts", name, limit)
		}
		if err := Sleep(w, every, Named(name)); err != nil {
			return value, err
		}
	}
}

func (e *execution) addStep(number uint32, s step) {
	e.mutex.Lock()
	e.steps[number] = s
	e.mutex.Unlock()
}

type workKey struct{}

// attempt starts the step that an ATTEMPT frame names.
func (e *execution) attempt(f wire.Frame) {
	e.mutex.Lock()
	s, ok := e.steps[f.Scope]
	if f.Flags&wire.RunCancelled != 0 {
		e.noteRunCancelled()
	}
	e.mutex.Unlock()
	if !ok {
		e.session.refuseWork(f)
		return
	}
	e.session.startWork(f, e, s, func(w *work) ([]byte, error) {
		ctx := context.WithValue(w.ctx, workKey{}, w)
		if len(e.session.config.Interceptors) == 0 {
			return s.code(ctx)
		}
		return w.interceptStep(ctx, s)
	})
}

// IdempotencyKey returns a key that is the same for all attempts of a step. It is empty outside a step.
func IdempotencyKey(ctx context.Context) string {
	if w, ok := ctx.Value(workKey{}).(*work); ok {
		return w.frame.Name
	}
	return ""
}

// Attempt describes one attempt of a step.
type Attempt struct {
	// Number starts at 1, and counts across failovers.
	Number int `json:"attempt"`
	// FencingToken grows with each change of the run's owner. A receiver can use it to reject a stale owner.
	FencingToken uint64
	// Traceparent is the W3C trace context for outgoing requests, if the run has one.
	Traceparent string
	// MayBeDuplicate says that an earlier owner may have run this step without recording a result.
	MayBeDuplicate bool

	work *work
}

// CurrentAttempt returns the attempt that ctx belongs to. Outside a step, its fields are zero and its calls fail.
func CurrentAttempt(ctx context.Context) *Attempt {
	a := new(Attempt)
	if a.work, _ = ctx.Value(workKey{}).(*work); a.work != nil {
		_ = json.Unmarshal(a.work.frame.Options, a) // The library writes these options.
		a.MayBeDuplicate = a.work.frame.Flags&wire.MayBeDuplicate != 0
	}
	return a
}

// RunCancelled returns a channel that is closed when the run is cancelled. The step may then return early, and its
// result is still recorded.
func (a *Attempt) RunCancelled() <-chan struct{} {
	if a.work == nil {
		return nil
	}
	return a.work.execution.runCancelled
}

// Closing returns a channel that is closed when the node or worker begins to close. The step then has the grace
// period left, and runs again if it fails with an error that is not Permanent. Its retry predicate is not asked then.
func (a *Attempt) Closing() <-chan struct{} {
	if a.work == nil {
		return nil
	}
	return a.work.session.stopSent
}

// Heartbeat reports that the attempt is alive. Unless progress is nil, the next attempt can read it with Progress.
func (a *Attempt) Heartbeat(progress any) error {
	if progress != nil {
		return recordValue(a, wire.Heartbeat, "", encodeByInterface(progress), &options{})
	}
	_, err := a.record(wire.Frame{Kind: wire.Heartbeat}, &options{})
	return err
}

// Progress returns the last progress of earlier attempts, and whether there is any.
func Progress[T any](a *Attempt) (progress T, ok bool, err error) {
	if a.work == nil || len(a.work.frame.Payload) == 0 {
		return progress, false, nil
	}
	progress, err = readInStep[T](a.work, "progress", "", a.work.frame.Payload, "the progress")
	return progress, err == nil, err
}

// readInStep decodes progress or a checkpoint. If the step fails with the error, the engine pauses the run.
func readInStep[T any](w *work, kind, name string, payload []byte, subject string) (T, error) {
	value, err := decodeAs[T](payload, ErrUndecodableResult, subject)
	if problem, ok := err.(*Error); ok {
		w.write(wire.Frame{Kind: wire.Mismatch, Payload: []byte(cut(problem.Message, messageSizeMax))})
	} else {
		compare(w, kind, name, payload, value)
	}
	return value, err
}

// StoredPayload is a small reference to bytes in the fleet's payload store.
type StoredPayload struct {
	Name string `json:"name"`
	Size int    `json:"size"`
	// IsEncoded says that the stored bytes are compressed or encrypted.
	IsEncoded bool `json:"isEncoded"`
}

// Store writes bytes that are too large to record to the payload store.
func (a *Attempt) Store(data []byte) (StoredPayload, error) {
	payload, err := a.record(wire.Frame{Kind: wire.Store, Payload: data}, &options{})
	if err != nil {
		return StoredPayload{}, err
	}
	return decodeAs[StoredPayload](payload, ErrProtocolError, "the reference")
}

// Load reads bytes from the payload store.
func (a *Attempt) Load(stored StoredPayload) ([]byte, error) {
	reference, _ := json.Marshal(stored) // Its fields always encode.
	return a.record(wire.Frame{Kind: wire.Load, Payload: reference}, &options{})
}
