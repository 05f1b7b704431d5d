package flotilla_test

import (
	"context"
	"testing"

	. "flotilla.example/flotilla"
)

func TestKeepLastOverridesTheDefaultOfTheNodeAndMustBePositive(t *testing.T) {
	own, usual := NewStream[int]("own"), NewStream[int]("usual")
	record := func(r Recorder) (None, error) {
		fails(t, CheckpointKeepLast(r, "own", 0, 0), ErrInvalidInput, "keepLast")
		fails(t, own.EmitKeepLast(r, 0, -1), ErrInvalidInput, "keepLast")
		for i := 0; i < 5; i++ {
			equal(t, []error{CheckpointKeepLast(r, "own", i, 1), own.EmitKeepLast(r, i, 3), usual.Emit(r, i)}, make([]error, 3))
		}
		return none, nil
	}
	for name, code := range map[string]func(*Context) (None, error){
		"function": func(w *Context) (None, error) { return record(w) },
		"embedded": func(w *Context) (None, error) { return record(struct{ *Context }{w}) },
		"step": func(w *Context) (None, error) {
			return Step(w, "record", func(ctx context.Context) (None, error) { return record(CurrentAttempt(ctx)) })
		},
	} {
		t.Log(name)
		ctx := limited(t)
		node, run := start(t, Config{Settings: map[string]any{"keep-values": 2, "run-cache": 64 << 20}}, code)
		must(t, second(run.Result(ctx)))
		records, err := node.Checkpoints(ctx, "run", "own", 0, 0)
		must(t, err)
		equal(t, len(records), 1)
		equal(t, string(records[0].Value), "4")
		for stream, want := range map[Stream[int]][]int{own: {2, 3, 4}, usual: {3, 4}} {
			var got []int
			must(t, stream.Follow(ctx, node, "run", "", func(e StreamEvent[int]) error { got = append(got, e.Value); return nil }))
			equal(t, got, want)
		}
	}
}
