package main

import (
	"context"
	"errors"
	"fmt"
	"sort"
	"strings"
	"time"

	"flotilla.example/flotilla"
)

type sample struct {
	Text  string  `json:"text"`
	Count int64   `json:"count"`
	Ratio float64 `json:"ratio"`
	Flags []bool  `json:"flags"`
}

var values = flotilla.NewWorkflow("values", 1, func(w *flotilla.Context, input sample) (sample, error) {
	echoed, err := flotilla.Step(w, "echo", func(ctx context.Context) (sample, error) { return input, effect(ctx, w, "echo") })
	if err != nil {
		return echoed, err
	}
	return end(w, echoed)
})

var steps = simple("steps", func(w *flotilla.Context) ([]string, error) {
	first, err := actAs(w, "again", "first")
	if err != nil {
		return nil, err
	}
	w.Log(flotilla.LevelInfo, "logged by "+w.WorkflowID()+".")
	second, err := actAs(w, "again", "second")
	if err != nil {
		return nil, err
	}
	if err := flotilla.Sleep(w, moment); err != nil {
		return nil, err
	}
	for _, key := range []any{"ann", 7} {
		pay := func(ctx context.Context) error { return effect(ctx, w, fmt.Sprint("pay-", key)) }
		if err := flotilla.Do(w, "pay", pay, flotilla.Key(key)); err != nil {
			return nil, err
		}
	}
	return []string{first, second}, nil
})

var attempts = simple("attempts", func(w *flotilla.Context) ([]string, error) {
	flaky, err := flotilla.Step(w, "flaky", func(ctx context.Context) (string, error) {
		attempt := flotilla.CurrentAttempt(ctx)
		if err := effect(ctx, w, fmt.Sprint("flaky-", attempt.Number)); err != nil {
			return "", err
		}
		progress, _, err := flotilla.Progress[int](attempt)
		if err := firstError(err, attempt.Heartbeat(progress+10)); err != nil {
			return "", err
		}
		if attempt.Number != 3 {
			return "", &declined{Reason: "busy"}
		}
		trace := "none"
		if attempt.Traceparent != "" {
			trace = strings.Split(attempt.Traceparent, "-")[1]
		}
		return fmt.Sprintf("progress %d, trace %s", progress, trace), nil
	}, quickRetry(3))
	if err != nil {
		return nil, err
	}
	polled, err := flotilla.Poll(w, "poll", moment, func(context.Context) (string, error) { return "pending", nil },
		func(state string) bool { return state == "ready" }, flotilla.Attempts(2))
	if errors.Is(err, flotilla.ErrTimedOut) {
		polled, err = "never ready", nil
	}
	return []string{flaky, polled}, err
})

var stepErrors = simple("errors", func(w *flotilla.Context) (results []string, _ error) {
	fail := func(label string, err error) func(context.Context) (string, error) {
		return func(ctx context.Context) (string, error) { return "", firstError(effect(ctx, w, label), err) }
	}
	var typed *declined
	if _, err := flotilla.Step(w, "typed", fail("typed", &declined{Reason: "funds"})); !errors.As(err, &typed) {
		return nil, err
	}
	var untyped *flotilla.Error
	if _, err := flotilla.Step(w, "untyped", fail("untyped", errBroken)); !errors.As(err, &untyped) {
		return nil, err
	}
	return end(w, []string{
		typed.Reason, string(untyped.Code) + ":" + untyped.Failure.Message,
		outcome(flotilla.Step(w, "exhausted", func(ctx context.Context) (string, error) {
			return fail(fmt.Sprint("exhausted-", flotilla.CurrentAttempt(ctx).Number), &declined{Reason: "busy"})(ctx)
		}, quickRetry(2))),
		outcome(flotilla.Step(w, "permanent", fail("permanent", flotilla.Permanent(&declined{Reason: "stolen"})), quickRetry(5))),
		outcome(flotilla.Step(w, "huge", func(context.Context) (string, error) { return strings.Repeat("x", 100_000), nil })),
	})
})

var stepTimeouts = simple("step_timeouts", func(w *flotilla.Context) ([]string, error) {
	attempt, heartbeat, total := quickRetry(2), quickRetry(1), quickRetry(1)
	attempt.AttemptTimeout, heartbeat.HeartbeatTimeout, total.TotalTimeout = moment, moment, 500*time.Millisecond
	hang := func(ctx context.Context) (string, error) { return "woke", pause(ctx, time.Hour) }
	return end(w, []string{
		outcome(flotilla.Step(w, "attempt", hang, attempt)),
		outcome(flotilla.Step(w, "heartbeat", hang, heartbeat)),
		outcome(flotilla.Step(w, "total", hang, total)),
	})
})

