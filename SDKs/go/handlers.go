package flotilla

import "flotilla.example/flotilla/internal/wire"

// Handle runs the handler in a new branch for each signal, including those that are waiting already. It returns at once.
// Handlers start in the order of their messages. Those that are running when the function ends are cancelled, so call
// WaitForHandlers first. A second handler for one signal gives ErrDuplicateStep.
//
// An error or a panic of the handler fails the run. The function is cancelled first, as a branch is: its calls return
// context.Canceled, and its undo steps and shields run. A saga inside a Shield would miss that failure, so there Handle
// gives ErrWrongState.
func (s Signal[T]) Handle(w *Context, handler func(w *Context, value T) error) error {
	l := &listener{kind: "signal", name: s.name}
	if handler != nil {
		l.code = func(w *Context, payload []byte) ([]byte, error) {
			value, _ := recorded[T](w, s.name, payload, nil)
			return nil, handler(w, value)
		}
	}
	return addListener[T](w, l)
}

// Handle runs the handler for each update, as Signal.Handle does. The sender gets its result, or ErrRejected with its
// error or its panic. The run continues in either case.
func (u Update[I, O]) Handle(w *Context, handler func(w *Context, input I) (O, error)) error {
	return u.HandleValidated(w, nil, handler)
}

// HandleValidated is Handle with a validator, whose error or panic rejects an update before the handler starts. The
// validator may run more than once. It must not change the workflow's variables, and cannot make workflow calls.
func (u Update[I, O]) HandleValidated(
	w *Context, validator func(w *Context, input I) error, handler func(w *Context, input I) (O, error),
) error {
	l := &listener{kind: "update", name: u.name}
	if handler != nil {
		l.code = func(w *Context, payload []byte) ([]byte, error) {
			input, _ := recorded[I](w, u.name, payload, nil)
			output, err := handler(w, input)
			if err != nil {
				return nil, err
			}
			return encodeIn(w, output, "the reply")
		}
	}
	if validator != nil {
		l.validator = func(w *Context, payload []byte) error {
			if input, err := decode[I](payload); err == nil {
				return validator(w, input)
			}
			return nil // The receipt rejects it, with the reason.
		}
	}
	return addListener[I](w, l)
}

// WaitForHandlers waits until no handler of a signal or an update is running. Call it before you return or continue as
// new. It fails with ErrWrongState in a handler.
//
// Options: StopHandling.
func WaitForHandlers(w *Context, opts ...Option) error {
	o, err := collect("WaitForHandlers", "StopHandling", opts)
	if err == nil {
		err = w.finishIfDeferred("WaitForHandlers", func() ([]byte, error) {
			return w.perform(wire.Frame{Kind: wire.AwaitHandlers}, &o, nil)
		})
	}
	return err
}

// StopHandling makes WaitForHandlers start no further handler, so that a busy run gets to its end. After ContinueAsNew,
// the next execution receives the remaining messages. After a return, those are lost.
func StopHandling() Option { return member("StopHandling", "stop", true) }

// listener keeps one HANDLE call open for a signal or an update. It has no goroutine, and the baton guards it.
type listener struct {
	kind, name string
	code       func(*Context, []byte) ([]byte, error)
	validator  func(*Context, []byte) error

	execution *execution
	decodes   func([]byte) error
	request   wire.Frame
	// owner is the saga that it belongs to, or scope 0.
	owner *scope
	// waiting is the call that has no message yet, or nil.
	waiting *call
}

func addListener[T any](w *Context, l *listener) error {
	b, err := w.caller()
	if err != nil {
		return err
	}
	if err := checkName(l.name); err != nil {
		return err
	}
	if l.code == nil {
		return newError(ErrInvalidInput, "the handler of %s '%s' is nil", l.kind, l.name)
	}
	if l.owner = b.scope.saga(); l.kind == "signal" && l.owner.isShielded() {
		return newError(ErrWrongState,
			"the handler of signal '%s' could not fail a saga inside a shield; use Receive or an update", l.name)
	}
	e := w.execution
	if e.listener(l.kind, l.name) != nil {
		return newError(ErrDuplicateStep, "%s '%s' has a handler already", l.kind, l.name)
	}
	settings := object{"update": l.kind == "update", "type": typeName[T](), "validates": l.validator != nil}
	encoded, _ := encode(settings, "an option") // Strings and booleans always encode.
	l.execution, l.decodes, l.request = e, decodes[T], wire.Frame{Kind: wire.Handle, Name: l.name, Options: encoded}
	if !l.owner.isFailing {
		e.listeners = append(e.listeners, l)
		l.listen()
	}
	return nil
}

