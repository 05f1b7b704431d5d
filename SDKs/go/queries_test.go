//go:build linux

package flotilla_test

import (
	"fmt"
	"os"
	"os/exec"
	"sync/atomic"
	"testing"

	. "flotilla.example/flotilla"
)

func TestAWorkerThatDiesDuringSeveralQueriesDoesNotDisableTheQueriesOfTheRun(t *testing.T) {
	const count = 4
	ctx, state := limited(t), NewQuery[None, string]("state")
	answering := func(before func()) *Workflow[None, None] {
		return simple(func(w *Context) (None, error) {
			return none, state.Handle(w, func(None) (string, error) { before(); return "done", nil })
		})
	}
	if address := os.Getenv("FLOTILLA_TEST_NODE"); address != "" {
		var open atomic.Int32
		openWorker(t, address, Config{}, answering(func() {
			if open.Add(1) == count {
				os.Exit(3)
			}
			<-ctx.Done()
		}))
		fmt.Println("registered")
		<-ctx.Done()
		return
	}
	address, workflow := stockNode(t), answering(func() {})
	dying := exec.CommandContext(ctx, os.Args[0], "-test.run=^"+t.Name()+"$")
	dying.Env = append(os.Environ(), "FLOTILLA_TEST_NODE="+address)
	launch(t, dying, "registered")
	client, err := Connect(ctx, Config{Join: []string{address}})
	must(t, err)
	defer client.Close()
	must(t, second(workflow.Run(ctx, client, "run", none)))

	ended := make(chan error, count)
	for i := 0; i < count; i++ {
		go func() { ended <- second(state.Ask(ctx, client, "run", none)) }()
	}
	equal(t, fmt.Sprint(dying.Wait()), "exit status 3")
	openWorker(t, address, Config{}, workflow)
	for i := 0; i < count; i++ {
		<-ended
	}
	returns(t, "done")(state.Ask(ctx, client, "run", none))
}
