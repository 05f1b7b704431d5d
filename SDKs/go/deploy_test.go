package flotilla_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	. "flotilla.example/flotilla"
	"flotilla.example/flotilla/flotillatest"
)

// release is a workflow that runs steps and then waits for a word.
func release(effects *journal, steps ...string) *Workflow[None, string] {
	return simple(func(w *Context) (string, error) {
		for _, name := range steps {
			if err := effects.do(w, name); err != nil {
				return "", err
			}
		}
		return word.Receive(w, Within(time.Hour))
	})
}

func startWaiting(t *testing.T, node *Node, workflow *Workflow[None, string], id string) {
	t.Helper()
	must(t, second(workflow.Start(limited(t), node, id, none)))
	eventually(t, "the run waits", func() bool {
		run, _ := node.Describe(limited(t), id)
		for _, wait := range run.Waits {
			if wait.Name == "word" {
				return true
			}
		}
		return false
	})
}

// deploy starts the run "run" with the old code, restarts its node with the new code, and sends the word.
func deploy(t *testing.T, config Config, old, next *Workflow[None, string]) *Node {
	t.Helper()
	config.Data = t.TempDir()
	node := openNode(t, config, old)
	startWaiting(t, node, old, "run")
	must(t, node.Close())
	node = openNode(t, config, next)
	must(t, word.Send(limited(t), node, "run", "done"))
	return node
}

func isPaused(t *testing.T, node *Node, texts ...string) {
	t.Helper()
	run := settled(t, node)
	for _, text := range texts {
		if run.Status != "paused" || !strings.Contains(run.Reason, text) {
			t.Fatalf("the run is %s, and not paused for %q: %s %v", run.Status, text, run.Reason, run.Failure)
		}
	}
}

func TestAnAddedStepRunsUnlessTheWorkflowIsStrict(t *testing.T) {
	var effects journal
	next := release(&effects, "verify", "charge")
	next.Strict()
	returns(t, "done")(next.Attach(deploy(t, Config{}, release(&effects, "charge"), next), "run").Result(limited(t)))
	equal(t, effects.String(), "charge verify")
}

func TestAnAddedStepPausesAStrictRunUntilItIsAccepted(t *testing.T) {
	for _, isNodeStrict := range []bool{false, true} {
		var effects journal
		next := release(&effects, "verify", "charge")
		if !isNodeStrict {
			next = next.Strict()
		}
		ctx, node := limited(t), deploy(t, Config{StrictReplay: isNodeStrict}, release(&effects, "charge"), next)
		isPaused(t, node, "strict", "verify")
		must(t, node.Resume(ctx, "run"))
		isPaused(t, node, "strict", "verify")
		equal(t, effects.String(), "charge")

		must(t, node.ResumeAccepting(ctx, "run"))
		returns(t, "done")(next.Attach(node, "run").Result(ctx))
		equal(t, effects.String(), "charge verify")
	}
}

func TestAnErrorDuringAReplayTakesEffectOnlyWhenItIsAccepted(t *testing.T) {
	var effects journal
	next := simple(func(w *Context) (string, error) {
		return "", effects.saga(w, "refund", func() error { return errSoldOut })
	})
	ctx, node := limited(t), deploy(t, Config{}, release(&effects, "charge"), next)
	isPaused(t, node, "sold out")
	equal(t, effects.String(), "charge")
	must(t, node.ResumeAccepting(ctx, "run"))
	fails(t, second(next.Attach(node, "run").Result(ctx)), errSoldOut, "")
	equal(t, effects.String(), "charge refund")
	fails(t, node.ResumeAccepting(ctx, "missing"), ErrNotFound, "")
}

func dereferenceNil() error { return errors.New((*Declined)(nil).Reasons[0]) }

