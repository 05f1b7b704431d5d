// Command approval makes a payment wait up to three days for a person, who answers with the token of an awakeable.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"flotilla.example/flotilla"
)

// Decision is the person's answer.
type Decision struct {
	IsAllowed bool   `json:"isAllowed"`
	By        string `json:"by"`
}

// mailbox stands in for a mail server.
var mailbox = make(chan string, 1)

var payment = flotilla.NewWorkflow("payment_approval", 1, func(w *flotilla.Context, cents int) (string, error) {
	approval, err := flotilla.NewAwakeable[Decision](w, "approval", flotilla.Within(3*24*time.Hour))
	if err != nil {
		return "", err
	}
	err = flotilla.Do(w, "ask", func(context.Context) error {
		mailbox <- approval.Token
		return nil
	})
	if err != nil {
		return "", err
	}
	decision, err := approval.Get(w)
	switch {
	case errors.Is(err, flotilla.ErrTimedOut):
		return "nobody answered", nil
	case err != nil:
		return "", err
	case !decision.IsAllowed:
		return "refused by " + decision.By, nil
	}
	return flotilla.Step(w, "pay", func(context.Context) (string, error) {
		return fmt.Sprintf("paid %d cents, allowed by %s", cents, decision.By), nil
	})
})

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	node, err := flotilla.Open(ctx, flotilla.Config{Memory: true, LogLevel: flotilla.LevelWarning}, payment)
	if err != nil {
		return err
	}
	defer node.Close()

	started, err := payment.Start(ctx, node, "payment-1", 120_000)
	if err != nil {
		return err
	}
	if err := node.Resolve(ctx, <-mailbox, Decision{IsAllowed: true, By: "ann"}); err != nil {
		return err
	}
	outcome, err := started.Result(ctx)
	if err != nil {
		return err
	}
	fmt.Println(outcome)
	return nil
}
