package flotilla

import (
	"fmt"
	"log"
	"sort"
	"strings"
)

// Level is the severity of a log record. Its numbers are those of log/slog.
type Level int

// The levels of log records.
const (
	LevelDebug   Level = -4
	LevelInfo    Level = 0
	LevelWarning Level = 4
	LevelError   Level = 8
)

// String returns the level's name.
func (l Level) String() string {
	switch {
	case l < LevelInfo:
		return "debug"
	case l < LevelWarning:
		return "info"
	case l < LevelError:
		return "warning"
	}
	return "error"
}

func parseLevel(name string) Level {
	switch name {
	case "trace", "debug":
		return LevelDebug
	case "warning":
		return LevelWarning
	case "error", "critical":
		return LevelError
	}
	return LevelInfo
}

// LogRecord is a message of the node or of a workflow.
type LogRecord struct {
	Level   Level
	Message string
	Fields  map[string]string
}

// String formats the record as one line, with its fields in alphabetical order.
func (r LogRecord) String() string {
	parts := make([]string, 0, len(r.Fields))
	for name, value := range r.Fields {
		parts = append(parts, fmt.Sprintf(" %s=%q", name, value))
	}
	sort.Strings(parts)
	return r.Level.String() + ": " + r.Message + strings.Join(parts, "")
}

// logFunc takes fields as alternating names and values.
type logFunc func(level Level, message string, fields ...any)

func (s *session) log(level Level, message string, fields ...any) {
	if level < s.config.LogLevel {
		return
	}
	record := LogRecord{level, message, make(map[string]string, len(fields)/2)}
	for i := 0; i+1 < len(fields); i += 2 {
		record.Fields[fmt.Sprint(fields[i])] = fmt.Sprint(fields[i+1])
	}
	s.writeLog(record)
}

func (s *session) writeLog(record LogRecord) {
	if s.config.Log == nil {
		log.Print("flotilla: ", record)
		return
	}
	// A broken logger must not stop the node, and there is nowhere to report it.
	defer func() { _ = recover() }()
	s.config.Log(record)
}

func (e *execution) log(level Level, message string, fields ...any) {
	e.session.log(level, message, append([]any{"workflow", e.identity().WorkflowID}, fields...)...)
}

// Log writes a record with the workflow's ID, unless the function is being replayed or unwound. The fields are
// alternating names and values. A line that no record follows yet can appear again after a failover.
func (w *Context) Log(level Level, message string, fields ...any) {
	if !w.IsReplaying() {
		w.execution.log(level, message, fields...)
	}
}
