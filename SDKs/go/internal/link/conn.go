// Package link carries frames between the SDK and the library, in this process or in a child process.
package link

import (
	"os"
	"runtime"
	"sync"
	"sync/atomic"

	"flotilla.example/flotilla/internal/bundle"
	"flotilla.example/flotilla/internal/wire"
)

const (
	readSize = 64 << 10
	// Larger buffers are not kept for reuse.
	bufferMax = 1 << 20
)

type transport interface {
	// write passes bytes to the library. It may deliver the library's bytes too.
	write([]byte) error
	// serve delivers the library's bytes until the transport fails or is closed.
	serve() error
	close()
}

// Conn is one handle of the library.
//
// It has no writer goroutine. Each sender writes its frames, together with those that others have queued, which
// saves two goroutine switches per step.
type Conn struct {
	transport transport
	lost      chan error
	waking    atomic.Int32

	mutex      sync.Mutex
	out, spare []byte
	isWriting  bool
	// isDue asks for a write even without bytes, because the library has work.
	isDue bool

	reading sync.Mutex
	reader  wire.Reader
	handle  func(wire.Frame)
}

// Open opens a handle. It calls handle for one frame at a time; handle may call Queue, but must not block.
func Open(subprocess bool, handle func(wire.Frame)) (*Conn, error) {
	if err := fillStandardDescriptors(); err != nil {
		return nil, err
	}
	library, err := bundle.Locate()
	if err != nil {
		return nil, err
	}
	c := &Conn{handle: handle, lost: make(chan error, 1)}
	open := openLibrary
	if subprocess || os.Getenv("FLOTILLA_TRANSPORT") == "socket" || !canLoad() {
		open = openSocket
	}
	if c.transport, err = open(c, library); err != nil {
		return nil, err
	}
	go func() { c.fail(c.transport.serve()) }()
	return c, nil
}

// Lost yields the reason if the transport fails.
func (c *Conn) Lost() <-chan error { return c.lost }

// Close releases the handle at once. No frame is handled after it returns.
func (c *Conn) Close() {
	c.reading.Lock()
	c.handle = nil
	c.reading.Unlock()
	c.transport.close()
}

// Queue adds a frame to the next write.
func (c *Conn) Queue(f wire.Frame) {
	c.mutex.Lock()
	c.out = f.Append(c.out)
	c.mutex.Unlock()
}

// QueueBytes adds encoded frames to the next write.
func (c *Conn) QueueBytes(frames []byte) {
	c.mutex.Lock()
	c.out = append(c.out, frames...)
	c.mutex.Unlock()
}

// Send queues a frame and flushes.
func (c *Conn) Send(f wire.Frame) {
	c.Queue(f)
	c.Flush()
}

// Flush has the queued frames written. The caller does at most one write, so that others cannot keep it busy.
func (c *Conn) Flush() {
	if c.claim(false) && c.writeOnce() {
		go c.drain()
	}
}

// Expect notes that a goroutine is being woken. It must call Arrive before it runs user code.
func (c *Conn) Expect() { c.waking.Add(1) }

// Arrive starts a write if the caller is the last of the goroutines that were woken.
func (c *Conn) Arrive() {
	if c.waking.Add(-1) == 0 && c.claim(false) {
		go c.drain()
	}
}

// FlushSoon leaves the write to the last of the goroutines that are waking, so that their frames make one batch.
func (c *Conn) FlushSoon() {
	if c.waking.Load() == 0 {
		c.Flush()
	}
}

// claim makes the caller the writer, if one is needed and there is none.
func (c *Conn) claim(isDue bool) bool {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.isDue = c.isDue || isDue
	if c.isWriting || !c.isDue && len(c.out) == 0 {
		return false
	}
	c.isWriting = true
	return true
}

func (c *Conn) drain() {
	for c.writeOnce() {
		// The goroutines that this write has woken can add their frames to the next one.
		runtime.Gosched()
	}
}

// writeOnce returns whether there is more to write. If so, the caller is still the writer.
func (c *Conn) writeOnce() bool {
	c.mutex.Lock()
	out := c.out
	c.out, c.spare, c.isDue = c.spare, nil, false
	c.mutex.Unlock()
	if err := c.transport.write(out); err != nil {
		c.fail(err)
	}
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if cap(out) <= bufferMax {
		c.spare = out[:0]
	}
	c.isWriting = c.isDue || len(c.out) > 0
	return c.isWriting
}

func (c *Conn) deliver(data []byte) error {
	c.reading.Lock()
	defer c.reading.Unlock()
	if c.handle == nil {
		return os.ErrClosed
	}
	return c.reader.Feed(data, c.handle)
}

func (c *Conn) fail(err error) {
	select {
	case c.lost <- err:
	default:
	}
}
