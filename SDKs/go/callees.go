package flotilla

import (
	"errors"
	"strings"
)

// codePrefix begins the type under which a history has an error of Flotilla.
const codePrefix = "WorkflowError."

// isOfCallee reports whether a client call gets this code for the failure of what it has called.
func (c Code) isOfCallee() bool { return c == ErrFailed || c == ErrRejected || c == ErrTerminated }

// report describes the error of the work. A callee's failure is sent as the work's own, because the library keeps only
// the message of an error with a code.
func (w *work) report(err error, isAborted bool) (r errorReport) {
	defer func() { _ = recover() }() // The error's methods may panic.
	r = w.session.report(err, isAborted)
	if r.Code.isOfCallee() && errors.As(err, new(*Error)) {
		r.Code, r.Type = "", codePrefix+string(r.Code)
		if recorded, _ := recordChain(err, append(foreignCauses(err), recordedError{Type: r.Type})...); recorded.Type != "" {
			r.Type, r.Value = recorded.Type, recorded.Value
		}
	} else if (r.Code == "" || r.Code == ErrCompensationFailed) && errors.As(err, new(*Error)) {
		// A query's handler may return a failure that its workflow has got.
		cause, _ := w.session.causeOf(err)
		r = r.withCause(cause)
	}
	return r
}

// restoreCalleeCode gives the error of a step the code of its failed client call. It still matches ErrStepFailed.
func (e *Error) restoreCalleeCode() {
	records := []recordedError{{Type: e.Failure.Type}}
	if e.Failure.Cause != nil {
		records = annexOf(e.Failure.Cause.Value).Causes
	}
	for _, record := range records {
		if code := Code(strings.TrimPrefix(record.Type, codePrefix)); code.isOfCallee() && string(code) != record.Type {
			e.Code, e.inner = code, append(e.inner, e.Code)
		}
	}
}
