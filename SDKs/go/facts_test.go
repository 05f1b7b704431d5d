package flotilla_test

import (
	"context"
	"testing"
	"time"

	. "flotilla.example/flotilla"
)

func TestFactsNameTheParentAndTheScheduledTime(t *testing.T) {
	reporter := NewWorkflow("reporter", 1, func(w *Context, _ None) (Facts, error) {
		return w.Facts(), Do(w, "look", func(ctx context.Context) error {
			equal(t, CurrentAttempt(ctx).Facts(), w.Facts())
			return nil
		})
	})
	sim, run := simulated(t, func(w *Context) (Facts, error) { return reporter.RunChild(w, none, ID("kid")) }, reporter)
	ctx := limited(t)
	facts, err := run.Result(ctx)
	must(t, err)
	kid, err := sim.Describe(ctx, "kid")
	must(t, err)
	equal(t, facts, Facts{Workflow: "reporter", WorkflowID: "kid", RunID: kid.RunID, ParentID: "run", StartedAt: kid.StartedAt})

	must(t, reporter.Schedule(ctx, sim, "often", Schedule{Every: 2 * time.Second}, none))
	sim.Advance(5 * time.Second)
	schedule, err := sim.DescribeSchedule(ctx, "often")
	must(t, err)
	facts, err = reporter.Attach(sim, schedule.Recent[0].Workflow).Result(ctx)
	must(t, err)
	equal(t, facts.ScheduledAt, schedule.Recent[0].Time)
	equal(t, facts.ParentID, "")
}
