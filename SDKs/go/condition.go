package flotilla

import "flotilla.example/flotilla/internal/wire"

// condition is a wait whose predicate has not held yet.
type condition struct {
	call *call
	// evaluate returns nil while the predicate does not hold.
	evaluate func() ([]byte, error)
	// err is set if evaluate has failed.
	err error
}

// Condition waits until holds returns true. The predicate reads variables that other branches change, and is
// evaluated whenever all branches wait. It cannot make workflow calls. Options: Within.
func Condition(w *Context, name string, holds func() bool, opts ...Option) error {
	_, err := ConditionValue(w, name, func() (bool, bool) { return true, holds() }, opts...)
	return err
}

// ConditionValue is Condition for a predicate that also yields a value, which is recorded.
func ConditionValue[T any](w *Context, name string, find func() (T, bool), opts ...Option) (value T, err error) {
	o, err := collect("Condition", "Within", opts)
	if err != nil {
		return value, err
	}
	open := &condition{evaluate: func() ([]byte, error) {
		if found, ok := find(); ok {
			return encode(found, "the value of a condition")
		}
		return nil, nil
	}}
	payload, err := w.perform(wire.Frame{Kind: wire.Condition, Name: name}, &o, func(c *call) {
		open.call = c
		w.execution.conditions = append(w.execution.conditions, open)
	})
	if open.err != nil {
		return value, open.err
	}
	return awaited[T](w, name, payload, err)
}

func (e *execution) evaluateConditions() {
	var remaining []*condition
	// A predicate may end this goroutine, so the list is valid at all times.
	defer func() { e.conditions = append(remaining, e.conditions...) }()
	for len(e.conditions) > 0 {
		open := e.conditions[0]
		e.conditions = e.conditions[1:]
		if open.call.isDone {
			continue
		}
		found := wire.Frame{Kind: wire.Found, Call: open.call.number}
		protectThen(e.log, func() (err error) {
			if found.Payload, err = open.evaluate(); err != nil {
				return err
			}
			return checkFrame(&found, ErrResultTooLarge)
		}, func(err error) {
			switch open.err = err; {
			case err != nil:
				e.write(wire.Frame{Kind: wire.Cancel, Call: found.Call})
			case found.Payload != nil:
				e.write(found)
			default:
				remaining = append(remaining, open)
			}
		})
	}
}
