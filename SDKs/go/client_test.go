package flotilla_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	. "flotilla.example/flotilla"
)

var (
	echo = NewWorkflow("echo", 1, func(w *Context, text string) (string, error) { return Step(w, "echo", constant(text)) })
	// listener returns the words that it receives before "end".
	listener = NewWorkflow("listener", 1, func(w *Context, _ None) (words []string, _ error) {
		for {
			next, err := word.Receive(w)
			if err != nil || next == "end" {
				return words, err
			}
			words = append(words, next)
		}
	})
)

func TestAStartIsIdempotentForAnyID(t *testing.T) {
	ctx, node := limited(t), openNode(t, Config{HTTP: "127.0.0.1:0"}, echo)
	remote, err := Connect(ctx, Config{Join: []string{node.Info().HTTP}})
	must(t, err)
	defer remote.Close()
	for _, id := range []string{"a/b?c=d#e", "100% +é😀", "a..b"} {
		for i, caller := range []Caller{node, remote} {
			run, err := echo.Start(ctx, caller, id, id)
			must(t, err)
			equal(t, run.IsNew, i == 0)
			returns(t, id)(echo.Attach(caller, id).Result(ctx))
			returns(t, map[string]int{"completed": 1})(nonzero(remote.Count(ctx, Filter{IDPrefix: id})))
		}
		fails(t, second(echo.Start(ctx, node, id, "other")), ErrConflict, "")
	}
	fails(t, second(echo.Attach(remote, "nobody").Result(ctx)), ErrNotFound, "nobody")
	fails(t, second(NewWorkflow[int, int]("unknown", 1, nil).Start(ctx, node, "", 1)), ErrUnknownWorkflow, "unknown")
	fails(t, second(NewWorkflow[float64, int]("echo", 1, nil).Start(ctx, node, "", math.NaN())), ErrUnencodable, "NaN")
	fails(t, node.Request(ctx, "GET", "/\xff", nil, nil), ErrInvalidName, "UTF-8")
	fails(t, node.Request(ctx, "", "", nil, nil), ErrInvalidInput, "")
}

func nonzero(counts map[string]int, err error) (map[string]int, error) {
	for status, count := range counts {
		if count == 0 {
			delete(counts, status)
		}
	}
	return counts, err
}

func TestSignalsKeepTheirOrderAndThoseOfAnotherTypeAreDropped(t *testing.T) {
	ctx, node := limited(t), openNode(t, Config{}, listener)
	run, err := listener.Start(ctx, node, "run", none, word.With("first"))
	must(t, err)
	must(t, NewSignal[int]("word").Send(ctx, node, run.ID, 7))
	must(t, NewSignal[None]("word").Send(ctx, node, run.ID, none))
	for i := 0; i < 2; i++ {
		must(t, word.Send(ctx, node, run.ID, "once", Sender("me", 1)))
		must(t, word.Send(ctx, node, run.ID, ""))
	}
	impatient, cancel := context.WithTimeout(ctx, 20*time.Millisecond)
	defer cancel()
	fails(t, second(run.Result(impatient)), context.DeadlineExceeded, "")
	must(t, node.Pause(ctx, run.ID, "maintenance"))
	equal(t, waitForStatus(t, node, run.ID, "paused").Reason, "maintenance")
	must(t, word.Send(ctx, node, run.ID, "end"))
	must(t, node.Resume(ctx, run.ID))
	returns(t, []string{"first", "once", "", ""})(run.Result(ctx))
}

func TestConcurrentUpdatesAndQueriesSeeConsistentStateAcrossEvictions(t *testing.T) {
	deposit, balance := NewUpdate[int, int]("deposit"), NewQuery[int, int]("balance")
	node, run := start(t, Config{EvictAfter: 10 * time.Millisecond}, func(w *Context) (None, error) {
		total := 0
		err := balance.Handle(w, func(divisor int) (int, error) { return total / divisor, nil })
		for err == nil {
			var request *UpdateRequest[int, int]
			if request, err = deposit.Receive(w); err == nil && request.Input < 0 {
				err = request.Reject(w, "negative")
			} else if err == nil {
				total += request.Input
				err = request.Reply(w, total)
			}
		}
		return none, err
	})
	ctx := limited(t)
	var group sync.WaitGroup
	for i := 0; i < 40; i++ {
		group.Add(1)
		go func(id Option) {
			defer group.Done()
			after, err := deposit.Send(ctx, node, run.ID, 1, id)
			if seen, failure := balance.Ask(ctx, node, run.ID, 1); err != nil || failure != nil || seen < after {
				t.Error(after, seen, err, failure)
			}
		}(ID(fmt.Sprint(i / 2)))
	}
	group.Wait()
	fails(t, second(deposit.Send(ctx, node, run.ID, -1)), ErrRejected, "negative")
	fails(t, second(NewUpdate[string, int]("deposit").Send(ctx, node, run.ID, "x")), ErrRejected, "")
	fails(t, second(balance.Ask(ctx, node, run.ID, 0)), ErrRejected, "divide by zero")
	fails(t, second(NewQuery[int, int]("other").Ask(ctx, node, run.ID, 0)), ErrUnknownQuery, "")
	returns(t, 20)(balance.Ask(ctx, node, run.ID, 1))
}

