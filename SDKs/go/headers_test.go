package flotilla_test

import (
	"context"
	"fmt"
	"testing"

	. "flotilla.example/flotilla"
	"flotilla.example/flotilla/flotillatest"
)

func header(name, value string) Option { return WithHeaders(map[string]string{name: value}) }

func TestHeadersReachChildrenHandlersAndStepsButNoOtherRun(t *testing.T) {
	child := NewWorkflow("child", 1, func(w *Context, _ None) (string, error) {
		seen := ""
		_ = word.Handle(w, func(w *Context, _ string) (err error) {
			seen, err = Step(w, "look", func(ctx context.Context) (string, error) {
				return fmt.Sprint(w.Headers(), CurrentAttempt(ctx).Headers()), nil
			})
			return err
		})
		err := Condition(w, "seen", func() bool { return seen != "" })
		return fmt.Sprint(w.Headers(), " ", seen), err
	})
	parent := simple(func(w *Context) (string, error) {
		w.Headers()["a"] = "changed"
		started, _ := child.StartChild(w, none, header("b", "child"))
		_ = word.SendFromWith(w, started.ID, "", header("b", "signal"))
		return started.Result(w)
	})
	ctx, sim := limited(t), flotillatest.New(t, flotillatest.Options{Nodes: 1}, parent, child)
	returns(t, "map[a:1 b:child] map[a:1 b:signal] map[a:1 b:signal]")(parent.Run(ctx, sim, "", none, header("a", "1"), header("b", "2")))
	returns(t, "map[b:child] map[b:signal] map[b:signal]")(parent.Run(ctx, sim, "", none, WithHeaders(nil)))
	fails(t, second(parent.Run(ctx, sim, "", none, header("a", "\xff"))), ErrInvalidInput, "UTF-8")
	fails(t, second(parent.Run(ctx, sim, "", none, header("$a", ""))), ErrInvalidInput, "header")
	equal(t, len(CurrentAttempt(ctx).Headers()), 0)
}
