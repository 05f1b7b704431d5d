package flotilla

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"time"

	"flotilla.example/flotilla/internal/bundle"
	"flotilla.example/flotilla/internal/hook"
	"flotilla.example/flotilla/internal/wire"
)

// ErrUnsupportedSystem is wrapped by the error of Open, Connect and OpenWorker on a system other than Linux. That
// error has the code ErrInvalidConfiguration.
var ErrUnsupportedSystem = bundle.ErrUnsupportedSystem

// Config configures a node, a client or a worker. Relative paths are resolved once, when it opens.
type Config struct {
	// Data is a node's data directory. A node needs either this or Memory, which loses all data when it stops.
	Data   string
	Memory bool
	// ID is a node's ID in its fleet (default: 1).
	ID uint64
	// Listen is the address for other nodes, and HTTP that of the API and the dashboard. Empty opens no port.
	Listen, HTTP string
	// Join lists the Listen addresses of a fleet for a node, and its HTTP addresses for a client or a worker. A node
	// without it creates a fleet.
	Join []string
	// Settings holds further options of the flotilla command, without "--", such as "certs", "token" or
	// "keep-finished". Values are strings, numbers, booleans, durations, or slices for repeated options.
	Settings map[string]any

	// Build names a worker's code, such as a Git commit. See Workflow.Pinned.
	Build string
	// Health is the address at which a worker serves /health/live, /health/ready and /metrics.
	Health string
	// Concurrency is how many runs a worker executes at once, up to 100,000 (default: 100).
	Concurrency int
	// GracePeriod is how long the steps of a closing worker may take to finish (default: 30 s).
	GracePeriod time.Duration
	// ReconnectWindow is how long a worker keeps its runs without a connection, from 500 ms (the default) to 10 s.
	ReconnectWindow time.Duration

	// Stopping is closed when the program begins to shut down, such as the Done channel of signal.NotifyContext. A step
	// that fails from then on runs again after Close, unless its error is Permanent or it is at most once. Waits for
	// its run end with ErrStopped, and the node closes by itself 30 s later. Set it if you drain a server before Close.
	Stopping <-chan struct{}

	// Interceptors run around client calls, workflow functions, handlers and steps. The first is outermost.
	Interceptors []Interceptor

	// Log takes the records of the node and of Context.Log, possibly concurrently. Nil writes to package log.
	Log func(LogRecord)
	// LogLevel is the lowest level that is logged.
	LogLevel Level

	// EvictAfter is how long a run may wait before its goroutines end (default: 10 s). It is replayed later.
	EvictAfter time.Duration
	// StallTimeout is how long this process may be unresponsive before others take its runs (default: 30 s).
	StallTimeout time.Duration
	// Exclusive makes Open fail if another process has the data directory. By default, this process becomes a client
	// of that one, and takes over when it ends.
	Exclusive bool
	// Subprocess runs the engine in a child process. Programs that are static or built without cgo always do.
	Subprocess bool
	// StrictReplay makes every workflow of this node or worker strict. See Workflow.Strict.
	StrictReplay bool
	// ReplayAlways replays each run after each of its records. It is slow, and finds nondeterminism in tests.
	ReplayAlways bool
}

func (c Config) settings() object {
	settings := object{}
	for name, value := range c.Settings {
		if duration, ok := value.(time.Duration); ok {
			value = durationText(duration)
		}
		settings[name] = value
	}
	for name, value := range (object{
		"data": c.Data, "memory": c.Memory, "id": c.ID, "listen": c.Listen, "http": c.HTTP,
		"join": strings.Join(c.Join, ","),
	}) {
		setNonzero(settings, name, value)
	}
	for name, value := range settings {
		if path, ok := value.(string); ok && pathSettings[strings.ReplaceAll(name, "_", "-")] {
			settings[name] = absolute(path)
		}
	}
	return settings
}

// pathSettings may be read after the program has changed its working directory.
var pathSettings = map[string]bool{
	"data": true, "certs": true, "config": true, "payload-store": true, "payload-keys": true, "audit-log": true,
	"jwks": true, "jobs-ca-file": true,
}

// absolute does not clean the path, which would change the meaning of ".." after a symbolic link.
func absolute(path string) string {
	directory, err := os.Getwd()
	if err != nil || path == "" || filepath.IsAbs(path) {
		return path
	}
	return strings.TrimSuffix(directory, "/") + "/" + path
}

