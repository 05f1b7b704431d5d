// Command counter keeps a counter for each key in a durable object. A call with an ID counts once, however often it
// is sent.
package main

import (
	"context"
	"fmt"
	"log"

	"flotilla.example/flotilla"
)

var counter = flotilla.NewObject("counter", 1, 0)

// The calls of one key run one at a time, so the method needs no lock.
var add = flotilla.NewMethod(counter, "add", func(count *int, amount int) (int, error) {
	*count += amount
	return *count, nil
})

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	node, err := flotilla.Open(ctx, flotilla.Config{Memory: true, LogLevel: flotilla.LevelWarning}, counter)
	if err != nil {
		return err
	}
	defer node.Close()

	const calls = 50
	keys := []string{"even", "odd"}
	done := make(chan error, calls)
	for n := 0; n < calls; n++ {
		go func(key string) {
			_, err := add.Call(ctx, node, key, 1)
			done <- err
		}(keys[n%2])
	}
	for n := 0; n < calls; n++ {
		if err := <-done; err != nil {
			return err
		}
	}
	for _, key := range keys {
		if _, err := add.Call(ctx, node, key, 10, flotilla.ID("ten")); err != nil {
			return err
		}
		// A caller that has lost the response sends the call again.
		count, err := add.Call(ctx, node, key, 10, flotilla.ID("ten"))
		if err != nil {
			return err
		}
		fmt.Printf("%s: %d\n", key, count)
	}
	return nil
}
