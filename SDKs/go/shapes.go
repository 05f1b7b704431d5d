package flotilla

import (
	"encoding"
	"encoding/json"
	"reflect"
	"strings"
	"sync"
	"time"
)

// shape is what a type alone says about how its values pass through encoding/json.
type shape struct {
	// isPlain says that every value comes back equal, if its strings are valid UTF-8 and asksIsZero is false.
	isPlain bool
	// asksIsZero says that an IsZero method decides whether a field is written.
	asksIsZero bool
	// isCustom says that the type has methods to encode and to decode itself.
	isCustom bool
	hasAny   bool
	// hasMethod says that the type itself has a method to encode or to decode.
	hasMethod bool
	// hasDecoder says that decoding runs a method, which may fill in defaults.
	hasDecoder bool
	// hasLiteral says that the type has a json.RawMessage, a json.Number, a time.Time or a pointer to what may be null.
	hasLiteral bool
	// hazard names a part of the type that is refused when it has a value.
	hazard string
}

var (
	shapes sync.Map

	marshalers   = []reflect.Type{typeOf[json.Marshaler](), typeOf[encoding.TextMarshaler]()}
	unmarshalers = []reflect.Type{typeOf[json.Unmarshaler](), typeOf[encoding.TextUnmarshaler]()}
	exactTypes   = map[reflect.Type]bool{
		typeOf[None](): true, typeOf[Duration](): true, typeOf[time.Time](): true, typeOf[json.RawMessage](): true,
	}
)

func typeOf[T any]() reflect.Type { return reflect.TypeOf((*T)(nil)).Elem() }

func implements(t reflect.Type, interfaces []reflect.Type) bool {
	pointer := reflect.PointerTo(t)
	return pointer.Implements(interfaces[0]) || pointer.Implements(interfaces[1])
}

func shapeOf(t reflect.Type) *shape {
	if known, ok := shapes.Load(t); ok {
		return known.(*shape)
	}
	s := &shape{isPlain: true, isCustom: implements(t, marshalers) && implements(t, unmarshalers)}
	s.hasMethod = implements(t, marshalers) || implements(t, unmarshalers)
	s.inspect(t, map[reflect.Type]bool{})
	shapes.Store(t, s)
	return s
}

func (s *shape) inspect(t reflect.Type, seen map[reflect.Type]bool) {
	s.hasLiteral = s.hasLiteral || literals[t] != "" || mayPointToNull(t) || t == typeOf[time.Time]()
	if seen[t] || exactTypes[t] {
		return
	}
	seen[t] = true
	encodes, decodes := implements(t, marshalers), implements(t, unmarshalers)
	s.isPlain = s.isPlain && !encodes && !decodes
	s.hasDecoder = s.hasDecoder || decodes
	if encodes && decodes {
		return
	}
	switch t.Kind() {
	case reflect.Interface:
		s.isPlain = false
		if t.NumMethod() == 0 {
			s.hasAny = true
		} else {
			s.hazard = "the interface " + t.String()
		}
	case reflect.Map:
		s.inspect(t.Key(), seen)
		s.inspect(t.Elem(), seen)
	case reflect.Pointer, reflect.Slice, reflect.Array:
		s.inspect(t.Elem(), seen)
	case reflect.Struct:
		names := map[string]bool{}
		for i := 0; i < t.NumField(); i++ {
			switch field := t.Field(i); {
			case isLeftOut(t, field):
			case !isEncoded(field):
				s.isPlain, s.hazard = false, "the unexported field "+t.String()+"."+field.Name
			default:
				// Fields of one name hide each other.
				s.isPlain = s.isPlain && !field.Anonymous && !names[memberName(field)]
				names[memberName(field)] = true
				s.asksIsZero = s.asksIsZero || asksIsZero(field)
				s.inspect(field.Type, seen)
			}
		}
	}
}

func (s *shape) needsComparing() bool { return !s.isPlain || s.asksIsZero }

// asksIsZero reports whether Go 1.24 and later may omit a field that has data. A zero time.Time has none.
func asksIsZero(field reflect.StructField) bool {
	return strings.Contains(field.Tag.Get("json"), ",omitzero") && field.Type != typeOf[time.Time]() &&
		reflect.PointerTo(pointee(field.Type)).Implements(typeOf[interface{ IsZero() bool }]())
}

func pointee(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Pointer {
		return t.Elem()
	}
	return t
}

// isEncoded reports whether encoding/json looks at a field that has no "-" tag.
func isEncoded(field reflect.StructField) bool {
	return field.IsExported() || field.Anonymous && pointee(field.Type).Kind() == reflect.Struct
}

// isUnsettable reports whether a field is an embedded pointer that encoding/json writes, but leaves nil when it reads.
func isUnsettable(owner reflect.Type, field reflect.StructField) bool {
	return field.Anonymous && field.Type.Kind() == reflect.Pointer && isEncoded(field) && !isLeftOut(owner, field) &&
		(!field.IsExported() || implements(field.Type.Elem(), unmarshalers) && implements(owner, unmarshalers))
}

// isLeftOut reports whether a field is no part of its struct's value.
func isLeftOut(owner reflect.Type, field reflect.StructField) bool {
	if field.Tag.Get("json") == "-" || field.Name == "_" || field.Type.Size() == 0 {
		return true
	}
	if t := pointee(field.Type); t.PkgPath() == "sync" {
		return t != typeOf[sync.Map]() || !field.IsExported()
	}
	if field.IsExported() {
		return false
	}
	// A protobuf message keeps caches in its unexported fields.
	_, isMessage := reflect.PointerTo(owner).MethodByName("ProtoReflect")
	return isMessage
}

func memberName(field reflect.StructField) string {
	if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); name != "" {
		return name
	}
	return field.Name
}

// warnOfType logs once that values of a type may be refused. A step has had its effect by the time of a refusal.
func (s *session) warnOfType(t reflect.Type, kind, name string) {
	if hazard := shapeOf(t).hazard; hazard != "" && converterOf(t) == nil {
		s.warnOnce(t, kind+" '"+name+"' has "+hazard+", which JSON does not keep; a value in which it is set is refused")
	}
}

func (s *session) warnOnce(key any, message string) {
	if _, hasWarned := s.warnings.LoadOrStore(key, nil); !hasWarned {
		s.log(LevelWarning, message)
	}
}
