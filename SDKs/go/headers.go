package flotilla

import (
	"encoding/json"
	"unicode/utf8"

	"flotilla.example/flotilla/internal/wire"
)

// WithHeaders adds headers, such as a tenant, to a start, a signal, an update or a child. Steps, children, signals to
// other runs and the next execution inherit those of a run.
func WithHeaders(headers map[string]string) Option {
	return optionFunc(func(o *options) string { o.headers = merged(o.headers, headers); return "WithHeaders" })
}

// Headers returns a copy of the run's headers. In the Context of a handler or a validator, those of its message take
// precedence.
func (w *Context) Headers() map[string]string { return headersOf(w.origin) }

// Headers returns a copy of the headers of the run or the handler that has called the step.
func (a *Attempt) Headers() map[string]string {
	if a.work == nil {
		return map[string]string{}
	}
	return headersOf(&a.work.frame)
}

func headersOf(f *wire.Frame) map[string]string {
	parsed := struct{ Headers map[string]string }{map[string]string{}}
	_ = json.Unmarshal(f.Options, &parsed) // A frame without headers may have no options.
	return parsed.Headers
}

func merged(base, added map[string]string) map[string]string {
	all := make(map[string]string, len(base)+len(added))
	for _, headers := range []map[string]string{base, added} {
		for name, value := range headers {
			all[name] = value
		}
	}
	return all
}

// setHeaders omits empty headers, because older nodes refuse the member.
func (o *options) setHeaders(headers map[string]string) error {
	if len(headers) == 0 {
		return nil
	}
	for name, value := range headers {
		if !utf8.ValidString(name) || !utf8.ValidString(value) {
			return newError(ErrInvalidInput, "the header %.100q is not valid UTF-8; encode binary values as text", name)
		}
	}
	o.set("headers", headers)
	return nil
}