func TestARuntimePanicPausesAStrictRunBeforeAnyUndoStep(t *testing.T) {
	for name, code := range map[string]func(*Context, *journal) error{
		"in a saga": func(w *Context, effects *journal) error { return effects.saga(w, "undo", dereferenceNil) },
		"in a branch": func(w *Context, effects *journal) error {
			return effects.saga(w, "undo", func() error {
				return fmt.Errorf("wrapped: %w", second(branchOf(w, dereferenceNil).Get(w)))
			})
		},
		"beside a saga": func(w *Context, effects *journal) error {
			branchOf(w, func() error { return effects.saga(w, "undo", func() error { return Sleep(w, time.Hour) }) })
			_ = Sleep(w, 20*time.Millisecond, Named("soon"))
			return dereferenceNil()
		},
	} {
		code := code
		t.Run(name, func(t *testing.T) {
			var effects journal
			workflow := func(w *Context) (None, error) { return none, code(w, &effects) }
			node, run := start(t, Config{StrictReplay: true}, workflow)
			isPaused(t, node, "nil pointer", "dereferenceNil")
			equal(t, effects.String(), "")
			must(t, node.ResumeAccepting(limited(t), "run"))
			if end := settled(t, node); end.Status != "failed" {
				t.Fatalf("the run is %s: %s", end.Status, end.Reason)
			}
			fails(t, second(run.Result(limited(t))), ErrFailed, "nil pointer")
			equal(t, effects.String(), "undo")

			fails(t, second(runOnce(t, Config{}, workflow)), ErrFailed, "nil pointer")
		})
	}
}

func TestADeliberatePanicOrThatOfAStepFailsAStrictRun(t *testing.T) {
	for _, code := range []func(*Context) (None, error){
		func(*Context) (None, error) { panic("deliberate") },
		func(w *Context) (None, error) {
			return none, Do(w, "step", func(context.Context) error { return dereferenceNil() })
		},
	} {
		fails(t, second(runOnce(t, Config{StrictReplay: true}, code)), ErrFailed, "panic")
	}
}

func TestTheCheckBeforeADeployListsTheRunsThatNewCodeWouldDisturb(t *testing.T) {
	var effects journal
	old := release(&effects, "charge")
	ctx, node := limited(t), openNode(t, Config{HTTP: "127.0.0.1:0"}, old)
	startWaiting(t, node, old, "one")
	startWaiting(t, node, old, "two")
	options := flotillatest.DeployOptions{Config: Config{Join: []string{node.Info().HTTP}, LogLevel: LevelError}}
	finds := func(verdict string, count int, definitions ...Definition) {
		t.Helper()
		report, err := flotillatest.CheckDeploy(ctx, options, definitions...)
		var found *flotillatest.DeployError
		if !errors.As(err, &found) || len(found.Findings) != count {
			t.Fatalf("got %+v and the error %v, want %d findings", report, err, count)
		}
		first := report.Findings[0]
		fails(t, err, flotillatest.ErrMismatch, first.ID)
		equal(t, fmt.Sprint(first.Verdict, first.Type, first.Version, first.Reason != ""), fmt.Sprint(verdict, "test", 1, true))
	}

	service := NewService("idle", 1, func(context.Context, *Instance) error { return nil })
	report, err := flotillatest.CheckDeploy(ctx, options, old, NewObject("counter", 1, 0), service)
	must(t, err)
	equal(t, report.Checked, 2)
	added := release(&effects, "verify", "charge")
	finds("startsNewCall", 2, added)
	finds("pauses", 2, added.Strict())
	finds("dropsRecord", 2, release(&effects))
	finds("parks", 2, NewWorkflow("test", 2, func(*Context, None) (None, error) { return none, nil }))
	options.Sample, options.Config.StrictReplay = 1, true
	finds("pauses", 1, added)
	options.Types = []string{echo.Name()}
	fails(t, second(flotillatest.CheckDeploy(ctx, options, added)), ErrInvalidInput, echo.Name())
	report, err = flotillatest.CheckDeploy(ctx, options, added, echo)
	must(t, err)
	equal(t, report.Checked, 0)

	must(t, word.Send(ctx, node, "one", "done"))
	returns(t, "done")(old.Attach(node, "one").Result(ctx))
	equal(t, effects.String(), "charge charge")
}

func quoting[T any](quote T) *Workflow[None, string] {
	return simple(func(w *Context) (string, error) {
		if _, err := Step(w, "quote", constant(quote)); err != nil {
			return "", err
		}
		return word.Receive(w)
	})
}

func TestARenamedFieldOfAResultPausesTheRun(t *testing.T) {
	node := deploy(t, Config{}, quoting(struct{ Cents int }{42}), quoting(struct{ Amount int }{}))
	isPaused(t, node, "ignores the member 'Cents' of the result of step 'quote'")
}

