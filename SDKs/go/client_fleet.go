package flotilla

import (
	"context"
	"errors"
	"time"
)

// Schedule says when to start runs. Set either Cron or Every.
type Schedule struct {
	// Cron is evaluated in TimeZone (default: UTC).
	Cron, TimeZone string
	// Every, Jitter and CatchUp are rounded up to seconds. Jitter delays each start randomly, and CatchUp is how late a
	// missed start may still happen.
	Every, Jitter, CatchUp time.Duration
	// Overlap says what happens while the last run is open: "skip" (default), "queue", "cancel" or "allow".
	Overlap string
}

// ScheduleInfo is the state of a schedule.
type ScheduleInfo struct {
	Name, Workflow, Cron, TimeZone, Overlap, Note, Problem string
	EverySeconds, Fired, Skipped, Queued                   int
	Paused                                                 bool
	// Next holds the coming start times, and Recent the latest runs with their workflow IDs.
	Next   []time.Time
	Recent []struct {
		Time     time.Time
		Workflow string
	}
}

// Schedule creates the named schedule for this workflow, or replaces it.
//
// Options: StartOptions, DebounceMax, WithAttributes.
func (wf *Workflow[I, O]) Schedule(ctx context.Context, c Caller, name string, when Schedule, input I, opts ...Option) error {
	o, err := collect("Schedule", "StartOptions, DebounceMax, WithAttributes", opts)
	if err != nil {
		return err
	}
	seconds := func(d time.Duration) int64 {
		if d%time.Second > 0 {
			return int64(d/time.Second) + 1
		}
		return int64(d / time.Second)
	}
	for member, value := range (object{
		"workflow": wf.name, "version": wf.version, "cron": when.Cron, "timeZone": when.TimeZone, "overlap": when.Overlap,
		"everySeconds": seconds(when.Every), "jitterSeconds": seconds(when.Jitter), "catchUpSeconds": seconds(when.CatchUp),
	}) {
		setNonzero(o.all(), member, value)
	}
	o.set("input", inputOf(c, wf.name, input))
	o.set("name", name)
	if _, err = c.client().send(ctx, "POST", path("schedules"), &o); errors.Is(err, ErrConflict) {
		delete(o.members, "name")
		_, err = c.client().send(ctx, "PUT", path("schedules", name), &o)
	}
	return err
}

// Schedules lists all schedules.
func (c *Client) Schedules(ctx context.Context) ([]ScheduleInfo, error) {
	return listAll[ScheduleInfo](ctx, c, path("schedules"), object{}, "schedules")
}

// DescribeSchedule returns the state of a schedule.
func (c *Client) DescribeSchedule(ctx context.Context, name string) (ScheduleInfo, error) {
	return get[ScheduleInfo](ctx, c, path("schedules", name))
}

// PauseSchedule stops a schedule from starting runs. The note may be empty.
func (c *Client) PauseSchedule(ctx context.Context, name, note string) error {
	return c.command(ctx, "POST", path("schedules", name, "pause"), object{"note": note})
}

// ResumeSchedule undoes PauseSchedule.
func (c *Client) ResumeSchedule(ctx context.Context, name string) error {
	return c.command(ctx, "POST", path("schedules", name, "resume"), nil)
}

// TriggerSchedule starts one run now.
func (c *Client) TriggerSchedule(ctx context.Context, name string) error {
	return c.command(ctx, "POST", path("schedules", name, "trigger"), nil)
}

// BackfillSchedule starts the runs of a past period.
func (c *Client) BackfillSchedule(ctx context.Context, name string, from, to time.Time) error {
	period := object{"from": timeText(from), "to": timeText(to)}
	return c.command(ctx, "POST", path("schedules", name, "backfill"), period)
}

// DeleteSchedule deletes a schedule.
func (c *Client) DeleteSchedule(ctx context.Context, name string) error {
	return c.command(ctx, "DELETE", path("schedules", name), nil)
}

// QueueLimits are the limits of a workflow queue. Zero means no limit.
type QueueLimits struct {
	// Concurrency limits the queue's running runs, and PerKey those of each StartOptions.Key.
	Concurrency, PerKey int
	// Rate limits starts, such as "10/s".
	Rate string
}

// QueueInfo is the state of a workflow queue.
type QueueInfo struct {
	Name string
	QueueLimits
	Running, Queued, Delayed int
}

// SetQueue creates a workflow queue, or replaces its limits.
func (c *Client) SetQueue(ctx context.Context, name string, limits QueueLimits) error {
	body := object{}
	setNonzero(body, "concurrency", limits.Concurrency)
	setNonzero(body, "perKey", limits.PerKey)
	setNonzero(body, "rate", limits.Rate)
	return c.command(ctx, "PUT", path("workflow-queues", name), body)
}

