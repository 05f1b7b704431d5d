package flotilla_test

import (
	"context"
	"errors"
	"fmt"
	"sort"
	"strings"
	"testing"

	. "flotilla.example/flotilla"
	"flotilla.example/flotilla/flotillatest"
)

type proceed = func(context.Context) error

func wrapping(ctx context.Context, call *Call, next proceed) error {
	if err := next(ctx); err != nil {
		return fmt.Errorf("in %s: %w", call.Kind, err)
	}
	return nil
}

func TestAnInterceptorSeesEveryKindOfCallAndSetsOutgoingHeaders(t *testing.T) {
	log, state := new(journal), NewQuery[None, int]("state")
	hook := func(ctx context.Context, call *Call, next proceed) error {
		log.add(fmt.Sprintf("%s/%s/%s/%s", call.Kind, call.Name, call.WorkflowID, call.Headers["via"]))
		call.Headers["via"] = string(call.Kind)
		return next(ctx)
	}
	sim, run := simulated(t, func(w *Context) ([]string, error) {
		child, _ := listener.StartChild(w, none, ID("kid"))
		_ = state.Handle(w, func(None) (int, error) { return 1, nil })
		_ = word.Handle(w, func(w *Context, text string) error { return word.SendFrom(w, "kid", text) })
		_ = credit.Handle(w, func(w *Context, _ int) (int, error) {
			return Compensating(w, func(w *Context, saga *Saga) (int, error) {
				_ = saga.Undo("undo", func(context.Context) error { return nil })
				return 0, Do(w, "book", func(context.Context) error { return errSoldOut }, Attempts(2))
			})
		})
		return child.Result(w)
	}, listener, flotillatest.Intercept(hook))
	ctx := limited(t)
	fails(t, second(credit.Send(ctx, sim, "run", 1)), errSoldOut, "")
	returns(t, 1)(state.Ask(ctx, sim, "run", none))
	must(t, word.Send(ctx, sim, "run", "end"))
	must(t, second(run.Result(ctx)))
	calls := strings.Fields(log.String())
	sort.Strings(calls)
	equal(t, calls, strings.Fields(`child/listener/kid/start handler/credit/run/update handler/word/run/signal query/state/run/
		signal/word/kid/signal signal/word/run/ start/test/run/ step/book/run/update step/book/run/update
		step/undo/run/update update/credit/run/ workflow/listener/kid/child workflow/test/run/start`))
}

func TestTheFirstInterceptorIsOutermostAndAStepGetsItsContext(t *testing.T) {
	type key struct{}
	adding := func(text string) Interceptor {
		return func(ctx context.Context, call *Call, next proceed) error {
			if call.Kind == CallWorkflow {
				// The final replay fails without this step.
				_, _ = Step(call.Workflow, text, constant(0))
			}
			outer, _ := ctx.Value(key{}).(string)
			return next(context.WithValue(ctx, key{}, outer+text))
		}
	}
	_, run := simulated(t, func(w *Context) (string, error) {
		return Step(w, "look", func(ctx context.Context) (string, error) { return ctx.Value(key{}).(string), nil })
	}, flotillatest.Intercept(adding("a"), adding("b")))
	returns(t, "ab")(run.Result(limited(t)))
}

func TestAnInterceptorCanRefuseButNotSkipRepeatOrSwallow(t *testing.T) {
	hook := func(ctx context.Context, call *Call, next proceed) error {
		switch call.Name {
		case "refuse":
			return errSoldOut
		case "skip":
			return nil
		case "swallow":
			_ = next(ctx)
			return nil
		case "repeat":
			_ = next(ctx)
		case "detach":
			ctx = context.Background()
		case "test":
			call.Headers["tenant"] = "acme"
		case "word":
			delete(call.Headers, "tenant")
		}
		return next(ctx)
	}
	log := new(journal)
	sim, run := simulated(t, func(w *Context) (None, error) {
		try := func(name string) error {
			return Do(w, name, func(context.Context) error { log.add(name); return errors.New("own") })
		}
		fails(t, try("refuse"), errSoldOut, "")
		fails(t, try("skip"), ErrWrongState, "skipped")
		fails(t, try("swallow"), ErrStepFailed, "own")
		fails(t, try("repeat"), ErrWrongState, "twice")
		fails(t, try("detach"), ErrWrongState, "not derived")
		fails(t, word.SendFrom(w, "other", ""), ErrWrongState, "inherited header")
		return none, nil
	}, flotillatest.Intercept(hook))
	must(t, second(run.Result(limited(t))))
	equal(t, log.String(), "swallow repeat")
	fails(t, NewSignal[int]("skip").Send(limited(t), sim, "run", 1), ErrWrongState, "skipped")
	fails(t, second(Open(limited(t), Config{Memory: true, Interceptors: []Interceptor{nil}})), ErrInvalidConfiguration, "nil")
}

func TestAnInterceptorSeesAPanicWhichStaysPermanent(t *testing.T) {
	log := new(journal)
	_, run := simulated(t, func(w *Context) (None, error) {
		return none, Do(w, "once", func(context.Context) error { log.add("once"); panic(Permanent(errSoldOut)) }, Attempts(3))
	}, flotillatest.Intercept(wrapping))
	fails(t, second(run.Result(limited(t))), errSoldOut, "in step: panic")
	equal(t, log.String(), "once")
}

func TestAnInterceptorDoesNotHideABugInTheCleanupOfAContinuation(t *testing.T) {
	node, _ := start(t, Config{StrictReplay: true, Interceptors: []Interceptor{wrapping, wrapping}}, func(w *Context) (n int, _ error) {
		defer func() { n = 1 / n }()
		return 0, ContinueAsNew(w, none)
	})
	equal(t, strings.Contains(waitForStatus(t, node, "run", "paused").Reason, "divide by zero"), true)
}