func TestAClientFollowsAStreamAndCompletesAwakeables(t *testing.T) {
	tokens := NewStream[string]("tokens")
	node, run := start(t, Config{ReplayAlways: true}, func(w *Context) (answers []string, _ error) {
		for i := 0; i < 2; i++ {
			approval, err := NewAwakeable[string](w, "approval", HeartbeatWithin(time.Hour))
			if err == nil {
				err = tokens.Emit(w, approval.Token)
			}
			if err != nil {
				return nil, err
			}
			answer, err := approval.Get(w)
			answers = append(answers, fmt.Sprintf("%s %v", answer, errors.Is(err, ErrRejected) && errors.Is(err, errSoldOut)))
		}
		return answers, nil
	})
	ctx := limited(t)
	var positions []string
	must(t, tokens.Follow(ctx, node, run.ID, "", func(event StreamEvent[string]) error {
		must(t, node.Heartbeat(ctx, event.Value))
		if positions = append(positions, event.Position); len(positions) == 1 {
			return node.Resolve(ctx, event.Value, "yes")
		}
		return node.Reject(ctx, event.Value, errSoldOut)
	}))
	returns(t, []string{"yes false", " true"})(run.Result(ctx))
	fails(t, tokens.Follow(ctx, node, run.ID, positions[0], func(event StreamEvent[string]) error {
		equal(t, event.Position, positions[1])
		return io.EOF
	}), io.EOF, "")
}

func TestAFailedMethodLeavesItsObjectUnchanged(t *testing.T) {
	cart := NewObject("cart", 1, map[string]int{})
	put := NewMethod(cart, "put", func(items *map[string]int, item string) (int, error) {
		switch (*items)[item]++; item {
		case "unicorn":
			return 0, errSoldOut
		case "bomb":
			panic("boom")
		}
		return (*items)[item], nil
	})
	ctx, node := limited(t), openNode(t, Config{}, cart)
	returns(t, 1)(put.Call(ctx, node, "ann/1", "kettle", ID("once")))
	returns(t, 1)(put.Call(ctx, node, "ann/1", "kettle", ID("once")))
	returns(t, 2)(put.Call(ctx, node, "ann/1", "kettle"))
	fails(t, second(put.Call(ctx, node, "ann/1", "unicorn")), errSoldOut, "")
	fails(t, second(put.Call(ctx, node, "ann/1", "bomb")), ErrRejected, "boom")
	returns(t, map[string]int{"kettle": 2})(cart.State(ctx, node, "ann/1"))
}

func TestRunsCanBeListedInspectedForkedAndDeleted(t *testing.T) {
	noting := NewWorkflow("noting", 1, func(w *Context, n int) (int, error) {
		if err := Checkpoint(w, "n", n); err != nil {
			return 0, err
		}
		return Step(w, "double", constant(2*n))
	})
	ctx, node := limited(t), openNode(t, Config{}, noting)
	began := time.Now().Add(-time.Minute)
	for i := 0; i < 230; i++ {
		parity := WithAttributes(map[string]string{"parity": fmt.Sprint("is ", i%2)})
		returns(t, 2*i)(noting.Run(ctx, node, fmt.Sprint("run-", i), i, parity))
	}
	seen := map[string]bool{}
	filter := Filter{Type: "noting", Status: "completed", Attributes: map[string]string{"parity": "is 1"}, StartedFrom: began}
	must(t, node.List(ctx, filter, func(run RunInfo) error { seen[run.ID] = true; return nil }))
	equal(t, len(seen), 115)

	equal(t, string(waitForStatus(t, node, "run-4", "completed").Output), "8")
	events, err := node.History(ctx, "run-4")
	must(t, err)
	if !strings.Contains(fmt.Sprintf("%+v", events), "Kind:step Name:double") {
		t.Errorf("%+v", events)
	}
	checkpoints, err := node.Checkpoints(ctx, "run-4", "n", 0, 0)
	must(t, err)
	equal(t, string(checkpoints[0].Value), "4")
	fork, err := node.Fork(ctx, "run-4", "double", "fork")
	must(t, err)
	returns(t, 8)(noting.Attach(node, fork.ID).Result(ctx))
	must(t, node.Delete(ctx, "run-4"))
	fails(t, second(node.Describe(ctx, "run-4")), ErrNotFound, "")
}

