package main

import (
	"context"
	"errors"
	"time"

	"flotilla.example/flotilla"
)

// Order is the workflow's input.
type Order struct {
	Item  string `json:"item"`
	Cents int    `json:"cents"`
}

// ErrOutOfStock fails an order without a retry.
var ErrOutOfStock = errors.New("out of stock")

func init() { flotilla.RegisterSentinel("OutOfStock", ErrOutOfStock) }

// Shop does the real work. It must drop a request whose key it has seen.
type Shop func(action, key string) error

// NewCheckout returns a workflow that ships an order, or undoes what it has done.
func NewCheckout(shop Shop, coolingOff time.Duration) *flotilla.Workflow[Order, string] {
	act := func(action string) func(context.Context) error {
		return func(ctx context.Context) error { return shop(action, flotilla.IdempotencyKey(ctx)) }
	}
	return flotilla.NewWorkflow("checkout", 1, func(w *flotilla.Context, order Order) (string, error) {
		return flotilla.Compensating(w, func(w *flotilla.Context, saga *flotilla.Saga) (string, error) {
			// Each undo comes first, because a step can fail after its effect.
			saga.Undo("release", act("release "+order.Item))
			if err := flotilla.Do(w, "reserve", act("reserve "+order.Item)); err != nil {
				return "", err
			}

			saga.Undo("refund", act("refund "+order.Item))
			if err := flotilla.Do(w, "charge", act("charge "+order.Item), flotilla.Attempts(5)); err != nil {
				return "", err
			}

			if err := flotilla.Sleep(w, coolingOff); err != nil {
				return "", err
			}
			return flotilla.Step(w, "ship", func(ctx context.Context) (string, error) {
				if order.Item == "unicorn" {
					return "", flotilla.Permanent(ErrOutOfStock)
				}
				return "parcel of " + order.Item, act("ship " + order.Item)(ctx)
			}, flotilla.Attempts(3))
		})
	})
}
