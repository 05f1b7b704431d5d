package flotilla

import (
	"context"
	"encoding/json"

	"flotilla.example/flotilla/internal/wire"
)

// expect has each message for a call decoded as T first, so that the library can reject one of another type.
func expect[T any](o *options) func(*call) {
	o.set("type", typeName[T]())
	return func(c *call) {
		c.check = func(payload []byte) { c.branch.execution.checkMessage(c, decodes[T], payload) }
	}
}

func decodes[T any](payload []byte) error {
	_, err := decode[T](payload)
	return err
}

func (e *execution) checkMessage(c *call, decodes func([]byte) error, payload []byte) {
	protectThen(e.log, func() error { return decodes(payload) }, func(err error) {
		verdict := wire.Frame{Kind: wire.Checked, Call: c.number}
		if err != nil {
			verdict.Payload = []byte("invalid value: " + report(err, false).Message)
		}
		e.write(verdict)
	})
}

// awaited is recorded for a wait whose timeout gives no value.
func awaited[T any](w *Context, name string, payload []byte, err error) (T, error) {
	if err == nil && len(payload) == 0 {
		err = newError(ErrTimedOut, "timed out waiting for '%s'", name)
	}
	return recorded[T](w, name, payload, err)
}

// Signal is a durable message to a run, without a reply. Signals wait in order until the run receives them.
type Signal[T any] struct{ name string }

// NewSignal defines a signal.
func NewSignal[T any](name string) Signal[T] { return Signal[T]{name} }

// Receive waits for the next signal. One that does not decode as T is rejected. Options: Within.
func (s Signal[T]) Receive(w *Context, opts ...Option) (value T, err error) {
	o, err := collect("Receive", "Within", opts)
	if err != nil {
		return value, err
	}
	payload, err := w.perform(wire.Frame{Kind: wire.Receive, Name: s.name}, &o, expect[T](&o))
	return awaited[T](w, s.name, payload, err)
}

// Send sends the signal from outside a workflow, and returns when it is durable. Options: Sender, WithHeaders.
func (s Signal[T]) Send(ctx context.Context, c Caller, id string, value T, opts ...Option) error {
	o, err := collect("Send", "Sender, WithHeaders", opts)
	if err != nil {
		return err
	}
	o.set("value", s.checked(c, value))
	_, err = outgoing(ctx, c, CallSignal, s.name, id, &o, func(ctx context.Context) (wire.Frame, error) {
		return c.client().send(ctx, "POST", runPath(id, "signals", s.name), &o)
	})
	return err
}

// SendFrom sends the signal from a workflow, exactly once. It has the headers of the run or the handler.
func (s Signal[T]) SendFrom(w *Context, id string, value T) error {
	return s.SendFromWith(w, id, value)
}

// SendFromWith is SendFrom with options: WithHeaders.
func (s Signal[T]) SendFromWith(w *Context, id string, value T, opts ...Option) error {
	o, err := collect("SendFromWith", "WithHeaders", opts)
	if err != nil {
		return err
	}
	o.set("id", id)
	payload, err := s.encode(w.session(), w, value)
	if err == nil {
		_, err = w.performOutgoing(CallSignal, wire.Frame{Kind: wire.Signal, Name: s.name, Payload: payload}, &o, nil)
	}
	return err
}

// encode also refuses a value that does not decode, which the run would drop. w is nil in a client.
func (s Signal[T]) encode(from *session, w *Context, value T) ([]byte, error) {
	subject := "the value of signal '" + cut(s.name, 100) + "'"
	data, d, err := encodeAndCompare(from, value, subject)
	if d = requireDecodable[T](data, d); w == nil && d.severity == changed {
		return nil, d.refusal(subject)
	}
	return refuseIn(w, data, d, err, subject)
}

func (s Signal[T]) checked(c Caller, value T) json.Marshaler {
	return converted(func() ([]byte, error) { return s.encode(c.client().session, nil, value) })
}

// With returns an option for Start that sends the signal with the start, also if the run exists.
func (s Signal[T]) With(value T) Option {
	return optionFunc(func(o *options) string {
		o.signal = func(c Caller) object { return object{"name": s.name, "value": s.checked(c, value)} }
		return "Signal.With"
	})
}

// Update is a durable message to a run, with a reply.
type Update[I, O any] struct{ name string }

// NewUpdate defines an update.
func NewUpdate[I, O any](name string) Update[I, O] { return Update[I, O]{name} }

// UpdateRequest is an update that waits for its answer. The first answer is final.
type UpdateRequest[I, O any] struct {
	ID     string
	Input  I
	handle handle
}

