package flotilla_test

import (
	"sort"
	"strings"
	"testing"
	"time"

	. "flotilla.example/flotilla"
)

func TestASearchSelectsByFinishParentKeyAndAttributesAndRefusesEmptyValues(t *testing.T) {
	parent := NewWorkflow("parent", 2, func(w *Context, _ None) (string, error) { return echo.RunChild(w, "", ID("child")) })
	ctx, node := limited(t), openNode(t, Config{}, parent, echo, listener)
	must(t, node.SetQueue(ctx, "mail", QueueLimits{Concurrency: 1}))
	must(t, second(parent.Run(ctx, node, "p&1", none)))
	must(t, second(listener.Start(ctx, node, "open", none)))
	for id, size := range map[string]string{"a": "9", "b": "10"} {
		attributes := WithAttributes(map[string]string{"size": size, "region": id + "=+ west"})
		must(t, second(echo.Run(ctx, node, id, "", attributes, StartOptions{Queue: "mail", Key: "key " + id})))
	}
	finds := func(search Search, want string) {
		t.Helper()
		var ids []string
		must(t, search.List(ctx, func(run RunInfo) error { ids = append(ids, run.ID); return nil }))
		sort.Strings(ids)
		equal(t, strings.Join(ids, " "), want)
		counts, err := search.Count(ctx)
		must(t, err)
		equal(t, counts["completed"], len(ids))
	}
	all, past, future := node.Search(Filter{}), time.Unix(1, 0), time.Now().AddDate(1, 0, 0)
	finds(all.FinishedFrom(past), "a b child p&1")
	finds(all.FinishedFrom(future), "")
	finds(all.FinishedBefore(future), "a b child p&1")
	finds(all.FinishedBefore(past), "")
	finds(node.Search(Filter{Version: 2}).FinishedFrom(past), "p&1")
	finds(all.Parent("p&1"), "child")
	finds(all.QueueKey("key a"), "a")
	finds(all.AttributePrefix("region", "b=+ "), "b")
	finds(all.AttributeBefore("size", "10"), "a")
	large := all.AttributeFrom("size", "10")
	finds(large.AttributeFrom("region", "a"), "b")
	finds(large.AttributeFrom("region", "c"), "")
	finds(large, "b")

	for _, search := range []Search{
		all.FinishedFrom(time.Time{}), all.FinishedBefore(time.Time{}), all.Parent("").QueueKey("key a"), all.QueueKey(""),
		all.AttributePrefix("region", ""), all.AttributeFrom("", "1"), all.AttributeBefore("a=b", "1"),
	} {
		fails(t, second(search.Count(ctx)), ErrInvalidInput, "the condition")
		fails(t, search.List(ctx, nil), ErrInvalidInput, "the condition")
	}
	fails(t, node.Request(ctx, "POST", "/v1/bulk/workflows/cancel?type=listener&parent=", struct{}{}, nil), ErrInvalidInput, "parent")
}
