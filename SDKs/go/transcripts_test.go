package flotilla_test

import (
	"encoding/json"
	"strings"
	"testing"

	. "flotilla.example/flotilla"
)

// readingAs appends items in the first execution, and reads them as a T in the second.
func readingAs[T, Item any](items ...Item) func(*Context) ([]T, error) {
	return func(w *Context) ([]T, error) {
		if w.ExecutionNumber() > 1 {
			return NewTranscript[T]("messages").Read(w)
		}
		if err := NewTranscript[Item]("messages").Append(w, items...); err != nil {
			return nil, err
		}
		return nil, ContinueAsNew(w, none)
	}
}

func TestATranscriptKeepsKeyOrderAndTakesBytesAsItems(t *testing.T) {
	item := json.RawMessage(`{"z":1,"a":2}`)
	returns(t, []json.RawMessage{item})(runOnce(t, Config{}, readingAs[json.RawMessage](item)))
	returns(t, []byte{1, 2})(runOnce(t, Config{}, readingAs[byte, byte](1, 2)))
	returns(t, []int{})(runOnce(t, Config{}, readingAs[int, int]()))
}

func TestATranscriptPausesForAnUndecodableItemAndReportsARename(t *testing.T) {
	item := struct{ Text string }{"hello"}
	undecodable, _ := start(t, Config{}, readingAs[int](item))
	renamed, _ := start(t, Config{StrictReplay: true}, readingAs[struct{ Content string }](item))
	for node, want := range map[*Node]string{undecodable: "cannot be decoded", renamed: "'Text' of transcript 'messages'"} {
		if reason := waitForStatus(t, node, "run", "paused").Reason; !strings.Contains(reason, want) {
			t.Errorf("the reason %q lacks %q", reason, want)
		}
	}
}
