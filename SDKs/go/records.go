package flotilla

import (
	"context"
	"encoding/json"
	"time"

	"flotilla.example/flotilla/internal/wire"
)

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

// Stream is a named sequence of values that a run emits and clients follow.
type Stream[T any] struct{ name string }

// NewStream defines a stream. The dashboard and the command line show the one named "progress" by default.
func NewStream[T any](name string) Stream[T] { return Stream[T]{name} }

// Emit appends a value to the stream.
func (s Stream[T]) Emit(r Recorder, value T) error {
	return recordValue(r, wire.Emit, s.name, value, &options{})
}

// EmitKeepLast is like Emit, and drops all but the stream's last n values. n must be at least 1. A reader whose next
// value was dropped gets ErrInvalidPage.
func (s Stream[T]) EmitKeepLast(r Recorder, value T, n int) error {
	return recordValue(r, wire.Emit, s.name, value, keepLast(n))
}

// StreamEvent is one value of a stream.
type StreamEvent[T any] struct {
	// Position lets a later Follow resume after this event.
	Position   string
	RecordedAt time.Time
	Value      T
}

// Follow calls visit for each value after a position, or from the start if after is empty. It returns when the run
// has ended, or with the first error of visit.
func (s Stream[T]) Follow(ctx context.Context, c Caller, id, after string, visit func(StreamEvent[T]) error) error {
	for {
		target := withQuery(runPath(id, "stream"), object{"stream": s.name, "after": after, "wait": longPoll})
		page, err := get[struct {
			Ended  bool
			Next   string
			Events []StreamEvent[json.RawMessage]
		}](ctx, c, target)
		if err != nil {
			return err
		}
		for _, event := range page.Events {
			value, err := decodeAs[T](event.Value, ErrUndecodableResult, "a value of stream '"+s.name+"'")
			if err == nil {
				err = visit(StreamEvent[T]{event.Position, event.RecordedAt, value})
			}
			if err != nil {
				return err
			}
			after = event.Position
		}
		if page.Ended {
			return nil
		}
		if page.Next != "" {
			after = page.Next
		}
	}
}
