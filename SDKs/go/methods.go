package flotilla

import (
	"reflect"
	"time"
)

// alteredDepthMax ends the cycles that a type's own methods may keep out of its JSON.
const alteredDepthMax = 6

// findAltered returns the path of a part that differs between a value and its copy, although their JSON is the same.
// Unexported fields may be caches, so of those only booleans count, which is how optional values mark their presence.
func findAltered(a, b reflect.Value, depth int) (path string, found bool) {
	if depth > alteredDepthMax {
		return "", false
	}
	switch a.Kind() {
	case reflect.Struct:
		for i := 0; i < a.NumField(); i++ {
			field := a.Type().Field(i)
			if (isEncoded(field) || field.Type.Kind() == reflect.Bool) && !isLeftOut(a.Type(), field) {
				if path, found := findAltered(a.Field(i), b.Field(i), depth+1); found {
					return "." + field.Name + path, true
				}
			}
		}
		return "", false
	case reflect.Pointer, reflect.Interface:
		if a.IsNil() || b.IsNil() || a.Elem().Type() != b.Elem().Type() {
			return "", !a.IsNil() || !b.IsNil()
		}
		return findAltered(a.Elem(), b.Elem(), depth+1)
	case reflect.Slice, reflect.Map:
		// Their elements may have another order or form, as those of a set or a net.IP have.
		return "", (a.Len() == 0) != (b.Len() == 0)
	case reflect.Array, reflect.Func, reflect.Chan, reflect.UnsafePointer:
		return "", false
	case reflect.Bool:
		return "", a.Bool() != b.Bool()
	}
	return "", a.CanInterface() && a.Interface() != b.Interface()
}

// isKeyAltered compares a key with a copy that has the same text. Unexported fields count, because lookups use them.
func isKeyAltered(a, b reflect.Value) bool {
	switch {
	case a.Type().ConvertibleTo(typeOf[time.Time]()):
		return false
	case a.Kind() == reflect.Struct:
		a, b = addressable(a), addressable(b)
		for i := 0; i < a.NumField(); i++ {
			if isKeyAltered(exposed(a.Field(i)), exposed(b.Field(i))) {
				return true
			}
		}
		return false
	}
	return !reflect.DeepEqual(a.Interface(), b.Interface())
}

// noteAltered only collects a warning, since the methods may change a value on purpose.
func (c comparison) noteAltered(a, b reflect.Value) {
	if c.altered == nil || c.isInAny || exactTypes[a.Type()] {
		return
	}
	if path, found := findAltered(a, b, 0); found {
		c.altered[a.Type().String()+path] = true
	}
}

func (s *session) warnOfAltered(c comparison, d difference, t reflect.Type, subject string) {
	type key string
	if s == nil {
		return
	}
	if d.severity == replaced {
		s.warnOnce(literalWarning{t, d.text}, d.describe(subject))
	}
	for part := range c.altered {
		text := "the type's own methods change " + part + "; make its JSON tell such values apart, as a pointer with omitempty does"
		s.warnOnce(key(part), difference{text: text}.describe(subject))
	}
}
