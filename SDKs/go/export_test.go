package flotilla

import "testing"

// HoldNoFailures makes the nodes that a test opens record a failure at once, even if an exit may have caused it.
func HoldNoFailures(t *testing.T) {
	before := closeWithin
	closeWithin = 0
	t.Cleanup(func() { closeWithin = before })
}