// Queues lists the workflow queues.
func (c *Client) Queues(ctx context.Context) ([]QueueInfo, error) {
	return listAll[QueueInfo](ctx, c, path("workflow-queues"), object{}, "queues")
}

// DeleteQueue deletes a workflow queue that has no runs.
func (c *Client) DeleteQueue(ctx context.Context, name string) error {
	return c.command(ctx, "DELETE", path("workflow-queues", name), nil)
}

// Job is a durable HTTP request, which is retried until it is delivered.
type Job struct {
	// ID makes creation idempotent. An empty ID gets a random one.
	ID string
	// Method defaults to POST.
	URL, Method string
	// Headers are stored encrypted, so they need the setting "payload-keys".
	Headers map[string]string
	// Body is sent as JSON unless it is nil.
	Body any
	// At or Delay postpone the job.
	At    time.Time
	Delay time.Duration
	// Cron, in TimeZone, or Every make it recur.
	Cron, TimeZone string
	Every          time.Duration
	// Attempts limits the attempts, and Timeout each of them.
	Attempts   int
	Timeout    time.Duration
	Attributes map[string]string
	// More holds further members of the HTTP API, such as "secrets" or "after".
	More map[string]any
}

// JobInfo is the state of a job.
type JobInfo struct {
	// Status is open, paused, delivered, dead or cancelled.
	ID, URL, Status, Reason    string
	CreatedAt, Due, FinishedAt time.Time
	Attributes                 map[string]string
	Attempts                   []struct {
		Time          time.Time
		Status        int
		Answer, Error string
	}
}

// CreateJob creates a job, or returns the one with the same ID and content.
func (c *Client) CreateJob(ctx context.Context, job Job) (JobInfo, error) {
	body := object{}
	for name, value := range (object{
		"id": job.ID, "url": job.URL, "method": job.Method, "headers": job.Headers, "at": job.At, "delay": job.Delay,
		"cron": job.Cron, "timeZone": job.TimeZone, "every": job.Every, "attempts": job.Attempts, "timeout": job.Timeout,
		"attributes": job.Attributes,
	}) {
		setNonzero(body, name, value)
	}
	if job.Body != nil {
		body["body"] = job.Body
	}
	for name, value := range job.More {
		body[name] = value
	}
	return exchange[JobInfo](ctx, c, "POST", path("jobs"), body)
}

// DescribeJob returns a job with its attempts.
func (c *Client) DescribeJob(ctx context.Context, id string) (JobInfo, error) {
	return get[JobInfo](ctx, c, path("jobs", id))
}

// ListJobs is List for the jobs with a status, or for all jobs if it is empty.
func (c *Client) ListJobs(ctx context.Context, status string, visit func(JobInfo) error) error {
	return visitPages(ctx, c, path("jobs"), object{"status": status}, "jobs", visit)
}

// ControlJob applies "cancel", "pause", "resume", "retry", "redeliver" or "trigger" to a job.
func (c *Client) ControlJob(ctx context.Context, id, action string) (JobInfo, error) {
	return exchange[JobInfo](ctx, c, "POST", path("jobs", id, action), object{})
}

// DeleteJob ends and deletes a job.
func (c *Client) DeleteJob(ctx context.Context, id string) error {
	return c.command(ctx, "DELETE", path("jobs", id), nil)
}

// ServiceInfo is the state of a service.
type ServiceInfo struct {
	Name, Blueprint, State, Problem string
	Version, Wanted, Ready          int
}

// ApplyBlueprint sets the desired state of services, and returns its revision. The blueprint is any value that encodes
// to the JSON of the HTTP API, such as a json.RawMessage.
func (c *Client) ApplyBlueprint(ctx context.Context, blueprint any) (revision int, err error) {
	var reply struct{ Revision int }
	err = c.Request(ctx, "PUT", path("services"), blueprint, &reply)
	return reply.Revision, err
}

// PlanBlueprint describes what ApplyBlueprint would change.
func (c *Client) PlanBlueprint(ctx context.Context, blueprint any) ([]string, error) {
	var reply struct{ Steps []string }
	err := c.Request(ctx, "POST", path("services", "plan"), blueprint, &reply)
	return reply.Steps, err
}

// Services lists the services.
func (c *Client) Services(ctx context.Context) ([]ServiceInfo, error) {
	return listAll[ServiceInfo](ctx, c, path("services"), object{}, "services")
}

// Endpoints returns the ready instances of a service.
func (c *Client) Endpoints(ctx context.Context, service string) ([]Endpoint, error) {
	return listAll[Endpoint](ctx, c, path("services", service, "endpoints"), object{}, "endpoints")
}
