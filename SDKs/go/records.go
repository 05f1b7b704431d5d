package flotilla

import "flotilla.example/flotilla/internal/wire"

// Recorder is a *Context or an *Attempt. What an attempt records is recorded again if its step is retried.
type Recorder interface {
	record(wire.Frame, *options) ([]byte, error)
	session() *session
}

func (w *Context) record(f wire.Frame, o *options) ([]byte, error) { return w.perform(f, o, nil) }

func (a *Attempt) record(f wire.Frame, o *options) (_ []byte, err error) {
	if f.Options, err = o.encode(); err != nil {
		return nil, err
	}
	return a.work.call(f)
}

func (a *Attempt) session() *session {
	if a.work == nil {
		return nil
	}
	return a.work.session
}

func recordValue[T any](r Recorder, kind wire.Kind, name string, value T, o *options) error {
	if w, ok := r.(*Context); ok {
		_, err := performWith(w, kind, name, value, o)
		return err
	}
	payload, err := encodeValue(r.session(), value, "the value for '"+cut(name, 100)+"'")
	if err != nil {
		return err
	}
	_, err = r.record(wire.Frame{Kind: kind, Name: name, Payload: payload}, o)
	return err
}

func keepLast(n int) *options { return &options{members: object{"keepLast": n}} }

// Checkpoint records a value under a key. Clients read it with Client.Checkpoints or AwaitCheckpoint.
func Checkpoint(r Recorder, key string, value any) error {
	return recordValue(r, wire.Checkpoint, key, encodeByInterface(value), &options{})
}

// CheckpointKeepLast is like Checkpoint, and drops all but the key's last n values. n must be at least 1. Dropping
// stops at a value that the workflow function has read with Latest.
func CheckpointKeepLast(r Recorder, key string, value any, n int) error {
	return recordValue(r, wire.Checkpoint, key, encodeByInterface(value), keepLast(n))
}

// Latest returns the last value that the run has recorded under a key, and whether there is one. A value that
// does not decode as T pauses the run. In a step, it is an ErrUndecodableResult, which pauses the run if an
// at-least-once step returns it.
func Latest[T any](r Recorder, key string) (value T, ok bool, err error) {
	payload, err := r.record(wire.Frame{Kind: wire.Latest, Name: key}, &options{})
	if err != nil || len(payload) == 0 {
		return value, false, err
	}
	if w, ok := r.(*Context); ok {
		value, err = recorded[T](w, key, payload, nil)
		compare(w.execution, "checkpoint", key, payload, value)
	} else if a, ok := r.(*Attempt); ok {
		value, err = readInStep[T](a.work, "checkpoint", key, payload, "checkpoint '"+key+"'")
	} else {
		// The caller's type embeds one of those.
		value, err = decodeAs[T](payload, ErrUndecodableResult, "checkpoint '"+key+"'")
	}
	return value, err == nil, err
}

// SetAttributes sets searchable attributes of the run, and removes those named in remove. Options: Named.
func SetAttributes(r Recorder, set map[string]string, remove []string, opts ...Option) error {
	o, err := collect("SetAttributes", "Named", opts)
	if err != nil {
		return err
	}
	changes := object{}
	for _, name := range remove {
		changes[name] = nil
	}
	for name, value := range set {
		changes[name] = value
	}
	return recordValue(r, wire.SetAttributes, o.name, changes, &options{})
}

// Attributes returns the run's attributes.
func Attributes(r Recorder) (map[string]string, error) {
	payload, err := r.record(wire.Frame{Kind: wire.Attributes}, &options{})
	if err != nil {
		return nil, err
	}
	return decodeAs[map[string]string](payload, ErrProtocolError, "the attributes")
}
