package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"flotilla.example/flotilla"
)

// each runs one branch for each name, and returns the first error after all have ended.
func each(w *flotilla.Context, names []string, code func(name string) error) (err error) {
	var futures []*flotilla.Future[flotilla.None]
	for _, name := range names {
		name := name
		futures = append(futures, flotilla.Go(w, func(*flotilla.Context) (flotilla.None, error) {
			return flotilla.None{}, code(name)
		}))
	}
	for _, future := range futures {
		_, failure := future.Get(w)
		err = firstError(err, failure)
	}
	return err
}

// cancelAll cancels the branches, and waits until they have ended.
func cancelAll[T any](w *flotilla.Context, futures ...*flotilla.Future[T]) {
	for _, future := range futures {
		_ = future.Cancel(w)
	}
	for _, future := range futures {
		_, _ = future.Get(w)
	}
}

var parallel = simple("parallel", func(w *flotilla.Context) (finished []string, _ error) {
	if err := each(w, []string{"left", "middle", "right"}, func(name string) error {
		_, err := act(w, name)
		finished = append(finished, name)
		return err
	}); err != nil {
		return nil, err
	}
	return end(w, finished)
})

var race = simple("race", func(w *flotilla.Context) (string, error) {
	futures := []*flotilla.Future[string]{
		flotilla.Go(w, func(w *flotilla.Context) (string, error) { return act(w, "work") }),
		flotilla.Go(w, func(w *flotilla.Context) (string, error) { return word.Receive(w) }),
		flotilla.Go(w, func(w *flotilla.Context) (string, error) {
			return "slow", flotilla.Sleep(w, time.Hour, flotilla.Named("slow"))
		}),
	}
	first, err := flotilla.First(w, futures[0], futures[1], futures[2])
	if err != nil {
		return "", err
	}
	cancelAll(w, futures...)
	winner, err := futures[first].Get(w)
	if err != nil {
		return "", err
	}
	return end(w, winner)
})

var timeouts = simple("timeouts", func(w *flotilla.Context) ([]string, error) {
	met, err := flotilla.Timeout(w, time.Hour, func(w *flotilla.Context) (string, error) { return act(w, "quick") },
		flotilla.Named("met"))
	if err != nil {
		return nil, err
	}
	missed := outcome(flotilla.Timeout(w, moment, func(w *flotilla.Context) (string, error) { return word.Receive(w) }))
	silence, err := orNone(word.Receive(w, flotilla.Within(moment)))
	if err != nil {
		return nil, err
	}
	shielded := outcome(flotilla.Timeout(w, moment, func(w *flotilla.Context) (string, error) {
		if err := flotilla.Shield(w, func(w *flotilla.Context) (err error) {
			if err = flotilla.Sleep(w, 200*time.Millisecond); err == nil {
				_, err = act(w, "protected")
			}
			return err
		}); err != nil {
			return "", err
		}
		return word.Receive(w)
	}, flotilla.Named("shield")))
	return end(w, []string{met, missed, silence, shielded})
})

var cancellation = simple("cancellation", func(w *flotilla.Context) (string, error) {
	before, err := flotilla.IsCancelled(w)
	if err != nil {
		return "", err
	}
	failure := each(w, []string{"left", "right"}, func(name string) error {
		err := flotilla.Sleep(w, time.Hour, flotilla.Named(name))
		if errors.Is(err, flotilla.ErrCancelled) {
			_, _ = act(w, "release-"+name)
		}
		return err
	})
	if _, err := act(w, "farewell"); err != nil {
		return "", err
	}
	after, err := flotilla.IsCancelled(w)
	return "slept", firstError(err, flotilla.Checkpoint(w, "cancelled", []bool{before, after}), failure)
})

var cancelledStep = simple("cancelled_step", func(w *flotilla.Context) ([]string, error) {
	watched, err := flotilla.Step(w, "watch", func(ctx context.Context) (string, error) {
		if err := effect(ctx, w, "watch"); err != nil {
			return "", err
		}
		select {
		case <-flotilla.CurrentAttempt(ctx).RunCancelled():
			// The reference polls, so its result is recorded after the cancellation.
			return "noticed", pause(ctx, moment)
		case <-ctx.Done():
			return "", ctx.Err()
		}
	})
	if err != nil {
		return nil, err
	}
	return end(w, []string{watched, outcome(act(w, "refused")), "end"})
})

