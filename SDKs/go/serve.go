package flotilla

import (
	"context"
	"os"
	"os/signal"
	"syscall"
)

// Serve waits for SIGTERM, SIGINT, the end of ctx or Done, and then returns the result of Close. It handles signals
// only during that wait, so a second one ends the program unless the program handles it.
func (c *Client) Serve(ctx context.Context) error {
	ctx, restore := signal.NotifyContext(ctx, syscall.SIGTERM, os.Interrupt)
	c.session.isServing.Store(true)
	select {
	case <-ctx.Done():
	case <-c.Done():
	}
	restore()
	return c.Close()
}