func TestAQueueAdmitsRunsWithinItsLimit(t *testing.T) {
	ctx, node := limited(t), openNode(t, Config{}, listener)
	limits := QueueLimits{Concurrency: 1, PerKey: 1, Rate: "100/s"}
	must(t, node.SetQueue(ctx, "mail", limits))
	for _, id := range []string{"a", "b"} {
		must(t, second(listener.Start(ctx, node, id, none, StartOptions{Queue: "mail", Key: id, Priority: 1, Timeout: time.Hour})))
	}
	eventually(t, "one run waits", func() bool {
		queues, _ := node.Queues(ctx)
		return len(queues) == 1 && queues[0] == QueueInfo{Name: "mail", QueueLimits: limits, Running: 1, Queued: 1}
	})
	for _, id := range []string{"a", "b"} {
		must(t, word.Send(ctx, node, id, "end"))
	}
	must(t, second(listener.Attach(node, "b").Result(ctx)))
	eventually(t, "the queue is deleted", func() bool { return node.DeleteQueue(ctx, "mail") == nil })
}

func TestRequeueChangesARunUntilItStarts(t *testing.T) {
	ctx, node := limited(t), openNode(t, Config{}, echo)
	must(t, node.SetQueue(ctx, "mail", QueueLimits{Concurrency: 1}))
	run, err := echo.Start(ctx, node, "run", "hello", StartOptions{Queue: "mail", Priority: 3, Delay: time.Hour})
	must(t, err)
	fails(t, node.Requeue(ctx, "run"), ErrInvalidInput, "give a priority or a delay")
	fails(t, node.Requeue(ctx, "run", WithPriority(1001)), ErrInvalidInput, "priority")
	must(t, node.Requeue(ctx, "run", WithPriority(0)))
	must(t, node.Requeue(ctx, "run", WithDelay(0)))
	must(t, second(run.Result(ctx)))
	fails(t, node.Requeue(ctx, "run", WithPriority(1)), ErrWrongState, "")
}

func TestDebounceMaxMustCoverTheDebounce(t *testing.T) {
	// Released programs may leave out the keys.
	debounced := StartOptions{"mail", "ann", 0, 0, time.Hour, 0, 0, ""}
	parent := simple(func(w *Context) (None, error) {
		return none, second(echo.StartChild(w, "hello", debounced, DebounceMax(time.Minute)))
	})
	ctx, node := limited(t), openNode(t, Config{}, echo, parent)
	must(t, node.SetQueue(ctx, "mail", QueueLimits{Concurrency: 1}))
	fails(t, second(echo.Start(ctx, node, "", "hello", DebounceMax(time.Minute), debounced)), ErrInvalidInput, "at least as long")
	fails(t, second(parent.Run(ctx, node, "", none)), ErrFailed, "at least as long")
	must(t, second(echo.Start(ctx, node, "", "hello", debounced, DebounceMax(time.Hour))))
	must(t, echo.Schedule(ctx, node, "daily", Schedule{Every: 24 * time.Hour}, "hello", debounced, DebounceMax(time.Hour)))
}

