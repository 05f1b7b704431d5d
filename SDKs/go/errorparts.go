package flotilla

import (
	"encoding/json"
	"reflect"
)

// embeddedFields holds the JSON members of each struct that an error embeds by pointer. encoding/json cannot allocate
// an unexported one, so older workers would fail on these members outside the annex.
type embeddedFields map[string]map[string]json.RawMessage

// visitFields visits the settable fields of an error without JSON methods, each embedded struct before its own.
func visitFields(v reflect.Value, visit func(errorField)) {
	if v = reflect.Indirect(v); v.Kind() != reflect.Struct || shapeOf(v.Type()).hasMethod {
		return
	}
	for _, field := range reflect.VisibleFields(v.Type()) {
		isOmitted := false
		for i := range field.Index {
			step := v.Type().FieldByIndex(field.Index[:i+1])
			isOmitted = isOmitted || step.Tag.Get("json") == "-"
		}
		if value, err := v.FieldByIndexErr(field.Index); err == nil && !isOmitted {
			visit(errorField{field, exposed(value)})
		}
	}
}

func (f errorField) isEmbeddedPointer() bool {
	return f.Anonymous && f.Type.Kind() == reflect.Pointer && f.Type.Elem().Kind() == reflect.Struct &&
		!shapeOf(f.Type.Elem()).hasMethod
}

// recordParts adds what an error's methods rely on and JSON leaves nil: embedded pointers and reflected types.
func (a *annex) recordParts(v reflect.Value, sizeMax int) {
	a.Embedded, a.Types = embeddedFields{}, map[string]typeLabel{}
	room := sizeMax / 4
	visitFields(addressable(v), func(field errorField) {
		if field.Type == typeOf[reflect.Type]() && !field.value.IsNil() {
			t := field.value.Interface().(reflect.Type)
			a.Types[field.Name] = typeLabel{Text: cut(t.String(), sizeMax/16), Short: t.Name(), Sort: t.Kind()}
		} else if field.isEmbeddedPointer() && !field.value.IsNil() {
			a.Embedded[field.Name] = decodableMembers(exportedFields(field.value), func(data []byte) (fits bool) {
				fits = !field.IsExported() && len(data) <= room && isStorable(data, depthWithin(sizeMax)-2) &&
					holds(func() bool { return unmarshal(data, reflect.New(field.Type.Elem()).Interface()) == nil })
				if fits {
					room -= len(data)
				}
				return fits
			})
		}
	})
}

func (a annex) fillParts(restored reflect.Value) (problem error) {
	visitFields(restored, func(field errorField) {
		if label, ok := a.Types[field.Name]; ok && field.Type == typeOf[reflect.Type]() {
			label.Type = typeOf[struct{}]()
			field.value.Set(reflect.ValueOf(label))
		} else if members, ok := a.Embedded[field.Name]; ok && field.isEmbeddedPointer() && field.value.IsNil() && problem == nil {
			field.value.Set(reflect.New(field.Type.Elem()))
			data, _ := encode(members, "an error") // Its members are valid JSON.
			problem = unmarshal(data, field.value.Interface())
		}
	})
	return problem
}

// typeLabel stands for a reflect.Type, which errors such as json.UnmarshalTypeError print.
type typeLabel struct {
	reflect.Type `json:"-"`
	Text         string       `json:"text"`
	Short        string       `json:"name"`
	Sort         reflect.Kind `json:"kind"`
}

func (l typeLabel) String() string     { return l.Text }
func (l typeLabel) Name() string       { return l.Short }
func (l typeLabel) Kind() reflect.Kind { return l.Sort }