// Receive waits for the next update. One that does not decode as I is rejected.
func (u Update[I, O]) Receive(w *Context) (*UpdateRequest[I, O], error) {
	var o options
	var received *call
	request, check := new(UpdateRequest[I, O]), expect[I](&o)
	payload, err := w.perform(wire.Frame{Kind: wire.ReceiveUpdate, Name: u.name}, &o, func(c *call) {
		check(c)
		request.handle.note(c)
		received = c
	})
	if request.Input, err = recorded[I](w, u.name, payload, err); err != nil {
		return nil, err
	}
	request.ID = received.reply.Name
	return request, nil
}

// Reply answers the update.
func (r *UpdateRequest[I, O]) Reply(w *Context, output O) error {
	payload, err := encodeIn(w, output, "the reply")
	if err == nil {
		_, err = r.handle.perform(w, wire.Frame{Kind: wire.Reply, Payload: payload}, &options{}, nil)
	}
	return err
}

// Reject gives the sender ErrRejected.
func (r *UpdateRequest[I, O]) Reject(w *Context, reason string) error {
	f := wire.Frame{Kind: wire.Reject, Payload: []byte(cut(reason, messageSizeMax))}
	_, err := r.handle.perform(w, f, &options{}, nil)
	return err
}

// Query reads a run's state without changing it.
type Query[I, O any] struct{ name string }

// NewQuery defines a query.
func NewQuery[I, O any](name string) Query[I, O] { return Query[I, O]{name} }

// Handle answers the query from now on, also after the run has finished. The handler runs while all branches wait. It
// must not change the workflow's variables, and cannot make workflow calls.
func (q Query[I, O]) Handle(w *Context, handler func(input I) (O, error)) error {
	if _, err := w.caller(); err != nil {
		return err
	}
	if err := checkName(q.name); err != nil {
		return err
	}
	e := w.execution
	if e.handlers == nil {
		e.handlers = map[string]func([]byte) ([]byte, error){}
	}
	e.handlers[q.name] = func(payload []byte) ([]byte, error) {
		input, err := decodeAs[I](payload, ErrUndecodableInput, "the query's input")
		if err != nil {
			return nil, err
		}
		output, err := handler(input)
		if err != nil {
			return nil, err
		}
		return encodeValue(e.session, output, "the query's answer")
	}
	e.write(wire.Frame{Kind: wire.Answers, Name: q.name})
	return nil
}

func (e *execution) answerQuery() {
	e.mutex.Lock()
	f := e.queries[0]
	e.queries = e.queries[1:]
	e.mutex.Unlock()
	if f.Flags&wire.Validate != 0 {
		e.validate(f, func(verdict []byte) { e.session.conn.Send(wire.Frame{Kind: wire.Done, Call: f.Call, Payload: verdict}) })
		return
	}
	var answer []byte
	protectThen(e.log,
		func() (err error) { answer, err = e.handlers[f.Name](f.Payload); return err },
		func(err error) {
			e.session.conn.Send((&work{session: e.session, frame: f}).answerFrame(answer, err, false, false))
		})
}

// Ask runs the query, and returns its answer.
func (q Query[I, O]) Ask(ctx context.Context, c Caller, id string, input I) (output O, err error) {
	return outgoing(ctx, c, CallQuery, q.name, id, &options{}, func(ctx context.Context) (O, error) {
		var zero O
		reply, err := exchange[struct{ Output json.RawMessage }](
			ctx, c, "POST", runPath(id, "queries", q.name), object{"input": inputOf(c, q.name, input)})
		if err != nil {
			return zero, err
		}
		return decodeAs[O](reply.Output, ErrUndecodableResult, "the answer to '"+q.name+"'")
	})
}

// Awakeable is a one-time value that an external system provides.
type Awakeable[T any] struct {
	// Token identifies it to Client.Resolve, Client.Reject and the HTTP API.
	Token  string
	name   string
	handle handle
}

// NewAwakeable creates an awakeable. Pass its token on in a step. Options: Within and HeartbeatWithin, after which it
// expires and can no longer be completed.
func NewAwakeable[T any](w *Context, name string, opts ...Option) (*Awakeable[T], error) {
	o, err := collect("NewAwakeable", "Within, HeartbeatWithin", opts)
	if err != nil {
		return nil, err
	}
	a := &Awakeable[T]{name: name}
	payload, err := w.perform(wire.Frame{Kind: wire.Awakeable, Name: name}, &o, a.handle.note)
	if a.Token, err = recorded[string](w, name, payload, err); err != nil {
		return nil, err
	}
	return a, nil
}

// Get waits for the value. It fails with ErrRejected or ErrTimedOut. Options: Within, which limits only this wait.
func (a *Awakeable[T]) Get(w *Context, opts ...Option) (value T, err error) {
	o, err := collect("Get", "Within", opts)
	if err != nil {
		return value, err
	}
	payload, err := a.handle.perform(w, wire.Frame{Kind: wire.Await}, &o, expect[T](&o))
	return awaited[T](w, a.name, payload, err)
}
