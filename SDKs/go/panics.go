package flotilla

import (
	"fmt"
	"runtime/debug"
)

// panicError is a recovered panic of user code.
type panicError struct{ text string }

func (e *panicError) Error() string { return e.text }

var errGoexit = &panicError{"runtime.Goexit was called, for example by testing.T.Fatal"}

// protect runs user code, and turns its panic into an error. The stack goes to the log.
func protect(log logFunc, code func() error) (err error) {
	hasReturned := false
	defer func() {
		// Before Go 1.21, panic(nil) is recovered as nil.
		if value := recover(); !hasReturned {
			err = &panicError{fmt.Sprint("panic: ", value)}
			if value != nil {
				log(LevelError, err.Error(), "stack", string(debug.Stack()))
			}
		}
	}()
	err = code()
	hasReturned = true
	return err
}

// protectThen also survives runtime.Goexit: it calls then however code ends.
func protectThen(log logFunc, code func() error, then func(error)) {
	var err error = errGoexit
	defer func() { then(err) }()
	err = protect(log, code)
}
