package flotilla_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"strings"
	"time"

	"flotilla.example/flotilla"
)

// exampleNode opens a node that keeps nothing. A real one has Config.Data.
func exampleNode(definitions ...flotilla.Definition) (context.Context, *flotilla.Node) {
	ctx := context.Background()
	node, err := flotilla.Open(ctx, flotilla.Config{Memory: true, LogLevel: flotilla.LevelError}, definitions...)
	if err != nil {
		log.Fatal(err)
	}
	return ctx, node
}

func Example() {
	greet := flotilla.NewWorkflow("greet", 1, func(w *flotilla.Context, name string) (string, error) {
		return flotilla.Step(w, "compose", func(context.Context) (string, error) { return "Hello, " + name, nil })
	})

	ctx := context.Background()
	node, err := flotilla.Open(ctx, flotilla.Config{Memory: true, LogLevel: flotilla.LevelError}, greet)
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	fmt.Println(greet.Run(ctx, node, "greeting-1", "Ann"))
	// Output: Hello, Ann <nil>
}

func ExampleStep() {
	charge := flotilla.NewWorkflow("charge", 1, func(w *flotilla.Context, _ flotilla.None) (int, error) {
		return flotilla.Step(w, "bank", func(ctx context.Context) (int, error) {
			attempt := flotilla.CurrentAttempt(ctx).Number
			if attempt < 3 {
				return 0, errors.New("the bank is busy")
			}
			return attempt, nil
		}, flotilla.Retry{Attempts: 5, Delay: time.Millisecond})
	})
	ctx, node := exampleNode(charge)
	defer node.Close()

	fmt.Println(charge.Run(ctx, node, "", flotilla.None{}))
	// Output: 3 <nil>
}

func ExampleFirst() {
	quote := flotilla.NewWorkflow("quote", 1, func(w *flotilla.Context, _ flotilla.None) (string, error) {
		carrier := func(name string, delay time.Duration) *flotilla.Future[string] {
			return flotilla.Go(w, func(w *flotilla.Context) (string, error) {
				return name, flotilla.Sleep(w, delay, flotilla.Named(name))
			})
		}
		quotes := []*flotilla.Future[string]{carrier("ship", time.Hour), carrier("plane", time.Millisecond)}
		winner, err := flotilla.First(w, quotes[0], quotes[1])
		if err != nil {
			return "", err
		}
		// The other branch is cancelled when the function returns.
		return quotes[winner].Get(w)
	})
	ctx, node := exampleNode(quote)
	defer node.Close()

	fmt.Println(quote.Run(ctx, node, "", flotilla.None{}))
	// Output: plane <nil>
}

func ExampleMap() {
	shout := flotilla.NewWorkflow("shout", 1, func(w *flotilla.Context, words []string) ([]string, error) {
		result, err := flotilla.Map(w, words, func(w *flotilla.Context, word string) (string, error) {
			return flotilla.Step(w, "upper", func(context.Context) (string, error) { return strings.ToUpper(word), nil })
		}, flotilla.Concurrency(2))
		return result.Values(), err
	})
	ctx, node := exampleNode(shout)
	defer node.Close()

	fmt.Println(shout.Run(ctx, node, "", []string{"all", "hands", "on", "deck"}))
	// Output: [ALL HANDS ON DECK] <nil>
}

func ExampleCompensating() {
	errFull := errors.New("the flight is full")
	flotilla.RegisterSentinel("FlightFull", errFull)
	say := func(text string) func(context.Context) error {
		return func(context.Context) error { fmt.Println(text); return nil }
	}
	trip := flotilla.NewWorkflow("trip", 1, func(w *flotilla.Context, _ flotilla.None) (string, error) {
		return flotilla.Compensating(w, func(w *flotilla.Context, saga *flotilla.Saga) (string, error) {
			if err := flotilla.Do(w, "hotel", say("hotel booked")); err != nil {
				return "", err
			}
			saga.Undo("cancel hotel", say("hotel cancelled"))
			return flotilla.Step(w, "flight", func(context.Context) (string, error) { return "", errFull })
		})
	})
	ctx, node := exampleNode(trip)
	defer node.Close()

	_, err := trip.Run(ctx, node, "", flotilla.None{})
	fmt.Println(errors.Is(err, flotilla.ErrFailed), errors.Is(err, errFull))
	// Output:
	// hotel booked
	// hotel cancelled
	// true true
}

func ExampleSignal() {
	approval := flotilla.NewSignal[bool]("approval")
	expense := flotilla.NewWorkflow("expense", 1, func(w *flotilla.Context, _ flotilla.None) (bool, error) {
		approved, err := approval.Receive(w, flotilla.Within(24*time.Hour))
		if errors.Is(err, flotilla.ErrTimedOut) {
			return false, nil
		}
		return approved, err
	})
	ctx, node := exampleNode(expense)
	defer node.Close()

	run, err := expense.Start(ctx, node, "expense-1", flotilla.None{})
	if err == nil {
		err = approval.Send(ctx, node, run.ID, true)
	}
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(run.Result(ctx))
	// Output: true <nil>
}

func ExampleNewObject() {
	counter := flotilla.NewObject("counter", 1, 0)
	add := flotilla.NewMethod(counter, "add", func(total *int, amount int) (int, error) {
		*total += amount
		return *total, nil
	})
	ctx, node := exampleNode(counter)
	defer node.Close()

	fmt.Println(add.Call(ctx, node, "visits", 2))
	fmt.Println(add.Call(ctx, node, "visits", 3))
	// Output:
	// 2 <nil>
	// 5 <nil>
}
