package flotilla

import (
	"encoding/json"
	"sort"
	"sync"
	"sync/atomic"

	"flotilla.example/flotilla/internal/wire"
)

// execution is one pass of a workflow function from its start.
//
// Its branches are goroutines, of which only the one with the baton runs. A branch that waits passes the baton on,
// first in, first out. If no branch can run, it ends the turn and puts the baton down. The dispatcher picks it up
// for the next turn, for a query, or to unwind the branches.
type execution struct {
	session *session
	number  uint64
	begin   wire.Frame
	context Context

	parseIdentity sync.Once
	parsed        identity

	// holder is the goroutine that may make workflow calls, or 0.
	holder                      atomic.Uintptr
	isOver, isReplaying, isLong atomic.Bool
	// passes counts the moves of the baton. The supervisor alone uses the field after it.
	passes atomic.Uint64
	watch  watch
	// owesIdle is taken by the goroutine that ends the turn: the baton's holder, or the supervisor.
	owesIdle   atomic.Bool
	hasHandled atomic.Bool

	// The dispatcher shares these fields with the baton's holder.
	mutex        sync.Mutex
	isHeld       bool
	events       []wire.Frame
	hasTurn      bool
	queries      []wire.Frame
	steps        map[uint32]step
	runCancelled chan struct{}

	// The baton guards the rest.
	root, current *branch
	runnable      []*branch
	// atPatch holds the branches that run first in the next turn: the caller of a patch, and those that were runnable.
	atPatch []*branch
	// branches holds those whose goroutines are alive.
	branches     map[*branch]struct{}
	lastBranch   int
	unwinding    []*branch
	isInTurn     bool
	hasRun       bool
	out          []byte
	lastCall     uint32
	calls        map[uint32]*call
	scopes       map[uint32]*scope
	futures      map[*future]struct{}
	lastFuture   int
	panicked     []*future
	conditions   []*condition
	handlers     map[string]func([]byte) ([]byte, error)
	listeners    []*listener
	continuation continuation
	cleanup      cleanup
	// probe is nil, except in a replay that looks for deferred calls.
	probe *probe
	// hasHeard says that a branch has been given the run's cancellation.
	hasHeard bool
	// hasReturned says that the function has ended, and isAbandoned that the error of a handler has cancelled it.
	hasReturned, isAbandoned bool
	// origins holds the call that returned each error.
	origins map[error]uint32
	// decoded counts the values that may have had defaults, by label.
	decoded map[string]int
}

type identity struct {
	Version    int
	WorkflowID string
	RunID      string
	Execution  int
	// Patches says whether each recorded patch is answered at once, and IsUpgraded whether the others are.
	Patches    map[string]bool
	IsUpgraded bool

	StartedAt, ScheduledAt int64
	ParentID, StartedBy    string
	IsDryRun               bool
}

func newExecution(s *session, begin wire.Frame) *execution {
	e := &execution{
		session: s, number: begin.Execution, begin: begin,
		steps: map[uint32]step{}, runCancelled: make(chan struct{}), branches: map[*branch]struct{}{},
		calls: map[uint32]*call{}, scopes: map[uint32]*scope{}, futures: map[*future]struct{}{},
	}
	e.context = Context{execution: e, origin: &e.begin}
	s.running.Add(1)
	return e
}

func (e *execution) identity() *identity {
	e.parseIdentity.Do(func() { _ = json.Unmarshal(e.begin.Options, &e.parsed) })
	return &e.parsed
}

// deliver takes a frame from the dispatcher.
func (e *execution) deliver(f wire.Frame) {
	if f.Kind == wire.Attempt {
		e.attempt(f)
		return
	}
	e.mutex.Lock()
	needsBaton := true
	switch f.Kind {
	case wire.Over:
		e.isOver.Store(true)
	case wire.Query:
		e.queries = append(e.queries, f)
	case wire.Cancelling:
		e.noteRunCancelled()
		needsBaton = false
	default:
		e.events = append(e.events, f)
		needsBaton = f.Kind == wire.Turn
		e.hasTurn = e.hasTurn || needsBaton
	}
	takesBaton := needsBaton && !e.isHeld
	e.isHeld = e.isHeld || takesBaton
	e.mutex.Unlock()
	if takesBaton {
		e.pass()
	}
}

// noteRunCancelled needs the mutex.
func (e *execution) noteRunCancelled() {
	select {
	case <-e.runCancelled:
	default:
		close(e.runCancelled)
	}
}

