// Command service is an HTTP service with a node inside. An order is durable before the service answers.
package main

import (
	"context"
	"flag"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"flotilla.example/flotilla"
)

func main() {
	data := flag.String("data", "data", "the node's data directory")
	address := flag.String("listen", "127.0.0.1:8080", "the service's address")
	flag.Parse()
	listener, err := net.Listen("tcp", *address)
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := serve(ctx, listener, *data); err != nil {
		log.Fatal(err)
	}
}

// serve answers requests until ctx ends. It drains the server before it closes the node.
func serve(ctx context.Context, listener net.Listener, data string) error {
	defer listener.Close()
	node, err := flotilla.Open(ctx, flotilla.Config{Data: data, LogLevel: flotilla.LevelWarning}, shipOrder)
	if err != nil {
		return err
	}
	defer node.Close()

	server := &http.Server{Handler: http.StripPrefix("/orders/", orders{node}), ReadTimeout: 10 * time.Second}
	failed := make(chan error, 1)
	go func() { failed <- server.Serve(listener) }()
	log.Printf("listening on http://%s", listener.Addr())
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
		return server.Shutdown(context.Background())
	}
}
