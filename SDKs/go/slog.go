//go:build go1.21

package flotilla

import (
	"context"
	"log/slog"
	"sort"
)

// Slog returns a function for Config.Log that writes to logger.
func Slog(logger *slog.Logger) func(LogRecord) {
	return func(record LogRecord) {
		attributes := make([]slog.Attr, 0, len(record.Fields))
		for name, value := range record.Fields {
			attributes = append(attributes, slog.String(name, value))
		}
		sort.Slice(attributes, func(i, j int) bool { return attributes[i].Key < attributes[j].Key })
		logger.LogAttrs(context.Background(), slog.Level(record.Level), record.Message, attributes...)
	}
}

// Logger returns a logger that adds the workflow's ID, and is silent while the function is being replayed or unwound.
// It writes to base, or to slog.Default if base is nil.
func (w *Context) Logger(base *slog.Logger) *slog.Logger {
	if base == nil {
		base = slog.Default()
	}
	return slog.New(replayHandler{base.Handler(), w}).With("workflow", w.WorkflowID())
}

type replayHandler struct {
	slog.Handler
	w *Context
}

func (h replayHandler) Enabled(ctx context.Context, level slog.Level) bool {
	return !h.w.IsReplaying() && h.Handler.Enabled(ctx, level)
}

func (h replayHandler) WithAttrs(attributes []slog.Attr) slog.Handler {
	return replayHandler{h.Handler.WithAttrs(attributes), h.w}
}

func (h replayHandler) WithGroup(name string) slog.Handler {
	return replayHandler{h.Handler.WithGroup(name), h.w}
}
