package flotilla

import "flotilla.example/flotilla/internal/wire"

// condition is a wait whose predicate has not held yet.
type condition struct {
	call *call
	// evaluate returns nil while the predicate does not hold.
	evaluate func() ([]byte, error)
	// err is set if evaluate has failed.
	err error
	// isFound says that FOUND was sent, and that the condition has left the execution's list.
	isFound bool
}

// Condition waits until holds returns true. The predicate reads variables that other branches change, and is
// evaluated whenever all branches wait. It cannot make workflow calls. If another branch makes it false again before
// the caller continues, the wait resumes. Options: Within.
func Condition(w *Context, name string, holds func() bool, opts ...Option) error {
	_, err := ConditionValue(w, name, func() (bool, bool) { return true, holds() }, opts...)
	return err
}

// ConditionValue is Condition for a predicate that also yields a value, which is recorded. The predicate still holds
// when it returns, but other branches may have run since the value was found.
func ConditionValue[T any](w *Context, name string, find func() (T, bool), opts ...Option) (value T, err error) {
	o, err := collect("Condition", "Within", opts)
	if err != nil {
		return value, err
	}
	open := &condition{evaluate: func() ([]byte, error) {
		if found, ok := find(); ok {
			data, d, err := encodeAndCompare(w.session(), found, "the value of a condition")
			// A replay evaluates the conditions that an older SDK has recorded, and cannot ask for a patch here.
			if d.severity == changed && !w.IsReplaying() {
				return nil, d.refusal("the value of a condition")
			}
			return data, err
		}
		return nil, nil
	}}
	o.set("recheck", true)
	payload, err := w.perform(wire.Frame{Kind: wire.Condition, Name: name}, &o, func(c *call) {
		open.call, c.check = c, func([]byte) { w.execution.recheck(open) }
		w.execution.conditions = append(w.execution.conditions, open)
	})
	if open.err != nil {
		return value, open.err
	}
	if value, err = awaited[T](w, name, payload, err); err == nil {
		compare(w.execution, "condition", name, payload, value)
	}
	return value, err
}

// recheck tells the library whether a condition still holds. If its predicate fails, the wait ends with that error.
func (e *execution) recheck(open *condition) {
	var value []byte
	protectThen(e.log, func() (err error) { value, err = open.evaluate(); return err }, func(err error) {
		verdict := wire.Frame{Kind: wire.Checked, Call: open.call.number}
		if err != nil {
			open.err = err
		} else if value == nil {
			verdict.Payload = []byte("false")
			if open.isFound {
				open.isFound = false
				e.conditions = append(e.conditions, open)
			}
		}
		e.write(verdict)
	})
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
				open.isFound = true
				e.write(found)
			default:
				remaining = append(remaining, open)
			}
		})
	}
}