// saga returns the nearest open saga, or else scope 0.
func (s *scope) saga() *scope {
	for s.parent != nil && (s.kind != wire.Compensating || s.isClosed) {
		s = s.parent
	}
	return s
}

func (s *scope) isShielded() bool {
	for s != nil && (s.kind != wire.Shield || s.isClosed) {
		s = s.parent
	}
	return s != nil
}

// hasHandlers reports whether s is a saga with a listener, or with a handler that is running inside it.
func (e *execution) hasHandlers(s *scope) bool {
	if s.kind != wire.Compensating {
		return false
	}
	for f := range e.futures {
		if f.call.kind == wire.Handle && s.contains(f.scope) {
			return true
		}
	}
	return e.hasListeners(s)
}

func (e *execution) hasListeners(saga *scope) bool {
	for _, l := range e.listeners {
		if l.owner == saga {
			return true
		}
	}
	return false
}

// releaseListeners removes the listeners of a saga that ends.
func (e *execution) releaseListeners(saga *scope, isFailing bool) {
	if saga.isFailing = isFailing; !e.hasListeners(saga) {
		return
	}
	all := e.listeners
	e.listeners = nil
	for _, l := range all {
		if l.owner != saga {
			e.listeners = append(e.listeners, l)
			continue
		}
		if c := l.waiting; c != nil {
			e.write(wire.Frame{Kind: wire.Cancel, Call: c.number})
			l.waiting, c.listener = nil, nil
		}
	}
}

// handler returns the handler that s is part of, or nil.
func (s *scope) handler() *scope {
	for s != nil && !s.isHandler {
		s = s.parent
	}
	return s
}

func (s *scope) contains(inner *scope) bool {
	for inner != nil && inner != s {
		inner = inner.parent
	}
	return inner == s
}

func (e *execution) listener(kind, name string) *listener {
	for _, l := range e.listeners {
		if l.kind == kind && l.name == name {
			return l
		}
	}
	return nil
}

func (l *listener) listen() {
	e := l.execution
	if e.hasReturned {
		return
	}
	e.lastCall++
	c := &call{number: e.lastCall, kind: wire.Handle, name: l.name, scope: l.owner, listener: l}
	c.check = func(payload []byte) { e.checkMessage(c, l.decodes, payload) }
	e.calls[c.number], l.waiting, l.request.Call, l.request.Scope = c, c, c.number, l.owner.number
	e.write(l.request)
}

// enter starts the handler of a message. It is a future, so that its saga or the function cancels it and waits for it.
func (l *listener) enter(s *scope, message wire.Frame) {
	e := l.execution
	f := &future{execution: e, call: l.waiting, scope: s}
	l.waiting, f.call.listener = nil, nil
	l.listen()
	e.futures[f] = struct{}{}
	s.isHandler, s.origin = true, &message
	e.spawn(s, false, func(b *branch) {
		b.runScope(func() (err error) {
			s.output, err = (&Context{execution: e, origin: &message}).runIntercepted(CallHandler, l.name, l.code)
			if err == nil {
				err = s.misuse
			}
			return err
		}, func(error) { f.finish(b, nil) }) // The library passes the error on.
	})
}

// noteReply takes the end of a call that has got no message. Handlers keep receiving while a cancelled run cleans up.
func (l *listener) noteReply(reply wire.Frame) {
	l.waiting = nil
	// parseError could run a user's decoder, which the dispatcher must not do.
	if failure, _ := decode[struct{ Code Code }](reply.Payload); failure.Code == ErrCancelled {
		l.request.Flags |= wire.Heard
		l.listen()
	}
}

// stopListening keeps new handlers from starting while the function's remaining branches clean up.
func (e *execution) stopListening() {
	e.hasReturned = true
	for _, l := range e.listeners {
		if l.waiting != nil {
			e.write(wire.Frame{Kind: wire.Cancel, Call: l.waiting.number})
		}
	}
}

// checkUpdate validates an update at its receipt.
func (e *execution) checkUpdate(f wire.Frame) {
	e.chore(func() {
		e.validate(f, func(verdict []byte) { e.write(wire.Frame{Kind: wire.Checked, Call: f.Call, Payload: verdict}) })
	})
}

// validate runs a validator in a chore, and answers with its error or null.
func (e *execution) validate(f wire.Frame, answer func(verdict []byte)) {
	protectThen(e.log, func() error {
		if l := e.listener("update", f.Name); l != nil && l.validator != nil {
			return l.validator(&Context{execution: e, origin: &f}, f.Payload)
		}
		return nil // Its saga has ended since the query was sent.
	}, func(err error) {
		if err == nil {
			answer([]byte("null"))
		} else {
			answer((&work{session: e.session}).report(err, false).bytes())
		}
	})
}