var atMostOnce = simple("at_most_once", func(w *flotilla.Context) (string, error) {
	return end(w, outcome(flotilla.Step(w, "charge", func(ctx context.Context) (string, error) {
		if err := effect(ctx, w, "sent"); err != nil {
			return "", err
		}
		return "charged", effect(ctx, w, "confirmed")
	}, flotilla.AtMostOnce())))
})

var recordedValues = simple("recorded_values", func(w *flotilla.Context) ([]string, error) {
	now, err1 := flotilla.Now(w)
	random, err2 := flotilla.Random(w)
	uuid, err3 := flotilla.UUID(w)
	_, err4 := act(w, "middle")
	if err := firstError(err1, err2, err3, err4); err != nil {
		return nil, err
	}
	err := flotilla.SleepUntil(w, now.Add(moment), flotilla.Named("until"))
	return []string{fmt.Sprint(now.UnixMilli()), fmt.Sprint(random), uuid, w.RunID()}, err
})

var records = simple("records", func(w *flotilla.Context) ([]string, error) {
	progress, tokens := flotilla.NewStream[string]("progress"), flotilla.NewStream[string]("tokens")
	before, exists, err := flotilla.Latest[string](w, "stage")
	if !exists {
		before = "none"
	}
	if err := firstError(err, flotilla.Checkpoint(w, "stage", "one"), progress.Emit(w, "started"),
		flotilla.SetAttributes(w, map[string]string{"stage": "one"}, []string{"clerk"})); err != nil {
		return nil, err
	}
	inside, err := flotilla.Step(w, "stream", func(ctx context.Context) (string, error) {
		if err := effect(ctx, w, "stream"); err != nil {
			return "", err
		}
		a := flotilla.CurrentAttempt(ctx)
		if err := firstError(tokens.Emit(a, "a"), tokens.Emit(a, "b"), flotilla.Checkpoint(a, "inner", 1),
			flotilla.SetAttributes(a, map[string]string{"inner": "yes"}, nil)); err != nil {
			return "", err
		}
		attributes, err := flotilla.Attributes(a)
		return attributes["stage"], err
	})
	if err := firstError(err, flotilla.Checkpoint(w, "stage", "two")); err != nil {
		return nil, err
	}
	_, err1 := act(w, "end")
	after, _, err2 := flotilla.Latest[string](w, "stage")
	attributes, err3 := flotilla.Attributes(w)
	var names []string
	for name := range attributes {
		names = append(names, name)
	}
	sort.Strings(names)
	return []string{before, inside, after, strings.Join(names, ",")}, firstError(err1, err2, err3)
})

var payloads = simple("payloads", func(w *flotilla.Context) (int, error) {
	stored, err := flotilla.Step(w, "store", func(ctx context.Context) (flotilla.StoredPayload, error) {
		if err := effect(ctx, w, "store"); err != nil {
			return flotilla.StoredPayload{}, err
		}
		data := make([]byte, 100_000)
		for i := range data {
			data[i] = byte(i)
		}
		return flotilla.CurrentAttempt(ctx).Store(data)
	})
	if err != nil {
		return 0, err
	}
	return flotilla.Step(w, "load", func(ctx context.Context) (total int, _ error) {
		if err := effect(ctx, w, "load"); err != nil {
			return 0, err
		}
		data, err := flotilla.CurrentAttempt(ctx).Load(stored)
		for _, value := range data {
			total += int(value)
		}
		return total, err
	})
})

var repair = flotilla.NewWorkflow("repair", 1, func(w *flotilla.Context, wrapsError bool) (string, error) {
	if _, err := act(w, "before"); err != nil {
		return "", err
	}
	result, err := flotilla.Step(w, "fragile", func(ctx context.Context) (string, error) {
		if err := effect(ctx, w, "fragile"); err != nil || isOpen(w, "repaired") {
			return "repaired", err
		}
		return "", errBroken
	})
	if err != nil && wrapsError {
		return "", &declined{"wrapped", err}
	}
	return result, err
})

var patch = simple("patch", func(w *flotilla.Context) (string, error) {
	name := "old"
	if !runsOldCode {
		if isNew, err := flotilla.Patched(w, "change"); err != nil {
			return "", err
		} else if isNew {
			name = "new"
		}
	}
	if _, err := act(w, name); err != nil {
		return "", err
	}
	return end(w, name)
})

var mismatch = simple("mismatch", func(w *flotilla.Context) (_ string, err error) {
	if runsOldCode {
		_, err = act(w, "value")
	} else {
		_, err = flotilla.Step(w, "value", func(context.Context) (int, error) { return 1, nil })
	}
	if err != nil {
		return "", err
	}
	return act(w, "end")
})
