package flotilla_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	. "flotilla.example/flotilla"
)

func TestAStepThatReturnsTheFailureOfItsCalleeKeepsTheRegisteredErrorAndTheCode(t *testing.T) {
	refusal := Declined{[]string{"expired"}}
	bank := NewWorkflow("bank", 1, func(*Context, None) (None, error) { return none, refusal })
	till := NewObject("till", 1, 0)
	pay := NewMethod(till, "pay", func(*int, None) (None, error) { return none, refusal })
	other := openNode(t, Config{}, bank, till)
	for code, call := range map[Code]func(context.Context) error{
		ErrFailed: func(ctx context.Context) error { return second(bank.Run(ctx, other, "bank", none)) },
		ErrRejected: func(ctx context.Context) error {
			return fmt.Errorf("till: %w", second(pay.Call(ctx, other, "k", none)))
		},
	} {
		for _, options := range [][]Option{nil, {Attempts(1)}} {
			_, err := runOnce(t, Config{ReplayAlways: true}, func(w *Context) (None, error) {
				err := Do(w, "call", call, options...)
				fails(t, err, ErrStepFailed, "expired")
				equal(t, errors.Is(err, code), options == nil)
				equal(t, errors.As(err, new(Declined)), true)
				return none, err
			})
			var found Declined
			errors.As(err, &found)
			equal(t, found, refusal)
		}
	}
}

func TestTheCancellationOfAnotherRunKeepsItsCodeWhenAStepReturnsIt(t *testing.T) {
	other, run := start(t, Config{}, sleeper("nap"))
	must(t, other.Request(limited(t), "POST", "/v1/workflows/run/cancel", struct{}{}, nil))
	returns(t, true)(runOnce(t, Config{ReplayAlways: true}, func(w *Context) (bool, error) {
		_, err := Step(w, "wait", run.Result)
		fails(t, err, ErrCancelled, "was cancelled")
		return errors.Is(err, ErrCancelled), nil
	}))
}

func TestAnUnregisteredFailureOfACalleeMatchesBothCodes(t *testing.T) {
	_, run := start(t, Config{}, func(*Context) (None, error) { return none, errors.New("broken") })
	returns(t, true)(runOnce(t, Config{ReplayAlways: true}, func(w *Context) (bool, error) {
		_, err := Step(w, "wait", run.Result)
		return errors.Is(err, ErrStepFailed) && errors.Is(err, ErrFailed), nil
	}))
}

func TestARegisteredTypeThatTheRejectionOfAnAwakeableDropsIsLogged(t *testing.T) {
	log := new(journal)
	node := openNode(t, Config{Log: log.log})
	for _, reason := range []error{errSoldOut, errors.New("plain"), Declined{}, Declined{}} {
		_ = node.Reject(limited(t), "token", reason)
	}
	equal(t, strings.Count(log.String(), "Reject sends only"), 1)
}
