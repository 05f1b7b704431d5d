package flotilla

import (
	"context"
	"encoding/json"
	"time"

	"flotilla.example/flotilla/internal/wire"
)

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

// Close ends the stream for its readers, while the run continues. A later Emit opens it again.
func (s Stream[T]) Close(w *Context) error {
	_, err := w.perform(wire.Frame{Kind: wire.CloseStream, Name: s.name}, &options{}, nil)
	return err
}

// StreamEvent is one value of a stream.
type StreamEvent[T any] struct {
	// Position lets a later Follow resume after this event.
	Position   string
	RecordedAt time.Time
	Value      T
}

// StreamChange is a value with its source, or the retraction of earlier values.
type StreamChange[T any] struct {
	StreamEvent[T]
	// Step names the emitting step, such as "model#0", and AttemptID identifies its attempt within this stream. Both are
	// empty for a value of the workflow function.
	Step, AttemptID string
	// IsRetraction withdraws the values with this AttemptID, whose attempt has ended without a result. Value and
	// RecordedAt are then zero.
	IsRetraction bool
}

// Follow calls visit for each value after a position, or from the start if after is empty. It returns when the run
// has ended or has closed the stream, or with the first error of visit.
func (s Stream[T]) Follow(ctx context.Context, c Caller, id, after string, visit func(StreamEvent[T]) error) error {
	return s.FollowChanges(ctx, c, id, after, func(change StreamChange[T]) error {
		if change.IsRetraction {
			return nil
		}
		return visit(change.StreamEvent)
	})
}

// FollowChanges is like Follow, and also reports the source of each value, and retractions.
func (s Stream[T]) FollowChanges(ctx context.Context, c Caller, id, after string, visit func(StreamChange[T]) error) error {
	for {
		target := withQuery(runPath(id, "stream"), object{"stream": s.name, "after": after, "wait": longPoll})
		page, err := get[struct {
			Ended      bool
			Next       string
			Events     []StreamChange[json.RawMessage]
			Retraction *StreamChange[json.RawMessage]
		}](ctx, c, target)
		if err != nil {
			return err
		}
		for _, e := range page.Events {
			value, err := decodeAs[T](e.Value, ErrUndecodableResult, "a value of stream '"+s.name+"'")
			if err == nil {
				err = visit(StreamChange[T]{StreamEvent[T]{e.Position, e.RecordedAt, value}, e.Step, e.AttemptID, false})
			}
			if err != nil {
				return err
			}
			after = e.Position
		}
		if r := page.Retraction; r != nil {
			err = visit(StreamChange[T]{StreamEvent[T]{Position: r.Position}, r.Step, r.AttemptID, true})
		}
		if err != nil || page.Ended {
			return err
		}
		if page.Next != "" {
			after = page.Next
		}
	}
}

// StreamToken is the permission to read the streams of one run, and nothing else, for a limited time.
type StreamToken struct {
	// Path is where any node or proxy serves the streams. It contains the secret.
	Path      string    `json:"path"`
	ExpiresAt time.Time `json:"expiresAt"`
}

// StreamToken lets a browser read a run's streams for at most 24 hours. Zero means 15 minutes. A page of another site
// also needs "allow-origin" in the nodes' Config.Settings.
func (c *Client) StreamToken(ctx context.Context, id string, lifetime time.Duration) (StreamToken, error) {
	body := object{}
	setNonzero(body, "expires", lifetime)
	return exchange[StreamToken](ctx, c, "POST", runPath(id, "tokens"), body)
}