func TestAnObjectWhoseStateDoesNotDecodeIsPaused(t *testing.T) {
	config, number, text := Config{Data: t.TempDir()}, NewObject("cell", 1, 7), NewObject("cell", 1, "")
	read := NewMethod(number, "read", func(state *int, _ None) (int, error) { return *state, nil })
	NewMethod(text, "read", func(*string, None) (int, error) { return 0, nil })
	node := openNode(t, config, number)
	returns(t, 7)(read.Call(limited(t), node, "key", none))
	must(t, node.Close())
	node = openNode(t, config, text)
	ctx, cancel := context.WithCancel(limited(t))
	defer cancel()
	go func() { _, _ = read.Call(ctx, node, "key", none) }()
	eventually(t, "the object is paused", func() bool {
		run, _ := node.Describe(ctx, "object.cell/key")
		return run.Status == "paused" && strings.Contains(run.Reason, "does not decode")
	})
}

func TestAPatchInOneBranchDoesNotSwapTheStepsOfTwo(t *testing.T) {
	charging := func(hasPatch bool) *Workflow[None, string] {
		return simple(func(w *Context) (string, error) {
			charge := func(who string, asks bool) *Future[string] {
				return Go(w, func(w *Context) (string, error) {
					for i := 0; asks && i < 2; i++ {
						_, _ = Patched(w, "audit")
					}
					return Step(w, "charge", constant(who))
				})
			}
			ann, bob := charge("ann", hasPatch), charge("bob", false)
			first, _ := ann.Get(w)
			second, _ := bob.Get(w)
			_, err := word.Receive(w)
			if err == nil {
				err = Sleep(w, time.Millisecond)
			}
			return first + " " + second, err
		})
	}
	node := deploy(t, Config{ReplayAlways: true}, charging(false), charging(true))
	returns(t, "ann bob")(charging(true).Attach(node, "run").Result(limited(t)))
}

func TestATimeoutAroundOneBranchDoesNotSwapItsRecordWithThatOfAnother(t *testing.T) {
	trip := func(limited string, legs ...string) *Workflow[None, string] {
		return simple(func(w *Context) (booked string, err error) {
			var branches []*Future[string]
			for _, leg := range legs {
				leg := leg
				book := func(w *Context) (string, error) { return Step(w, "book", constant(leg)) }
				branches = append(branches, Go(w, func(w *Context) (string, error) {
					switch leg {
					case "idle":
						return "", nil
					case limited:
						return Timeout(w, time.Hour, book)
					}
					return book(w)
				}))
			}
			for _, branch := range branches {
				leg, _ := branch.Get(w)
				booked += leg
			}
			return booked, second(word.Receive(w, Within(time.Hour)))
		})
	}
	isPaused(t, deploy(t, Config{}, trip("", "a", "b"), trip("a", "a", "b")), "in another order")
	isPaused(t, deploy(t, Config{}, trip("b", "a", "b", "c"), trip("", "a", "b", "c")), "in another order")
	next := trip("a", "idle", "a", "b", "c")
	returns(t, "abc")(next.Attach(deploy(t, Config{}, trip("a", "a", "b", "c"), next), "run").Result(limited(t)))
}

func TestARollbackPausesBeforeAnotherBranchContinuesAStartedStep(t *testing.T) {
	var effects journal
	trip := func(hasPatch bool) *Workflow[None, string] {
		return simple(func(w *Context) (string, error) {
			a := branchOf(w, func() error {
				if hasPatch {
					_, _ = Patched(w, "fraud")
					_ = Do(w, "check", func(context.Context) error { return nil })
				}
				return Do(w, "book", func(context.Context) error { return errSoldOut }, Retry{Attempts: 1000})
			})
			b := branchOf(w, func() error { return Do(w, "book", effects.step("b"), Retry{Attempts: 1000}) })
			_, _ = word.Receive(w)
			_, _ = a.Get(w)
			return "", second(b.Get(w))
		}).Strict()
	}
	node := deploy(t, Config{}, trip(true), trip(false))
	isPaused(t, node, "took the patch 'fraud'")
	equal(t, effects.String(), "b")
}
