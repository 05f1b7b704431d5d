package flotilla

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync"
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
}

// Error returns the message.
func (e *Error) Error() string { return e.Message }

// Is reports whether target is the error's code.
func (e *Error) Is(target error) bool { return target == error(e.Code) }

// Unwrap returns the registered error that Failure describes, or nil.
func (e *Error) Unwrap() error { return e.cause }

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

func newError(code Code, format string, arguments ...any) *Error {
	return &Error{Code: code, Message: fmt.Sprintf(format, arguments...)}
}

func failedWith(code Code, failure *Failure, subject string) *Error {
	if failure == nil {
		return newError(code, "%s", subject)
	}
	message := fmt.Sprintf("%s: %s: %s", subject, failure.Type, failure.Message)
	cause, _ := restore(failure) // A client still gets the type and the message.
	return &Error{Code: code, Message: message, Failure: failure, cause: cause}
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

type registeredError struct {
	name    string
	matches func(error) bool
	// restore returns a problem if the value does not fit, and two nils if there is nothing to restore.
	restore    func(value []byte) (restored, problem error)
	isSentinel bool
}

var registry struct {
	sync.RWMutex
	errors []registeredError
}

// RegisterError lets errors of type E survive recording, so that errors.As finds them in the error of a step or a run.
// They pass through JSON, in the first execution too. The name identifies the type in histories and in other
// languages. If a recorded error no longer decodes as E, its run is paused. Call it during initialization.
func RegisterError[E error](name string) {
	register(registeredError{
		name:    name,
		matches: func(err error) bool { _, ok := err.(E); return ok },
		restore: func(value []byte) (error, error) {
			if isNull(value) {
				return nil, nil
			}
			restored, err := decodeRecord[E](value)
			if err == nil {
				return restored, nil
			}
			// A field of an interface type, such as a wrapped error, never decodes. That is no change of the code.
			var unfit *json.UnmarshalTypeError
			if errors.As(err, &unfit) && unfit.Type.Kind() == reflect.Interface {
				return nil, nil
			}
			return nil, err
		},
	})
}

// RegisterSentinel is RegisterError for an error value, such as sql.ErrNoRows, which errors.Is then finds.
func RegisterSentinel(name string, sentinel error) {
	register(registeredError{
		name: name, isSentinel: true,
		matches: func(err error) bool { return isSame(err, sentinel) },
		restore: func([]byte) (error, error) { return sentinel, nil },
	})
}

func register(entry registeredError) {
	registry.Lock()
	defer registry.Unlock()
	registry.errors = append(registry.errors, entry)
}

func registered() []registeredError {
	registry.RLock()
	defer registry.RUnlock()
	return registry.errors
}

func restore(failure *Failure) (restored, problem error) {
	if failure == nil {
		return nil, nil
	}
	for _, entry := range registered() {
		if cause := failure.Cause; cause != nil && cause.Type == entry.name {
			return entry.restore(cause.Value)
		}
		if entry.isSentinel && failure.Type == entry.name {
			return entry.restore(nil)
		}
	}
	return nil, nil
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
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		for _, inner := range joined.Unwrap() {
			if findError(inner, visit) {
				return true
			}
		}
	}
	return findError(errors.Unwrap(err), visit)
}

const (
	branchCancelled Code = "branchCancelled"
	// The library cuts texts further. These limits only keep frames small.
	messageSizeMax = 64 << 10
	causeSizeMax   = 1 << 20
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
	if parsed.IsOwn && parsed.Failure != nil {
		parsed.Message = parsed.Failure.Message
	}
	parsed.cause, problem = restore(parsed.Failure)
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
}

func (r errorReport) bytes() []byte {
	data, _ := json.Marshal(r) // Value is valid JSON.
	return data
}

// report describes the outermost error in err's chain that has a name or a code. context.Canceled has one only if
// mayBeCancelled is set, since a step can also get it from a context of its own.
func report(err error, mayBeCancelled bool) (r errorReport) {
	// The methods of a nil pointer in an error interface often panic. Sprint survives that.
	r = errorReport{Type: "Error", Message: cut(fmt.Sprint(err), messageSizeMax)}
	defer func() { _ = recover() }()
	findError(err, func(err error) bool {
		for _, entry := range registered() {
			if entry.matches(err) {
				r.Type = entry.name
				if value, err := encode(err, "an error"); err == nil && len(value) <= causeSizeMax {
					// A value that its own type cannot decode would pause the run.
					if _, problem := entry.restore(value); problem == nil {
						r.Value = value
					}
				}
				return true
			}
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
			r.Type = "Panic"
			return true
		case *permanentError:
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

func cut(text string, size int) string {
	if len(text) > size {
		text = text[:size]
	}
	return strings.ToValidUTF8(text, "\uFFFD")
}
