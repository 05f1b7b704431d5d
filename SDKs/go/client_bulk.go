package flotilla

import (
	"context"
	"encoding/json"
	"strconv"
	"time"
)

// BulkAction is what a bulk operation does to each run or job.
type BulkAction struct {
	name    string
	members object
	value   func(Caller) json.Marshaler
}

// BulkCancel cancels open runs or jobs.
func BulkCancel(reason string) BulkAction {
	return BulkAction{name: "cancel", members: object{"reason": reason}}
}

// BulkTerminate terminates open runs.
func BulkTerminate(reason string) BulkAction {
	return BulkAction{name: "terminate", members: object{"reason": reason}}
}

// BulkPause pauses runs or jobs.
func BulkPause(reason string) BulkAction {
	return BulkAction{name: "pause", members: object{"reason": reason}}
}

// BulkResume continues paused runs or jobs.
func BulkResume() BulkAction { return BulkAction{name: "resume"} }

// BulkResumeAccepting continues paused runs, as Client.ResumeAccepting does.
func BulkResumeAccepting() BulkAction {
	return BulkAction{name: "resume", members: object{"accept": true}}
}

// BulkRetry retries failed runs or dead jobs.
func BulkRetry() BulkAction { return BulkAction{name: "retry"} }

// BulkPrune deletes finished runs or jobs.
func BulkPrune() BulkAction { return BulkAction{name: "prune"} }

// BulkMove moves runs to another version, which needs Filter.Type, or to another build. A zero value changes nothing.
func BulkMove(version int, build string) BulkAction {
	return BulkAction{name: "move", members: object{"version": version, "build": build}}
}

// BulkSignal sends a signal to open runs. It has no headers, and no Interceptor sees it being sent.
func BulkSignal[T any](signal Signal[T], value T) BulkAction {
	return BulkAction{"signal", object{"signal": signal.name}, func(c Caller) json.Marshaler { return signal.checked(c, value) }}
}

// Bulk is an action on a selection of runs or jobs. Create it with Search.Bulk or Client.BulkJobs.
type Bulk struct {
	search  Search
	subject string
	action  BulkAction
}

// Bulk describes an action on the runs that match. It sends no request.
func (s Search) Bulk(action BulkAction) Bulk { return Bulk{s, "workflows", action} }

// JobFilter selects jobs. Zero fields select all.
type JobFilter struct {
	// Destination is the origin of a job's URL, and MadeBy the ID of the recurring job that it is an occurrence of.
	Status, Destination, MadeBy, Tenant string
	Attributes                          map[string]string
}

// BulkJobs describes an action on the jobs that match. It sends no request.
func (c *Client) BulkJobs(f JobFilter, action BulkAction) Bulk {
	query := object{
		"status": f.Status, "destination": f.Destination, "madeBy": f.MadeBy, "tenant": f.Tenant, "attribute": f.Attributes,
	}
	return Bulk{Search{client: c, query: query}, "jobs", action}
}

func (b Bulk) target() (string, error) {
	if b.action.name == "" {
		return "", newError(ErrInvalidInput, "a bulk operation needs an action, such as BulkCancel")
	}
	return withQuery(path("bulk", b.subject, b.action.name), b.search.query), b.search.err
}

// BulkCount is how many runs or jobs a bulk operation would act on.
type BulkCount struct {
	Total    int `json:"count"`
	ByStatus map[string]int
	// AsOf is the time of the count, for the option of that name.
	AsOf time.Time
}

// Count counts all that the filter selects, of which SelectIDs in Start may take fewer. It changes nothing.
// If a part of the fleet did not answer, it returns the rest with ErrUnavailable.
func (b Bulk) Count(ctx context.Context) (BulkCount, error) {
	target, err := b.target()
	if err != nil {
		return BulkCount{}, err
	}
	reply, err := get[struct {
		BulkCount
		Unavailable []string
	}](ctx, b.search.client, target)
	if err == nil {
		err = partial(reply.Unavailable)
	}
	return reply.BulkCount, err
}

// Start starts the operation, which continues without this client. An empty filter gives ErrInvalidInput, unless
// SelectAll or SelectIDs is given.
//
// Options: ID, SelectAll, SelectIDs, PerSecond, AsOf.
func (b Bulk) Start(ctx context.Context, opts ...Option) (BulkOperation, error) {
	target, err := b.target()
	if err != nil {
		return BulkOperation{}, err
	}
	o, err := collect("Start", "ID, SelectAll, SelectIDs, PerSecond, AsOf", opts)
	if err != nil {
		return BulkOperation{}, err
	}
	for name, value := range b.action.members {
		setNonzero(o.all(), name, value)
	}
	if b.action.value != nil {
		o.set("value", b.action.value(b.search.client))
	}
	return exchange[BulkOperation](ctx, b.search.client, "POST", target, o.all())
}

