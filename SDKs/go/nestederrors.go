package flotilla

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strconv"
)

const (
	// nestingMax ends a cycle of pointers, and heldSizeMin a cycle of errors.
	nestingMax  = 128
	heldSizeMin = 256
)

// heldErrors describes the chain in a field of type error. The owner's chain cannot: it lacks what Unwrap does not
// return, and has only one error of each type.
type heldErrors struct {
	// Cause is the outermost registered error, and Types names all of them.
	Cause *recordedError `json:"cause,omitempty"`
	Types []string       `json:"types,omitempty"`
}

func heldBy(fields []errorField, room int) map[string]heldErrors {
	chains := map[string]error{}
	for _, field := range fields {
		if err, ok := field.value.Interface().(error); ok && !isNilPointer(err) && room >= heldSizeMin {
			chains[field.Name] = err
		}
	}
	all := map[string]heldErrors{}
	for name, err := range chains {
		if held, ok := describeHeld(err, room/len(chains)); ok {
			all[name] = held
		}
	}
	return all
}

func describeHeld(err error, sizeMax int) (held heldErrors, ok bool) {
	defer func() { _ = recover() }() // The user's methods may panic.
	held.Cause = recordOutermost(err, sizeMax)
	for _, entry := range registered() {
		if findError(err, func(link error) bool { return entry.matches(link) || entry.matches(entry.converted(link)) }) {
			held.Types = append(held.Types, entry.key())
		}
	}
	for _, foreign := range foreignCauses(err) {
		held.Types = append(held.Types, foreign.Type)
	}
	return held, true
}

// restore returns the registered errors of the field, given those of its owner's chain.
func (h heldErrors) restore(inner []error) (chain []error, problem error) {
	for _, link := range inner {
		if h.includes(link) {
			chain = append(chain, link)
		}
	}
	if h.Cause == nil {
		return chain, nil
	}
	outermost, problem := h.Cause.restore(chain)
	if outermost == nil || len(chain) > 0 && reflect.DeepEqual(outermost, chain[0]) {
		return chain, problem
	}
	return append([]error{outermost}, chain...), nil
}

func (h heldErrors) includes(link error) bool {
	for _, entry := range registered() {
		for _, name := range h.Types {
			if name == entry.key() && entry.matches(link) {
				return true
			}
		}
	}
	return !isRegistered(link)
}

// errorRewriter replaces the errors that are nested in a registered error. It skips those of errorFields and
// errorLists, and types with JSON methods of their own.
type errorRewriter struct {
	replace  func(path string, old error) (with error, ok bool)
	isCyclic bool
}

// rewrite returns a changed copy of v, or the invalid Value if nothing is replaced. It never writes to v.
func (r *errorRewriter) rewrite(v reflect.Value, path string, depth int) (copied reflect.Value) {
	t := v.Type()
	r.isCyclic = r.isCyclic || depth > nestingMax
	if r.isCyclic || shapeOf(t).isPlain || shapeOf(t).hasMethod {
		return copied
	}
	switch v.Kind() {
	case reflect.Interface:
		if old, _ := v.Interface().(error); t == typeOf[error]() {
			if with, ok := r.replace(path, old); ok {
				return reflect.ValueOf(&with).Elem()
			}
		}
	case reflect.Pointer:
		if !v.IsNil() {
			if part := r.rewrite(v.Elem(), path, depth+1); part.IsValid() {
				return addressable(part).Addr()
			}
		}
	case reflect.Slice, reflect.Array:
		for i := 0; i < v.Len(); i++ {
			if part := r.rewrite(v.Index(i), path+"/"+strconv.Itoa(i), depth+1); part.IsValid() {
				copyOnce(&copied, v).Index(i).Set(part)
			}
		}
	case reflect.Map:
		if path == "" && isErrorList(t) {
			break
		}
		for entry := v.MapRange(); entry.Next(); {
			key := entry.Key().String()
			if t.Key().Kind() != reflect.String {
				key = keyText(entry.Key())
			}
			if part := r.rewrite(entry.Value(), path+"/"+strconv.Quote(key), depth+1); part.IsValid() {
				copyOnce(&copied, v).SetMapIndex(entry.Key(), part)
			}
		}
	case reflect.Struct:
		if !v.CanAddr() {
			v = addressable(v)
		}
		for i := 0; i < t.NumField(); i++ {
			field, place := t.Field(i), path
			isError := field.Type == typeOf[error]()
			if isLeftOut(t, field) || !isEncoded(field) && !isError || path == "" && (isError || isErrorList(field.Type)) {
				continue
			}
			if path != "" || !field.Anonymous || pointee(field.Type).Kind() != reflect.Struct {
				place += "/" + memberName(field)
			}
			if part := r.rewrite(exposed(v.Field(i)), place, depth+1); part.IsValid() {
				exposed(copyOnce(&copied, v).Field(i)).Set(part)
			}
		}
	}
	return copied
}

