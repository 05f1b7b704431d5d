package flotilla

import "time"

// Facts describes a run to its own code. Every replay gets the same values.
type Facts struct {
	// Workflow is the name of the run's workflow.
	Workflow, WorkflowID, RunID string
	// ParentID is the workflow ID of the run that started this one as its child, if any.
	ParentID string
	// StartedBy is the authenticated caller that started or forked the run, if any.
	StartedBy string
	// StartedAt is when this execution's start was recorded, before any delay or queue.
	StartedAt time.Time
	// ScheduledAt is when the run was due if a schedule started it, and otherwise zero.
	ScheduledAt time.Time
}

// Facts describes the run.
func (w *Context) Facts() Facts {
	known := w.execution.identity()
	facts := Facts{
		Workflow: w.execution.begin.Name, WorkflowID: known.WorkflowID, RunID: known.RunID, ParentID: known.ParentID,
		StartedBy: known.StartedBy, StartedAt: time.Unix(0, known.StartedAt).UTC(),
	}
	if known.ScheduledAt != 0 {
		facts.ScheduledAt = time.Unix(0, known.ScheduledAt).UTC()
	}
	return facts
}

// Facts describes the step's run.
func (a *Attempt) Facts() Facts {
	if a.work == nil {
		return Facts{}
	}
	return a.work.execution.context.Facts()
}

// ShouldContinueAsNew reports whether this execution's history is so long that its replay is getting slow. A replay
// sees it change at the same point. It can be the predicate of a Condition.
func (w *Context) ShouldContinueAsNew() bool { return w.execution.isLong.Load() }