// SelectAll confirms that a bulk operation may have an empty filter.
func SelectAll() Option { return member("SelectAll", "all", true) }

// SelectIDs limits a bulk operation to between 1 and 1,000 IDs.
func SelectIDs(ids ...string) Option {
	// A nil slice would be null, which selects by the filter alone.
	return member("SelectIDs", "ids", append([]string{}, ids...))
}

// PerSecond limits the changes of a bulk operation, to at most 10,000 per second (default: 200).
func PerSecond(changes int) Option { return member("PerSecond", "rate", changes) }

// AsOf makes a bulk operation leave out what has started after a time, such as BulkCount.AsOf.
func AsOf(t time.Time) Option { return member("AsOf", "asOf", timeText(t)) }

// BulkOperation is the state of a bulk operation.
type BulkOperation struct {
	// Subject is "workflows" or "jobs", and Selection describes the filter.
	ID, Action, Subject, Selection string
	// Status is as in RunInfo. Problem says what holds the operation up, and Principal who started it.
	Status, Problem, Principal string
	StartedAt, FinishedAt      time.Time
	// Total matched at the start. Skipped needed no change when their turn came, and Failed refused the action.
	Total, Done, Skipped, Failed int
	// Failures holds the first 20 refusals.
	Failures []struct{ ID, Message string }
	// ToVersion and ToBuild are the target of a move.
	ToVersion int
	ToBuild   string
}

// DescribeBulk returns the progress of a bulk operation.
func (c *Client) DescribeBulk(ctx context.Context, id string) (BulkOperation, error) {
	return get[BulkOperation](ctx, c, path("bulk-operations", id))
}

// AwaitBulk waits until a bulk operation has ended in any way, so check its Status and Failed.
func (c *Client) AwaitBulk(ctx context.Context, id string) (BulkOperation, error) {
	for {
		operation, err := get[BulkOperation](ctx, c, path("bulk-operations", id)+"?wait="+longPoll)
		if err != nil || !operation.FinishedAt.IsZero() {
			return operation, err
		}
	}
}

// ListBulk is List for bulk operations, newest first.
func (c *Client) ListBulk(ctx context.Context, visit func(BulkOperation) error) error {
	return visitPages(ctx, c, path("bulk-operations"), object{}, "operations", visit)
}

// ControlBulk applies "cancel", "pause" or "resume" to a bulk operation itself. A cancellation undoes nothing.
func (c *Client) ControlBulk(ctx context.Context, id, action string) (BulkOperation, error) {
	return exchange[BulkOperation](ctx, c, "POST", path("bulk-operations", id, action), object{})
}

// Prune deletes finished runs, and returns their number, also with an error. It needs at least one option, and a run
// stays if either keeps it. OlderThan(0) deletes all finished runs.
//
// Options: OlderThan, KeepNewest.
func (c *Client) Prune(ctx context.Context, opts ...Option) (pruned int, err error) {
	o, err := collect("Prune", "OlderThan, KeepNewest", opts)
	if err != nil {
		return 0, err
	}
	age, hasAge := o.members["olderThan"].(time.Duration)
	if len(o.members) == 0 || age < 0 {
		return 0, newError(ErrInvalidInput, "Prune needs OlderThan or KeepNewest, and neither may be negative")
	}
	if o.set("finished", 1); hasAge {
		o.set("olderThan", durationText(age))
	}
	for {
		batch, err := exchange[struct {
			Pruned      int
			HasMore     bool
			Unavailable []string
		}](ctx, c, "DELETE", withQuery(path("workflows"), o.members), nil)
		if pruned += batch.Pruned; err != nil {
			return pruned, err
		}
		if !batch.HasMore {
			return pruned, partial(batch.Unavailable)
		}
	}
}

// OlderThan makes Prune delete the runs that finished at least so long ago.
func OlderThan(age time.Duration) Option { return member("OlderThan", "olderThan", age) }

// KeepNewest makes Prune delete all but so many finished runs.
func KeepNewest(runs int) Option { return member("KeepNewest", "keep", strconv.Itoa(runs)) }
