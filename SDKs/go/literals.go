package flotilla

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"time"
)

// literals are the types that hold JSON text. Their zero values are no JSON, so encoding/json fills them in.
var literals = map[reflect.Type]string{
	typeOf[json.RawMessage](): "a nil json.RawMessage becomes null",
	typeOf[json.Number]():     "an empty json.Number becomes 0",
}

// mayPointToNull reports whether a pointer that is not nil may be written as null, which decodes to nil.
func mayPointToNull(t reflect.Type) bool {
	if t.Kind() != reflect.Pointer {
		return false
	}
	switch t.Elem().Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Map, reflect.Interface:
		return true
	}
	return !exactTypes[t.Elem()] && t.Implements(typeOf[json.Marshaler]())
}

// literalWarning keeps other warnings about a type from hiding this one.
type literalWarning struct {
	reflect.Type
	text string
}

// warnOfEmptyLiteral only logs, since most programs mean the same by the filled value.
func (s *session) warnOfEmptyLiteral(value any, subject string) {
	if t := reflect.TypeOf(value); s != nil && t != nil && shapeOf(t).hasLiteral {
		if d := findEmptyLiteral(reflect.ValueOf(value), map[visit]bool{}); d.severity != unchanged {
			s.warnOnce(literalWarning{t, d.text}, d.describe(subject))
		}
	}
}

// visit identifies a pointer. A field that another one hides from JSON may form a cycle.
type visit struct {
	reflect.Type
	address uintptr
}

// findEmptyLiteral needs no decoded copy, which keeps large raw messages cheap.
func findEmptyLiteral(v reflect.Value, seen map[visit]bool) (d difference) {
	if !v.IsValid() || !shapeOf(v.Type()).hasLiteral {
		return d
	}
	if v.Type() == typeOf[time.Time]() {
		if v.CanInterface() && hasZoneRules(v.Interface().(time.Time)) {
			d = difference{retyped, "", "a time.Time keeps its offset and loses its location; use UTC, and call In where you read it"}
		}
		return d
	}
	if text, ok := literals[v.Type()]; ok && v.Len() == 0 {
		return difference{retyped, "", text + "; use omitempty or a nil pointer"}
	} else if ok && v.Kind() == reflect.Slice && isRewritten(v.Bytes()) {
		return difference{retyped, "", "a json.RawMessage loses its whitespace and escapes; use []byte if the bytes matter"}
	} else if ok || implements(v.Type(), marshalers) {
		return d
	}
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() && v.Elem().IsZero() && v.CanInterface() && mayPointToNull(v.Type()) {
			if data, _ := encode(v.Interface(), "it"); string(data) == "null" {
				return difference{retyped, "", "a pointer to a null value becomes nil; point to an empty value, or add a bool field"}
			}
		}
		if at := (visit{v.Type(), v.Pointer()}); !seen[at] {
			seen[at] = true
			return findEmptyLiteral(v.Elem(), seen)
		}
	case reflect.Map:
		for entry := v.MapRange(); entry.Next(); {
			if d = findEmptyLiteral(entry.Value(), seen); d.severity != unchanged {
				return difference{d.severity, "[key]" + d.path, d.text}
			}
		}
	case reflect.Slice, reflect.Array:
		for i := 0; i < v.Len(); i++ {
			if d = findEmptyLiteral(v.Index(i), seen); d.severity != unchanged {
				return difference{d.severity, fmt.Sprintf("[%d]%s", i, d.path), d.text}
			}
		}
	case reflect.Struct:
		for i := 0; i < v.NumField(); i++ {
			if !shapeOf(v.Field(i).Type()).hasLiteral {
				continue
			}
			field := v.Type().Field(i)
			isOmitted := strings.Contains(field.Tag.Get("json"), ",omit") && v.Field(i).Kind() != reflect.Struct && isEmpty(v.Field(i))
			if isOmitted || !isEncoded(field) || isLeftOut(v.Type(), field) {
				continue
			}
			if d = findEmptyLiteral(v.Field(i), seen); d.severity != unchanged {
				return difference{d.severity, "." + field.Name + d.path, d.text}
			}
		}
	}
	return d
}

// hasZoneRules reports whether a time has a named location that is more than a fixed offset.
func hasZoneRules(t time.Time) bool {
	start, end := t.ZoneBounds()
	// Every time.Now() is local, so that location counts only if its offset changes again.
	return !end.IsZero() || !start.IsZero() && t.Location() != time.Local
}

// isRewritten reports whether JSON has whitespace, or escapes that the recorded form may spell differently.
func isRewritten(data []byte) bool {
	isInString := false
	for i := 0; i < len(data); i++ {
		switch c := data[i]; {
		case c == '\\' && i+1 < len(data):
			if i++; data[i] == '/' || data[i] == 'u' {
				return true
			}
		case c == '"':
			isInString = !isInString
		case c <= ' ' && !isInString:
			return true
		}
	}
	return false
}
