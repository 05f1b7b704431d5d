package flotilla_test

import (
	"context"
	"testing"

	. "flotilla.example/flotilla"
)

func TestOnlyADeferredWaitLeavesTheCancellationToTheNextCall(t *testing.T) {
	block := func(w *Context) error { return Condition(w, "never", func() bool { return false }) }
	blocked := NewWorkflow("blocked", 1, func(w *Context, _ None) (None, error) { return none, block(w) })
	for name, wait := range map[string]func(*Context, *Child[None]) error{
		"child":    func(w *Context, child *Child[None]) error { return child.Cancel(w) },
		"request":  func(w *Context, child *Child[None]) error { return child.Cancel(w, NoWait()) },
		"handlers": func(w *Context, _ *Child[None]) error { return WaitForHandlers(w) },
	} {
		check := func(t *testing.T, isDeferred, replaysAlways bool, want string) {
			effects, began := new(journal), make(chan None, 1)
			work := func(w *Context, child *Child[None]) error {
				defer func() {
					if wait(w, child) == nil && wait(w, child) == nil {
						_ = effects.do(w, "release")
					}
				}()
				err := Do(w, "last", func(ctx context.Context) error {
					began <- none
					<-CurrentAttempt(ctx).RunCancelled()
					return nil
				})
				if !isDeferred && wait(w, child) != nil {
					_ = effects.do(w, "interrupted")
				}
				return err
			}
			parent := simple(func(w *Context) (None, error) {
				_ = word.Handle(w, func(w *Context, _ string) error { return block(w) })
				child, err := blocked.StartChild(w, none)
				if err == nil && work(w, child) == nil {
					err = effects.do(w, "after")
				}
				return none, err
			})
			node := openNode(t, Config{ReplayAlways: replaysAlways}, parent, blocked)
			must(t, second(parent.Start(limited(t), node, "run", none, word.With("block"))))
			<-began
			must(t, node.Cancel(limited(t), "run", ""))
			settled(t, node)
			equal(t, effects.String(), want)
		}
		t.Run(name, func(t *testing.T) { check(t, true, false, "release") })
		t.Run(name+" replayed", func(t *testing.T) { check(t, true, true, "release") })
		if name != "request" {
			t.Run(name+" not deferred", func(t *testing.T) { check(t, false, false, "interrupted release after") })
		}
	}
}
