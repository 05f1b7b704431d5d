package flotilla

import (
	"context"
	"encoding/json"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"flotilla.example/flotilla/internal/link"
	"flotilla.example/flotilla/internal/wire"
)

const (
	// logBacklog is how many of the library's records may wait for a slow logger. Further ones are dropped.
	logBacklog = 4096
)

// session is one handle of the library, in any role. It routes frames to requests, executions and work.
type session struct {
	config  Config
	catalog *catalog
	conn    *link.Conn

	logs chan wire.Frame
	// ready is closed by the first READY, and done after the end. err is valid after that.
	ready, done chan struct{}
	err         error
	// ending takes the reason to end, which is empty after an orderly stop.
	ending chan []byte
	stop   sync.Once
	// stopSent is closed after STOP.
	stopSent chan struct{}
	// isServing says that a signal leads to Close.
	isServing atomic.Bool
	// closeWithin is zero in a simulation, which no exit can harm.
	closeWithin time.Duration
	// held has the path of the run of each work in holdUntilStop. waits has the name of each long poll, by call.
	held, waits sync.Map
	// running counts executions and work.
	running sync.WaitGroup
	// failedRuns holds the Failure of each failed history that a replayer was given, by run ID.
	failedRuns sync.Map
	// warnings holds the keys of warnOnce.
	warnings sync.Map

	mutex      sync.Mutex
	info       *NodeInfo
	executions map[uint64]*execution
	works      map[uint32]*work
	requests   map[uint32]chan wire.Frame
	lastCall   uint32
}

func openSession(ctx context.Context, config Config, hello object, definitions []Definition) (*session, error) {
	catalog, err := newCatalog(definitions)
	if err != nil {
		return nil, err
	}
	config.Interceptors = append([]Interceptor(nil), config.Interceptors...)
	for _, interceptor := range config.Interceptors {
		if interceptor == nil {
			return nil, newError(ErrInvalidConfiguration, "an interceptor is nil")
		}
	}
	// Only a node has a setting for this.
	if config.StrictReplay && hello["role"] != "node" {
		for _, workflow := range catalog.lists["workflows"] {
			workflow["strict"] = true
		}
	}
	catalog.describe(hello)
	hello["protocol"], hello["logLevel"], hello["verbatim"] = wire.Protocol, config.LogLevel.String(), true
	setNonzero(hello, "evictAfter", config.EvictAfter)
	setNonzero(hello, "stallTimeout", config.StallTimeout)
	setNonzero(hello, "exclusive", config.Exclusive)
	setNonzero(hello, "replayAlways", config.ReplayAlways)
	s := &session{
		config: config, catalog: catalog, logs: make(chan wire.Frame, logBacklog), stopSent: make(chan struct{}),
		ready: make(chan struct{}), done: make(chan struct{}), ending: make(chan []byte, 1),
		executions: map[uint64]*execution{}, works: map[uint32]*work{}, requests: map[uint32]chan wire.Frame{},
	}
	if hello["role"] != "simulation" {
		s.closeWithin = closeWithin
	}
	catalog.session = s
	options, err := encode(hello, "the configuration")
	if err != nil {
		return nil, err
	}
	for _, declared := range catalog.types {
		s.warnOfType(declared.Type, declared.kind, declared.name)
	}
	s.warnOfRegistered()
	if s.conn, err = link.Open(config.Subprocess, s.dispatch); err != nil {
		return nil, &Error{Code: ErrInvalidConfiguration, Message: err.Error(), cause: err}
	}
	go s.supervise()
	s.conn.Send(wire.Frame{Kind: wire.Hello, Options: options})
	select {
	case <-s.ready:
		return s, nil
	case <-s.done:
		return nil, s.stopped()
	case <-ctx.Done():
		s.abort()
		return nil, ctx.Err()
	}
}

// dispatch handles one frame of the library. It neither blocks nor runs user code.
func (s *session) dispatch(f wire.Frame) {
	switch f.Kind {
	case wire.Ready:
		info := new(NodeInfo)
		_ = json.Unmarshal(f.Options, info) // Some roles have nothing to say.
		s.mutex.Lock()
		if s.info == nil {
			close(s.ready)
		}
		s.info = info
		s.mutex.Unlock()
	case wire.Log:
		select {
		case s.logs <- f:
		default:
		}
	case wire.Closed:
		s.end(f.Payload)
	case wire.Response, wire.Refusal:
		s.mutex.Lock()
		answer := s.requests[f.Call]
		delete(s.requests, f.Call)
		s.mutex.Unlock()
		if answer != nil {
			answer <- f
		}
	case wire.Invoke, wire.Instance:
		s.serve(f)
	case wire.Abort:
		s.abortWork(f)
	default:
		s.dispatchToExecution(f)
	}
}

