package main

import (
	"context"
	"strconv"
	"strings"
	"time"

	"flotilla.example/flotilla"
)

var cart = flotilla.NewWorkflow("cart", 1, func(w *flotilla.Context, total int) (int, error) {
	ending := ""
	add := func(w *flotilla.Context, value int) error {
		if value < 0 {
			return &declined{Reason: "negative"}
		}
		_, err := actAs(w, "add", "add-"+strconv.Itoa(value))
		if err == nil {
			total += value
		}
		return err
	}
	validate := func(_ *flotilla.Context, amount int) error {
		if amount <= 0 {
			return &declined{Reason: "not positive"}
		}
		return nil
	}
	book := func(w *flotilla.Context, amount int) (int, error) {
		if _, err := actAs(w, "book", "book-"+w.Headers()["user"]); err != nil {
			return 0, err
		}
		if amount >= 100 {
			return 0, &declined{Reason: "too much"}
		}
		total += amount
		return total, nil
	}
	err := firstError(
		number.Handle(w, add),
		deposit.HandleValidated(w, validate, book),
		word.Handle(w, func(_ *flotilla.Context, text string) error { ending = text; return nil }),
		flotilla.Condition(w, "closed", func() bool { return ending != "" }))
	if err == nil {
		err = flotilla.WaitForHandlers(w, flotilla.StopHandling())
	}
	if err == nil && ending == "continue" {
		err = flotilla.ContinueAsNew(w, total)
	}
	return total, err
})

func either(isFirst bool, first, second string) string {
	if isFirst {
		return first
	}
	return second
}

func textOr(text, fallback string) string { return either(text != "", text, fallback) }

// facts reports its own facts, and then those of one child.
var facts = simple("facts", func(w *flotilla.Context) ([]string, error) {
	inStep, err := flotilla.Step(w, "look", func(ctx context.Context) (string, error) {
		return textOr(flotilla.CurrentAttempt(ctx).Headers()["user"], "none"), effect(ctx, w, "look")
	})
	if err != nil {
		return nil, err
	}
	now, err := flotilla.Now(w)
	run := w.Facts()
	own := []string{strings.Join([]string{
		either(run.ParentID == "", "top", "child"), textOr(w.Headers()["tenant"], "none"), inStep,
		either(run.StartedAt.After(now), "future", "started"), either(run.ScheduledAt.IsZero(), "direct", "scheduled"),
		textOr(run.StartedBy, "anonymous"), either(w.ShouldContinueAsNew(), "long", "short"),
	}, " ")}
	if err != nil || run.ParentID != "" {
		return own, err
	}
	ofChild, err := flotilla.NewWorkflow[flotilla.None, []string]("facts", 1, nil).RunChild(
		w, flotilla.None{}, flotilla.ID(w.WorkflowID()+"-child"), flotilla.WithHeaders(map[string]string{"user": "cy"}))
	return append(own, ofChild...), err
})

// tidy waits until it is cancelled, and then cleans up.
var tidy = simple("tidy", func(w *flotilla.Context) (string, error) {
	if err := flotilla.Sleep(w, time.Hour); err != nil {
		_, failure := act(w, "clean")
		return "", firstError(failure, err)
	}
	return "woke", nil
})

var cancelChildren = simple("cancel_children", func(w *flotilla.Context) ([]string, error) {
	first, err := tidy.StartChild(w, flotilla.None{}, flotilla.ID(w.WorkflowID()+"-first"))
	if err != nil {
		return nil, err
	}
	second := func(w *flotilla.Context) (string, error) {
		return tidy.RunChild(w, flotilla.None{}, flotilla.ID(w.WorkflowID()+"-second"), flotilla.CancelWithCaller())
	}
	if _, err := act(w, "started"); err != nil {
		return nil, err
	}
	if err := first.Cancel(w); err != nil {
		return nil, err
	}
	return end(w, []string{outcome(first.Result(w)), outcome(flotilla.Timeout(w, moment, second))})
})

var throttled = simple("throttled", func(w *flotilla.Context) (int, error) {
	policy := quickRetry(2)
	policy.Delay, policy.MaxDelay = time.Hour, time.Hour
	return flotilla.Step(w, "call", func(ctx context.Context) (int, error) {
		attempt := flotilla.CurrentAttempt(ctx).Number
		if err := effect(ctx, w, "call-"+strconv.Itoa(attempt)); err != nil || attempt > 1 {
			return attempt, err
		}
		return 0, flotilla.RetryAfter(errBroken, moment)
	}, policy)
})
