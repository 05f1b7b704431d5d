package main

import (
	"context"
	"errors"
	"strconv"
	"time"

	"flotilla.example/flotilla"
)

var (
	word    = flotilla.NewSignal[string]("word")
	number  = flotilla.NewSignal[int]("number")
	deposit = flotilla.NewUpdate[int, int]("deposit")
	scaled  = flotilla.NewQuery[int, int]("scaled")
)

func numberOutcome(value int, err error) string { return outcome(strconv.Itoa(value), err) }

var sum = simple("sum", func(w *flotilla.Context) (int, error) {
	total := 0
	if err := scaled.Handle(w, func(factor int) (int, error) {
		if factor < 0 {
			return 0, &declined{Reason: "negative"}
		}
		return total * factor, nil
	}); err != nil {
		return 0, err
	}
	for {
		value, err := number.Receive(w)
		if err != nil || value == 0 {
			return total, err
		}
		total += value
	}
})

var account = simple("account", func(w *flotilla.Context) ([]int, error) {
	balance := 0
	teller := flotilla.Go(w, func(w *flotilla.Context) (none flotilla.None, err error) {
		for err == nil {
			request, failure := deposit.Receive(w)
			if err = failure; err != nil {
				break
			}
			if request.Input <= 0 {
				err = request.Reject(w, "not positive: "+request.ID)
			} else if err = request.Reply(w, balance+request.Input); err == nil {
				balance += request.Input
			}
		}
		return none, err
	})
	funded, err := flotilla.ConditionValue(w, "funded", func() (int, bool) { return balance, balance >= 10 })
	if err != nil {
		return nil, err
	}
	cancelAll(w, teller)
	rich, err := flotilla.ConditionValue(w, "rich", func() (int, bool) { return balance, balance >= 1000 },
		flotilla.Within(moment))
	if errors.Is(err, flotilla.ErrTimedOut) {
		rich = -1
	} else if err != nil {
		return nil, err
	}
	return end(w, []int{funded, rich})
})

var awakeables = simple("awakeables", func(w *flotilla.Context) ([]string, error) {
	approval, err := flotilla.NewAwakeable[string](w, "approval")
	if err != nil {
		return nil, err
	}
	early, err := orNone(approval.Get(w, flotilla.Within(moment)))
	if err := firstError(err, flotilla.Checkpoint(w, "token", approval.Token)); err != nil {
		return nil, err
	}
	answer := outcome(approval.Get(w))
	expiring, err := flotilla.NewAwakeable[string](w, "expiring", flotilla.Within(moment))
	if err != nil {
		return nil, err
	}
	return end(w, []string{early, answer, outcome(expiring.Get(w))})
})

var double = flotilla.NewWorkflow("double", 1, func(w *flotilla.Context, value int) (int, error) {
	_, err := act(w, "double")
	if err == nil && value < 0 {
		err = &declined{Reason: "negative"}
	}
	return value * 2, err
})

var children = simple("children", func(w *flotilla.Context) ([]string, error) {
	id := func(suffix string) flotilla.Option { return flotilla.ID(w.WorkflowID() + "-" + suffix) }
	good := numberOutcome(double.RunChild(w, 21, id("good"), flotilla.WithAttributes(map[string]string{"role": "child"})))
	bad := numberOutcome(double.RunChild(w, -1, id("bad"), flotilla.Named("bad")))
	adder, err := sum.StartChild(w, flotilla.None{}, id("sum"))
	if err != nil {
		return nil, err
	}
	if err := firstError(number.SendFrom(w, adder.ID, 5), number.SendFrom(w, adder.ID, 0)); err != nil {
		return nil, err
	}
	results := []string{good, bad, numberOutcome(adder.Result(w)), outcome("sent", number.SendFrom(w, "nobody", 1))}
	for _, options := range [][]flotilla.Option{
		{id("terminated")}, {id("cancelled"), flotilla.CancelWithParent}, {id("abandoned"), flotilla.OutliveParent},
	} {
		if _, err := sum.StartChild(w, flotilla.None{}, options...); err != nil {
			return nil, err
		}
	}
	return end(w, results)
})

var (
	parent   = flotilla.NewWorkflow("parent", 1, startChild)
	parentGo = flotilla.NewWorkflow("parent_go", 1, startChild)
)

func startChild(w *flotilla.Context, name string) (string, error) {
	declaration := flotilla.NewWorkflow[flotilla.None, string](name, 1, nil)
	return outcome(declaration.RunChild(w, flotilla.None{}, flotilla.ID(w.WorkflowID()+"-child"))), nil
}

var onlyGo = simple("only_go", func(w *flotilla.Context) (string, error) {
	return flotilla.Step(w, "language", func(context.Context) (string, error) { return "go", nil })
})

var counter = flotilla.NewObject("counter", 1, 100)

var add = flotilla.NewMethod(counter, "add", func(state *int, amount int) (int, error) {
	// After an error, this change must not last.
	*state += amount
	if amount < 0 {
		return 0, &declined{Reason: "negative"}
	}
	return *state, nil
})

var objects = simple("objects", func(w *flotilla.Context) (results []string, _ error) {
	for _, amount := range []int{1, -5, 2} {
		results = append(results, numberOutcome(add.CallFrom(w, w.WorkflowID(), amount)))
		if _, err := actAs(w, "added", "added-"+strconv.Itoa(len(results))); err != nil {
			return nil, err
		}
	}
	return results, nil
})

var tasks = simple("tasks", func(w *flotilla.Context) ([]int, error) {
	type object = map[string]any
	queue := w.WorkflowID()
	squared, err := flotilla.Task[int](w, "square", 3, flotilla.TaskOptions{Queue: queue}, quickRetry(2))
	if err != nil {
		return nil, err
	}
	square := func(from string) object {
		return object{"task": "square", "input": object{"$from": from}, "queue": queue}
	}
	graph := object{"tasks": object{"first": square("input"), "second": square("first")}, "output": object{"$from": "second"}}
	output, err := flotilla.RunGraph[int](w, graph, 2)
	return []int{squared, output}, err
})

var beacon = flotilla.NewService("beacon", 1, func(ctx context.Context, instance *flotilla.Instance) error {
	err := instance.Ready("beacon.invalid:80")
	var endpoints []flotilla.Endpoint
	for err == nil && len(endpoints) == 0 {
		if err = pause(ctx, 10*time.Millisecond); err == nil {
			endpoints, err = instance.Endpoints("beacon")
		}
	}
	if err != nil {
		return err
	}
	instance.Report(true)
	instance.Log(flotilla.LevelInfo, "found "+endpoints[0].Address)
	<-ctx.Done()
	return appendToLedger("beacon", "stopped", "", instance.Number)
})
