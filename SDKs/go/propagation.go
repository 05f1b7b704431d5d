package flotilla

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"strings"

	"flotilla.example/flotilla/internal/wire"
)

// The library keeps only the message of an error with a code, and only its own copy of one that it has sent. This file
// carries the registered errors of a failure that the code has wrapped, joined or changed.

// sagaCausePatch is missing from histories in which ErrCompensationFailed had the library's copy of its cause.
const sagaCausePatch = "flotilla.saga-cause"

// failuresIn returns the recorded failures in err's chain, outermost first.
func failuresIn(err error) (failures []*Failure) {
	findError(err, func(link error) bool {
		if own, ok := link.(*Error); ok && own.Failure != nil {
			failures = append(failures, own.Failure)
		}
		return false
	})
	return failures
}

// foreignCauses returns the recorded errors in err's chain that only another process may have registered.
func foreignCauses(err error) (foreign []recordedError) {
	seen, room := map[string]bool{panicType: true}, wrappedSizeMax
	for _, entry := range registered() {
		seen[entry.name] = true
	}
	for _, failure := range failuresIn(err) {
		for _, record := range failure.records() {
			if size := len(record.Value); !seen[record.Type] && size > 0 && size <= room {
				foreign, seen[record.Type], room = append(foreign, record), true, room-size
			}
		}
	}
	return foreign
}

// causeOf records the registered errors in err's chain as they are now. If the outermost failure of the chain already
// describes them, it returns that record, which may have members that this code lacks.
func (s *session) causeOf(err error) (cause recordedError, isNew bool) {
	defer func() { _ = recover() }() // The error's methods may panic.
	now, warnings := recordChain(err, foreignCauses(err)...)
	for _, warning := range warnings {
		s.warnOnce(warning, warning)
	}
	if failures := failuresIn(err); len(failures) > 0 && failures[0].Cause != nil && now.isRecordOf(failures[0]) {
		return failures[0].records()[0], false
	}
	return now, now.Type != ""
}

// isRecordOf reports whether an untouched copy of the failure would have this record.
func (r recordedError) isRecordOf(failure *Failure) bool {
	fresh := failedWith(ErrFailed, failure, "")
	other, _ := recordChain(fresh, foreignCauses(fresh)...)
	return r.Type == other.Type && bytes.Equal(r.Value, other.Value)
}

// withCause returns the report as an error of the user's code, unless the cause is empty.
func (r errorReport) withCause(cause recordedError) errorReport {
	if cause.Type != "" {
		r.Code, r.Type, r.Value = "", cause.Type, cause.Value
	}
	return r
}

// ending revises the report and the flags of the function's final error. An inner scope needs none of this, since it
// returns the error itself.
func (e *execution) ending(err error, r errorReport, flags wire.Flags) (errorReport, wire.Flags) {
	if message := e.withRecordedMessages(err, r.Message); message != r.Message {
		r.Message, flags = message, 0
	}
	if e.endsAsCancelled(err) {
		if r.Code != ErrCancelled {
			flags = 0 // An inner scope has described it as a failure.
		}
		return errorReport{Code: ErrCancelled, Message: r.Message}, flags
	}
	if e.hasHeard && (r.Code == ErrCancelled || r.Code == branchCancelled) {
		return r, flags
	}
	cause, isNew := e.session.causeOf(err)
	if cause.Type == "" {
		return r, flags
	}
	revised := r.withCause(cause)
	// A history that version 0.2.0 has ended with another type or message must still replay.
	if old, ok := e.session.failedRuns.Load(e.identity().RunID); ok && old != (Failure{Type: revised.Type, Message: r.Message}) {
		// It had another name for a pointer to a registered type.
		if annexOf(r.Value).IsPointer {
			r.Type = old.(Failure).Type
		}
		return r, flags
	}
	if _, isBare := err.(*Error); isNew || !isBare {
		flags = 0
	}
	return revised, flags
}

// panicMark is what fmt prints for an Error method that panics.
const panicMark = "%!v(PANIC="

// withRecordedMessages repairs err's message where the Error method of a restored error has read a dropped field.
func (e *execution) withRecordedMessages(err error, message string) (repaired string) {
	if !strings.Contains(message, panicMark) {
		return message
	}
	// A history that has ended with the panic's text must still replay.
	if old, ok := e.session.failedRuns.Load(e.identity().RunID); ok && old.(Failure).Message == message {
		return message
	}
	repaired = message
	defer func() { _ = recover() }() // The error's methods may panic.
	findError(err, func(link error) bool {
		if text := fmt.Sprint(link); strings.HasPrefix(text, panicMark) {
			if recorded := e.recordedMessage(link); recorded != "" {
				repaired = cutEscaped(strings.Replace(repaired, text, recorded, 1), messageSizeMax)
			}
		}
		return false
	})
	return repaired
}

// recordedMessage returns the message of the failure that an error was restored from, or "" if that is uncertain.
func (e *execution) recordedMessage(restored error) (message string) {
	isSource := func(cause error) bool {
		return isSame(cause, restored) || reflect.TypeOf(cause).Kind() != reflect.Pointer && reflect.DeepEqual(cause, restored)
	}
	for failed := range e.origins {
		if own, ok := failed.(*Error); ok && own.Failure != nil && findError(own, isSource) {
			if message != "" && message != own.Failure.Message {
				return ""
			}
			message = own.Failure.Message
		}
	}
	return message
}

// originOfCause returns the latest call from whose failure errors.As has taken a part of err, or 0. Only a pointer
// that is no sentinel proves that, and a whole failure in the chain has its own origin.
func (e *execution) originOfCause(err error) (latest uint32) {
	defer func() { _ = recover() }() // The error's methods may panic.
	if errors.As(err, new(*Error)) {
		return 0
	}
	findError(err, func(link error) bool {
		if t := reflect.TypeOf(link); t.Kind() != reflect.Pointer || t.Elem().Size() == 0 || isSentinel(link) {
			return false
		}
		for failed, call := range e.origins {
			if own, ok := failed.(*Error); ok && call > latest && findError(own, func(cause error) bool { return cause == link }) {
				latest = call
			}
		}
		return latest != 0
	})
	return latest
}

func isSentinel(err error) bool {
	for _, entry := range registered() {
		if isSame(err, entry.sentinel) {
			return true
		}
	}
	return false
}

// keepSagaCause gives ErrCompensationFailed the registered errors that the saga's code has returned.
func keepSagaCause(w *Context, err, thrown error) {
	own, ok := err.(*Error)
	if !ok || own.Code != ErrCompensationFailed {
		return
	}
	cause, _ := w.execution.session.causeOf(thrown)
	if known, _ := w.execution.session.causeOf(own); cause.Type == "" || reflect.DeepEqual(cause, known) {
		return
	}
	if keeps, _ := Patched(w, sagaCausePatch); keeps {
		if chain, _ := restoreChain(cause.withInner()); len(chain) > 0 {
			own.cause, own.inner = chain[0], chain[1:]
		}
	}
}