var saga = flotilla.NewWorkflow("saga", 1, func(w *flotilla.Context, refundFails bool) (string, error) {
	return flotilla.Compensating(w, func(w *flotilla.Context, saga *flotilla.Saga) (string, error) {
		if _, err := act(w, "reserve"); err != nil {
			return "", err
		}
		saga.Undo("release", func(ctx context.Context) error { return effect(ctx, w, "release") })
		if _, err := act(w, "charge"); err != nil {
			return "", err
		}
		saga.Undo("refund", func(ctx context.Context) error {
			if err := effect(ctx, w, "refund"); err != nil || !refundFails {
				return err
			}
			return errBroken
		}, flotilla.Key("card"), quickRetry(1))
		decision, err := word.Receive(w)
		if err == nil && decision != "ship" {
			err = &declined{Reason: decision}
		}
		return "shipped", err
	})
})

var maps = simple("maps", func(w *flotilla.Context) (results []string, _ error) {
	// note returns only errors of the map itself. Those of its branches are counted.
	note := func(result flotilla.MapResult[string], err error) error {
		if result.End == "" {
			return err
		}
		failures := 0
		for _, outcome := range result.Outcomes {
			if outcome.Err != nil {
				failures++
			}
		}
		results = append(results, fmt.Sprintf("%s:%s:%d", result.End, strings.Join(result.Values(), ","), failures))
		return nil
	}
	if err := note(flotilla.Map(w, []int{1, 2, 3}, func(w *flotilla.Context, item int) (string, error) {
		label, err := actAs(w, "item", fmt.Sprint("item-", item))
		if err == nil && item == 2 {
			err = &declined{Reason: "even"}
		}
		return label, err
	}, flotilla.Concurrency(2), flotilla.Tolerate(1))); err != nil {
		return nil, err
	}
	entries := map[string]int{"b": 2, "a": 1}
	if err := note(flotilla.MapEntries(w, entries, func(w *flotilla.Context, key string, value int) (string, error) {
		return actAs(w, "entry", fmt.Sprint(key, "-", value))
	}, flotilla.Named("keyed"))); err != nil {
		return nil, err
	}
	if err := note(flotilla.Map(w, []int{1, 2}, func(w *flotilla.Context, item int) (string, error) {
		if item == 1 {
			return word.Receive(w)
		}
		return act(w, "quote")
	}, flotilla.Named("enough"), flotilla.Until(1))); err != nil {
		return nil, err
	}
	if err := note(flotilla.Map(w, []int{1, 2}, func(*flotilla.Context, int) (string, error) {
		return "", &declined{Reason: "always"}
	}, flotilla.Named("failed"), flotilla.Concurrency(1))); err != nil {
		return nil, err
	}
	return end(w, results)
})

var branches = simple("branches", func(w *flotilla.Context) ([]string, error) {
	result, err := flotilla.Branches(w, []func(*flotilla.Context) (string, error){
		func(w *flotilla.Context) (string, error) { return act(w, "north") },
		func(w *flotilla.Context) (string, error) { return act(w, "south") },
	})
	return result.Values(), err
})

var countdown = flotilla.NewWorkflow("countdown", 1, func(w *flotilla.Context, left int) (int, error) {
	_, err := actAs(w, "tick", fmt.Sprint("tick-", left))
	if err == nil && left > 0 {
		err = flotilla.ContinueAsNew(w, left-1)
	}
	return w.ExecutionNumber(), err
})

var scopes = simple("scopes", func(w *flotilla.Context) (caught []string, _ error) {
	note := func(scope string, err error) {
		if errors.Is(err, errBroken) {
			caught = append(caught, scope)
		}
	}
	_, err := flotilla.Timeout(w, time.Hour, func(*flotilla.Context) (int, error) { return 0, errBroken })
	note("timeout", err)
	note("shield", flotilla.Shield(w, func(*flotilla.Context) error { return errBroken }))
	_, err = flotilla.Compensating(w, func(*flotilla.Context, *flotilla.Saga) (int, error) { return 0, errBroken })
	note("compensating", err)
	return end(w, caught)
})
