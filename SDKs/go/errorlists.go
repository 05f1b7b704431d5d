package flotilla

import (
	"encoding/json"
	"fmt"
	"reflect"
	"sort"
	"strings"
)

// listedError is an element of a slice or a map of errors that a registered error holds.
type listedError struct {
	Key string `json:"key,omitempty"`
	// Message is nil for a nil error.
	Message *string `json:"message,omitempty"`
	// Cause is the outermost registered error of its chain.
	Cause *recordedError `json:"cause,omitempty"`
}

func (f errorField) isList() bool { return isErrorList(f.Type) && f.Tag.Get("json") != "-" }

func isErrorList(t reflect.Type) bool {
	isContainer := t.Kind() == reflect.Slice || t.Kind() == reflect.Map && t.Key().Kind() == reflect.String
	return isContainer && t.Elem() == typeOf[error]()
}

// errorLists returns the fields of an error that are lists of errors. A map of errors is its own list, without a name.
func errorLists(v reflect.Value) (lists []errorField) {
	fields := exportedFields(v)
	if v = reflect.Indirect(v); v.Kind() == reflect.Map {
		fields = []errorField{{reflect.StructField{Type: v.Type()}, v}}
	}
	for _, field := range fields {
		if field.isList() {
			lists = append(lists, field)
		}
	}
	return lists
}

// shortened finds the lists whose copies lack elements.
func shortened(lists, copies []errorField) (found []difference) {
	for _, list := range lists {
		for _, back := range copies {
			if back.Name == list.Name && back.value.Len() < list.value.Len() {
				path := strings.TrimSuffix("."+list.Name, ".")
				found = append(found, difference{retyped, path, "only its first errors fit into the record"})
			}
		}
	}
	return found
}

// listsOf records as many elements as fit. Nested lists get less room, which ends a cycle.
func listsOf(fields []errorField, room int) map[string][]listedError {
	lists := map[string][]listedError{}
	for _, field := range fields {
		var keys []reflect.Value
		if field.Type.Kind() == reflect.Map {
			keys = field.value.MapKeys()
			sort.Slice(keys, func(i, j int) bool { return keys[i].String() < keys[j].String() })
		}
		for i := 0; i < field.value.Len() && room > 0; i++ {
			var element listedError
			if keys == nil {
				element = listed("", field.value.Index(i), room/2)
			} else {
				element = listed(keys[i].String(), field.value.MapIndex(keys[i]), room/2)
			}
			data, _ := json.Marshal(element) // Its value is valid JSON.
			if room -= len(data) + 1; room >= 0 {
				lists[field.Name] = append(lists[field.Name], element)
			}
		}
	}
	return lists
}

func listed(key string, value reflect.Value, sizeMax int) listedError {
	element := listedError{Key: key}
	err, ok := value.Interface().(error)
	if !ok {
		return element
	}
	message := cut(fmt.Sprint(err), sizeMax)
	element.Message, element.Cause = &message, recordOutermost(err, sizeMax)
	return element
}

// recordOutermost records the first registered error in err's chain, if any. It prefers a sentinel to its type, and a
// type to a sentinel that only an Is method matches.
func recordOutermost(err error, sizeMax int) *recordedError {
	defer func() { _ = recover() }() // The user's methods may panic.
	var best registeredError
	var found error
	findError(err, func(link error) bool {
		for _, entry := range registered() {
			if isSame(link, entry.sentinel) {
				best, found = entry, link
				break
			} else if entry.matches(link) && (found == nil || best.sentinel != nil && entry.sentinel == nil) {
				best, found = entry, link
			}
		}
		return found != nil
	})
	if found == nil {
		return nil
	}
	value := best.record(found, nil, sizeMax)
	if best.mistakenFor(found, value) != "" {
		return nil
	}
	return &recordedError{best.name, value}
}

func (l listedError) restore() (restored, problem error) {
	if l.Message == nil {
		return nil, nil
	}
	if l.Cause != nil {
		restored, problem = l.Cause.restore(nil)
	}
	switch {
	case restored == nil:
		return &wrappedError{message: *l.Message}, problem
	case fmt.Sprint(restored) != *l.Message:
		return &wrappedError{*l.Message, causes{restored}}, nil
	}
	return restored, nil
}

// fillErrorLists sets the lists that decoding has left empty.
func fillErrorLists(restored reflect.Value, lists map[string][]listedError) error {
	for _, field := range errorLists(restored) {
		if !field.value.CanSet() || field.value.Len() > 0 {
			continue
		}
		for _, element := range lists[field.Name] {
			err, problem := element.restore()
			if problem != nil {
				return problem
			}
			value := reflect.ValueOf(&err).Elem()
			if field.Type.Kind() == reflect.Slice {
				field.value.Set(reflect.Append(field.value, value))
				continue
			}
			if field.value.IsNil() {
				field.value.Set(reflect.MakeMap(field.Type))
			}
			field.value.SetMapIndex(reflect.ValueOf(element.Key).Convert(field.Type.Key()), value)
		}
	}
	return nil
}
