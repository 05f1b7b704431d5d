//go:build go1.21

package flotilla_test

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	. "flotilla.example/flotilla"
)

func (j *journal) Write(line []byte) (int, error) { j.add(string(line)); return len(line), nil }

func TestSlogGetsEachRecordOfAWorkflowOnceAndThoseOfTheNode(t *testing.T) {
	t.Parallel()
	var output journal
	logger := slog.New(slog.NewTextHandler(&output, nil))
	node, run := start(t, Config{Log: Slog(logger), EvictAfter: 10 * time.Millisecond}, func(w *Context) (string, error) {
		defer output.add("unwound")
		w.Logger(logger).WithGroup("cart").With("items", 2).Info("waiting")
		_ = Do(w, "step", output.step("step"))
		return word.Receive(w)
	})
	eventually(t, "the run is evicted", func() bool { return strings.Contains(output.String(), "unwound") })
	must(t, word.Send(limited(t), node, run.ID, "go"))
	must(t, second(run.Result(limited(t))))
	equal(t, strings.Count(output.String(), "msg=waiting workflow=run cart.items=2"), 1)
	equal(t, strings.Contains(output.String(), `level=WARN msg="this node keeps its data in memory`), true)
}
