package flotilla

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync/atomic"
	"time"
)

// Error is an error of Flotilla, or a recorded error of your code.
//
// errors.Is matches its Code. If a step or a run failed with a registered error, errors.Is and errors.As find that too.
type Error struct {
	Code    Code   `json:"code"`
	Message string `json:"message"`
	// Failure describes the error of your code that caused this one, if any.
	Failure *Failure `json:"failure,omitempty"`
	// HasAlreadyRun is set with ErrConflict if the ID's run has finished and was deleted.
	HasAlreadyRun bool `json:"hasAlreadyRun,omitempty"`

	cause error
	// inner holds the further registered errors of the recorded chain.
	inner causes
	// hasPanicked is 1 once a method of cause has panicked, as on a field that its record lacks.
	hasPanicked uint32
}

// Error returns the message.
func (e *Error) Error() string { return e.Message }

// Is reports whether target is the error's code, or a registered error behind it. A step that has exhausted its
// retry policy also matches the ErrStepTimedOut, ErrUnencodable or ErrResultTooLarge of its last attempt.
func (e *Error) Is(target error) bool {
	code, _ := target.(Code)
	if code == ErrStepTimedOut || code == ErrUnencodable || code == ErrResultTooLarge {
		if e.Code == ErrStepFailed && e.Failure != nil && e.Failure.Type == codePrefix+string(code) {
			return true
		}
	}
	return target == error(e.Code) || e.inner.is(target) || e.search(func() bool { return e.cause != nil && errors.Is(e.cause, target) })
}

// As finds the registered errors behind it.
func (e *Error) As(target any) bool {
	return e.search(func() bool { return errors.As(e.cause, target) }) || e.inner.as(target)
}

// search notes a panic of the cause. errors.Is and errors.As call Unwrap next, which then keeps them from repeating it.
func (e *Error) search(find func() bool) bool {
	defer func() {
		if recover() != nil {
			atomic.StoreUint32(&e.hasPanicked, 1)
		}
	}()
	return find()
}

// holds is false for a test that panics in the user's methods.
func holds(test func() bool) bool {
	defer func() { _ = recover() }()
	return test()
}

// restore sets the registered errors that its Failure describes. It returns the problem if one does not decode.
func (e *Error) restore() error {
	chain, problem := restore(e.Failure)
	if len(chain) > 0 {
		e.cause, e.inner = chain[0], chain[1:]
	}
	return problem
}

// Unwrap returns the registered error that Failure describes, or nil. It wraps one whose methods panic in a search.
func (e *Error) Unwrap() error {
	e.search(func() bool { return errors.Unwrap(e.cause) != nil })
	if atomic.LoadUint32(&e.hasPanicked) == 1 {
		return &wrappedError{e.Message, causes{e.cause}}
	}
	return e.cause
}

// Failure is an error as the history records it.
type Failure struct {
	// Type is the registered name of the error, or else the name of its type. It is "Panic" for a panic.
	Type    string `json:"type"`
	Message string `json:"message"`
	// Cause holds the value of a registered error.
	Cause *struct {
		Type  string          `json:"type"`
		Value json.RawMessage `json:"value"`
	} `json:"cause,omitempty"`
}

// TaskFailure is the error that a worker has reported for a task. errors.As finds it in the error of Task.
type TaskFailure struct {
	Type    string `json:"type"`
	Message string `json:"message"`
}

// Error returns the type and the message.
func (f *TaskFailure) Error() string { return strings.TrimPrefix(f.Type+": "+f.Message, ": ") }

func newError(code Code, format string, arguments ...any) *Error {
	return &Error{Code: code, Message: fmt.Sprintf(format, arguments...)}
}

func failedWith(code Code, failure *Failure, subject string) *Error {
	if failure == nil {
		return newError(code, "%s", subject)
	}
	message := fmt.Sprintf("%s: %s: %s", subject, failure.Type, failure.Message)
	err := &Error{Code: code, Message: message, Failure: failure}
	_ = err.restore() // A client still gets the type and the message.
	return err
}

// Permanent marks the error of a step as not retryable. It returns nil for nil.
func Permanent(err error) error {
	if err == nil {
		return nil
	}
	return &permanentError{err}
}

type permanentError struct{ error }

func (e *permanentError) Unwrap() error { return e.error }

// RetryAfter makes the error of a step choose the delay before the next attempt, as from a Retry-After header. Neither
// MaxDelay nor Jitter applies to it, and a negative delay counts as zero. The step's policy still decides whether there
// is a next attempt. It returns nil for nil.
func RetryAfter(err error, delay time.Duration) error {
	if err == nil {
		return nil
	}
	return &delayedError{err, delay}
}

type delayedError struct {
	error
	delay time.Duration
}

func (e *delayedError) Unwrap() error { return e.error }

func isNilPointer(err error) bool {
	v := reflect.ValueOf(err)
	return v.Kind() == reflect.Pointer && v.IsNil()
}

