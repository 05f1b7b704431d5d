package flotilla

import (
	"context"
	"encoding/json"
	"strings"
	"time"
)

// Run refers to a run whose output has type O.
type Run[O any] struct {
	// ID is the workflow ID.
	ID string
	// IsNew says that the call of Start created the run.
	IsNew  bool
	client *Client
}

// Start starts a run, and returns when the start is durable. An empty ID gets a random one. If a run with this ID and
// input exists, Start returns it; with another input, it fails with ErrConflict.
//
// Options: StartOptions, DebounceMax, WithAttributes, WithHeaders, Traceparent, Signal.With.
func (wf *Workflow[I, O]) Start(ctx context.Context, c Caller, id string, input I, opts ...Option) (*Run[O], error) {
	o, err := collect("Start", "StartOptions, DebounceMax, WithAttributes, WithHeaders, Traceparent, Signal.With", opts)
	if err != nil {
		return nil, err
	}
	o.set("type", wf.name)
	o.set("version", wf.version)
	setNonzero(o.all(), "id", id)
	o.set("input", inputOf(c, wf.name, input))
	if o.signal != nil {
		o.set("signal", o.signal(c))
	}
	return outgoing(ctx, c, CallStart, wf.name, id, &o, func(ctx context.Context) (*Run[O], error) {
		reply, err := c.client().send(ctx, "POST", path("workflows"), &o)
		if err != nil {
			return nil, err
		}
		started, err := decodeAs[struct{ ID string }](reply.Payload, ErrUnexpectedAnswer, "the response")
		return &Run[O]{started.ID, reply.Scope == 201, c.client()}, err
	})
}

// Run is Start followed by Result.
func (wf *Workflow[I, O]) Run(ctx context.Context, c Caller, id string, input I, opts ...Option) (output O, err error) {
	run, err := wf.Start(ctx, c, id, input, opts...)
	if err != nil {
		return output, err
	}
	return run.Result(ctx)
}

// Attach refers to a run that was started earlier. It sends no request.
func (wf *Workflow[I, O]) Attach(c Caller, id string) *Run[O] {
	return &Run[O]{ID: id, client: c.client()}
}

// Result waits for the run's output. It fails with ErrFailed, ErrCancelled or ErrTerminated if the run did. If ctx
// ends first, the run continues.
func (r *Run[O]) Result(ctx context.Context) (output O, err error) {
	end, err := r.client.await(ctx, "GET", runPath(r.ID, "result"), &options{})
	if err != nil {
		return output, err
	}
	subject := "workflow '" + r.ID + "'"
	switch end.Status {
	case "completed":
		return decodeAs[O](end.Output, ErrUndecodableResult, "the result of "+subject)
	case "failed":
		return output, r.client.session.warnOfForeign(failedWith(ErrFailed, end.Failure, subject+" failed"))
	case "cancelled", "terminated":
		return output, newError(Code(end.Status), "%s", strings.TrimSuffix(subject+" was "+end.Status+": "+end.Reason, ": "))
	}
	return output, newError(ErrWrongState, "%s is %s", subject, end.Status)
}

// RunInfo summarizes a run.
type RunInfo struct {
	ID      string
	RunID   string `json:"run"`
	Type    string
	Version int
	// Build is the build that the run is pinned to, if any.
	Build string
	// Status is running, parked, paused, completed, failed, cancelled, terminated or continued.
	Status string
	// Reason says why the run was paused, cancelled or terminated, and ParkedReason why it is parked.
	Reason, ParkedReason string
	// Execution starts at 1, and grows with each ContinueAsNew.
	Execution int
	// Owner is the ID of the node that runs it, and Parent the workflow ID of its parent.
	Owner                 uint64
	Parent                string
	Attributes            map[string]string
	StartedAt, FinishedAt time.Time
}

// RunDescription is a run with its values and what it waits for.
type RunDescription struct {
	RunInfo
	Input, Output json.RawMessage
	Failure       *Failure
	Waits         []struct {
		Name, Reason, Description string
		Until                     time.Time
	}
}

// Describe returns the state of a run.
func (c *Client) Describe(ctx context.Context, id string) (RunDescription, error) {
	return get[RunDescription](ctx, c, runPath(id))
}

// Warnings returns what may have gone wrong in a run without stopping it, such as a step that a deploy has added.
func (c *Client) Warnings(ctx context.Context, id string) ([]string, error) {
	run, err := get[struct{ Warnings []string }](ctx, c, runPath(id))
	return run.Warnings, err
}

func (c *Client) control(ctx context.Context, id, action, reason string) error {
	body := object{}
	setNonzero(body, "reason", reason)
	return c.command(ctx, "POST", runPath(id, action), body)
}

// Cancel asks a run to end. Each of its branches gets ErrCancelled once, and may then clean up.
func (c *Client) Cancel(ctx context.Context, id, reason string) error {
	return c.control(ctx, id, "cancel", reason)
}

// Terminate ends a run at once, without compensation.
func (c *Client) Terminate(ctx context.Context, id, reason string) error {
	return c.control(ctx, id, "terminate", reason)
}

// Pause stops a run until Resume.
func (c *Client) Pause(ctx context.Context, id, reason string) error {
	return c.control(ctx, id, "pause", reason)
}

// Resume continues a paused run.
func (c *Client) Resume(ctx context.Context, id string) error {
	return c.control(ctx, id, "resume", "")
}

// ResumeAccepting continues a run that was paused for an intended difference between its code and its history.
func (c *Client) ResumeAccepting(ctx context.Context, id string) error {
	return c.command(ctx, "POST", runPath(id, "resume"), object{"accept": true})
}

// Retry continues a failed run, and redoes the steps whose errors failed it.
func (c *Client) Retry(ctx context.Context, id string) error { return c.control(ctx, id, "retry", "") }

