package flotilla_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	. "flotilla.example/flotilla"
	"flotilla.example/flotilla/flotillatest"
)

type unpaid struct{ Order string }

func (u *unpaid) Error() string { return "unpaid " + u.Order }

var errAudit = errors.New("audit")

func init() {
	RegisterError[*unpaid]("Unpaid")
	RegisterSentinel("Audit", errAudit)
}

// joined stands for errors.Join, which needs Go 1.20.
type joined [2]error

func (j *joined) Error() string   { return fmt.Sprint(j[0], "; ", j[1]) }
func (j *joined) Unwrap() error   { return j[0] }
func (j *joined) Errors() []error { return j[1:] }

var handlings = map[string]func(error) error{
	"bare":    func(err error) error { return err },
	"wrapped": func(err error) error { return fmt.Errorf("pay: %w", err) },
	"joined":  func(err error) error { return &joined{err, errAudit} },
	"unwrapped": func(err error) error {
		if found := new(unpaid); errors.As(err, &found) {
			return found
		}
		return err
	},
	"changed": func(err error) error {
		if found := new(unpaid); errors.As(err, &found) {
			found.Order = "17"
		}
		return err
	},
}

// findings lists what errors.Is and errors.As find.
func findings(err error) (text string) {
	if found := new(unpaid); errors.As(err, &found) {
		text += found.Error()
	}
	if errors.As(err, new(*TaskFailure)) {
		text += "task"
	}
	for _, sentinel := range []error{errSoldOut, errAudit} {
		if list := new(joined); errors.Is(err, sentinel) || errors.As(err, &list) && list[1] == sentinel {
			text += sentinel.Error()
		}
	}
	return text
}

var debtor = NewWorkflow("debtor", 1, func(*Context, None) (None, error) { return none, &unpaid{"1"} })

func TestRegisteredErrorsOfEverySourceReachQueriesParentsAndClientsHoweverTheyAreHandled(t *testing.T) {
	type handler = func(error) error
	var node *Node
	till, why := NewObject("till", 1, 0), NewQuery[None, None]("why")
	pay := NewMethod(till, "pay", func(*int, None) (None, error) { return none, &unpaid{"1"} })
	child := func(w *Context, h handler) error { return h(second(debtor.RunChild(w, none))) }
	middle := NewWorkflow("middle", 1, func(w *Context, _ None) (None, error) { return none, child(w, handlings["wrapped"]) })
	saga := func(undone error) func(*Context, handler) error {
		return func(w *Context, h handler) error {
			return second(Compensating(w, func(w *Context, saga *Saga) (None, error) {
				_ = saga.Undo("undo", failing(undone), Attempts(1))
				return none, child(w, h)
			}))
		}
	}
	sources := map[string]func(*Context, handler) error{
		"step":       func(w *Context, h handler) error { return h(Do(w, "pay", failing(&unpaid{"1"}))) },
		"retries":    func(w *Context, h handler) error { return h(Do(w, "pay", failing(&unpaid{"1"}), Attempts(1))) },
		"child":      child,
		"grandchild": func(w *Context, h handler) error { return h(second(middle.RunChild(w, none))) },
		"object":     func(w *Context, h handler) error { return h(second(pay.CallFrom(w, "k", none))) },
		"saga":       saga(nil),
		"undo":       saga(errors.New("stuck")),
		"scope":      func(w *Context, h handler) error { return h(Shield(w, func(*Context) error { return &unpaid{"1"} })) },
		"call": func(w *Context, h handler) error {
			return Do(w, "call", func(ctx context.Context) error { return h(second(pay.Call(ctx, node, "k", none))) })
		},
		"map": func(w *Context, h handler) error {
			return second(Map(w, []int{1}, func(w *Context, _ int) (None, error) { return none, child(w, h) }))
		},
		"timeout": func(w *Context, h handler) error {
			return second(Timeout(w, time.Hour, func(w *Context) (None, error) { return none, child(w, h) }))
		},
		"task": func(w *Context, h handler) error {
			return h(second(Task[None](w, "count", none, TaskOptions{QueueTimeout: time.Millisecond}, Attempts(1))))
		},
		"awakeable": func(w *Context, h handler) error {
			answer, _ := NewAwakeable[None](w, "answer")
			_ = Do(w, "ask", func(ctx context.Context) error { return node.Reject(ctx, answer.Token, errSoldOut) })
			return h(second(answer.Get(w)))
		},
	}
	expected := func(id string) string {
		source, handling, _ := strings.Cut(id, "-")
		want, ok := map[string]string{"task": "task", "awakeable": "sold out"}[source]
		if !ok {
			want = findings(handlings[handling](&unpaid{"1"}))
		}
		if handling == "joined" {
			want = strings.TrimSuffix(want, "audit") + "audit"
		}
		return want
	}
	check := func(id, receiver, got string) {
		if got != expected(id) {
			t.Errorf("%s: the %s finds %q, want %q", id, receiver, got, expected(id))
		}
	}
	order := NewWorkflow("order", 1, func(w *Context, id string) (None, error) {
		source, handling, _ := strings.Cut(id, "-")
		err := sources[source](w, handlings[handling])
		check(id, "workflow", findings(err))
		_ = why.Handle(w, func(None) (None, error) { return none, err })
		return none, err
	})
	parent := NewWorkflow("parent", 1, func(w *Context, id string) (string, error) {
		return findings(second(order.RunChild(w, id))), Do(w, "after", failing(nil))
	})
	for _, replays := range []bool{false, true} {
		ctx := limited(t)
		node = openNode(t, Config{ReplayAlways: replays, Log: func(LogRecord) {}}, till, debtor, middle, order, parent)
		for source := range sources {
			for handling := range handlings {
				id := source + "-" + handling
				check(id, "client", findings(second(order.Run(ctx, node, id, id))))
				check(id, "query", findings(second(why.Ask(ctx, node, id, none))))
				found, err := parent.Run(ctx, node, "parent-"+id, id)
				must(t, err)
				check(id, "parent", found)
				if history, _ := node.ExportHistory(ctx, id); !replays {
					must(t, flotillatest.Replay(history, order))
				}
			}
		}
	}
}

