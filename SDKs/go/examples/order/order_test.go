package main

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"flotilla.example/flotilla/flotillatest"
)

// fakeShop drops repeated requests, as a real one must.
func fakeShop() (shop Shop, actions func() string) {
	var mutex sync.Mutex
	var journal []string
	seen := map[string]bool{}
	shop = func(action, key string) error {
		mutex.Lock()
		defer mutex.Unlock()
		if !seen[key] {
			seen[key], journal = true, append(journal, action)
		}
		return nil
	}
	return shop, func() string {
		mutex.Lock()
		defer mutex.Unlock()
		return strings.Join(journal, ", ")
	}
}

func TestAnOrderIsChargedOnceDespiteALostResponseAndACrash(t *testing.T) {
	shop, actions := fakeShop()
	checkout := NewCheckout(shop, 14*24*time.Hour)
	sim := flotillatest.New(t, flotillatest.Options{}, checkout)
	sim.FailStep("charge", flotillatest.Fault{AfterEffect: true})

	run, err := checkout.Start(context.Background(), sim, "order-17", Order{Item: "kettle"})
	if err != nil {
		t.Fatal(err)
	}
	sim.Advance(time.Second)
	sim.Crash(1)

	if parcel, err := run.Result(context.Background()); err != nil || parcel != "parcel of kettle" {
		t.Fatal(parcel, err)
	}
	if actions() != "reserve kettle, charge kettle, ship kettle" {
		t.Error(actions())
	}
}

func TestAnOrderThatCannotBeShippedIsUndoneInReverse(t *testing.T) {
	shop, actions := fakeShop()
	checkout := NewCheckout(shop, time.Hour)
	sim := flotillatest.New(t, flotillatest.Options{}, checkout)

	if _, err := checkout.Run(context.Background(), sim, "", Order{Item: "unicorn"}); !errors.Is(err, ErrOutOfStock) {
		t.Fatal(err)
	}
	if actions() != "reserve unicorn, charge unicorn, refund unicorn, release unicorn" {
		t.Error(actions())
	}
}