// Requeue changes the priority or the delay of a queued or delayed run, or both. It fails with ErrWrongState once the
// run has started.
//
// Options: WithPriority, WithDelay.
func (c *Client) Requeue(ctx context.Context, id string, opts ...Option) error {
	o, err := collect("Requeue", "WithPriority, WithDelay", opts)
	if err != nil {
		return err
	}
	return c.command(ctx, "POST", runPath(id, "requeue"), o.all())
}

// Fork starts a new run with the records of a run from before one of its steps.
func (c *Client) Fork(ctx context.Context, id, fromStep, newID string) (RunInfo, error) {
	return c.ForkToVersion(ctx, id, fromStep, newID, 0)
}

// ForkToVersion is Fork with another version of the workflow for the new run. Zero keeps the version.
func (c *Client) ForkToVersion(ctx context.Context, id, fromStep, newID string, version int) (RunInfo, error) {
	body := object{"from": fromStep}
	setNonzero(body, "version", version)
	setNonzero(body, "id", newID)
	return exchange[RunInfo](ctx, c, "POST", runPath(id, "fork"), body)
}

// Delete deletes a finished run, and frees its ID.
func (c *Client) Delete(ctx context.Context, id string) error {
	return c.command(ctx, "DELETE", runPath(id), nil)
}

// Filter selects runs. Zero fields select all. Client.Search adds further conditions.
type Filter struct {
	Status, Type, IDPrefix     string
	Attributes                 map[string]string
	StartedFrom, StartedBefore time.Time
	// Internal includes the runs behind schedules, jobs and bulk operations.
	Internal bool
	// Version is that of the workflow, and Build the one that runs are pinned to.
	Version int
	Build   string
}

func (f Filter) parameters() object {
	internal := "0"
	if f.Internal {
		internal = "1"
	}
	return object{
		"status": f.Status, "type": f.Type, "idPrefix": f.IDPrefix, "attribute": f.Attributes,
		"startedFrom": f.StartedFrom, "startedBefore": f.StartedBefore, "internal": internal,
		"version": f.Version, "build": f.Build,
	}
}

// List calls visit for each run that matches, and stops at its first error. If a part of the fleet did not answer, it
// visits the other runs and returns ErrUnavailable.
func (c *Client) List(ctx context.Context, filter Filter, visit func(RunInfo) error) error {
	return c.Search(filter).List(ctx, visit)
}

// visitPages visits the elements of the named member in all pages of a list.
func visitPages[T any](ctx context.Context, c *Client, target string, query object, name string, visit func(T) error) error {
	var incomplete error
	for {
		page, err := get[map[string]json.RawMessage](ctx, c, withQuery(target, query))
		if err != nil {
			return err
		}
		elements, err := decodeAs[[]T](page[name], ErrUnexpectedAnswer, "the response")
		if err != nil {
			return err
		}
		for _, element := range elements {
			if err := visit(element); err != nil {
				return err
			}
		}
		if missing, _ := decode[[]string](page["unavailable"]); len(missing) > 0 {
			incomplete = partial(missing)
		}
		if query["after"], _ = decode[string](page["next"]); query["after"] == "" {
			return incomplete
		}
	}
}

func listAll[T any](ctx context.Context, c *Client, target string, query object, name string) (all []T, err error) {
	err = visitPages(ctx, c, target, query, name, func(element T) error { all = append(all, element); return nil })
	return all, err
}

func partial(unavailable []string) error {
	if len(unavailable) == 0 {
		return nil
	}
	return newError(ErrUnavailable, "the answer is incomplete; unavailable: %s", strings.Join(unavailable, ", "))
}

// Count returns the number of matching runs for each status.
func (c *Client) Count(ctx context.Context, filter Filter) (map[string]int, error) {
	return c.Search(filter).Count(ctx)
}

// Event is one record of a run's history.
type Event struct {
	Kind, Name          string
	Occurrence, Attempt int
	Time                time.Time
	Value               json.RawMessage
	Failure             *Failure
}

// History returns the records of a run in time order, with their values.
func (c *Client) History(ctx context.Context, id string) ([]Event, error) {
	return listAll[Event](ctx, c, runPath(id, "history"), object{"values": 1, "limit": 1000}, "events")
}

// ExportHistory returns the whole history of a run as JSON, for flotillatest.Replay.
func (c *Client) ExportHistory(ctx context.Context, id string) (history []byte, err error) {
	err = c.Request(ctx, "GET", "/host/history"+strings.TrimPrefix(path(id), "/v1"), nil, &history)
	return history, err
}

// AwaitCheckpoint returns the last value that a run has recorded under a key, and waits for the first one until ctx
// ends. It fails with ErrWrongState if the run finishes without one.
func AwaitCheckpoint[T any](ctx context.Context, c Caller, id, key string) (value T, err error) {
	latest, err := c.client().await(ctx, "GET", runPath(id, "checkpoints", key, "latest"), &options{})
	if err != nil {
		return value, err
	}
	return decodeAs[T](latest.Value, ErrUndecodableResult, "checkpoint '"+key+"'")
}

// CheckpointRecord is one value that a run has recorded under a key.
type CheckpointRecord struct {
	Number     int
	RecordedAt time.Time
	Value      json.RawMessage
}

// Checkpoints returns up to limit values of a key, beginning with the one numbered from. Zero means a default limit.
func (c *Client) Checkpoints(ctx context.Context, id, key string, from, limit int) ([]CheckpointRecord, error) {
	target := withQuery(runPath(id, "checkpoints", key), object{"from": from, "limit": limit})
	page, err := get[struct{ Checkpoints []CheckpointRecord }](ctx, c, target)
	return page.Checkpoints, err
}
