// Command fanout starts a thousand child workflows and sums their results.
package main

import (
	"context"
	"fmt"
	"log"

	"flotilla.example/flotilla"
)

const pieceSize = 100

var countPiece = flotilla.NewWorkflow("count_primes_piece", 1, func(w *flotilla.Context, first int) (int, error) {
	return flotilla.Step(w, "count", func(context.Context) (int, error) {
		count := 0
		for n := first; n < first+pieceSize; n++ {
			if isPrime(n) {
				count++
			}
		}
		return count, nil
	})
})

var countAll = flotilla.NewWorkflow("count_primes", 1, func(w *flotilla.Context, pieces int) (int, error) {
	firsts := make([]int, pieces)
	for i := range firsts {
		firsts[i] = i * pieceSize
	}
	counts, err := flotilla.Map(w, firsts, func(w *flotilla.Context, first int) (int, error) {
		return countPiece.RunChild(w, first)
	}, flotilla.Concurrency(100))
	if err != nil {
		return 0, err
	}
	total := 0
	for _, count := range counts.Values() {
		total += count
	}
	return total, nil
})

func isPrime(n int) bool {
	for divisor := 2; divisor*divisor <= n; divisor++ {
		if n%divisor == 0 {
			return false
		}
	}
	return n >= 2
}

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	node, err := flotilla.Open(ctx, flotilla.Config{Memory: true, LogLevel: flotilla.LevelWarning}, countAll, countPiece)
	if err != nil {
		return err
	}
	defer node.Close()

	primes, err := countAll.Run(ctx, node, "primes", 1_000)
	if err != nil {
		return err
	}
	fmt.Println("there are", primes, "primes below 100,000")
	children, err := node.Count(ctx, flotilla.Filter{Type: countPiece.Name()})
	if err != nil {
		return err
	}
	fmt.Println(children["completed"], "children counted them")
	return nil
}
