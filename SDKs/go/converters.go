package flotilla

import (
	"encoding/json"
	"reflect"
	"sort"
	"sync"
)

type converter struct {
	toJSON   func(any) ([]byte, error)
	fromJSON func([]byte) (any, error)
}

var converters sync.Map

// RegisterConverter replaces encoding/json for inputs, results and messages of type T, such as an interface or a
// protobuf message. encode must return JSON. It does not apply to a T inside another value; give such a field a type
// with MarshalJSON and UnmarshalJSON methods. Call it during initialization, in clients too.
//
// decode also gets the values that open runs recorded before the converter was added.
func RegisterConverter[T any](encode func(T) ([]byte, error), decode func([]byte) (T, error)) {
	converters.Store(typeOf[T](), &converter{
		toJSON:   func(value any) ([]byte, error) { typed, _ := value.(T); return encode(typed) },
		fromJSON: func(data []byte) (any, error) { return decode(data) },
	})
}

func converterOf(t reflect.Type) *converter {
	found, _ := converters.Load(t)
	c, _ := found.(*converter)
	return c
}

// converted lets encoding/json validate and compact what a converter returns.
type converted func() ([]byte, error)

var _ json.Marshaler = converted(nil)

func (c converted) MarshalJSON() ([]byte, error) { return c() }

func (c *converter) encode(value any, subject string) ([]byte, error) {
	return encode(converted(func() ([]byte, error) { return c.toJSON(value) }), subject)
}

// interfacesOf returns the interfaces with converters that a type or its pointer implements, in a stable order.
func interfacesOf(t reflect.Type) (found []reflect.Type) {
	converters.Range(func(key, _ any) bool {
		if i := key.(reflect.Type); i.Kind() == reflect.Interface && reflect.PointerTo(pointee(t)).Implements(i) {
			found = append(found, i)
		}
		return true
	})
	if len(found) > 1 {
		sort.Slice(found, func(i, j int) bool { return found[i].String() < found[j].String() })
	}
	return found
}

// encodeByInterface is for a value that has lost its declared type in an any. It returns the JSON from the converter
// of an interface, if one restores the value's type, and otherwise the value.
func encodeByInterface(value any) any {
	t := reflect.TypeOf(value)
	if t == nil || converterOf(t) != nil {
		return value
	}
	for _, i := range interfacesOf(t) {
		if c := converterOf(i); t.Implements(i) {
			if data, err := c.encode(value, "it"); err == nil && c.restore(data, t).IsValid() {
				return json.RawMessage(data)
			}
		}
	}
	return value
}

// decodeByInterface lets a concrete type read what encodeByInterface has written.
func decodeByInterface[T any](data []byte) (value T, ok bool) {
	for _, i := range interfacesOf(typeOf[T]()) {
		if back := converterOf(i).restore(data, typeOf[T]()); back.IsValid() {
			return back.Interface().(T), true
		}
	}
	return value, false
}

// restore returns the value of type t for which the converter writes this JSON, or the invalid Value.
func (c *converter) restore(data []byte, t reflect.Type) (none reflect.Value) {
	defer func() { _ = recover() }()
	value, err := c.fromJSON(data)
	if err != nil || value == nil || pointee(reflect.TypeOf(value)) != pointee(t) {
		return none
	}
	if again, _ := c.toJSON(value); byteCounts(data) != byteCounts(again) {
		return none
	}
	back := addressable(reflect.Indirect(reflect.ValueOf(value)))
	if t.Kind() == reflect.Pointer {
		return back.Addr()
	}
	return back
}

// byteCounts identifies JSON apart from its format and its order, which varies if a converter ranges over a map.
func byteCounts(data []byte) (counts [256]int) {
	var plain any
	if unmarshal(data, &plain) == nil {
		data, _ = json.Marshal(plain)
	}
	for _, b := range data {
		counts[b]++
	}
	return counts
}
