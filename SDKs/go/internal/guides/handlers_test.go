package guides

import (
	"container/list"
	"context"
	"errors"
	"testing"
	"time"

	"flotilla.example/flotilla"
	"flotilla.example/flotilla/flotillatest"
)

var (
	Deposit = flotilla.NewUpdate[int, int]("deposit")
	Close   = flotilla.NewSignal[flotilla.None]("close")
	// FetchQuote takes an hour.
	FetchQuote = flotilla.NewWorkflow("fetch_quote", 1, func(w *flotilla.Context, _ string) (int, error) {
		return 1, flotilla.Sleep(w, time.Hour)
	})
)

type tenantKey struct{}

func TestHandlersKeepABalance(t *testing.T) {
	node, run := start(t, 0, func(w *flotilla.Context, balance int) (int, error) {
		// snippet: handlers
		isClosed := false
		if err := Close.Handle(w, func(*flotilla.Context, flotilla.None) error { isClosed = true; return nil }); err != nil {
			return 0, err
		}
		err := Deposit.HandleValidated(w, func(_ *flotilla.Context, amount int) error {
			if amount <= 0 {
				return errors.New("the amount must be positive")
			}
			return nil
		}, func(w *flotilla.Context, amount int) (int, error) {
			balance += amount
			return balance, flotilla.Checkpoint(w, "balance", balance)
		})
		// end snippet
		equal(t, err, nil)
		// snippet: handlers
		if err := flotilla.Condition(w, "closed", func() bool { return isClosed || w.ShouldContinueAsNew() }); err != nil {
			return 0, err
		}
		if isClosed {
			err := flotilla.WaitForHandlers(w)
			return balance, err
		}
		if err := flotilla.WaitForHandlers(w, flotilla.StopHandling()); err != nil {
			return 0, err
		}
		if isClosed { // A handler may have closed it during the wait.
			return balance, nil
		}
		return 0, flotilla.ContinueAsNew(w, balance)
		// end snippet
	})
	equal(t, must(func() (int, error) {
		// snippet: start_update
		sent, err := Deposit.Start(ctx, node, "order-17", 50)
		if err != nil {
			return 0, err
		}
		balance, err := sent.Result(ctx) // or elsewhere: Deposit.Attach(node, "order-17", sent.ID).Result(ctx)
		// end snippet
		return balance, err
	}()), 50)
	// snippet: await_checkpoint
	balance, err := flotilla.AwaitCheckpoint[int](ctx, node, "order-17", "balance")
	// end snippet
	equal(t, must(balance, err), 50)
	equal(t, Close.Send(ctx, node, "order-17", flotilla.None{}), nil)
	equal(t, must(run.Result(ctx)), 50)
}

func TestAnInterceptorGivesAStepItsTenant(t *testing.T) {
	// snippet: interceptor
	tenants := func(ctx context.Context, call *flotilla.Call, next func(context.Context) error) error {
		if call.Kind == flotilla.CallStep {
			ctx = context.WithValue(ctx, tenantKey{}, call.Headers["tenant"])
		} else if tenant, ok := ctx.Value(tenantKey{}).(string); ok {
			call.Headers["tenant"] = tenant
		}
		return next(ctx)
	}
	config := flotilla.Config{Data: "data", Interceptors: []flotilla.Interceptor{tenants}}
	// end snippet
	Checkout := flotilla.NewWorkflow("checkout", 1, func(w *flotilla.Context, _ string) (string, error) {
		// snippet: headers
		// In the workflow or a handler. A step uses flotilla.CurrentAttempt(ctx).Headers().
		tenant := w.Headers()["tenant"]
		// end snippet
		// snippet: facts
		facts := w.Facts() // in a step: flotilla.CurrentAttempt(ctx).Facts()
		w.Log(flotilla.LevelInfo, "started", "parent", facts.ParentID, "by", facts.StartedBy, "due", facts.ScheduledAt)
		// end snippet
		return flotilla.Step(w, "look", func(ctx context.Context) (string, error) {
			return tenant + " " + ctx.Value(tenantKey{}).(string), nil
		})
	})
	node := simulate(t, Checkout, flotillatest.Intercept(config.Interceptors...))
	// snippet: headers
	// In a client:
	run, err := Checkout.Start(ctx, node, "order-17", "book", flotilla.WithHeaders(map[string]string{"tenant": "acme"}))
	// end snippet
	equal(t, must(must(run, err).Result(ctx)), "acme acme")
	equal(t, must(Checkout.Run(context.WithValue(ctx, tenantKey{}, "other"), node, "", "")), "other other")
}

func TestChildrenAreCancelled(t *testing.T) {
	node, run := start(t, "book", func(w *flotilla.Context, order string) (bool, error) {
		child := must(FetchQuote.StartChild(w, order))
		// snippet: cancel_child
		err := child.Cancel(w) // returns when the child has cleaned up
		// end snippet
		equal(t, err, nil)
		// snippet: cancel_child
		quote, err := flotilla.Timeout(w, 5*time.Minute, func(w *flotilla.Context) (int, error) {
			return FetchQuote.RunChild(w, order, flotilla.CancelWithCaller())
		})
		// end snippet
		return quote == 0 && errors.Is(err, flotilla.ErrTimedOut), nil
	}, FetchQuote)
	equal(t, must(run.Result(ctx)), true)
	equal(t, must(node.Count(ctx, flotilla.Filter{}))["cancelled"], 2)
}

func TestAnErrorChoosesItsDelay(t *testing.T) {
	callAPI := func(context.Context) (time.Duration, error) { return time.Hour, errors.New("throttled") }
	_, run := start(t, 0, func(w *flotilla.Context, _ int) (bool, error) {
		// snippet: retry_after
		err := flotilla.Do(w, "call", func(ctx context.Context) error {
			wait, err := callAPI(ctx)
			if wait > 0 {
				return flotilla.RetryAfter(err, wait)
			}
			return err
		}, flotilla.Attempts(5))
		// end snippet
		return err != nil && must(flotilla.Now(w)).Sub(w.Facts().StartedAt) >= 4*time.Hour, nil
	})
	equal(t, must(run.Result(ctx)), true)
}

func TestHandlersTakeTurns(t *testing.T) {
	node, run := start(t, 0, func(w *flotilla.Context, digits int) (int, error) {
		book := func(w *flotilla.Context, amount int) (int, error) {
			before := digits
			err := flotilla.Sleep(w, time.Hour)
			digits = before*10 + amount
			return digits, err
		}
		// snippet: turns
		var line list.List // container/list
		err := Deposit.Handle(w, func(w *flotilla.Context, amount int) (int, error) {
			turn := line.PushBack(nil)
			defer line.Remove(turn)
			if err := flotilla.Condition(w, "turn", func() bool { return line.Front() == turn }); err != nil {
				return 0, err
			}
			return book(w, amount)
		})
		// end snippet
		equal(t, err, nil)
		err = flotilla.Sleep(w, 24*time.Hour)
		return digits, err
	})
	for amount := 1; amount <= 3; amount++ {
		must(Deposit.Start(ctx, node, "order-17", amount))
	}
	equal(t, must(run.Result(ctx)), 123)
}
