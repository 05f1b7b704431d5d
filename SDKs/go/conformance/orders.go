package main

import (
	"context"
	"time"

	"flotilla.example/flotilla"
)

type order struct {
	Order string
	Items []struct{ Quantity, PriceCents int }
}

type receipt struct {
	Order        string `json:"order"`
	TotalCents   int    `json:"totalCents"`
	Reservation  string `json:"reservation"`
	Charge       string `json:"charge"`
	Parcel       string `json:"parcel"`
	TrackingCode string `json:"trackingCode"`
}

var orderProcessing = flotilla.NewWorkflow("order_processing", 1, func(w *flotilla.Context, o order) (r receipt, err error) {
	work := func(ctx context.Context, name string) error {
		token := flotilla.CurrentAttempt(ctx).FencingToken
		if err := appendToLedger(o.Order, name, flotilla.IdempotencyKey(ctx), token); err != nil {
			return err
		}
		return pause(ctx, 60*time.Millisecond)
	}
	step := func(name string) (result string) {
		if err == nil {
			result, err = flotilla.Step(w, name, func(ctx context.Context) (string, error) {
				return name + "-" + flotilla.IdempotencyKey(ctx), work(ctx, name)
			})
		}
		return result
	}
	r = receipt{Order: o.Order, Reservation: step("reserve"), Charge: step("charge"), Parcel: step("pack")}
	if err == nil {
		err = flotilla.Sleep(w, 300*time.Millisecond)
	}
	if r.TrackingCode = step("ship"); err != nil {
		return r, err
	}
	for _, item := range o.Items {
		r.TotalCents += item.Quantity * item.PriceCents
	}
	return r, flotilla.Do(w, "notify", func(ctx context.Context) error { return work(ctx, "notify") })
})

var benchmarkSteps = flotilla.NewWorkflow("benchmark_steps", 1, func(w *flotilla.Context, input struct{ Steps int }) (int, error) {
	for i := 0; i < input.Steps; i++ {
		if _, err := flotilla.Step(w, "step", func(context.Context) (int, error) { return i, nil }); err != nil {
			return 0, err
		}
	}
	return input.Steps, nil
})
