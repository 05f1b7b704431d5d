package flotilla

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"time"

	"flotilla.example/flotilla/internal/wire"
)

// closeWithin is how long a program may take from a signal to Close. A web server first drains its requests, usually
// for up to this long. Tests lower it.
var closeWithin = 30 * time.Second

// doubtfulWithin is the same for an error with doubtfulText. That more often comes from a step's own timeout or from
// another server, whose failures must not wait as long.
const doubtfulWithin = 5 * time.Second

var doubtfulText = anyOf(`signal: killed`, `context canceled`)

// signalText matches an *exec.ExitError for SIGHUP, SIGINT or SIGTERM. A shell exits with 128 plus the signal.
// Since Go 1.26, signal.NotifyContext cancels with the last of these texts.
var signalText = anyOf(`signal: (hangup|interrupt|terminated)`, `exit status (129|130|143)\b`,
	`hangup signal received`, `interrupt signal received`, `terminated signal received`)

// patterns each begin with a literal, which regexp finds by substring search. One alternation would take seconds for a
// message that quotes a large output.
type patterns []*regexp.Regexp

func anyOf(expressions ...string) (p patterns) {
	for _, expression := range expressions {
		p = append(p, regexp.MustCompile(expression))
	}
	return p
}

func (p patterns) match(text string) bool {
	for _, pattern := range p {
		if pattern.MatchString(text) {
			return true
		}
	}
	return false
}

// signalWithin is how much earlier a subprocess may act on a signal to its group than this process does.
const signalWithin = 100 * time.Millisecond

// isFromSignal reports whether a subprocess has died of a signal that its whole process group may have got, as at
// Ctrl-C. It goes by the text, which also survives formatting with %v.
func isFromSignal(err error) bool {
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		err = exit
	}
	return signalText.match(fmt.Sprint(err))
}

// holdFor returns how long a failure waits for the program to begin its exit.
func (w *work) holdFor(err error) time.Duration {
	s, isLive := w.session, !isClosed(w.execution.runCancelled)
	switch {
	case s.closeWithin == 0:
		return 0
	// A context of the program's may end a step, as that of signal.NotifyContext does just before Close.
	case isFromSignal(err), isLive && errors.Is(err, context.Canceled):
		return s.closeWithin
	case isLive && doubtfulText.match(fmt.Sprint(err)):
		return doubtfulWithin
	case s.config.Stopping != nil || s.isServing.Load():
		return signalWithin
	}
	return 0
}

// holdForExit holds back a failure that the program's exit may have caused. It reports whether STOP was sent, and the
// error itself points to the exit.
func (w *work) holdForExit(err error, isPermanent bool) bool {
	s, limit := w.session, w.holdFor(err)
	if limit == 0 || isPermanent && limit == signalWithin {
		return false
	}
	// This stops the attempt's timeouts, which would record a failure too.
	w.write(wire.Frame{Kind: wire.Queued})
	if w.awaitStop(limit, s.config.Stopping); isClosed(s.config.Stopping) {
		w.holdUntilStop()
	}
	return limit > signalWithin && isClosed(s.stopSent)
}

// holdUntilStop holds a failure during a drain, which may itself be waiting for the run. Direct waits end at once.
// Others cannot be recognized, such as one for the run's parent, so the node stops by itself in the end.
func (w *work) holdUntilStop() {
	s := w.session
	if w.ctx.Err() != nil || isClosed(s.stopSent) {
		return
	}
	s.held.Store(w, " "+runPath(w.execution.identity().WorkflowID)+"/")
	defer s.held.Delete(w)
	s.waits.Range(func(call, request any) bool {
		s.endIfHeld(call.(uint32), request.(string))
		return true
	})
	if w.awaitStop(s.closeWithin, nil); w.ctx.Err() == nil && !isClosed(s.stopSent) {
		w.log(LevelWarning, "closing, because a failed step has waited "+s.closeWithin.String()+" for Close")
		s.sendStop()
	}
}

// endIfHeld refuses a request that waits for a held run.
func (s *session) endIfHeld(call uint32, request string) {
	s.held.Range(func(_, path any) bool {
		if !strings.Contains(request, path.(string)) {
			return true
		}
		reason := errorReport{Code: ErrStopped, Message: "the program is stopping; the run continues later"}
		s.dispatch(wire.Frame{Kind: wire.Refusal, Call: call, Payload: reason.bytes()})
		s.conn.Send(wire.Frame{Kind: wire.Withdraw, Call: call})
		return false
	})
}

func (s *session) sendStop() {
	s.stop.Do(func() {
		s.conn.Send(wire.Frame{Kind: wire.Stop})
		close(s.stopSent)
	})
}

func (w *work) awaitStop(limit time.Duration, earlier <-chan struct{}) {
	ctx, cancel := context.WithTimeout(w.ctx, limit)
	defer cancel()
	select {
	case <-w.session.stopSent:
	case <-earlier:
	case <-ctx.Done():
	}
}

func isClosed(channel <-chan struct{}) bool {
	select {
	case <-channel:
		return true
	default:
		return false
	}
}