// copyOnce sets copied to a shallow copy of v, unless it is set, and returns it.
func copyOnce(copied *reflect.Value, v reflect.Value) reflect.Value {
	switch {
	case copied.IsValid():
	case v.Kind() == reflect.Slice:
		*copied = reflect.AppendSlice(reflect.Zero(v.Type()), v)
	case v.Kind() == reflect.Map:
		*copied = reflect.MakeMap(v.Type())
		for entry := v.MapRange(); entry.Next(); {
			copied.SetMapIndex(entry.Key(), entry.Value())
		}
	default:
		*copied = addressable(v)
	}
	return *copied
}

// exposed gives access to a field that may be unexported.
func exposed(field reflect.Value) reflect.Value {
	return reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem()
}

// splitNested returns a copy of err that JSON can decode, and the nested errors that it lacks, by path.
func splitNested(err error) (rest reflect.Value, nested map[string]error) {
	nested = map[string]error{}
	r := errorRewriter{replace: func(path string, old error) (error, bool) {
		if old != nil {
			nested[path] = old
		}
		return nil, old != nil
	}}
	if rest = r.rewrite(reflect.ValueOf(err), "", 0); !rest.IsValid() || r.isCyclic {
		return reflect.ValueOf(err), nil
	}
	return rest, nested
}

// recordNested records all nested errors or none, because a missing one would look like a success.
func recordNested(err error, room int) (rest reflect.Value, records map[string]listedError) {
	rest, nested := splitNested(err)
	if len(nested) == 0 || len(nested)*len(`"/0":{"message":""}`) > room {
		return reflect.ValueOf(err), nil
	}
	records, sizeMax := map[string]listedError{}, room/8
	for path, inner := range nested {
		records[path] = listed("", reflect.ValueOf(inner), sizeMax)
		data, _ := json.Marshal(object{path: records[path]}) // Its value is valid JSON.
		if room -= len(data); room < 0 {
			return reflect.ValueOf(err), nil
		}
	}
	return rest, records
}

func fillNested(restored reflect.Value, records map[string]listedError) (problem error) {
	if len(records) == 0 {
		return nil
	}
	r := errorRewriter{replace: func(path string, old error) (with error, ok bool) {
		if problem == nil && old == nil {
			with, problem = records[path].restore()
		}
		return with, with != nil
	}}
	if filled := r.rewrite(restored, "", 0); filled.IsValid() {
		restored.Set(filled)
	}
	return problem
}

// isDiminished reports whether the copy of a nested error lacks a part of its message, or a field.
func isDiminished(original, copied any) bool {
	if fmt.Sprint(original) != fmt.Sprint(copied) {
		return true
	}
	a, b := reflect.Indirect(reflect.ValueOf(original)), reflect.Indirect(reflect.ValueOf(copied))
	if a.Kind() != reflect.Struct || !b.IsValid() || a.Type() != b.Type() {
		return false
	}
	for i := 0; i < a.NumField(); i++ {
		if !isLeftOut(a.Type(), a.Type().Field(i)) && !isEmpty(a.Field(i)) && isEmpty(b.Field(i)) {
			return true
		}
	}
	return false
}
