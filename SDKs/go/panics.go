package flotilla

import (
	"encoding/json"
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"

	"flotilla.example/flotilla/internal/wire"
)

// panicError is a recovered panic of user code.
type panicError struct {
	text, stack string
	// isRuntime says that the runtime has panicked, for example at a nil dereference.
	isRuntime bool
	// cause is the panic's value, if that is an error. There is no Unwrap, which would change how recorded runs branch.
	cause error
}

// panicType names a panic in histories.
const panicType = "Panic"

// record returns an annex with the registered errors of the panic's value, or nil.
func (e *panicError) record() (value []byte, warnings []string) {
	recorded, warnings := recordChain(e.cause)
	if recorded.Type != "" {
		causes := recorded.withInner()
		causes[0].Value = withoutCauses(recorded.Value)
		value, _ = encode(annex{Causes: causes}, "an error") // Its members are valid JSON.
	}
	return value, warnings
}

// withoutCauses keeps a record from holding its inner errors twice, which could exceed the size limit.
func withoutCauses(value []byte) []byte {
	var members map[string]json.RawMessage
	if len(annexOf(value).Causes) > 0 && json.Unmarshal(value, &members) == nil {
		delete(members, "$causes")
		value, _ = encode(members, "an error") // Its members are valid JSON.
	}
	return value
}

func (e *panicError) Error() string { return e.text }

var errGoexit = &panicError{text: "runtime.Goexit was called, for example by testing.T.Fatal"}

const stackSizeMax = 2000

// stackOf returns the innermost frames of the panic in err's chain. Other errors have no stack.
func stackOf(err error) (stack string) {
	defer func() { _ = recover() }()
	findError(err, func(err error) bool {
		panicked, ok := err.(*panicError)
		if ok {
			// The frames before the panic are those of protect.
			stack = cut(panicked.stack[strings.Index(panicked.stack, "\npanic(")+1:], stackSizeMax)
		}
		return ok
	})
	return stack
}

// isBug reports whether err's chain has a runtime panic. That of a step comes back as an *Error, and does not count.
func isBug(err error) bool {
	defer func() { _ = recover() }()
	return findError(err, func(err error) bool {
		panicked, ok := err.(*panicError)
		return ok && panicked.isRuntime
	})
}

// pauseIfBug is called before err cancels other branches. The library would learn of a bug only after they had run
// their undo steps, and never in the cleanup for a continuation.
func (e *execution) pauseIfBug(err error) {
	if isBug(err) && (len(e.futures) > 0 || e.continuation.isAnnounced) {
		r := report(err, false)
		text := "the function has thrown " + r.Type + ": " + r.Message + "\n" + stackOf(err)
		e.write(wire.Frame{Kind: wire.Mismatch, Options: []byte(`{"ifStrict":true}`), Payload: []byte(text)})
	}
}

// protect runs user code, and turns its panic into an error. The stack goes to the log.
func protect(log logFunc, code func() error) (err error) { return protectNoting(log, code, &err) }

// protectNoting also stores a panic in noted. It does not return if a deferred function panics during runtime.Goexit.
func protectNoting(log logFunc, code func() error, noted *error) (err error) {
	hasReturned := false
	defer func() {
		// Before Go 1.21, panic(nil) is recovered as nil.
		value := recover()
		if passed, ok := value.(passedPanic); ok {
			err, *noted = passed.error, passed.error
		} else if !hasReturned {
			panicked := &panicError{text: fmt.Sprint("panic: ", value)}
			_, panicked.isRuntime = value.(runtime.Error)
			panicked.cause, _ = value.(error)
			if err = panicked; value != nil {
				panicked.stack, *noted = string(debug.Stack()), panicked
				log(LevelError, err.Error(), "stack", panicked.stack)
			}
		}
	}()
	err = code()
	hasReturned = true
	return err
}

// passedPanic carries a recovered panic to the next protection around it.
type passedPanic struct{ error }

// protectInside is protect inside protectThen, which still gets a panic of a deferred function during runtime.Goexit.
func protectInside(log logFunc, code func() error) error {
	var noted error
	defer func() {
		if noted != nil {
			panic(passedPanic{noted})
		}
	}()
	err := protectNoting(log, code, &noted)
	noted = nil
	return err
}

// protectThen also survives runtime.Goexit: it calls then however code ends.
func protectThen(log logFunc, code func() error, then func(error)) {
	var err error = errGoexit
	defer func() { then(err) }()
	err = protectNoting(log, code, &err)
}
