package flotilla

import (
	"bytes"
	"encoding/json"
	"math"
	"net"
	"reflect"
	"time"
)

// alteredDepthMax ends the cycles that a type's own methods may keep out of its JSON.
const alteredDepthMax = 6

const (
	presenceAdvice = "make its JSON tell such values apart, as a pointer with omitempty does"
	timeAdvice     = "write the whole time with its offset, as time.RFC3339Nano does, or convert it beforehand"
	hiddenAdvice   = `write that field in full, or tag it json:"-" if it is a cache`
	elementsAdvice = "keep all its elements and keys"
	valueAdvice    = "write it in full, or round, sort or normalize it beforehand"
)

func adviceIf(isAltered bool, advice string) string {
	if isAltered {
		return advice
	}
	return ""
}

// findAltered returns the path of a part that differs between a value and its copy, although their JSON is the same.
// The advice is empty if there is none. Paths have no index or key, so that each is logged once.
func findAltered(a, b reflect.Value, depth int) (path, advice string) {
	if depth > alteredDepthMax {
		return "", ""
	}
	switch t := a.Type(); {
	case t.Kind() == reflect.Struct && t.ConvertibleTo(typeOf[time.Time]()):
		one, other := a.Convert(typeOf[time.Time]()).Interface().(time.Time), b.Convert(typeOf[time.Time]()).Interface().(time.Time)
		_, offset := one.Zone()
		_, otherOffset := other.Zone()
		return "", adviceIf(!one.Equal(other) || offset != otherOffset, timeAdvice)
	case depth > 0 && shapeOf(t).isCustom && !isSameByMethods(a, b):
		// A decimal shows its value only in its own JSON, which the enclosing type may bypass.
		return "", valueAdvice
	case t == typeOf[net.IP]() || t == typeOf[json.RawMessage]():
		return "", "" // These have several forms of one value.
	}
	switch a.Kind() {
	case reflect.Struct:
		return findAlteredField(addressable(a), addressable(b), depth+1)
	case reflect.Pointer, reflect.Interface:
		if a.IsNil() || b.IsNil() {
			return "", adviceIf(a.IsNil() != b.IsNil(), presenceAdvice)
		} else if a.Elem().Type() != b.Elem().Type() {
			return "", "declare its concrete type"
		}
		return findAltered(a.Elem(), b.Elem(), depth+1)
	case reflect.Slice, reflect.Array, reflect.Map:
		return findAlteredElement(a, b, depth+1)
	case reflect.Func, reflect.Chan, reflect.UnsafePointer:
		return "", ""
	case reflect.Bool:
		return "", adviceIf(a.Bool() != b.Bool(), presenceAdvice)
	case reflect.Float32, reflect.Float64:
		return "", adviceIf(a.Float() != b.Float() && !(math.IsNaN(a.Float()) && math.IsNaN(b.Float())), valueAdvice)
	}
	return "", adviceIf(a.Interface() != b.Interface(), valueAdvice)
}

func findAlteredField(a, b reflect.Value, depth int) (path, advice string) {
	for i := 0; i < a.NumField(); i++ {
		field := a.Type().Field(i)
		if isLeftOut(a.Type(), field) {
			continue
		}
		one, other := exposed(a.Field(i)), exposed(b.Field(i))
		// Optional values mark their presence with an unexported boolean.
		isPublic := isEncoded(field) || field.Type.Kind() == reflect.Bool
		if !isPublic && one.IsZero() {
			continue
		}
		if path, advice = findAltered(one, other, depth); advice != "" && !isPublic {
			path, advice = "", hiddenAdvice
		}
		if advice != "" && (advice != hiddenAdvice || !holds(func() bool { return comparesEqual(a, b) })) {
			return "." + field.Name + path, advice
		}
	}
	return "", ""
}

// comparesEqual asks a type's own comparison, because a decimal has several forms of one value.
func comparesEqual(a, b reflect.Value) bool {
	for name, same := range map[string]any{"Equal": true, "Cmp": 0, "Compare": 0} {
		method := a.Addr().MethodByName(name)
		if !method.IsValid() || method.Type().NumIn() != 1 || method.Type().NumOut() == 0 {
			continue
		}
		for _, other := range []reflect.Value{b, b.Addr()} {
			if other.Type() == method.Type().In(0) && method.Call([]reflect.Value{other})[0].Interface() == same {
				return true
			}
		}
	}
	return false
}

func findAlteredElement(a, b reflect.Value, depth int) (path, advice string) {
	if a.Len() != b.Len() {
		return "", elementsAdvice
	} else if reflect.DeepEqual(a.Interface(), b.Interface()) {
		return "", ""
	}
	if a.Kind() != reflect.Map {
		for i := 0; i < a.Len() && advice == ""; i++ {
			path, advice = findAltered(a.Index(i), b.Index(i), depth)
		}
		return "[i]" + path, advice
	}
	for entry := a.MapRange(); advice == "" && entry.Next(); {
		// Keys such as times need not be == to their copies, so only a missing string or integer counts.
		key := entry.Key()
		if other := b.MapIndex(key); other.IsValid() {
			path, advice = findAltered(entry.Value(), other, depth)
		} else if key.Kind() == reflect.String || key.CanInt() || key.CanUint() {
			return "", elementsAdvice
		}
	}
	return "[key]" + path, advice
}

// isSameByMethods reports whether a copy is equal, or encodes as its original does.
func isSameByMethods(a, b reflect.Value) bool {
	if isEmpty(a) && isEmpty(b) || reflect.DeepEqual(a.Interface(), b.Interface()) {
		return true
	}
	one, _ := json.Marshal(addressable(a).Addr().Interface())
	other, _ := json.Marshal(addressable(b).Addr().Interface())
	return bytes.Equal(one, other) || isShuffled(a, one, other)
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
	defer func() { _ = recover() }() // A field's method may panic, which must not make the value undecodable.
	if path, advice := findAltered(a, b, 0); advice != "" {
		c.altered[a.Type().String()+path] = advice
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
	for part, advice := range c.altered {
		s.warnOnce(key(part), difference{text: alteredText(part, advice)}.describe(subject))
	}
}

func alteredText(part, advice string) string {
	return "the type's own methods change " + part + "; " + advice
}
