package guides

import (
	"context"
	"errors"
	"io"
	"sort"
	"sync/atomic"
	"testing"
	"time"

	"flotilla.example/flotilla"
	"flotilla.example/flotilla/flotillatest"
)

// snippet: define
var Checkout = flotilla.NewWorkflow("checkout", 1, func(w *flotilla.Context, order string) (string, error) {
	receipt, err := flotilla.Step(w, "charge", func(ctx context.Context) (string, error) {
		return charge(order, flotilla.IdempotencyKey(ctx))
	})
	if err != nil {
		return "", err
	}
	if err := flotilla.Sleep(w, time.Hour); err != nil {
		return "", err
	}
	return receipt, flotilla.Do(w, "notify", func(context.Context) error { return notify(receipt) })
})

// end snippet

func TestAWorkflowRunsItsSteps(t *testing.T) {
	node := simulate(t, Checkout)
	// snippet: define
	// In a client. Start returns without waiting for the result.
	receipt, err := Checkout.Run(ctx, node, "order-17", "kettle")
	// end snippet
	equal(t, must(receipt, err), "receipt")
}

func TestKeyedStepsPayEachPerson(t *testing.T) {
	var paid atomic.Int64
	pay := func(_ string, amount int64) error { paid.Add(amount); return nil }
	owed := map[string]int64{"ann": 1, "bob": 2}
	_, run := start(t, owed, func(w *flotilla.Context, owed map[string]int64) (string, error) {
		people := []string{"bob", "ann"}
		// snippet: key
		sort.Strings(people)
		for _, person := range people {
			amount := owed[person]
			err := flotilla.Do(w, "pay", func(context.Context) error { return pay(person, amount) }, flotilla.Key(person))
			if err != nil {
				return "", err
			}
		}
		// end snippet
		return "", nil
	})
	must(run.Result(ctx))
	equal(t, paid.Load(), int64(3))
}

func TestASecondAttemptResumesFromTheHeartbeat(t *testing.T) {
	var calls atomic.Int64
	copyBlock := func(context.Context, int) error {
		if calls.Add(1) == 2 {
			return io.EOF
		}
		return nil
	}
	_, run := start(t, 2, func(w *flotilla.Context, blocks int) (string, error) {
		// snippet: heartbeat
		err := flotilla.Do(w, "copy", func(ctx context.Context) error {
			attempt := flotilla.CurrentAttempt(ctx)
			block, _, err := flotilla.Progress[int](attempt)
			for ; err == nil && block < blocks; block++ {
				if err = copyBlock(ctx, block); err == nil {
					err = attempt.Heartbeat(block + 1)
				}
			}
			return err
		}, flotilla.Retry{Attempts: 5, HeartbeatTimeout: 30 * time.Second})
		// end snippet
		return "", err
	})
	must(run.Result(ctx))
	equal(t, calls.Load(), int64(3))
}

func TestAMapToleratesOneFailure(t *testing.T) {
	resize := func(photo string) (string, error) {
		if photo == "" {
			return "", io.EOF
		}
		return photo[:1], nil
	}
	_, run := start(t, []string{"cat", "", "dog"}, func(w *flotilla.Context, photos []string) ([]string, error) {
		// snippet: map
		results, err := flotilla.Map(w, photos, func(w *flotilla.Context, photo string) (string, error) {
			return flotilla.Step(w, "resize", func(context.Context) (string, error) { return resize(photo) })
		}, flotilla.Concurrency(4), flotilla.Tolerate(1))
		thumbnails := results.Values()
		// end snippet
		return thumbnails, err
	})
	equal(t, must(run.Result(ctx)), []string{"c", "d"})
}

func TestAPollEndsAtTheAcceptedResult(t *testing.T) {
	var calls atomic.Int64
	track := func(string) (string, error) { return []string{"packed", "shipped"}[calls.Add(1)-1], nil }
	_, run := start(t, "parcel", func(w *flotilla.Context, parcel string) (string, error) {
		// snippet: poll
		state, err := flotilla.Poll(w, "state", 30*time.Second,
			func(context.Context) (string, error) { return track(parcel) },
			func(state string) bool { return state == "shipped" }, flotilla.Attempts(100))
		// end snippet
		return state, err
	})
	equal(t, must(run.Result(ctx)), "shipped")
}

func TestARefusedCardIsNotRetried(t *testing.T) {
	var calls atomic.Int64
	charge := func(_, _ string) (string, error) { return "", []error{io.EOF, ErrCardRefused}[calls.Add(1)-1] }
	_, run := start(t, "kettle", func(w *flotilla.Context, order string) (string, error) {
		// snippet: retry
		policy := flotilla.Retry{
			Attempts: 5, AttemptTimeout: 10 * time.Second, TotalTimeout: 5 * time.Minute,
			If: func(err error) bool { return !errors.Is(err, ErrCardRefused) },
		}
		receipt, err := flotilla.Step(w, "charge", func(ctx context.Context) (string, error) {
			return charge(order, flotilla.IdempotencyKey(ctx))
		}, policy)
		// end snippet
		return receipt, err
	})
	_, err := run.Result(ctx)
	equal(t, errors.Is(err, flotilla.ErrFailed), true)
	equal(t, calls.Load(), int64(2))
}

