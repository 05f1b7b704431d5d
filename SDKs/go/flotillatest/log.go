package flotillatest

import (
	"sync"
	"testing"

	"flotilla.example/flotilla"
)

// testLog drops what an abandoned step logs after its test, because testing.T panics then.
type testLog struct {
	mutex sync.Mutex
	t     testing.TB
}

func (l *testLog) write(record flotilla.LogRecord) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if l.t != nil {
		l.t.Log(record)
	}
}

func (l *testLog) close() {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.t = nil
}
