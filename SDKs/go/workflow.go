package flotilla

import (
	"fmt"
	"reflect"
	"runtime"

	"flotilla.example/flotilla/internal/wire"
)

// Definition is a *Workflow, an *Object or a *Service that a node or a worker runs.
type Definition interface {
	// Name returns the name that identifies the definition in the fleet.
	Name() string
	// Version returns its version.
	Version() int
	addTo(*catalog) error
}

type typeKey struct {
	name    string
	version int
}

// Name returns the name that identifies the definition in the fleet.
func (k typeKey) Name() string { return k.name }

// Version returns the definition's version.
func (k typeKey) Version() int { return k.version }

func (k typeKey) json() object { return object{"name": k.name, "version": k.version} }

// catalog holds the code of one session. The library checks the names.
type catalog struct {
	session   *session
	workflows map[typeKey]func(*Context, []byte) ([]byte, error)
	objects   map[typeKey]map[string]method
	services  map[typeKey]*Service
	lists     map[string][]object
	types     []declaredType
}

type declaredType struct {
	reflect.Type
	kind, name string
}

func newCatalog(definitions []Definition) (*catalog, error) {
	c := &catalog{
		workflows: map[typeKey]func(*Context, []byte) ([]byte, error){}, objects: map[typeKey]map[string]method{},
		services: map[typeKey]*Service{}, lists: map[string][]object{},
	}
	for _, definition := range definitions {
		if definition == nil {
			return nil, newError(ErrInvalidConfiguration, "a definition is nil")
		}
		if err := checkName(definition.Name()); err != nil {
			return nil, err
		}
		if err := definition.addTo(c); err != nil {
			return nil, err
		}
	}
	return c, nil
}

func (c *catalog) describe(hello object) {
	for name, list := range c.lists {
		hello[name] = list
	}
}

// Workflow is a durable function with input I and output O.
type Workflow[I, O any] struct {
	typeKey
	code     func(*Context, I) (O, error)
	isStrict bool
	isPinned bool
}

// NewWorkflow defines a workflow. Versions start at 1, and a run keeps the version that it began with.
//
// The function is replayed from its start after a failover or an eviction, so it must be deterministic. Put I/O,
// clocks, goroutines and channels into steps. If code is nil, the workflow can be started but not registered, which
// suits one that another program runs.
func NewWorkflow[I, O any](name string, version int, code func(w *Context, input I) (O, error)) *Workflow[I, O] {
	return &Workflow[I, O]{typeKey: typeKey{name, version}, code: code}
}

// Strict returns the workflow in strict mode. Register the result, since the receiver does not change.
//
// A strict run is paused if new code starts a step, a child or a timer before the end of its history, unless Patched
// guards that call. It is also paused if a runtime panic of workflow code, such as a nil dereference, would fail it or
// start its undo steps. Fix the code and call Client.Resume, or call Client.ResumeAccepting.
func (wf *Workflow[I, O]) Strict() *Workflow[I, O] {
	strict := *wf
	strict.isStrict = true
	return &strict
}

// Pinned returns a workflow whose runs stay on the Config.Build of the worker that started them, so that a deploy
// cannot change them. Register the result, since the receiver does not change.
func (wf *Workflow[I, O]) Pinned() *Workflow[I, O] {
	pinned := *wf
	pinned.isPinned = true
	return &pinned
}

func (wf *Workflow[I, O]) source() string {
	if wf.code == nil {
		return ""
	}
	entry := reflect.ValueOf(wf.code).Pointer()
	file, line := runtime.FuncForPC(entry).FileLine(entry)
	return fmt.Sprint(file, ":", line)
}

func (wf *Workflow[I, O]) addTo(c *catalog) error {
	if wf.code == nil {
		return newError(ErrInvalidConfiguration, "workflow '%s' has no function", wf.name)
	}
	description := wf.json()
	setNonzero(description, "strict", wf.isStrict)
	setNonzero(description, "pinned", wf.isPinned)
	c.lists["workflows"] = append(c.lists["workflows"], description)
	c.types = append(c.types,
		declaredType{typeOf[I](), "the input of workflow", wf.name},
		declaredType{typeOf[O](), "the output of workflow", wf.name})
	c.workflows[wf.typeKey] = func(w *Context, payload []byte) ([]byte, error) {
		input, err := decodeAs[I](payload, ErrUndecodableInput, "the input")
		if err != nil {
			return nil, err
		}
		compare(w.execution, "input", "", payload, input)
		w.execution.continuation.encodeInput = encodeDeclared[I]
		output, err := wf.code(w, withRecordedRounding(w, payload, withFixedDefaults(w, "", nil, payload, input)))
		if err != nil {
			return nil, err
		}
		return encodeIn(w, output, "the output")
	}
	return nil
}