// explainNil replaces a nil pointer whose methods panic. It stays a failure, as it is for any Go caller.
func explainNil(err error) error {
	if isNilPointer(err) && fmt.Sprint(err) == "<nil>" {
		return fmt.Errorf("a nil %T was returned as an error; return a plain nil for success", err)
	}
	return err
}

// isSame is ==, but false for types that cannot be compared.
func isSame(one, other error) (same bool) {
	defer func() { _ = recover() }()
	return one == other
}

// findError visits err and the errors that it wraps, outermost first, until visit returns true.
func findError(err error, visit func(error) bool) bool {
	if err == nil {
		return false
	}
	if visit(err) {
		return true
	}
	for _, inner := range wrappedBy(err) {
		if findError(inner, visit) {
			return true
		}
	}
	return false
}

func wrappedBy(err error) (others []error) {
	defer func() { _ = recover() }() // The user's methods may panic.
	switch err := err.(type) {
	case interface{ Unwrap() []error }:
		others = err.Unwrap()
	// The lists of hashicorp/go-multierror and go.uber.org/multierr predate that method.
	case interface{ WrappedErrors() []error }:
		others = err.WrappedErrors()
	case interface{ Errors() []error }:
		others = err.Errors()
	case *Error:
		others = err.inner
	case *wrappedError:
		others = err.inner
	}
	return append([]error{errors.Unwrap(err)}, others...)
}

const (
	branchCancelled Code = "branchCancelled"
	// The library cuts texts further. This limit only keeps frames small.
	messageSizeMax = 64 << 10
)

// parseError decodes an error that the library sent.
func parseError(payload []byte) error {
	err, _ := parseRecordedError(payload)
	return err
}

// parseRecordedError also returns the problem if the value of a registered error does not decode.
func parseRecordedError(payload []byte) (err, problem error) {
	var parsed struct {
		Error
		IsOwn bool `json:"isOwn"`
	}
	if json.Unmarshal(payload, &parsed) != nil {
		return newError(ErrProtocolError, "the library sent a malformed error: %.200s", payload), nil
	}
	if parsed.Code == branchCancelled {
		return context.Canceled, nil
	}
	problem = parsed.restore()
	if parsed.IsOwn && parsed.Failure != nil {
		parsed.Message = parsed.Failure.Message
		parsed.restoreCalleeCode()
	}
	return &parsed.Error, problem
}

// errorReport is an error as the library takes it.
type errorReport struct {
	Code    Code            `json:"code,omitempty"`
	Type    string          `json:"type,omitempty"`
	Message string          `json:"message"`
	Value   json.RawMessage `json:"value,omitempty"`
	Stack   string          `json:"stack,omitempty"`
	IsBug   bool            `json:"isBug,omitempty"`

	warnings []string
}

func (r errorReport) bytes() []byte {
	data, _ := json.Marshal(r) // Value is valid JSON.
	return data
}

// report describes an error, and logs once what recording changes in it.
func (s *session) report(err error, mayBeCancelled bool) errorReport {
	r := report(err, mayBeCancelled)
	for _, warning := range r.warnings {
		s.warnOnce(warning, warning)
	}
	return r
}

// report describes the outermost error in err's chain that has a name or a code. context.Canceled has one only if
// mayBeCancelled is set, since a step can also get it from a context of its own.
func report(err error, mayBeCancelled bool) (r errorReport) {
	err = explainNil(err)
	// The error's methods may panic. Sprint survives that.
	r = errorReport{Type: "Error", Message: cutEscaped(fmt.Sprint(err), messageSizeMax)}
	defer func() { _ = recover() }()
	whole := err
	findError(err, func(err error) bool {
		if isRegistered(err) {
			recorded, warnings := recordChain(whole)
			r.Type, r.Value, r.warnings = recorded.Type, recorded.Value, warnings
			return true
		}
		switch err := err.(type) {
		case *Error:
			if err.Code != ErrStepFailed || err.Failure == nil {
				r.Code = err.Code
			} else if r.Type = err.Failure.Type; err.Failure.Cause != nil {
				r.Type, r.Value = err.Failure.Cause.Type, err.Failure.Cause.Value
			}
			return true
		case Code:
			r.Code = err
			return true
		case *panicError:
			r.Type = panicType
			r.Value, r.warnings = err.record()
			return true
		case *permanentError, *delayedError:
			return false
		}
		if mayBeCancelled && isSame(err, context.Canceled) {
			r.Code = branchCancelled
			return true
		}
		name := strings.TrimLeft(reflect.TypeOf(err).String(), "*")
		if r.Type == "Error" && !strings.HasPrefix(name, "errors.") && !strings.HasPrefix(name, "fmt.") {
			r.Type = name
		}
		return false
	})
	return r
}

// cutEscaped counts control characters and invalid bytes by their size in JSON.
func cutEscaped(text string, size int) string {
	for i, c := range text {
		if c < ' ' || c == '\uFFFD' {
			size -= 5
		}
		if i >= size {
			return cut(text, i)
		}
	}
	return cut(text, len(text))
}

func cut(text string, size int) string {
	if len(text) > size {
		text = text[:size]
	}
	return strings.ToValidUTF8(text, "\uFFFD")
}
