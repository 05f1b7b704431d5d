package flotilla

import (
	"fmt"
	"runtime"
	"time"

	"flotilla.example/flotilla/internal/wire"
)

// A deferred step must run even if it is the first call to get the run's cancellation. A Go stack does not show which
// calls are deferred. So a probe replays the function in memory up to the branch's previous wait, and unwinds it there
// as an eviction does. The functions that make calls while it unwinds are the deferred ones. Other code may call them too,
// so a second probe unwinds at the step itself. It lacks the deferred function that is running.

// cleanupPatch is missing from histories in which a deferred step got the cancellation.
const cleanupPatch = "flotilla.cleanup-after-cancellation"

const transcriptSizeMax = 4 << 20

// probeTimeMax ends a probe that waits for a lock which the real execution holds.
const probeTimeMax = 3 * time.Second

// cleanup holds what an execution needs to recognize deferred steps.
type cleanup struct {
	// transcript holds the frames of all turns, until they are too many.
	transcript []byte
	isTooLong  bool
	// resumes counts how often a branch has got the baton.
	resumes int
	// verdicts says for each stack whether it is that of a deferred call. A probe only reads its copy.
	verdicts map[string]bool
	// sites holds the program counters from which deferred functions are called.
	sites map[uintptr]bool
}

// probe is the state of an execution that only looks for deferred calls.
type probe struct {
	// end is the resume at which the execution unwinds, and branch the one that is resumed then.
	end    int
	branch *branch
	found  map[deferredCall]int
	done   chan struct{}
}

// deferredCall is the first call of a deferred function. Its step is empty for other kinds of calls.
type deferredCall struct{ function, step string }

func (c *cleanup) record(f *wire.Frame) {
	if c.isTooLong = c.isTooLong || len(c.transcript)+f.Size() > transcriptSizeMax; c.isTooLong {
		c.transcript = nil
		return
	}
	c.transcript = f.Append(c.transcript)
}

// noteResume is called when b gets the baton.
func (e *execution) noteResume(b *branch) {
	e.cleanup.resumes++
	b.lastResume = e.cleanup.resumes
	if p := e.probe; p != nil && p.end == b.lastResume {
		p.branch = b
		e.isOver.Store(true)
	}
}

// noteWait is called when b has waited for a call. Calls that no cancellation reaches do not count, because a deferred
// function may make them before its step.
func (b *branch) noteWait(kind wire.Kind) {
	switch kind {
	case wire.Now, wire.Random, wire.UUID, wire.IsCancelled, wire.Patched, wire.Shield,
		wire.Checkpoint, wire.Latest, wire.Emit, wire.SetAttributes, wire.Attributes, wire.Reply, wire.Reject:
	default:
		b.lastWait = b.lastResume
	}
}

// performStep makes the call of a step, and repeats it if it is deferred and has got the run's cancellation.
func (w *Context) performStep(name string, o *options, s step) ([]byte, error) {
	b, err := w.callerOf(name)
	if err != nil {
		return nil, err
	}
	e, hadHeard, lastWait := w.execution, b.hasHeard, b.lastWait
	perform := func() ([]byte, error) {
		return w.perform(wire.Frame{Kind: wire.Step, Name: name}, o, func(c *call) { e.addStep(c.number, s) })
	}
	payload, err := perform()
	own, isOwn := err.(*Error)
	wasSkipped := isOwn && own.Code == ErrCancelled && !own.HasAlreadyRun && b.hasHeard && !hadHeard
	if !wasSkipped || o.cancelsWithRun || !e.isDeferred(name, lastWait) {
		return payload, err
	}
	if isPatched, _ := Patched(w, cleanupPatch); !isPatched {
		return payload, err
	}
	// The branch's own code has not seen the cancellation, so its next call gets it.
	defer func() { b.hasHeard = false }()
	return perform()
}