func TestAScheduleCanBeReplacedTriggeredPausedAndDeleted(t *testing.T) {
	ctx, node := limited(t), openNode(t, Config{}, echo)
	must(t, echo.Schedule(ctx, node, "report", Schedule{Every: 24 * time.Hour}, "old"))
	must(t, echo.Schedule(ctx, node, "report", Schedule{Cron: "0 3 1 1 *", Overlap: "allow"}, "new"))
	must(t, node.TriggerSchedule(ctx, "report"))
	var schedule ScheduleInfo
	eventually(t, "it has fired", func() bool { schedule, _ = node.DescribeSchedule(ctx, "report"); return len(schedule.Recent) > 0 })
	returns(t, "new")(echo.Attach(node, schedule.Recent[0].Workflow).Result(ctx))
	must(t, node.BackfillSchedule(ctx, "report", time.Now().AddDate(-1, 0, 0), time.Now()))
	eventually(t, "it has backfilled", func() bool { schedule, _ = node.DescribeSchedule(ctx, "report"); return schedule.Fired == 2 })
	must(t, node.PauseSchedule(ctx, "report", "holiday"))
	eventually(t, "it is paused", func() bool {
		all, _ := node.Schedules(ctx)
		return len(all) == 1 && all[0].Paused && all[0].Note == "holiday"
	})
	must(t, node.ResumeSchedule(ctx, "report"))
	must(t, node.DeleteSchedule(ctx, "report"))
	fails(t, second(node.DescribeSchedule(ctx, "report")), ErrNotFound, "")
}

func TestAJobIsDeliveredUnlessItIsCancelled(t *testing.T) {
	var received journal
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, request *http.Request) {
		body, _ := io.ReadAll(request.Body)
		received.add(request.Method + string(body))
	}))
	defer server.Close()
	ctx, node := limited(t), openNode(t, Config{Settings: map[string]any{"jobs-allow": "127.0.0.1/32"}})
	must(t, second(node.CreateJob(ctx, Job{ID: "later", URL: server.URL, Delay: time.Hour})))
	job, err := node.CreateJob(ctx, Job{URL: server.URL, Body: []int{1}, Method: "PUT"})
	must(t, err)
	eventually(t, "it is delivered", func() bool { job, _ = node.DescribeJob(ctx, job.ID); return job.Status == "delivered" })
	equal(t, received.String(), "PUT[1]")
	must(t, second(node.ControlJob(ctx, "later", "cancel")))
	eventually(t, "the other is cancelled", func() bool {
		return node.ListJobs(ctx, "cancelled", func(job JobInfo) error { equal(t, job.ID, "later"); return io.EOF }) == io.EOF
	})
	must(t, node.DeleteJob(ctx, "later"))
}

func TestAServiceIsRestartedAfterAPanicAndStopsWithItsNode(t *testing.T) {
	t.Parallel()
	var events journal
	service := NewService("api", 1, func(ctx context.Context, instance *Instance) error {
		if events.add("start"); events.String() == "start" {
			panic("boom")
		}
		instance.ReportLoad(math.NaN())
		instance.ReportLoad(0.5)
		err := instance.Ready("api.invalid:80")
		<-ctx.Done()
		events.add("stop")
		return err
	})
	ctx, node := limited(t), openNode(t, Config{}, service)
	blueprint := json.RawMessage(`{"services": {"api": {"version": 1, "instances": 1}}}`)
	if plan, err := node.PlanBlueprint(ctx, blueprint); err != nil || len(plan) == 0 {
		t.Error(plan, err)
	}
	returns(t, 1)(node.ApplyBlueprint(ctx, blueprint))
	eventually(t, "it is ready", func() bool {
		endpoints, _ := node.Endpoints(ctx, "api")
		services, _ := node.Services(ctx)
		return len(endpoints) == 1 && endpoints[0].Address == "api.invalid:80" && services[0].Ready == 1
	})
	must(t, node.Close())
	equal(t, events.String(), "start start stop")
}

func TestStoredBytesComeBackUnchanged(t *testing.T) {
	ctx, node := limited(t), openNode(t, Config{Settings: map[string]any{"payload-store": t.TempDir(), "compress-payloads": true}})
	data := []byte(strings.Repeat("\x00\xff", 1<<20))
	stored, err := node.Store(ctx, data)
	must(t, err)
	loaded, err := node.Load(ctx, stored)
	must(t, err)
	equal(t, string(loaded) == string(data), true)
}

func TestFollowingAFinishedRunYieldsAllOfALongStream(t *testing.T) {
	numbers := NewStream[int]("numbers")
	node, run := start(t, Config{}, func(w *Context) (_ None, err error) {
		for i := 0; i < 1200 && err == nil; i++ {
			err = numbers.Emit(w, i)
		}
		return none, err
	})
	must(t, second(run.Result(limited(t))))
	next := 0
	must(t, numbers.Follow(limited(t), node, run.ID, "", func(event StreamEvent[int]) error {
		equal(t, event.Value, next)
		next++
		return nil
	}))
	equal(t, next, 1200)
}
