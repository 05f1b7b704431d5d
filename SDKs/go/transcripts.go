package flotilla

import (
	"encoding/json"

	"flotilla.example/flotilla/internal/wire"
)

// Transcript is a list that survives ContinueAsNew, and stores each item once, such as the messages of a conversation.
// It behaves like a variable of the workflow function, so steps cannot use it.
type Transcript[T any] struct{ name string }

// NewTranscript defines a transcript. Each run has its own, which is empty at first.
func NewTranscript[T any](name string) Transcript[T] { return Transcript[T]{name} }

// Append appends items. It returns ErrResultTooLarge if a run's transcripts exceed 8 MiB, or the items of this
// execution 3 MiB.
func (t Transcript[T]) Append(w *Context, items ...T) error {
	// Each item is a value of its own, because a converter of T does not apply to []T.
	list := []byte{'['}
	for i, item := range items {
		data, err := encodeValue(w.session(), item, "an item of transcript '"+cut(t.name, 100)+"'")
		if err != nil {
			return err
		}
		if i > 0 {
			list = append(list, ',')
		}
		list = append(list, data...)
	}
	_, err := t.perform(w, "append", append(list, ']'))
	return err
}

// Read returns a copy of all items. The run pauses if one does not decode.
func (t Transcript[T]) Read(w *Context) ([]T, error) {
	payload, err := t.perform(w, "read", nil)
	if err != nil {
		return nil, err
	}
	list, err := decodeAs[[]json.RawMessage](payload, ErrProtocolError, "a transcript")
	if err != nil {
		return nil, err
	}
	items, label := make([]T, len(list)), "transcript "+t.name
	for i, data := range list {
		if items[i], err = recorded[T](w, label, data, nil); err != nil {
			return nil, err
		}
		compare(w.execution, "transcript", t.name, data, items[i])
	}
	return items, nil
}

// Clear removes all items, for example to replace them with a summary.
func (t Transcript[T]) Clear(w *Context) error {
	_, err := t.perform(w, "clear", nil)
	return err
}

func (t Transcript[T]) perform(w *Context, action string, items []byte) ([]byte, error) {
	f := wire.Frame{Kind: wire.Transcript, Name: t.name, Payload: items}
	return w.perform(f, &options{members: object{"action": action}}, nil)
}