// noteCall is called at each workflow call.
func (e *execution) noteCall(step string) {
	p := e.probe
	if p == nil || p.branch != e.current {
		return
	}
	frames := stack()
	for i := 1; i < len(frames); i++ {
		if frames[i].Function == "runtime.Goexit" {
			p.found[deferredCall{frames[i-1].Function, step}]++
			return
		}
	}
}

// isDeferred reports whether the calling branch is in a deferred function. It had last waited until the given resume.
func (e *execution) isDeferred(step string, resume int) bool {
	c, frames := &e.cleanup, stack()
	key := step
	for _, frame := range frames {
		key += fmt.Sprint(" ", frame.PC)
	}
	if verdict, ok := c.verdicts[key]; ok || e.probe != nil {
		return verdict
	}
	if c.verdicts == nil {
		c.verdicts, c.sites = map[string]bool{}, map[uintptr]bool{}
	}
	if !c.hasSite(frames) {
		e.findSites(step, frames, resume)
	}
	c.verdicts[key] = c.hasSite(frames)
	return c.verdicts[key]
}

// findSites notes the frames that call a function which was deferred at the given resume, and no longer is.
func (e *execution) findSites(step string, frames []runtime.Frame, resume int) {
	before := e.findDeferredCalls(step, resume)
	var now map[deferredCall]int
	for i := 1; i < len(frames); i++ {
		for _, call := range []deferredCall{{frames[i-1].Function, step}, {frames[i-1].Function, ""}} {
			if before[call] > 0 && now == nil {
				if now = e.findDeferredCalls(step, e.current.lastResume); now == nil {
					return
				}
			}
			if before[call] > now[call] {
				e.cleanup.sites[frames[i].PC] = true
			}
		}
	}
}

func (c *cleanup) hasSite(frames []runtime.Frame) bool {
	for _, frame := range frames {
		if c.sites[frame.PC] {
			return true
		}
	}
	return false
}

// findDeferredCalls counts the calls that are deferred at a resume. It returns nil if it cannot.
func (e *execution) findDeferredCalls(step string, resume int) map[deferredCall]int {
	if !e.cleanup.isTooLong {
		p := newExecution(e.session, e.begin)
		p.probe, p.isHeld = &probe{end: resume, found: map[deferredCall]int{}, done: make(chan struct{})}, true
		p.cleanup.isTooLong, p.cleanup.verdicts = true, map[string]bool{}
		for key, verdict := range e.cleanup.verdicts {
			p.cleanup.verdicts[key] = verdict
		}
		// The transcript consists of whole frames.
		_ = new(wire.Reader).Feed(e.cleanup.transcript, func(f wire.Frame) { p.events = append(p.events, f) })
		p.pass()
		limit := time.NewTimer(probeTimeMax)
		defer limit.Stop()
		select {
		case <-p.probe.done:
			return p.probe.found
		case <-limit.C:
			p.isOver.Store(true)
		}
	}
	e.context.Log(LevelWarning, "a step was skipped because the run is cancelled, and the SDK cannot tell whether the "+
		"step is deferred; put it into a Shield if it is", "step", step)
	return nil
}

// takeRecordedTurn starts a probe's next turn. A function that is not deterministic may use up the transcript.
func (e *execution) takeRecordedTurn() {
	e.mutex.Lock()
	defer e.mutex.Unlock()
	for len(e.events) > 0 {
		f := e.events[0]
		e.events = e.events[1:]
		if e.apply(f); f.Kind == wire.Turn {
			// Nothing is sent at the end of the turn, and nothing is logged.
			e.isInTurn, e.out = false, nil
			e.isReplaying.Store(true)
			return
		}
	}
	e.isOver.Store(true)
}

func stack() (frames []runtime.Frame) {
	counters := make([]uintptr, 256)
	rest := runtime.CallersFrames(counters[:runtime.Callers(2, counters)])
	for hasMore := true; hasMore; {
		var frame runtime.Frame
		frame, hasMore = rest.Next()
		frames = append(frames, frame)
	}
	return frames
}
