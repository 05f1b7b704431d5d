package main

import (
	"context"
	"testing"
	"time"

	"flotilla.example/flotilla/flotillatest"
)

func Example_anAllowedPaymentIsMade() {
	main()
	// Output: paid 120000 cents, allowed by ann
}

func TestARefusedPaymentIsNotMade(t *testing.T) {
	ctx := context.Background()
	sim := flotillatest.New(t, flotillatest.Options{}, payment)
	started, err := payment.Start(ctx, sim, "payment-1", 500)
	if err != nil {
		t.Fatal(err)
	}
	sim.Advance(time.Second)
	if err := sim.Resolve(ctx, <-mailbox, Decision{By: "bob"}); err != nil {
		t.Fatal(err)
	}
	if outcome, err := started.Result(ctx); outcome != "refused by bob" || err != nil {
		t.Fatal(outcome, err)
	}
}

func TestAPaymentWithoutAnAnswerExpires(t *testing.T) {
	sim := flotillatest.New(t, flotillatest.Options{}, payment)
	if outcome, err := payment.Run(context.Background(), sim, "", 500); outcome != "nobody answered" || err != nil {
		t.Fatal(outcome, err)
	}
	<-mailbox
}
