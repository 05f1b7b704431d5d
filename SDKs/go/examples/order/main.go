// Command order processes one order. Kill it during the cooling-off period and start it again: it ships the order
// without charging it twice.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"flotilla.example/flotilla"
)

func main() {
	data := flag.String("data", "data", "the node's data directory")
	item := flag.String("item", "kettle", `what to order; "unicorn" is out of stock`)
	coolingOff := flag.Duration("wait", 5*time.Second, "the cooling-off period before shipping")
	http := flag.String("http", "", "the dashboard's address, such as 127.0.0.1:8001")
	flag.Parse()
	config := flotilla.Config{Data: *data, HTTP: *http, LogLevel: flotilla.LevelWarning}
	if err := run(config, *item, *coolingOff); err != nil {
		log.Fatal(err)
	}
}

func run(config flotilla.Config, item string, coolingOff time.Duration) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	checkout := NewCheckout(func(action, _ string) error {
		_, err := fmt.Println(action)
		return err
	}, coolingOff)

	node, err := flotilla.Open(ctx, config, checkout)
	if err != nil {
		return err
	}
	defer node.Close()

	parcel, err := checkout.Run(ctx, node, "order-"+item, Order{Item: item, Cents: 3000})
	if err == nil {
		fmt.Println(parcel)
	}
	return err
}
