package flotilla

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"
	"time"

	"flotilla.example/flotilla/internal/wire"
)

// A deferred step must run even if it is the first call to get the run's cancellation. A Go stack does not show which
// calls are deferred. So a probe replays the function in memory up to the branch's previous wait, and unwinds it there
// as an eviction does. The functions that make calls while it unwinds are the deferred ones. Other code may call them too,
// so a second probe unwinds at the step itself. It lacks the deferred function that is running. If the previous
// wait was inside that function already, the same is done for the wait before it.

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
	// stack is where the branch was waiting.
	stack []runtime.Frame
	done  chan struct{}
}

// pastWait is the resume that has ended a wait, and the name of its step, if any.
type pastWait struct {
	resume int
	step   string
}

// recentWaits starts with the latest. Each can cost a probe, so a branch keeps only a few.
type recentWaits [8]pastWait

// deferredCall is the first call of a deferred function. Its step is empty for other kinds of calls.
type deferredCall struct {
	function, step string
	line           int
	hasArguments   bool
}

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
	case wire.Now, wire.Random, wire.UUID, wire.IsCancelled, wire.Patched, wire.Shield, wire.FixInput,
		wire.Checkpoint, wire.Latest, wire.Emit, wire.SetAttributes, wire.Attributes, wire.Reply, wire.Reject,
		wire.CloseStream, wire.Transcript:
	default:
		copy(b.waits[1:], b.waits[:])
		b.waits[0] = pastWait{resume: b.lastResume}
	}
}

// performStep makes the call of a step, and repeats it if it is deferred and has got the run's cancellation.
func (w *Context) performStep(name string, o *options, s step) ([]byte, error) {
	b, err := w.callerOf(name)
	if err != nil {
		return nil, err
	}
	b.settleHearing()
	e, hadHeard, waits := w.execution, b.hasHeard, b.waits
	perform := func() ([]byte, error) {
		return w.perform(wire.Frame{Kind: wire.Step, Name: name}, o, func(c *call) { e.addStep(c.number, s) })
	}
	payload, err := perform()
	b.waits[0].step = name
	own, isOwn := err.(*Error)
	wasSkipped := isOwn && own.Code == ErrCancelled && !own.HasAlreadyRun && b.hasHeard && !hadHeard
	if !wasSkipped || o.cancelsWithRun || !e.isDeferred(name, waits) {
		return payload, err
	}
	if isPatched, _ := Patched(w, cleanupPatch); !isPatched {
		return payload, err
	}
	// The branch's own code has not seen the cancellation, so its next call gets it.
	defer func() { b.hasHeard = false }()
	return perform()
}

// noteUnwinding is called when the current branch ends with its execution.
func (e *execution) noteUnwinding() {
	if p := e.probe; p != nil && p.branch == e.current && p.stack == nil {
		p.stack = stack()
	}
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
			name := frames[i-1].Function
			p.found[deferredCall{name, step, frames[i-1].Line, !strings.Contains(string(debug.Stack()), name+"()\n")}]++
			return
		}
	}
}

// isDeferred reports whether the calling branch is in a deferred function.
func (e *execution) isDeferred(step string, waits recentWaits) bool {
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
		e.findSites(step, frames, waits)
	}
	c.verdicts[key] = c.hasSite(frames)
	return c.verdicts[key]
}

// findSites goes back through a branch's waits, until it finds where a deferred function of the stack was called.
func (e *execution) findSites(step string, frames []runtime.Frame, waits recentWaits) {
	var later *probe
	laterStep, laterStack := step, frames
	for _, wait := range waits {
		if wait.resume == 0 {
			return
		}
		earlier := e.probeAt(step, wait.resume)
		if earlier != nil && later == nil && len(earlier.found) > 0 {
			if later = e.probeAt(step, e.current.lastResume); later == nil {
				return
			}
		}
		if earlier == nil {
			return
		}
		if later != nil {
			e.cleanup.noteSite(laterStep, laterStack, earlier, later)
		}
		if e.cleanup.hasSite(frames) || !hasUserCode(frames[firstShared(frames, earlier.stack):]) {
			return
		}
		later, laterStep, laterStack = earlier, wait.step, earlier.stack
	}
}

// noteSite notes the frame that calls a function which was deferred at the earlier wait, and no longer is. Ordinary code
// may call that function too, so this takes its outermost call since that wait.
func (c *cleanup) noteSite(step string, frames []runtime.Frame, earlier, later *probe) {
	site, shared := 0, firstShared(frames, earlier.stack)
	for i := 1; i < len(frames); i++ {
		isOfStep, isOfOther := false, false
		for call := range earlier.found {
			if call.function == frames[i-1].Function && earlier.count(call) > later.count(call) {
				isOfStep = isOfStep || step != "" && call.step == step
				// A condition may skip the first call. Without arguments, the function would make this one if it were still deferred.
				// The closures of one factory share a name, so a call from the same line may be that of another closure.
				followsSkipped := !call.hasArguments && call.line != frames[i-1].Line && !later.defers(call.function)
				isOfOther = isOfOther || call.step == "" || followsSkipped
			}
		}
		// All the functions that a loop has deferred are called from one place.
		if i < shared && (isOfStep || isOfOther) || site == 0 && isOfStep {
			site = i
		}
	}
	if site > 0 {
		c.sites[frames[site].PC] = true
	}
}

// count ignores the line, because a condition may choose another.
func (p *probe) count(wanted deferredCall) (sum int) {
	for call, count := range p.found {
		if call.function == wanted.function && call.step == wanted.step {
			sum += count
		}
	}
	return sum
}

func (p *probe) defers(function string) bool {
	for call := range p.found {
		if call.function == function {
			return true
		}
	}
	return false
}

// firstShared returns the index from which on a stack equals the end of another.
func firstShared(frames, other []runtime.Frame) int {
	i, j := len(frames), len(other)
	for i > 0 && j > 0 && frames[i-1].PC == other[j-1].PC {
		i, j = i-1, j-1
	}
	return i
}

func hasUserCode(frames []runtime.Frame) bool {
	own := typeOf[Context]().PkgPath() + "."
	for _, frame := range frames {
		if !strings.HasPrefix(frame.Function, own) && !strings.HasPrefix(frame.Function, "runtime.") {
			return true
		}
	}
	return false
}

func (c *cleanup) hasSite(frames []runtime.Frame) bool {
	for _, frame := range frames {
		if c.sites[frame.PC] {
			return true
		}
	}
	return false
}

// probeAt finds the calls that are deferred at a resume. It returns nil if it cannot.
func (e *execution) probeAt(step string, resume int) *probe {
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
			return p.probe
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