func TestAnOperatorsRetryRedoesTheStepBehindAHandledError(t *testing.T) {
	for _, handle := range handlings {
		var attempts atomic.Int32
		handle := handle
		node, run := start(t, Config{}, func(w *Context) (None, error) {
			err := Do(w, "pay", func(context.Context) error { return map[int32]error{1: &unpaid{}}[attempts.Add(1)] }, Attempts(1))
			if _ = Do(w, "note", failing(nil)); err != nil {
				err = handle(Shield(w, func(*Context) error { return handle(err) }))
			}
			return none, err
		})
		fails(t, second(run.Result(limited(t))), ErrFailed, "unpaid")
		must(t, node.Retry(limited(t), "run"))
		must(t, second(run.Result(limited(t))))
	}
}

func TestAnOperatorsRetryRedoesAnUndoStepThatFailedAfterAWrappedError(t *testing.T) {
	var attempts atomic.Int32
	order := simple(func(w *Context) (None, error) {
		return Compensating(w, func(w *Context, saga *Saga) (None, error) {
			_ = saga.Undo("undo", func(context.Context) error { return map[int32]error{1: errAudit}[attempts.Add(1)] }, Attempts(1))
			return none, handlings["wrapped"](second(debtor.RunChild(w, none)))
		})
	})
	node := openNode(t, Config{}, order, debtor)
	fails(t, second(order.Run(limited(t), node, "run", none)), ErrFailed, "not undone")
	must(t, node.Retry(limited(t), "run"))
	equal(t, settled(t, node).Status, "failed")
	equal(t, attempts.Load(), 2)
	history, _ := node.ExportHistory(limited(t), "run")
	must(t, flotillatest.Replay(history, order))
}

func TestAHandledCancellationStillCancelsTheRun(t *testing.T) {
	inRegistered := func(err error) error { return Wrapper{err} }
	for _, handle := range []func(error) error{handlings["bare"], handlings["wrapped"], handlings["joined"], inRegistered} {
		handle := handle
		node, run := start(t, Config{}, func(w *Context) (None, error) {
			return Compensating(w, func(w *Context, _ *Saga) (None, error) { return none, handle(Sleep(w, time.Hour)) })
		})
		waitForTimers(t, node, "run", 1)
		must(t, node.Cancel(limited(t), "run", ""))
		fails(t, second(run.Result(limited(t))), ErrCancelled, "")
	}
}

func TestAHistoryThatEndsWithOnlyTheCodeOfAWrappedErrorStillReplays(t *testing.T) {
	order := simple(func(w *Context) (None, error) { return none, handlings["wrapped"](second(debtor.RunChild(w, none))) })
	old := simple(func(w *Context) (None, error) { _, _ = debtor.RunChild(w, none); return none, ErrFailed })
	node := openNode(t, Config{}, old, debtor)
	fails(t, second(old.Run(limited(t), node, "run", none)), ErrFailed, "WorkflowError.failed")
	history, _ := node.ExportHistory(limited(t), "run")
	must(t, flotillatest.Replay(history, order))
}

func TestAnOperatorsRetryRedoesTheChildBehindAHandledError(t *testing.T) {
	for _, handle := range handlings {
		var attempts atomic.Int32
		child := NewWorkflow("child", 1, func(w *Context, _ None) (None, error) {
			return none, Do(w, "pay", func(context.Context) error { return map[int32]error{1: &unpaid{}}[attempts.Add(1)] })
		})
		handle := handle
		order := simple(func(w *Context) (None, error) {
			_, err := child.RunChild(w, none)
			if _ = Do(w, "note", failing(nil)); err != nil {
				err = handle(err)
			}
			return none, err
		})
		node := openNode(t, Config{}, order, child)
		fails(t, second(order.Run(limited(t), node, "run", none)), ErrFailed, "unpaid")
		must(t, node.Retry(limited(t), "run"))
		waitForStatus(t, node, "run", "completed")
	}
}
