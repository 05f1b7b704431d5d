// A worker for workflows of a Flotilla fleet, with the standard library only: an example to begin with.
//
//	go run ./Workers/go http://127.0.0.1:8001
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"
)

// A task as a node gives it.
type task struct {
	Token string          `json:"token"`
	Name  string          `json:"task"`
	Input json.RawMessage `json:"input"`
}

// What the tasks of each name do. The context ends where nobody waits for the task any more.
var handlers = map[string]func(context.Context, json.RawMessage) (any, error){
	"upcase": func(_ context.Context, input json.RawMessage) (any, error) {
		var text string
		if err := json.Unmarshal(input, &text); err != nil {
			return nil, err
		}
		return strings.ToUpper(text), nil
	},
}

const slots = 8

// Longer than a question for tasks waits.
var client = http.Client{Timeout: 35 * time.Second}

type worker struct {
	address string
	id      string
	mutex   sync.Mutex
	running map[string]context.CancelFunc
}

// A request that will never be accepted.
type refusal struct {
	status int
	reason string
}

func (r refusal) Error() string { return r.reason }

// Asks a node until it answers: all calls may arrive twice.
func (w *worker) call(ctx context.Context, path string, body any, answer any) error {
	content, err := json.Marshal(body)
	if err != nil {
		return refusal{400, err.Error()}
	}
	if len(content) > 8<<20 {
		return refusal{413, fmt.Sprintf("%d bytes are too large", len(content))}
	}
	for pause := 20 * time.Millisecond; ; {
		sentAt := time.Now()
		request, err := http.NewRequestWithContext(ctx, "POST", w.address+path, bytes.NewReader(content))
		if err != nil {
			return err
		}
		request.Header.Set("Content-Type", "application/json")
		if token := os.Getenv("FLOTILLA_TOKEN"); token != "" {
			request.Header.Set("Authorization", "Bearer "+token)
		}
		if response, err := client.Do(request); err == nil {
			text, err := io.ReadAll(response.Body)
			response.Body.Close()
			switch {
			case err == nil && response.StatusCode < 300:
				if answer == nil || len(text) == 0 {
					return nil
				}
				return json.Unmarshal(text, answer)
			case response.StatusCode != 408 && response.StatusCode != 429 && response.StatusCode < 500:
				return refusal{response.StatusCode, strings.TrimSpace(string(text))}
			}
		}
		// A load balancer may drop a request that waits. A watch must then be back within half a second.
		if time.Since(sentAt) > 200*time.Millisecond {
			pause = 20 * time.Millisecond
		} else if pause < time.Second {
			pause *= 2
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(pause):
		}
	}
}

func (w *worker) profile() map[string]any {
	names := []string{}
	for name := range handlers {
		names = append(names, name)
	}
	w.mutex.Lock()
	defer w.mutex.Unlock()
	return map[string]any{
		"name": "go", "queue": "default", "tasks": names, "slots": slots - len(w.running), "running": len(w.running),
	}
}

func (w *worker) perform(ctx context.Context, given task) {
	outcome := map[string]any{}
	output, err := handlers[given.Name](ctx, given.Input)
	if err != nil {
		outcome["failure"] = map[string]any{"message": err.Error()}
	} else {
		outcome["output"] = output
	}
	if ctx.Err() == nil {
		err := w.call(context.Background(), "/v1/tasks/"+given.Token, outcome, nil)
		// Silence would have the task run again.
		var refused refusal
		if errors.As(err, &refused) && (refused.status == 400 || refused.status == 413) {
			failure := map[string]any{"type": "ResultRefused", "message": refused.reason, "retryable": false}
			err = w.call(context.Background(), "/v1/tasks/"+given.Token, map[string]any{"failure": failure}, nil)
		}
		if err != nil {
			log.Printf("%s: %v", given.Name, err)
		}
	}
	w.mutex.Lock()
	defer w.mutex.Unlock()
	delete(w.running, given.Token)
}

// Says every few seconds that the tasks go on, and ends those that nobody waits for.
func (w *worker) beat() {
	for range time.Tick(3 * time.Second) {
		body, assignments := w.profile(), []map[string]string{}
		w.mutex.Lock()
		for token := range w.running {
			assignments = append(assignments, map[string]string{"token": token})
		}
		w.mutex.Unlock()
		if len(assignments) == 0 {
			continue
		}
		body["assignments"] = assignments
		var answer struct{ Cancel []string }
		// A node that is lost answers nothing; the next time another one may.
		ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
		if err := w.call(ctx, "/v1/workers/"+w.id+"/heartbeat", body, &answer); err != nil {
			log.Print(err)
		}
		cancel()
		w.mutex.Lock()
		for _, token := range answer.Cancel {
			if cancel := w.running[token]; cancel != nil {
				cancel()
			}
		}
		w.mutex.Unlock()
	}
}

// Keeps a request open, so that the tasks go to other workers at once if this process dies.
func (w *worker) watch() {
	for {
		// A node of an earlier version refuses it.
		if w.call(context.Background(), "/v1/workers/"+w.id+"/watch", map[string]string{"queue": "default"}, nil) != nil {
			time.Sleep(time.Second)
		}
	}
}

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: go run ./Workers/go http://127.0.0.1:8001")
		os.Exit(64)
	}
	w := &worker{address: os.Args[1], id: fmt.Sprintf("go-%d-%d", os.Getpid(), time.Now().UnixNano()),
		running: map[string]context.CancelFunc{}}
	stop, end := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer end()
	go w.beat()
	go w.watch()
	var tasks sync.WaitGroup
	for stop.Err() == nil {
		profile := w.profile()
		if profile["slots"] == 0 {
			time.Sleep(10 * time.Millisecond)
			continue
		}
		var answer struct{ Tasks []task }
		if err := w.call(stop, "/v1/workers/"+w.id+"/poll?wait=20s", profile, &answer); err != nil {
			if stop.Err() == nil {
				log.Fatal(err)
			}
			break
		}
		for _, given := range answer.Tasks {
			// Before Go 1.22, all iterations share one variable.
			given := given
			ctx, cancel := context.WithCancel(context.Background())
			w.mutex.Lock()
			w.running[given.Token] = cancel
			w.mutex.Unlock()
			tasks.Add(1)
			go func() {
				defer tasks.Done()
				defer cancel()
				w.perform(ctx, given)
			}()
		}
	}
	tasks.Wait()
}
