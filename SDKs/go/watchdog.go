package flotilla

import (
	"fmt"
	"runtime"
	"strings"
	"time"

	"flotilla.example/flotilla/internal/wire"
)

// blockedAfter is how long workflow code may hold the baton before it is reported.
var blockedAfter = 3 * time.Second

// firstSample is the number of looks before the stacks are read. That stops the world, so the number then doubles.
const firstSample = 5

// watch is what the supervisor has seen since the baton last moved.
type watch struct {
	passes           uint64
	hasWarned        bool
	looks, sampledAt int
	place            string
}

// reportIfBlocked warns once if the baton has not moved since the last call. It pauses a run that stays at a lock.
//
// A mutex has no known owner. So the pause is limited to runs with handlers, and waits for their steps, which may hold it.
func (e *execution) reportIfBlocked(stacks *goroutineStacks) {
	e.mutex.Lock()
	isHeld, passes := e.isHeld, e.passes.Load()
	e.mutex.Unlock()
	w := &e.watch
	if !isHeld || passes != w.passes {
		*w = watch{passes: passes}
		return
	}
	if !w.hasWarned {
		w.hasWarned = true
		e.log(LevelWarning, "workflow code is blocked; it may wait only in workflow calls, "+
			"so move channels, locks and I/O into a step")
	}
	if !e.hasHandled.Load() || !e.owesIdle.Load() || e.hasAttempts() {
		return
	}
	if w.looks++; w.looks < firstSample || w.looks < 2*w.sampledAt {
		return
	}
	before := w.place
	w.sampledAt, w.place = w.looks, stacks.findLockWait(e)
	if before == "" || before != w.place || e.passes.Load() != passes || !e.owesIdle.Swap(false) {
		return
	}
	reason := "workflow code is stuck on a lock, which a waiting handler or branch cannot release; " +
		"use flotilla.Condition instead of the lock at " + w.place
	e.session.conn.Queue(wire.Frame{Kind: wire.Mismatch, Execution: e.number, Payload: []byte(cut(reason, messageSizeMax))})
	e.session.conn.Queue(wire.Frame{Kind: wire.Idle, Execution: e.number})
	// An exchange may deliver log lines, which only the supervisor takes.
	go e.session.conn.FlushSoon()
}

func (e *execution) hasAttempts() bool {
	e.session.mutex.Lock()
	defer e.session.mutex.Unlock()
	for _, w := range e.session.works {
		if w.execution == e {
			return true
		}
	}
	return false
}

// goroutineStacks is read at its first use.
type goroutineStacks []string

// findLockWait returns the callers of the lock that a branch of e waits for. They are empty if it has no other branch.
func (g *goroutineStacks) findLockWait(e *execution) string {
	for size := 2048 * runtime.NumGoroutine(); *g == nil; size *= 2 {
		buffer := make([]byte, size)
		if n := runtime.Stack(buffer, true); n < size {
			*g = strings.Split(string(buffer[:n]), "\n\n")
		}
	}
	var callers []string
	branches, argument := 0, fmt.Sprintf(", %p)", e)
	for _, stack := range *g {
		inner, outer, _ := strings.Cut(stack, ".(*branch).run(")
		if arguments, _, _ := strings.Cut(outer, "\n"); !strings.HasSuffix(arguments, argument) {
			continue
		}
		branches++
		if !strings.Contains(inner, "sync.(*Mutex).Lock(") && !strings.Contains(inner, "sync.(*RWMutex).") {
			continue
		}
		lines := strings.Split(inner[strings.LastIndex(inner, "sync.(*"):], "\n")
		for i := 3; i < len(lines) && len(callers) < 4; i += 2 {
			place, _, _ := strings.Cut(lines[i], " +0x")
			callers = append(callers, place[strings.LastIndex(place, "/")+1:])
		}
	}
	if branches < 2 {
		return ""
	}
	return strings.Join(callers, ", from ")
}
