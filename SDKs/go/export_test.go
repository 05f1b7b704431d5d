package flotilla

import (
	"testing"
	"time"
)

// HoldNoFailures makes the nodes that a test opens record a failure at once, even if an exit may have caused it.
func HoldNoFailures(t *testing.T) { HoldFailuresFor(t, 0) }

func HoldFailuresFor(t *testing.T, limit time.Duration) {
	before := closeWithin
	closeWithin = limit
	t.Cleanup(func() { closeWithin = before })
}

// ForgetErrorsAfter undoes the registrations of a test, which must not be parallel.
func ForgetErrorsAfter(t *testing.T) {
	before := registered()
	t.Cleanup(func() {
		registry.Lock()
		defer registry.Unlock()
		registry.errors = before[:len(before):len(before)]
	})
}

// WatchEvery sets the supervisor's interval for a test, which must not be parallel.
func WatchEvery(t *testing.T, interval time.Duration) {
	before := blockedAfter
	blockedAfter = interval
	t.Cleanup(func() { blockedAfter = before })
}
