package flotilla

import (
	"context"
	"encoding/json"
	"sort"

	"flotilla.example/flotilla/internal/wire"
)

// method takes and returns the JSON of an INVOKE frame and its answer.
type method func(*session, []byte) ([]byte, error)

// Object is a kind of durable object. Each key has a state of type S, and its calls run one at a time.
type Object[S any] struct {
	typeKey
	initial S
	methods map[string]method
}

// NewObject defines a durable object. Add its methods with NewMethod before you open a node.
func NewObject[S any](name string, version int, initial S) *Object[S] {
	return &Object[S]{typeKey{name, version}, initial, map[string]method{}}
}

func (o *Object[S]) addTo(c *catalog) error {
	names, methods := []string{}, map[string]method{}
	for name, code := range o.methods {
		names, methods[name] = append(names, name), code
	}
	sort.Strings(names)
	description := o.json()
	description["methods"] = names
	description["initial"] = converted(func() ([]byte, error) {
		return encodeValue(c.session, o.initial, "the initial state of '"+o.name+"'")
	})
	description["checksState"], methods[""] = true, reencode[S]
	c.lists["objects"] = append(c.lists["objects"], description)
	c.objects[o.typeKey] = methods
	c.types = append(c.types, declaredType{typeOf[S](), "the state of object", o.name})
	return nil
}

// State returns the state of the object with that key.
func (o *Object[S]) State(ctx context.Context, c Caller, key string) (state S, err error) {
	reply, err := get[struct{ State json.RawMessage }](ctx, c, path("objects", o.name, key))
	if err != nil {
		return state, err
	}
	return decodeAs[S](reply.State, ErrUndecodableResult, "the state of '"+o.name+"'")
}

// Method is a method of a durable object.
type Method[I, O any] struct {
	object typeKey
	name   string
}

// NewMethod adds a method to an object. The code may change the state, and must have no other effect. If it returns
// an error, the state stays as it was and the caller gets ErrRejected. Pass nil for a method of another program.
func NewMethod[S, I, O any](o *Object[S], name string, code func(state *S, input I) (O, error)) Method[I, O] {
	if code != nil {
		o.methods[name] = func(s *session, payload []byte) ([]byte, error) { return invoke(s, payload, code) }
	}
	return Method[I, O]{o.typeKey, name}
}

// reencode returns a recorded state as this code's type sees it. The engine compares the two.
func reencode[S any](_ *session, payload []byte) ([]byte, error) {
	state, err := decodeAs[S](payload, ErrUndecodableResult, "it")
	if err != nil {
		return nil, err
	}
	return encodeDecoded(state, "it")
}

func invoke[S, I, O any](s *session, payload []byte, code func(*S, I) (O, error)) ([]byte, error) {
	parts, err := decode[struct{ State, Input json.RawMessage }](payload)
	if err != nil {
		return nil, err
	}
	state, err := decodeAs[S](parts.State, ErrUndecodableResult, "the object's state")
	if err != nil {
		return nil, err
	}
	input, err := decodeAs[I](parts.Input, ErrUndecodableInput, "the method's input")
	if err != nil {
		return nil, err
	}
	output, err := code(&state, input)
	if err != nil {
		return nil, err
	}
	recorded, err := encodeState(s, state)
	if err != nil {
		return nil, err
	}
	return encode(object{"state": recorded, "output": checked(s, output, "the method's output")}, "the method's result")
}

// encodeState refuses a state that the next call could not read exactly.
func encodeState[S any](s *session, state S) (data json.RawMessage, err error) {
	const subject = "the object's state"
	var d difference
	if converterOf(typeOf[S]()) != nil {
		data, d, err = encodeAndCompare(s, state, subject)
	} else {
		// The pointer is not the user's, so it may point to nil.
		data, d, err = encodeOnBehalf(s, &state, state, subject)
	}
	if d = requireDecodable[S](data, d); d.severity >= unreadable {
		return nil, d.refusal(subject)
	}
	return data, err
}

// Call calls the method from outside a workflow. Options: ID.
func (m Method[I, O]) Call(ctx context.Context, c Caller, key string, input I, opts ...Option) (output O, err error) {
	reply, err := c.client().sendAndWait(ctx, path("objects", m.object.name, key, m.name), inputOf(c, m.name, input), opts)
	if err != nil {
		return output, err
	}
	return decodeAs[O](reply.Output, ErrUndecodableResult, "the result of '"+m.name+"'")
}

// CallFrom calls the method from a workflow, exactly once. Options: Named.
func (m Method[I, O]) CallFrom(w *Context, key string, input I, opts ...Option) (output O, err error) {
	o, err := collect("CallFrom", "Named", opts)
	if err != nil {
		return output, err
	}
	o.nameAs("step")
	o.set("object", m.object.name)
	o.set("version", m.object.version)
	o.set("key", key)
	payload, err := performWith(w, wire.CallObject, m.name, input, &o)
	return recorded[O](w, m.name, payload, err)
}
