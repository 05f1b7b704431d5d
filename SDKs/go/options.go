package flotilla

import (
	"strings"
	"time"
)

// Option modifies a call. Each call lists the options that it takes, and fails with ErrInvalidInput for others.
type Option interface {
	// apply returns the option's name in Go.
	apply(*options) string
}

// options collects the members of a frame's options or of a request's body.
type options struct {
	members        object
	name           string
	hasName        bool
	traceparent    string
	headers        map[string]string
	isRetryable    func(error) bool
	cancelsWithRun bool
	database       *Database
	signal         func(Caller) object
}

// collect applies the options of a call. allowed lists their names, separated by ", ".
func collect(call, allowed string, given []Option) (options, error) {
	if len(given) == 0 {
		return options{}, nil
	}
	o := new(options)
	for _, option := range given {
		if option == nil {
			continue
		}
		if name := option.apply(o); name != internalOption && !strings.Contains(", "+allowed+",", ", "+name+",") {
			return options{}, newError(ErrInvalidInput, "%s does not take the option %s; it takes %s", call, name, allowed)
		}
	}
	return *o, nil
}

// internalOption names an option that only this package sets.
const internalOption = ""

func (o *options) all() object {
	if o.members == nil {
		o.members = object{}
	}
	return o.members
}

func (o *options) set(name string, value any) { o.all()[name] = value }

// group returns the nested object of that name.
func (o *options) group(name string) object {
	if o.members[name] == nil {
		o.set(name, object{})
	}
	return o.members[name].(object)
}

func (o *options) nameOr(usual string) string {
	if o.hasName {
		return o.name
	}
	return usual
}

// nameAs passes the Named option as a member, for frames whose name is something else.
func (o *options) nameAs(member string) {
	if o.hasName {
		o.set(member, o.name)
	}
}

func (o *options) encode() ([]byte, error) {
	if len(o.members) == 0 {
		return nil, nil
	}
	return encode(o.members, "an option")
}

type optionFunc func(*options) string

func (f optionFunc) apply(o *options) string { return f(o) }

func member(option, name string, value any) Option {
	return optionFunc(func(o *options) string { o.set(name, value); return option })
}

// Named sets the name of a call in the history. Calls are identified by name and occurrence, so a name of its own
// lets a call be added or moved without disturbing open runs.
func Named(name string) Option {
	return optionFunc(func(o *options) string { o.name, o.hasName = name, true; return "Named" })
}

// Key identifies a step by a value instead of its position in a loop. The history shows it as name[key]. A step
// that new code inserts before another of the same name needs one, or it takes that step's record.
func Key(key any) Option { return member("Key", "key", key) }

// AtMostOnce records a step's start, so that it never runs twice. An interrupted attempt gives ErrOutcomeUnknown.
func AtMostOnce() Option { return member("AtMostOnce", "atMostOnce", true) }

// Within limits a wait, which then fails with ErrTimedOut. The deadline survives a failover.
func Within(limit time.Duration) Option { return member("Within", "timeout", durationText(limit)) }

// HeartbeatWithin expires an awakeable that gets no heartbeat for so long.
func HeartbeatWithin(limit time.Duration) Option {
	return member("HeartbeatWithin", "heartbeatTimeout", durationText(limit))
}

// Concurrency limits how many branches of a map run at once.
func Concurrency(n int) Option { return member("Concurrency", "concurrency", n) }

// Tolerate lets so many branches of a map fail before the others are cancelled.
func Tolerate(failures int) Option { return member("Tolerate", "tolerates", failures) }

// Until cancels the other branches of a map once so many have succeeded.
func Until(successes int) Option { return member("Until", "until", successes) }

// ID sets the ID of a child, an update, an object call or a bulk operation. Repeating a request with the same ID has
// no second effect.
func ID(id string) Option { return member("ID", "id", id) }

// Version sets the workflow version that ContinueAsNew continues with.
func Version(version int) Option { return member("Version", "version", version) }

// WithAttributes sets the searchable attributes of a new run.
func WithAttributes(attributes map[string]string) Option {
	return member("WithAttributes", "attributes", attributes)
}

// Traceparent makes a new run part of a W3C trace.
func Traceparent(header string) Option {
	return optionFunc(func(o *options) string { o.traceparent = header; return "Traceparent" })
}

// Sender numbers the signals of one sender from 1, so that duplicates are dropped and the order is kept.
func Sender(name string, number uint64) Option {
	return optionFunc(func(o *options) string {
		o.set("sender", name)
		o.set("number", number)
		return "Sender"
	})
}

// ParentPolicy is an option that says what happens to a child when its parent ends.
type ParentPolicy string

// The policies for a child whose parent ends. The default is TerminateWithParent.
const (
	TerminateWithParent ParentPolicy = "terminate"
	CancelWithParent    ParentPolicy = "cancel"
	OutliveParent       ParentPolicy = "abandon"
)

func (p ParentPolicy) apply(o *options) string { o.set("whenParentEnds", p); return "ParentPolicy" }

// CancelWithCaller cancels the child if RunChild is cancelled, as by a Timeout or Future.Cancel. That call then lasts
// until the child has cleaned up. The default ParentPolicy becomes CancelWithParent. StartChild refuses this option.
func CancelWithCaller() Option { return cancelWithCaller{} }

type cancelWithCaller struct{}