// Node is a member of a fleet that runs inside this program. It is also a client of that fleet.
type Node struct{ *Client }

// NodeInfo describes a node.
type NodeInfo struct {
	// Version is that of the native library.
	Version string
	// IsNode is false while another process has the data directory.
	IsNode bool
	ID     uint64 `json:"node"`
	// Listen and HTTP are the bound addresses, with the ports that the system chose for port 0.
	Listen, HTTP string
}

// Open starts a node that runs the given workflows, objects and services, and resumes their open runs. It returns
// when the node is ready. ctx limits only that wait. Call Close before the program exits.
func Open(ctx context.Context, config Config, definitions ...Definition) (*Node, error) {
	settings := config.settings()
	setNonzero(settings, "strict-replay", config.StrictReplay)
	client, err := open(ctx, config, object{"role": "node", "settings": settings}, definitions)
	if err != nil {
		return nil, err
	}
	return &Node{client}, nil
}

// Info describes the node.
func (n *Node) Info() NodeInfo {
	n.session.mutex.Lock()
	defer n.session.mutex.Unlock()
	return *n.session.info
}

// Leave drains the node, removes it from its fleet unless it is the last node, and then calls Shutdown. The node
// cannot open on its data again. If it cannot leave, it still stops, and Leave returns the reason.
func (n *Node) Leave(ctx context.Context) error {
	_, err := n.session.request(ctx, wire.Frame{Kind: wire.Request, Name: "POST /host/leave"})
	if stopErr := n.Shutdown(ctx); err == nil {
		return stopErr
	}
	return err
}

// Connect returns a client of the nodes in Config.Join. It stores nothing and runs no workflows.
func Connect(ctx context.Context, config Config) (*Client, error) {
	return open(ctx, config, object{"role": "client", "settings": config.settings()}, nil)
}

// OpenWorker returns a client that also runs workflows and objects for the nodes in Config.Join, which need not have
// their code. It waits up to 3 s to register them, and fails with ErrConflict if another queue has one of their names.
func OpenWorker(ctx context.Context, config Config, queue string, definitions ...Definition) (*Client, error) {
	settings := config.settings()
	for name, value := range (object{
		"queue": queue, "build": config.Build, "health": config.Health, "concurrency": config.Concurrency,
		"grace-period": config.GracePeriod, "reconnect-window": config.ReconnectWindow,
	}) {
		setNonzero(settings, name, value)
	}
	return open(ctx, config, object{"role": "worker", "settings": settings}, definitions)
}

func open(ctx context.Context, config Config, hello object, definitions []Definition) (*Client, error) {
	s, err := openSession(ctx, config, hello, definitions)
	if err != nil {
		return nil, err
	}
	return &Client{s}, nil
}

func init() {
	hook.Open = func(ctx context.Context, config any, hello map[string]any, definitions any) (any, error) {
		if hello["role"] == "client" {
			hello["settings"] = config.(Config).settings()
		}
		return open(ctx, config.(Config), hello, definitions.([]Definition))
	}
	hook.DescribeError = func(err error) []byte { return report(err, false).bytes() }
	hook.Source = func(definition any) string {
		if workflow, ok := definition.(interface{ source() string }); ok {
			return workflow.source()
		}
		return ""
	}
	hook.NoteFailedRun = func(replayer any, runID, failureType, message string) {
		replayer.(*Client).session.failedRuns.Store(runID, Failure{Type: failureType, Message: message})
	}
}

// Close stops gracefully: running steps get their grace period, and runs are handed over. It may be called again.
func (c *Client) Close() error { return c.Shutdown(context.Background()) }

// Shutdown is Close with a limit. When ctx ends, it stops at once, as in a crash, and returns the error of ctx.
func (c *Client) Shutdown(ctx context.Context) error {
	s := c.session
	if ctx.Err() == nil {
		s.sendStop()
	}
	select {
	case <-s.done:
		return s.err
	case <-ctx.Done():
		s.abort()
		return ctx.Err()
	}
}

// Done returns a channel that is closed when the node or client has stopped. Close then returns the reason.
func (c *Client) Done() <-chan struct{} { return c.session.done }
