package main

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"time"

	"flotilla.example/flotilla"
)

const moment = 50 * time.Millisecond

var (
	errBroken   = errors.New("broken")
	runsOldCode = os.Getenv("FLOTILLA_CONFORMANCE_OLD_CODE") != ""
)

// declined keeps its type and value in the history.
type declined struct {
	Reason string `json:"reason"`
	cause  error
}

func (d *declined) Error() string { return "declined: " + d.Reason }
func (d *declined) Unwrap() error { return d.cause }

// simple defines a workflow without an input.
func simple[O any](name string, code func(w *flotilla.Context) (O, error)) *flotilla.Workflow[flotilla.None, O] {
	return flotilla.NewWorkflow(name, 1, func(w *flotilla.Context, _ flotilla.None) (O, error) { return code(w) })
}

func appendToLedger(order, step, key string, token uint64) error {
	path := os.Getenv("FLOTILLA_LEDGER")
	if path == "" {
		return nil
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	defer file.Close()
	return json.NewEncoder(file).Encode(
		map[string]any{"order": order, "step": step, "key": key, "token": token, "process": os.Getpid()})
}

func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}

// outcome returns text, or describes the error, such as "timedOut" or "stepFailed:funds".
func outcome(text string, err error) string {
	var coded *flotilla.Error
	var cause *declined
	switch {
	case err == nil:
		return text
	case !errors.As(err, &coded):
		return err.Error()
	case errors.As(err, &cause):
		return string(coded.Code) + ":" + cause.Reason
	}
	return string(coded.Code)
}

// orNone replaces the expiry of a wait.
func orNone(text string, err error) (string, error) {
	if errors.Is(err, flotilla.ErrTimedOut) {
		return "none", nil
	}
	return text, err
}

func quickRetry(attempts int) flotilla.Retry {
	return flotilla.Retry{Attempts: attempts, Delay: 10 * time.Millisecond, Factor: 1, Jitter: -1}
}

func isOpen(w *flotilla.Context, label string) bool {
	gates := os.Getenv("FLOTILLA_CONFORMANCE_GATES")
	if gates == "" {
		return true
	}
	_, err := os.Stat(filepath.Join(gates, w.WorkflowID()+"."+label))
	return err == nil
}

// effect waits inside a step until its gate is open, and then appends to the ledger.
func effect(ctx context.Context, w *flotilla.Context, label string) error {
	for !isOpen(w, label) {
		if err := pause(ctx, 10*time.Millisecond); err != nil {
			return err
		}
	}
	return appendToLedger(w.WorkflowID(), label, flotilla.IdempotencyKey(ctx), flotilla.CurrentAttempt(ctx).FencingToken)
}

// actAs runs a step that has one effect and returns its label.
func actAs(w *flotilla.Context, name, label string) (string, error) {
	return flotilla.Step(w, name, func(ctx context.Context) (string, error) { return label, effect(ctx, w, label) })
}

func act(w *flotilla.Context, name string) (string, error) { return actAs(w, name, name) }

// end runs the step "end", and returns result.
func end[T any](w *flotilla.Context, result T) (T, error) {
	_, err := act(w, "end")
	return result, err
}

// firstError returns the first of the errors of calls that have all been made.
func firstError(errs ...error) error {
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}
