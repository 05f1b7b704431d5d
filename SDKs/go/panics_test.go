package flotilla

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

func panicAtDepth(depth int) error {
	if depth == 0 {
		panic("deep")
	}
	return panicAtDepth(depth - 1)
}

func TestAThrowFrameHasTheStackOfAPanicOnlyDuringAReplay(t *testing.T) {
	panicked := protect(func(Level, string, ...any) {}, func() error { return panicAtDepth(90) })
	for _, isReplaying := range []bool{true, false} {
		e := new(execution)
		e.isReplaying.Store(isReplaying)
		e.exit(&scope{}, nil, fmt.Errorf("in a branch: %w", panicked))
		var thrown map[string]string
		if err := json.Unmarshal(e.out[strings.Index(string(e.out), `{"type"`):], &thrown); err != nil {
			t.Fatal(err)
		}
		stack, isSent := thrown["stack"]
		if isSent != isReplaying || isSent && (len(stack) > 2000 || !strings.Contains(stack, "panicAtDepth")) {
			t.Errorf("replaying: %v, stack: %q", isReplaying, stack)
		}
	}
}
