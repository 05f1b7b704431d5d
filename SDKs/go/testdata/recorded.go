// Command recorded waits until the tutorial's run has recorded a step. scripts/check-go uses it.
package main

import (
	"context"
	"log"
	"time"

	"flotilla.example/flotilla"
	_ "flotilla.example/flotilla/native"
)

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	node, err := flotilla.Open(ctx, flotilla.Config{Data: "data", LogLevel: flotilla.LevelWarning})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	for {
		var run struct{ Steps []any }
		if err := node.Request(ctx, "GET", "/v1/workflows/order-17", nil, &run); err != nil {
			log.Fatal(err)
		}
		if len(run.Steps) > 0 {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
}