// pass gives the baton to the next branch, or puts it down. It runs no user code. Unless the caller is the
// dispatcher, it must flush afterwards.
func (e *execution) pass() {
	e.holder.Store(0)
	e.passes.Add(1)
	for {
		switch {
		case e.isOver.Load():
			e.unwindNext()
			return
		case len(e.runnable) > 0:
			b := e.runnable[0]
			e.runnable[0] = nil
			e.runnable = e.runnable[1:]
			b.resume()
			return
		case e.hasRun && len(e.conditions) > 0 && e.atPatch == nil:
			e.hasRun = false
			e.chore(e.evaluateConditions)
		case e.isInTurn:
			idle := wire.Frame{Kind: wire.Idle}
			if e.atPatch != nil && (len(e.atPatch) > 1 || len(e.conditions) > 0) {
				idle.Options = []byte(`{"held":true}`)
			}
			e.write(idle)
			if e.owesIdle.Swap(false) {
				e.session.conn.QueueBytes(e.out)
			}
			if e.out, e.isInTurn = e.out[:0], false; cap(e.out) > 4096 {
				e.out = nil
			}
		case e.probe != nil:
			e.takeRecordedTurn()
		case !e.takeInput():
			return
		}
	}
}

// holdAtPatch ends the turn when b waits, so that adding or removing a patch keeps the order of the branches. A patch
// that is not answered at once lets the others run, as in version 0.2.0.
func (e *execution) holdAtPatch(b *branch, change string) {
	facts := e.identity()
	if isImmediate, isRecorded := facts.Patches[change]; isImmediate || !isRecorded && facts.IsUpgraded {
		b.isScheduled = true
		e.atPatch, e.runnable = append([]*branch{b}, e.runnable...), nil
	}
}

// takeInput starts a query or a turn. If there is none, it puts the baton down and returns false.
func (e *execution) takeInput() bool {
	e.mutex.Lock()
	defer e.mutex.Unlock()
	switch {
	case e.isOver.Load():
	case len(e.queries) > 0:
		// The query stays in the list until its chore runs, so that it is refused if the execution ends first.
		e.chore(e.answerQuery)
	case e.hasTurn:
		for i := range e.events {
			e.cleanup.record(&e.events[i])
			e.apply(e.events[i])
			e.events[i] = wire.Frame{}
		}
		e.events, e.hasTurn = e.events[:0], false
	default:
		e.isHeld = false
	}
	return e.isHeld
}

// apply needs the baton and the mutex.
func (e *execution) apply(f wire.Frame) {
	switch f.Kind {
	case wire.Begin:
		e.scopes[0] = &scope{origin: &e.begin}
		e.spawn(e.scopes[0], false, runRoot)
	case wire.Turn:
		e.isInTurn = true
		e.owesIdle.Store(true)
		if e.atPatch != nil {
			e.runnable, e.atPatch = append(e.atPatch, e.runnable...), nil
		}
		e.isReplaying.Store(f.Flags&wire.Replaying != 0)
		if f.Flags&wire.LongHistory != 0 && !e.isLong.Swap(true) {
			e.hasRun = true // A predicate may read the flag.
		}
	case wire.Value, wire.Failure, wire.Rethrow:
		if c := e.calls[f.Call]; c != nil {
			delete(e.calls, f.Call)
			delete(e.steps, f.Call)
			c.reply, c.isDone = f, true
			c.branch.schedule()
			if c.listener != nil {
				c.listener.noteReply(f)
			}
		}
	case wire.Enter:
		if c := e.calls[f.Scope]; c != nil {
			s := &scope{number: f.Call, parent: c.scope, origin: c.scope.origin, joins: f.Flags&wire.Joins != 0}
			e.scopes[f.Call] = s
			if c.listener != nil {
				e.hasHandled.Store(true)
				c.listener.enter(s, f)
			} else {
				c.enter(s)
			}
		}
	case wire.Abandon:
		if s := e.scopes[f.Call]; s != nil {
			s.isCancelled, e.isAbandoned = true, e.isAbandoned || f.Call == 0
			s.waiter.schedule()
		}
	case wire.Check:
		if f.Flags&wire.Validate != 0 {
			e.checkUpdate(f)
		} else if c, payload := e.calls[f.Call], f.Payload; c != nil {
			e.chore(func() { c.check(payload) })
		}
	}
}

// write adds a frame to the turn.
func (e *execution) write(f wire.Frame) {
	f.Execution = e.number
	e.out = f.Append(e.out)
}

// unwindNext wakes the youngest branch, which exits and passes the baton back here. One branch unwinds at a time, so
// deferred functions do not race. The baton is never put down again.
func (e *execution) unwindNext() {
	if e.unwinding == nil {
		for b := range e.branches {
			e.unwinding = append(e.unwinding, b)
		}
		sort.Slice(e.unwinding, func(i, j int) bool { return e.unwinding[i].number > e.unwinding[j].number })
	}
	if len(e.unwinding) > 0 {
		b := e.unwinding[0]
		e.unwinding = e.unwinding[1:]
		b.resume()
		return
	}
	e.mutex.Lock()
	queries := e.queries
	e.queries, e.steps = nil, nil
	e.mutex.Unlock()
	for _, query := range queries {
		e.session.refuseWork(query)
	}
	if e.probe != nil {
		close(e.probe.done)
	}
	e.session.running.Done()
}
