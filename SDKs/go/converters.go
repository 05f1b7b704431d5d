package flotilla

import (
	"encoding/json"
	"reflect"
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
