package guides

import (
	"context"
	"errors"
	"testing"
	"time"

	"flotilla.example/flotilla"
)

// snippet: signal
var Approval = flotilla.NewSignal[string]("approval")

// end snippet

func TestATimeoutEndsAWait(t *testing.T) {
	_, run := start(t, 0, func(w *flotilla.Context, _ int) (bool, error) {
		// snippet: timeout
		approver, err := flotilla.Timeout(w, time.Hour, func(w *flotilla.Context) (string, error) {
			return Approval.Receive(w)
		}) // fails with ErrTimedOut
		// end snippet
		return approver == "" && errors.Is(err, flotilla.ErrTimedOut), nil
	})
	equal(t, must(run.Result(ctx)), true)
}

func TestASignalReachesTheRun(t *testing.T) {
	node, run := start(t, 0, func(w *flotilla.Context, _ int) (string, error) {
		// snippet: signal
		// In the workflow:
		approver, err := Approval.Receive(w, flotilla.Within(24*time.Hour)) // fails with ErrTimedOut
		// end snippet
		return approver, err
	})
	// snippet: signal
	// In a client:
	err := Approval.Send(ctx, node, "order-17", "ann", flotilla.Sender("desk", 1))
	// end snippet
	equal(t, err, nil)
	equal(t, must(run.Result(ctx)), "ann")
}

func TestAQuerySeesAnUpdate(t *testing.T) {
	// snippet: update
	var ChangeQuantity = flotilla.NewUpdate[int, int]("change_quantity")
	var State = flotilla.NewQuery[flotilla.None, int]("state")
	// end snippet
	node, _ := start(t, 1, func(w *flotilla.Context, quantity int) (int, error) {
		// snippet: update
		// In the workflow:
		if err := State.Handle(w, func(flotilla.None) (int, error) { return quantity, nil }); err != nil {
			return 0, err
		}
		request, err := ChangeQuantity.Receive(w)
		if err != nil {
			return 0, err
		}
		if request.Input > 0 {
			quantity = request.Input
			err = request.Reply(w, quantity)
		} else {
			err = request.Reject(w, "not a quantity")
		}
		// end snippet
		return quantity, err
	})
	// snippet: update
	// In a client:
	changed, updateErr := ChangeQuantity.Send(ctx, node, "order-17", 12, flotilla.ID("u-5"))
	now, queryErr := State.Ask(ctx, node, "order-17", flotilla.None{})
	// end snippet
	equal(t, must(changed, updateErr), 12)
	equal(t, must(now, queryErr), 12)
}

func TestATokenResolvesAnAwakeable(t *testing.T) {
	tokens := make(chan string, 1)
	sendInvoice := func(token string) error { tokens <- token; return nil }
	invoice := flotilla.NewWorkflow("invoice", 1, func(w *flotilla.Context, _ int) (int, error) {
		// snippet: awakeable
		// In the workflow:
		payment, err := flotilla.NewAwakeable[int](w, "payment", flotilla.Within(10*time.Minute))
		if err != nil {
			return 0, err
		}
		err = flotilla.Do(w, "invoice", func(context.Context) error { return sendInvoice(payment.Token) })
		if err != nil {
			return 0, err
		}
		paid, err := payment.Get(w)
		// end snippet
		return paid, err
	})
	node := must(flotilla.Open(ctx, flotilla.Config{Memory: true, LogLevel: flotilla.LevelError}, invoice))
	defer node.Close()
	run := must(invoice.Start(ctx, node, "invoice", 0))
	token := <-tokens
	// snippet: awakeable
	// In a client:
	err := node.Resolve(ctx, token, 4200)
	// end snippet
	equal(t, err, nil)
	equal(t, must(run.Result(ctx)), 4200)
}

func TestAClientReadsAStream(t *testing.T) {
	// snippet: stream
	var Progress = flotilla.NewStream[int]("progress")
	// end snippet
	node, _ := start(t, 0, func(w *flotilla.Context, _ int) (int, error) {
		// snippet: stream
		// In the workflow:
		err := Progress.Emit(w, 17)
		// end snippet
		return 0, err
	})
	var shown []int
	show := func(value int) error { shown = append(shown, value); return nil }
	// snippet: stream
	// In a client:
	err := Progress.Follow(ctx, node, "order-17", "", func(event flotilla.StreamEvent[int]) error {
		return show(event.Value)
	})
	// end snippet
	equal(t, must(shown, err), []int{17})
}

func TestAParentSignalsItsChildAndGetsItsResult(t *testing.T) {
	ShipOrder := flotilla.NewWorkflow("ship", 1, func(w *flotilla.Context, order string) (string, error) {
		approver, err := Approval.Receive(w)
		return order + " for " + approver, err
	})
	_, run := start(t, "kettle", func(w *flotilla.Context, order string) (string, error) {
		// snippet: child
		shipping, err := ShipOrder.StartChild(w, order, flotilla.CancelWithParent)
		if err != nil {
			return "", err
		}
		if err := Approval.SendFrom(w, shipping.ID, "ann"); err != nil { // or to any other run
			return "", err
		}
		parcel, err := shipping.Result(w)
		// end snippet
		return parcel, err
	}, ShipOrder)
	equal(t, must(run.Result(ctx)), "kettle for ann")
}

func TestTheNextExecutionGetsTheBalance(t *testing.T) {
	Deposit, batchSize := flotilla.NewSignal[int]("deposit"), 1
	node, run := start(t, 0, func(w *flotilla.Context, balance int) (int, error) {
		if balance > 0 {
			return balance, nil
		}
		// snippet: continue
		for i := 0; i < batchSize; i++ {
			amount, err := Deposit.Receive(w)
			if err != nil {
				return 0, err
			}
			balance += amount
		}
		return 0, flotilla.ContinueAsNew(w, balance)
		// end snippet
	})
	equal(t, Deposit.Send(ctx, node, run.ID, 5), nil)
	equal(t, must(run.Result(ctx)), 5)
}

func TestAnObjectKeepsItsState(t *testing.T) {
	// snippet: object
	var Counter = flotilla.NewObject("counter", 1, 0)
	var Add = flotilla.NewMethod(Counter, "add", func(count *int, amount int) (int, error) {
		*count += amount
		return *count, nil
	})
	// end snippet
	node := simulate(t, Counter)
	// snippet: object
	// In a client. A workflow uses Add.CallFrom.
	total, callErr := Add.Call(ctx, node, "page-7", 1, flotilla.ID("request-81"))
	known, stateErr := Counter.State(ctx, node, "page-7")
	// end snippet
	equal(t, must(total, callErr), 1)
	equal(t, must(known, stateErr), 1)
}
