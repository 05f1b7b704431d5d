package flotilla

import (
	"bytes"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"reflect"
	"regexp"
	"strings"
	"time"

	"flotilla.example/flotilla/internal/wire"
)

// withFixedDefaults records the members that decoding has filled in, so that every replay gets the same ones. A constant
// counts too, since nothing tells it from today's date. The name is empty for the input, and the key is a step's.
func withFixedDefaults[T any](w *Context, name string, key any, given []byte, value T) T {
	t, e := typeOf[T](), w.execution
	if !shapeOf(t).hasDecoder && converterOf(t) == nil {
		return value
	}
	label, o := defaultsLabel(name, key), new(options)
	if e.decoded == nil {
		e.decoded = map[string]int{}
	}
	o.set("occurrence", e.decoded[label])
	e.decoded[label]++
	restores := func(data []byte) bool {
		back, err := decode[T](data)
		return err == nil && likeness{}.holds(reflect.ValueOf(value), reflect.ValueOf(back))
	}
	encoded, _ := encodeDecoded(value, "it") // A type that is only read need not encode.
	completed := fillBlanks(given, encoded)
	// Latest does not wait, so another call after it would reorder the branches of a history that lacks defaults.
	if e.current.lastKind == wire.Latest || !restores(completed) {
		if !restores(given) {
			text := "decoding a " + t.String() + " gives another value each time, which cannot be recorded, " +
				"so replays differ; draw that value in a step"
			e.session.warnOnce(text, text)
		}
		return value
	}
	if bytes.Equal(completed, given) {
		return value
	}
	fixed, err := w.perform(wire.Frame{Kind: wire.FixInput, Name: label, Payload: completed}, o, nil)
	if err != nil {
		return value // A value at the size limit has no room for its defaults.
	}
	// After a change of the code, the record may be that of another value. So the given members come first.
	fixed = fillBlanks(given, fixed)
	// A constant keeps what JSON would drop, such as the location of a time.
	if again, _ := decode[T](given); reflect.DeepEqual(value, again) && restores(fixed) {
		return value
	}
	value, err = decodeRecord[T](fixed)
	e.current.requireDecoded("defaults", name, err)
	return value
}

func defaultsLabel(name string, key any) string {
	if key == nil {
		return cut(name, 200)
	}
	hash := fnv.New64a()
	_ = json.NewEncoder(hash).Encode(key) // The step's call has encoded it.
	return fmt.Sprintf("%s %x", cut(name, 200), hash.Sum64())
}

// blank matches a missing value and the JSON of zero values, including those of a time and a UUID.
var blank = regexp.MustCompile(`^(|null|false|0|""|\[]|{}|"0001-01-01T00:00:00Z"|"0{8}(-0{4}){3}-0{12}")$`)

// fillBlanks returns the given JSON, with each blank part replaced by that of filled.
func fillBlanks(given, filled json.RawMessage) json.RawMessage {
	if bytes.Equal(given, filled) || blank.Match(filled) {
		return given
	}
	hasGrown := false
	fill := func(before, other json.RawMessage) json.RawMessage {
		after := fillBlanks(before, other)
		hasGrown = hasGrown || !bytes.Equal(before, after)
		return after
	}
	var whole any
	switch {
	case filled[0] == '{' && (isNull(given) || given[0] == '{'):
		members, _ := decode[map[string]json.RawMessage](given)
		others, _ := decode[map[string]json.RawMessage](filled)
		// encoding/json ignores the case of a field's name.
		merged, spellings := object{}, map[string]string{}
		for name, member := range members {
			if merged[name] = member; others[name] == nil {
				spellings[strings.ToLower(name)] = name
			}
		}
		for name, other := range others {
			if spelling, ok := spellings[strings.ToLower(name)]; ok && members[name] == nil {
				name = spelling
			}
			if merged[name] = other; members[name] != nil {
				merged[name] = fill(members[name], other)
			} else if fill(nil, other) == nil && !isNull(given) {
				delete(merged, name)
			}
		}
		whole = merged
	case blank.Match(given):
		return filled
	case filled[0] == '[':
		elements, _ := decode[[]json.RawMessage](given)
		if others, _ := decode[[]json.RawMessage](filled); len(others) == len(elements) {
			for i := range elements {
				elements[i] = fill(elements[i], others[i])
			}
		}
		whole = elements
	}
	if hasGrown {
		given, _ = encode(whole, "it") // Its parts are valid JSON.
	}
	return given
}

// likeness is reflect.DeepEqual, apart from functions, fields that are left out, and the form of a time. Unlike a
// comparison, it does not trust a MarshalJSON, which may mask. It holds the references that it has visited.
type likeness map[[3]any]bool

func (seen likeness) holds(a, b reflect.Value) bool {
	if !a.IsValid() || !b.IsValid() || a.Type() != b.Type() {
		return !a.IsValid() && !b.IsValid()
	}
	if kind := a.Kind(); kind == reflect.Pointer || kind == reflect.Map {
		pair := [3]any{a.Type(), a.UnsafePointer(), b.UnsafePointer()}
		if a.Pointer() == b.Pointer() || seen[pair] {
			return true
		}
		seen[pair] = true
	}
	isAlike := true
	switch a.Kind() {
	case reflect.Func, reflect.Chan, reflect.UnsafePointer:
	case reflect.Pointer, reflect.Interface:
		return seen.holds(a.Elem(), b.Elem())
	case reflect.Slice, reflect.Array:
		if reflect.DeepEqual(a.Interface(), b.Interface()) {
			return true
		}
		isAlike = a.Len() == b.Len()
		for i := 0; isAlike && i < a.Len(); i++ {
			isAlike = seen.holds(a.Index(i), b.Index(i))
		}
	case reflect.Map:
		isAlike = a.Len() == b.Len()
		for entry := a.MapRange(); isAlike && entry.Next(); {
			// Keys such as times need not be == to their copies.
			other := b.MapIndex(entry.Key())
			isAlike = !other.IsValid() && entry.Key().Kind() != reflect.String || seen.holds(entry.Value(), other)
		}
	case reflect.Struct:
		if t := typeOf[time.Time](); a.CanConvert(t) {
			return a.Convert(t).Interface().(time.Time).Equal(b.Convert(t).Interface().(time.Time))
		}
		for i := 0; isAlike && i < a.NumField(); i++ {
			isAlike = isLeftOut(a.Type(), a.Type().Field(i)) || seen.holds(readableField(a, i), readableField(b, i))
		}
	default:
		return a.Interface() == b.Interface()
	}
	return isAlike
}

// readableField also gives access to an unexported field.
func readableField(v reflect.Value, i int) reflect.Value {
	if !v.CanAddr() {
		v = addressable(v)
	}
	return reflect.NewAt(v.Field(i).Type(), v.Field(i).Addr().UnsafePointer()).Elem()
}