// runRoot is the code of an execution's first branch.
func runRoot(b *branch) {
	e, root := b.execution, b.scope
	e.root = b
	var output []byte
	protectThen(e.log, func() (err error) {
		code := e.session.catalog.workflows[typeKey{e.begin.Name, e.identity().Version}]
		output, err = e.context.runIntercepted(CallWorkflow, e.begin.Name, code)
		return err
	}, func(err error) {
		if e.isOver.Load() {
			return
		}
		b.endRoot()
		e.pauseIfBug(err)
		e.stopListening()
		if b.finishBranches(root); err == nil {
			err = e.unseenPanic()
		}
		if e.continuation.isAnnounced {
			output, err = []byte("null"), nil
		}
		e.conditions = nil
		e.exit(root, output, err)
	})
}

// Child is a run that a workflow has started.
type Child[O any] struct {
	// ID is the child's workflow ID, and RunID its unique ID.
	ID, RunID string
	handle    handle
}

// handle refers to the call that made a child, an awakeable or an update.
type handle struct {
	execution *execution
	call      uint32
}

// note is a prepare function for perform.
func (h *handle) note(c *call) { *h = handle{c.branch.execution, c.number} }

func (h handle) perform(w *Context, f wire.Frame, o *options, prepare func(*call)) ([]byte, error) {
	if w != nil && h.execution != w.execution {
		return nil, newError(ErrWrongState, "the child, awakeable or update does not belong to this execution")
	}
	o.set("of", h.call)
	return w.perform(f, o, prepare)
}

const childOptions = "ID, Named, WithAttributes, StartOptions, DebounceMax, ParentPolicy, WithHeaders"

// StartChild starts a run as a child of the calling workflow.
//
// Options: ID, Named, WithAttributes, StartOptions, DebounceMax, ParentPolicy, WithHeaders.
func (wf *Workflow[I, O]) StartChild(w *Context, input I, opts ...Option) (*Child[O], error) {
	for _, option := range opts {
		if _, is := option.(cancelWithCaller); is {
			return nil, newError(ErrInvalidInput, "StartChild does not take the option CancelWithCaller; "+
				"use RunChild, in branches for several children, or cancel the child in cleanup")
		}
	}
	o, err := collect("StartChild", childOptions, opts)
	if err != nil {
		return nil, err
	}
	return wf.startChild(w, input, o)
}

func (wf *Workflow[I, O]) startChild(w *Context, input I, o options) (*Child[O], error) {
	o.nameAs("name")
	o.set("version", wf.version)
	payload, err := encodeIn(w, input, "the input of '"+wf.name+"'")
	if err != nil {
		return nil, err
	}
	var origin handle
	f := wire.Frame{Kind: wire.Child, Name: wf.name, Payload: payload}
	if payload, err = w.performOutgoing(CallChild, f, &o, origin.note); err != nil {
		return nil, err
	}
	child, err := decodeAs[Child[O]](payload, ErrProtocolError, "the child")
	child.handle = origin
	return &child, err
}

// Result waits for the child's output. It fails with ErrFailed, ErrCancelled or ErrTerminated if the child did.
func (c *Child[O]) Result(w *Context) (output O, err error) {
	payload, err := c.handle.perform(w, wire.Frame{Kind: wire.Await}, &options{}, nil)
	return recorded[O](w, c.ID, payload, err)
}

// Cancel cancels the child, and waits until it has cleaned up and finished. Result then tells how it ended. The request
// is also sent from a cancelled branch or run, and does nothing to a finished child.
//
// Options: NoWait.
func (c *Child[O]) Cancel(w *Context, opts ...Option) error {
	o, err := collect("Cancel", "NoWait", opts)
	if err == nil {
		err = w.finishIfDeferred("Child.Cancel", func() ([]byte, error) {
			return c.handle.perform(w, wire.Frame{Kind: wire.CancelChild}, &o, nil)
		})
	}
	return err
}

// RunChild is StartChild followed by Result.
//
// Options: those of StartChild, and CancelWithCaller.
func (wf *Workflow[I, O]) RunChild(w *Context, input I, opts ...Option) (output O, err error) {
	o, err := collect("RunChild", childOptions+", CancelWithCaller", opts)
	if err != nil {
		return output, err
	}
	child, err := wf.startChild(w, input, o)
	if err != nil {
		return output, err
	}
	return child.Result(w)
}