func TestAFailedShipmentIsRefunded(t *testing.T) {
	var refunded atomic.Value
	refund := func(order string) error { refunded.Store(order); return nil }
	ship := func(string) (string, error) { return "", io.EOF }
	_, run := start(t, "kettle", func(w *flotilla.Context, order string) (string, error) {
		// snippet: saga
		return flotilla.Compensating(w, func(w *flotilla.Context, saga *flotilla.Saga) (string, error) {
			if err := saga.Undo("refund", func(context.Context) error { return refund(order) }); err != nil {
				return "", err
			}
			_, err := flotilla.Step(w, "charge", func(ctx context.Context) (string, error) {
				return charge(order, flotilla.IdempotencyKey(ctx))
			})
			if err != nil {
				return "", err
			}
			return flotilla.Step(w, "ship", func(context.Context) (string, error) { return ship(order) })
		})
		// end snippet
	})
	_, err := run.Result(ctx)
	equal(t, errors.Is(err, flotilla.ErrFailed), true)
	equal(t, refunded.Load(), "kettle")
}

func TestACancelledRunCleansUp(t *testing.T) {
	var released atomic.Value
	release := func(order string) error { released.Store(order); return nil }
	hold := flotilla.NewWorkflow("hold", 1, func(w *flotilla.Context, order string) (string, error) {
		// snippet: shield
		defer flotilla.Shield(w, func(w *flotilla.Context) error {
			return flotilla.Do(w, "release", func(context.Context) error { return release(order) })
		})
		err := flotilla.Sleep(w, 7*24*time.Hour)
		// end snippet
		return "", err
	})
	_, err := hold.Run(ctx, simulate(t, hold), "hold", "kettle", flotilla.StartOptions{Timeout: time.Minute})
	equal(t, errors.Is(err, flotilla.ErrCancelled), true)
	equal(t, released.Load(), "kettle")
}

func TestANewRunTakesAPatch(t *testing.T) {
	var wrapped atomic.Value
	wrap := func(order string) error { wrapped.Store(order); return nil }
	_, run := start(t, "kettle", func(w *flotilla.Context, order string) (string, error) {
		// snippet: patch
		patched, err := flotilla.Patched(w, "gift-wrap")
		if err == nil && patched {
			err = flotilla.Do(w, "wrap", func(context.Context) error { return wrap(order) })
		}
		// end snippet
		return "", err
	})
	must(run.Result(ctx))
	equal(t, wrapped.Load(), "kettle")
}

func TestTheDeployCheckPassesForUnchangedCode(t *testing.T) {
	config := flotilla.Config{Memory: true, HTTP: "127.0.0.1:0", LogLevel: flotilla.LevelError}
	node := must(flotilla.Open(ctx, config, Checkout))
	defer node.Close()
	must(Checkout.Start(ctx, node, "order-17", "kettle"))
	address := node.Info().HTTP
	// snippet: check
	options := flotillatest.DeployOptions{Config: flotilla.Config{Join: []string{address}}, Sample: 20}
	report, err := flotillatest.CheckDeploy(ctx, options, Checkout)
	// end snippet
	equal(t, must(report, err).Checked, 1)
}

// snippet: test
func TestAnOrderOutlastsItsSleepAndACrash(t *testing.T) {
	ctx := context.Background()
	sim := flotillatest.New(t, flotillatest.Options{}, Checkout)
	run, err := Checkout.Start(ctx, sim, "order-17", "kettle")
	if err != nil {
		t.Fatal(err)
	}
	sim.Skip(30 * time.Minute)
	sim.Crash(1)
	if receipt, err := run.Result(ctx); receipt != "receipt" || err != nil {
		t.Fatal(receipt, err)
	}
}

// end snippet

func TestAnInjectedFailureFailsTheRunAndReplays(t *testing.T) {
	sim := simulate(t, Checkout)
	// snippet: fail
	sim.FailStep("charge", flotillatest.Fault{Times: 1, AfterEffect: true})
	// end snippet
	_, err := Checkout.Run(ctx, sim, "order-17", "kettle")
	equal(t, errors.Is(err, flotilla.ErrFailed), true)
	// snippet: replay
	history, err := sim.ExportHistory(ctx, "order-17") // or os.ReadFile
	if err == nil {
		err = flotillatest.Replay(history, Checkout)
	}
	// end snippet
	equal(t, err, nil)
}

func TestAQueuedRunCompletes(t *testing.T) {
	node := simulate(t, Checkout)
	enqueue := func() (*flotilla.Run[string], error) {
		// snippet: queue
		limits := flotilla.QueueLimits{Concurrency: 50, PerKey: 3, Rate: "100/1m"}
		if err := node.SetQueue(ctx, "orders", limits); err != nil {
			return nil, err
		}
		options := flotilla.StartOptions{Queue: "orders", Key: "acme", Priority: 2, Timeout: 24 * time.Hour}
		return Checkout.Start(ctx, node, "order-7", "kettle", options)
		// end snippet
	}
	equal(t, must(must(enqueue()).Result(ctx)), "receipt")
}

func TestAScheduleIsCreated(t *testing.T) {
	NightlyReport := Checkout
	node := simulate(t, NightlyReport)
	// snippet: schedule
	when := flotilla.Schedule{Cron: "30 2 * * *", TimeZone: "Europe/Berlin"}
	err := NightlyReport.Schedule(ctx, node, "report", when, "north")
	// end snippet
	equal(t, err, nil)
	equal(t, must(node.DescribeSchedule(ctx, "report")).TimeZone, "Europe/Berlin")
}
