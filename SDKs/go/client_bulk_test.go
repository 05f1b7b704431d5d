package flotilla_test

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	. "flotilla.example/flotilla"
)

// changes runs a bulk operation, and returns how much it has changed.
func changes(t *testing.T, node *Node, bulk Bulk, opts ...Option) int {
	t.Helper()
	operation, err := bulk.Start(limited(t), opts...)
	must(t, err)
	operation, err = node.AwaitBulk(limited(t), operation.ID)
	must(t, err)
	equal(t, operation.Status, "completed")
	equal(t, operation.Failed, 0)
	return operation.Done
}

func TestBulkOperationsChangeOnlyTheSelectedRuns(t *testing.T) {
	failing := NewWorkflow("listener", 2, func(*Context, None) (None, error) { return none, errSoldOut })
	ctx, node := limited(t), openNode(t, Config{}, listener, failing)
	for _, id := range []string{"a", "b", "c"} {
		must(t, second(listener.Start(ctx, node, id, none)))
	}
	all, listeners := node.Search(Filter{}), node.Search(Filter{Type: "listener"})
	fails(t, second(all.Bulk(BulkCancel("")).Start(ctx)), ErrInvalidInput, "nothing is selected")
	fails(t, second(listeners.Bulk(BulkCancel("")).Start(ctx, SelectIDs())), ErrInvalidInput, "")
	fails(t, second(listeners.Parent("").Bulk(BulkCancel("")).Start(ctx)), ErrInvalidInput, "parent")
	fails(t, second(listeners.Bulk(BulkAction{}).Count(ctx)), ErrInvalidInput, "needs an action")

	pause := listeners.Bulk(BulkPause("deploy"))
	count, err := pause.Count(ctx)
	returns(t, 3)(count.Total, err)
	must(t, second(listener.Start(ctx, node, "late", none)))
	equal(t, changes(t, node, pause, AsOf(count.AsOf), ID("first"), PerSecond(1000)), 3)
	equal(t, waitForStatus(t, node, "a", "paused").Reason, "deploy")
	equal(t, changes(t, node, all.Bulk(BulkResumeAccepting()), SelectIDs("a")), 1)
	equal(t, changes(t, node, all.Bulk(BulkResume()), SelectAll()), 2)
	equal(t, changes(t, node, all.Bulk(BulkSignal(word, "end")), SelectIDs("a")), 1)
	equal(t, changes(t, node, all.Bulk(BulkCancel("")), SelectIDs("b")), 1)
	equal(t, changes(t, node, all.Bulk(BulkTerminate("")), SelectIDs("c")), 1)
	for id, status := range map[string]string{"a": "completed", "b": "cancelled", "c": "terminated"} {
		waitForStatus(t, node, id, status)
	}
	equal(t, changes(t, node, listeners.Bulk(BulkPrune())), 3)
	fails(t, second(failing.Run(ctx, node, "d", none)), errSoldOut, "")
	equal(t, changes(t, node, listeners.Bulk(BulkMove(1, "")), SelectIDs("d")), 1)
	equal(t, changes(t, node, listeners.Bulk(BulkRetry())), 1)

	var oldest BulkOperation
	must(t, node.ListBulk(ctx, func(operation BulkOperation) error { oldest = operation; return nil }))
	returns(t, oldest)(node.DescribeBulk(ctx, "first"))
	fails(t, second(node.ControlBulk(ctx, "first", "pause")), ErrWrongState, "")
}

func TestABulkOperationSelectsJobs(t *testing.T) {
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	ctx, node := limited(t), openNode(t, Config{Settings: map[string]any{"jobs-allow": "127.0.0.1/32"}})
	for _, batch := range []string{"1", "2"} {
		must(t, second(node.CreateJob(ctx, Job{URL: server.URL, Delay: time.Hour, Attributes: map[string]string{"batch": batch}})))
	}
	filter := JobFilter{Status: "open", Destination: server.URL, Attributes: map[string]string{"batch": "1"}}
	equal(t, changes(t, node, node.BulkJobs(filter, BulkCancel("obsolete"))), 1)
}

func TestPruneKeepsWhatEitherLimitKeeps(t *testing.T) {
	ctx, node := limited(t), openNode(t, Config{}, echo)
	for i := 0; i < 3; i++ {
		must(t, second(echo.Run(ctx, node, "", "")))
	}
	for _, option := range []Option{nil, OlderThan(-time.Hour), KeepNewest(-1)} {
		fails(t, second(node.Prune(ctx, option)), ErrInvalidInput, "")
	}
	returns(t, 0)(node.Prune(ctx, OlderThan(time.Hour), KeepNewest(0)))
	returns(t, 1)(node.Prune(ctx, KeepNewest(2)))
	returns(t, 2)(node.Prune(ctx, OlderThan(0)))
}