func (cancelWithCaller) apply(o *options) string {
	o.set("cancelsWithCaller", true)
	return "CancelWithCaller"
}

// NoWait makes Child.Cancel return as soon as the request is durable.
func NoWait() Option { return member("NoWait", "wait", false) }

// Attempts retries a step with the default backoff, up to n attempts in all.
func Attempts(n int) Option {
	return optionFunc(func(o *options) string { o.group("retry")["attempts"] = n; return "Attempts" })
}

// Retry is an option that sets the retry policy of a step or a task. Attempts are counted across failovers.
type Retry struct {
	// Attempts includes the first one. Zero means no limit.
	Attempts int
	// Delay is the first backoff (default: 100 ms). Each later one is Factor times longer (default: 2), up to MaxDelay
	// (default: one minute).
	Delay, MaxDelay time.Duration
	Factor          float64
	// Jitter is the largest fraction by which a backoff is shortened (default: 0.2). A negative value means none.
	Jitter float64
	// AttemptTimeout limits one attempt, HeartbeatTimeout the time between its heartbeats, and TotalTimeout all
	// attempts together. Each cancels the attempt's context.
	AttemptTimeout, HeartbeatTimeout, TotalTimeout time.Duration
	// CancelWithRun cancels the attempt's context when the run is cancelled.
	CancelWithRun bool
	// If reports whether an error of a step is retryable. Nil retries all errors but those marked with Permanent.
	// It is also asked after a panic or runtime.Goexit, and gets the panic's value if that is an error. If it panics
	// itself, that is logged, and the step fails with its own error and is not retried.
	// During a shutdown, it is asked only for an AtMostOnce step. An attempt that times out is retried whatever it says.
	If func(error) bool
}

func (r Retry) apply(o *options) string {
	policy := o.group("retry")
	if policy["attempts"] == nil {
		policy["attempts"] = nil
	}
	for name, value := range (object{
		"attempts": r.Attempts, "delay": r.Delay, "maxDelay": r.MaxDelay, "factor": r.Factor, "jitter": r.Jitter,
		"attemptTimeout": r.AttemptTimeout, "heartbeatTimeout": r.HeartbeatTimeout, "totalTimeout": r.TotalTimeout,
		"cancelWithRun": r.CancelWithRun,
	}) {
		setNonzero(policy, name, value)
	}
	if r.Jitter < 0 {
		policy["jitter"] = 0
	}
	o.isRetryable, o.cancelsWithRun = r.If, r.CancelWithRun
	return "Retry"
}

// StartOptions is an option that says when and for how long a new run executes.
type StartOptions struct {
	// Queue is the workflow queue that admits the run, and Key its key for per-key limits and debouncing.
	Queue, Key string
	// Priority orders the runs of a queue.
	Priority float64
	// Delay postpones the run. Debounce does too, and a later start with the same key replaces it meanwhile.
	Delay, Debounce time.Duration
	// Timeout cancels the run, which is terminated after a further GracePeriod.
	Timeout, GracePeriod time.Duration
	// ReuseID says whether a finished run's ID may start a new run: "never" (default), "ifUnsuccessful" or "always".
	ReuseID string
}

func (s StartOptions) apply(o *options) string {
	group := o.group("options")
	for name, value := range (object{
		"queue": s.Queue, "key": s.Key, "priority": s.Priority, "delay": s.Delay, "debounce": s.Debounce,
		"timeout": s.Timeout, "gracePeriod": s.GracePeriod, "reuseId": s.ReuseID,
	}) {
		setNonzero(group, name, value)
	}
	return "StartOptions"
}

// DebounceMax limits how long later debounced starts can postpone the work, counted from the first of them. It
// requires StartOptions.Debounce, and must be at least as long. Zero means no limit.
func DebounceMax(limit time.Duration) Option {
	// A new field of StartOptions would break unkeyed literals.
	return optionFunc(func(o *options) string {
		setNonzero(o.group("options"), "debounceMax", limit)
		return "DebounceMax"
	})
}

// WithPriority makes Requeue change the run's priority.
func WithPriority(priority int) Option { return member("WithPriority", "priority", priority) }

// WithDelay makes Requeue change the run's delay, which counts from the change. Zero ends the delay.
func WithDelay(delay time.Duration) Option { return member("WithDelay", "delay", durationText(delay)) }

// TaskOptions is an option that says where and for how long a task runs.
type TaskOptions struct {
	// Queue is the task queue (default: "default").
	Queue string
	// QueueTimeout limits the wait for a worker, RunTimeout one attempt, and HeartbeatTimeout the worker's silence.
	QueueTimeout, RunTimeout, HeartbeatTimeout time.Duration
	// Labels and Resources are what the worker must have.
	Labels    map[string]string
	Resources map[string]int
	// Priority orders the tasks of a queue, and tenants share the queue fairly.
	Priority int
	Tenant   string
}

func (t TaskOptions) apply(o *options) string {
	for name, value := range (object{
		"queue": t.Queue, "labels": t.Labels, "resources": t.Resources, "priority": t.Priority, "tenant": t.Tenant,
	}) {
		setNonzero(o.all(), name, value)
	}
	for name, value := range (object{"queue": t.QueueTimeout, "run": t.RunTimeout, "heartbeat": t.HeartbeatTimeout}) {
		setNonzero(o.group("timeouts"), name, value)
	}
	return "TaskOptions"
}