func (s *session) dispatchToExecution(f wire.Frame) {
	s.mutex.Lock()
	e := s.executions[f.Execution]
	switch f.Kind {
	case wire.Begin:
		e = newExecution(s, f)
		s.executions[f.Execution] = e
	case wire.Over:
		delete(s.executions, f.Execution)
	}
	s.mutex.Unlock()
	if e != nil {
		e.deliver(f)
	} else if f.Kind == wire.Attempt || f.Kind == wire.Query {
		s.refuseWork(f)
	}
}

// request sends a frame that the library answers with RESPONSE or REFUSAL.
func (s *session) request(ctx context.Context, f wire.Frame) (wire.Frame, error) {
	if err := checkFrame(&f, ErrInputTooLarge); err != nil {
		return f, err
	}
	if err := ctx.Err(); err != nil {
		return f, err
	}
	answer := make(chan wire.Frame, 1)
	s.mutex.Lock()
	if s.requests == nil {
		s.mutex.Unlock()
		return f, s.stopped()
	}
	for s.lastCall++; s.lastCall == 0 || s.requests[s.lastCall] != nil; s.lastCall++ {
	}
	f.Call = s.lastCall
	s.requests[f.Call] = answer
	s.mutex.Unlock()
	s.conn.Send(f)
	// A step keeps waiting, because it might record the error.
	if s.config.Stopping != nil && strings.HasSuffix(f.Name, "wait="+longPoll) && ctx.Value(workKey{}) == nil {
		s.waits.Store(f.Call, f.Name)
		defer s.waits.Delete(f.Call)
		s.endIfHeld(f.Call, f.Name)
	}
	select {
	case reply, ok := <-answer:
		if !ok {
			return f, s.stopped()
		}
		if reply.Kind == wire.Refusal {
			return reply, s.warnOfForeign(parseError(reply.Payload))
		}
		return reply, nil
	case <-ctx.Done():
		if f.Kind == wire.Request {
			s.conn.Send(wire.Frame{Kind: wire.Withdraw, Call: f.Call})
		}
		return f, ctx.Err()
	}
}

// stopped returns the error for calls after the end.
func (s *session) stopped() error {
	if s.err != nil {
		return s.err
	}
	return newError(ErrStopped, "the node or client has been closed")
}

func (s *session) end(reason []byte) {
	select {
	case s.ending <- reason:
	default:
	}
}

func (s *session) abort() {
	s.end(nil)
	<-s.done
}

// supervise writes the library's log, looks for blocked workflow code, and cleans up at the end.
func (s *session) supervise() {
	ticker := time.NewTicker(blockedAfter)
	defer ticker.Stop()
	for {
		select {
		case f := <-s.logs:
			s.logFrame(f)
		case <-ticker.C:
			var stacks goroutineStacks
			for _, e := range s.openExecutions() {
				e.reportIfBlocked(&stacks)
			}
		case err := <-s.conn.Lost():
			// If CLOSED came first, its reason counts.
			s.end(errorReport{Code: ErrStopped, Message: err.Error()}.bytes())
		case reason := <-s.ending:
			s.finish(reason)
			return
		}
	}
}

func (s *session) logFrame(f wire.Frame) {
	record := LogRecord{Level: parseLevel(f.Name), Message: string(f.Payload)}
	_ = json.Unmarshal(f.Options, &record.Fields) // The message is of use without them.
	s.writeLog(record)
}

func (s *session) openExecutions() []*execution {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	open := make([]*execution, 0, len(s.executions))
	for _, e := range s.executions {
		open = append(open, e)
	}
	return open
}

func (s *session) finish(reason []byte) {
	defer close(s.done)
	s.conn.Close()
	if len(reason) > 0 {
		s.err = parseError(reason)
	}
	for _, e := range s.openExecutions() {
		e.deliver(wire.Frame{Kind: wire.Over})
	}
	s.mutex.Lock()
	for _, answer := range s.requests {
		close(answer)
	}
	for _, w := range s.works {
		w.cancel()
	}
	s.requests, s.executions = nil, nil
	s.mutex.Unlock()
	for len(s.logs) > 0 {
		s.logFrame(<-s.logs)
	}

	idle := make(chan struct{})
	go func() { s.running.Wait(); close(idle) }()
	timer := time.NewTimer(abandonAfter)
	defer timer.Stop()
	select {
	case <-idle:
	case <-timer.C:
		s.log(LevelWarning, "closed while a step, a service or a workflow function was still running")
	}
}
