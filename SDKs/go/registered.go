package flotilla

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync"
)

const (
	// The engine drops a value of more than 64 KiB, and with it the error's type.
	causeSizeMax   = 60_000
	wrappedSizeMax = 10_000
	wrappedMax     = 16
	markSizeMax    = 80
)

type registeredError struct {
	name    string
	matches func(error) bool
	// restore returns a problem if the value does not fit, and two nils if there is nothing to restore.
	restore func(value []byte, inner []error) (restored, problem error)
	// compareFields reports the recorded members that the type ignores. It is nil for a sentinel.
	compareFields func(e *execution, step string, value []byte)
	// sentinel is nil for a type.
	sentinel error
	// declared is nil for a sentinel.
	declared reflect.Type
	// mark tells a sentinel from the others of its name. It is empty for a type.
	mark string
	// sharesName says that another sentinel had the name first. Only then is the mark recorded.
	sharesName bool
}

// key is the same for the entries that are recorded as one error.
func (r registeredError) key() string {
	if r.sharesName {
		return r.name + " " + r.mark
	}
	return r.name
}

// annex holds the members that the SDK adds to the JSON of an error. Other decoders ignore them.
type annex struct {
	// Causes are the further registered errors of its chain.
	Causes []recordedError `json:"$causes,omitempty"`
	// Messages are those of its fields of type error.
	Messages map[string]string `json:"$messages,omitempty"`
	// Timeouts names those of them that report a timeout, which a wrapper such as url.Error asks them for.
	Timeouts map[string]bool `json:"$timeouts,omitempty"`
	// Lists are the elements of its fields that are slices or maps of errors.
	Lists map[string][]listedError `json:"$lists,omitempty"`
	// Held are the registered errors in its fields of type error.
	Held map[string]heldErrors `json:"$held,omitempty"`
	// Nested are the errors deeper in it, by path.
	Nested map[string]listedError `json:"$nested,omitempty"`
	// Elements is the JSON of a slice with nested errors, which has no place for an annex.
	Elements json.RawMessage `json:"$elements,omitempty"`
	// Embedded are its embedded pointers that are not nil.
	Embedded embeddedFields `json:"$embedded,omitempty"`
	// Types are its fields of type reflect.Type.
	Types map[string]typeLabel `json:"$types,omitempty"`
	// IsPointer says that the error was a pointer to the registered type.
	IsPointer bool `json:"$pointer,omitempty"`
	// Sentinel is the mark of a sentinel that is not the first of its name.
	Sentinel string `json:"$sentinel,omitempty"`
}

func (a annex) isEmpty() bool {
	return len(a.Causes)+len(a.Messages)+len(a.Lists)+len(a.Nested)+len(a.Embedded)+len(a.Types) == 0 && !a.IsPointer
}

type recordedError struct {
	Type  string          `json:"type"`
	Value json.RawMessage `json:"value,omitempty"`
}

var registry struct {
	sync.RWMutex
	errors []registeredError
}

// RegisterError lets errors of type E survive recording, so that errors.As finds them in the error of a step or a run.
// They pass through JSON, in the first execution too. A field of type error keeps its message, and a field
// that cannot be encoded comes back as zero. Registering a struct type also covers pointers to it. An interface
// type only names the failure.
//
// The name identifies the type in histories and in other languages. If a recorded error no longer decodes as E, its
// run is paused. Call it during initialization.
func RegisterError[E error](name string) {
	register(registeredError{
		name:     name,
		declared: typeOf[E](),
		matches: func(err error) bool {
			if pointer, ok := any(err).(*E); ok {
				return pointer != nil && typeOf[E]().Kind() == reflect.Struct && !isDeclared(typeOf[*E]())
			}
			_, ok := err.(E)
			return ok
		},
		compareFields: func(e *execution, step string, value []byte) {
			if restored, err := decodeRecord[E](value); err == nil {
				compare(e, "error", step, withoutPromoted(value, restored), restored)
			}
		},
		restore: func(value []byte, inner []error) (error, error) {
			if isNull(value) {
				return nil, nil
			}
			restored, err := decodeRecord[E](withoutAnnex(value))
			if err == nil {
				target, extra := reflect.ValueOf(&restored).Elem(), annexOf(value)
				if err := extra.fillParts(target); err != nil {
					return nil, err
				}
				if err := fillNested(target, extra.Nested); err != nil {
					return nil, err
				}
				if err := fillErrorFields(target, extra, inner); err != nil {
					return nil, err
				}
				if err := fillErrorLists(target, extra.Lists); err != nil {
					return nil, err
				}
				if pointer, ok := any(&restored).(error); ok && extra.IsPointer {
					return pointer, nil
				}
				return restored, nil
			}
			// Version 0.2.0 recorded fields of interface types, which never decode. That is no change of the code.
			if isOfInterface(err) {
				return nil, nil
			}
			return nil, err
		},
	})
}

// RegisterSentinel is RegisterError for an error value, such as sql.ErrNoRows, which errors.Is then finds. Give each
// sentinel a name of its own.
func RegisterSentinel(name string, sentinel error) {
	register(registeredError{
		name: name, sentinel: sentinel,
		matches: func(err error) bool {
			custom, ok := err.(interface{ Is(error) bool })
			_, isOwn := err.(*Error)
			return isSame(err, sentinel) || ok && !isOwn && holds(func() bool { return custom.Is(sentinel) })
		},
		restore: func([]byte, []error) (error, error) { return sentinel, nil },
	})
}

func register(entry registeredError) {
	registry.Lock()
	defer registry.Unlock()
	if entry.sentinel != nil {
		namesakes := named(entry.name, registry.errors)
		number := 1
		for _, other := range namesakes {
			if isSame(other.sentinel, entry.sentinel) {
				return
			} else if other.mark == markOf(entry.sentinel, number) {
				number++
			}
		}
		entry.mark = markOf(entry.sentinel, number)
		entry.sharesName = len(namesakes) > 0 && namesakes[0].sentinel != nil
	}
	registry.errors = append(registry.errors, entry)
}

// markOf numbers the sentinels that have both the same name and the same message.
func markOf(sentinel error, number int) string {
	return fmt.Sprintf("%s #%d", cutEscaped(fmt.Sprint(sentinel), markSizeMax), number)
}

func named(name string, entries []registeredError) (found []registeredError) {
	for _, entry := range entries {
		if entry.name == name {
			found = append(found, entry)
		}
	}
	return found
}

// warnOfRegistered logs doubtful registrations. Version 0.2.0 accepted them, so they are not refused.
func (s *session) warnOfRegistered() {
	for _, entry := range registered() {
		if entry.sharesName {
			text := "several sentinels are registered as '" + entry.name + "', and Reject and older processes take " +
				"them all for the first; give each a name of its own"
			s.warnOnce(text, text)
		} else if t := entry.declared; t != nil && t.Kind() == reflect.Interface && converterOf(t) == nil {
			text := "the error '" + entry.name + "' is registered as the interface " + t.String() + ", which JSON " +
				"cannot restore, so errors.As will not find it; register its concrete types instead"
			s.warnOnce(text, text)
		}
	}
}

func registered() []registeredError {
	registry.RLock()
	defer registry.RUnlock()
	return registry.errors
}

func isDeclared(t reflect.Type) bool {
	for _, entry := range registered() {
		if entry.declared == t {
			return true
		}
	}
	return false
}

func isRegistered(err error) bool {
	for _, entry := range registered() {
		if entry.matches(err) || entry.matches(entry.converted(err)) {
			return true
		}
	}
	return false
}

// converted returns the registered error that err's As method gives, or else err.
func (r registeredError) converted(err error) error {
	if _, isOwn := err.(*Error); isOwn {
		return err
	}
	if converter, ok := err.(interface{ As(any) bool }); ok && r.declared != nil {
		if target := reflect.New(r.declared); holds(func() bool { return converter.As(target.Interface()) }) {
			if found, ok := target.Elem().Interface().(error); ok {
				return found
			}
		}
	}
	return err
}

// recordChain describes the outermost registered error in err's chain, and puts the others into its annex. It also
// returns a warning for each that would come back changed. The annex ends with more.
func recordChain(err error, more ...recordedError) (outer recordedError, warnings []string) {
	var links []error
	var entries []registeredError
	var dropped string
	seen := map[string]bool{}
	// A sentinel that only an Is method matches comes last, so that it does not name the failure in place of a type.
	for _, usesIs := range []bool{false, true} {
		findError(err, func(link error) bool {
			for _, entry := range registered() {
				link := link
				if usesIs && !seen[entry.key()] {
					link = entry.converted(link)
				}
				isDue := usesIs || entry.sentinel == nil || isSame(link, entry.sentinel)
				if isDue && len(links) < wrappedMax && !seen[entry.key()] && entry.matches(link) {
					seen[entry.key()] = true
					if other := entry.mistakenFor(link, entry.record(link, nil, causeSizeMax)); other != "" {
						dropped = entry.name
						warnings = append(warnings, "the error '"+entry.name+"' is recorded without its fields, because "+
							"its copy would match '"+other+"'; export the fields that its Is method compares"+ifForeign)
						continue
					}
					links, entries = append(links, link), append(entries, entry)
				}
			}
			return len(links) >= wrappedMax
		})
	}
	if len(links) == 0 {
		return recordedError{Type: dropped}, warnings
	}
	var inner []recordedError
	for i := 1; i < len(links); i++ {
		value := entries[i].record(links[i], nil, wrappedSizeMax/(len(links)-1))
		inner = append(inner, recordedError{entries[i].name, value})
	}
	outer = recordedError{entries[0].name, entries[0].record(links[0], append(inner, more...), causeSizeMax)}
	if len(inner) > 0 && len(annexOf(outer.Value).Causes) == 0 {
		warnings = append(warnings, "the error '"+outer.Type+"' is recorded without '"+inner[0].Type+
			"' of the same chain, because its JSON is not an object; make it a struct")
	}
	for i, recorded := range append([]recordedError{outer}, inner...) {
		sizeMax := causeSizeMax
		if i > 0 {
			sizeMax = wrappedSizeMax / len(inner)
		}
		for _, d := range entries[i].compare(links[i], recorded.Value, sizeMax) {
			warnings = append(warnings, d.describe("the error '"+recorded.Type+"'"))
		}
		if entries[i].losesRepeat(err, outer) {
			warnings = append(warnings, "a chain has several errors '"+recorded.Type+"', and not all are recorded; "+
				"put them into an exported []error field of a registered error")
		}
	}
	return outer, warnings
}

// losesRepeat reports whether a chain has a further error of this type that its record lacks.
func (r registeredError) losesRepeat(err error, outer recordedError) bool {
	defer func() { _ = recover() }() // The user's methods may panic.
	all := r.findAll(err)
	if r.sentinel != nil || len(all) < 2 {
		return false
	}
	copies, _ := restoreChain(outer.withInner())
	kept := map[string]bool{}
	for _, link := range append(r.findAll(&wrappedError{inner: copies}), all[0]) {
		kept[string(r.record(link, nil, causeSizeMax))] = true
	}
	for _, link := range all[1:] {
		if !kept[string(r.record(link, nil, causeSizeMax))] {
			return true
		}
	}
	return false
}

func (r registeredError) findAll(err error) (found []error) {
	findError(err, func(link error) bool {
		if r.matches(link) {
			found = append(found, link)
		}
		return false
	})
	return found
}

// mistakenFor returns the name of a sentinel that the recorded copy of an error would match, and the error does not.
func (r registeredError) mistakenFor(err error, value []byte) (name string) {
	defer func() { _ = recover() }() // The user's methods may panic.
	if r.sentinel != nil {
		return ""
	}
	restored, _ := r.restore(value, nil)
	for _, entry := range registered() {
		if restored != nil && entry.sentinel != nil && entry.matches(restored) && !entry.matches(err) {
			return entry.name
		}
	}
	return ""
}

// lostFields returns the fields that JSON skips and that are zero only in the copy.
func lostFields(a, b reflect.Value) (found []difference) {
	if a, b = reflect.Indirect(a), reflect.Indirect(b); a.Kind() != reflect.Struct || !b.IsValid() {
		return nil
	}
	for i := 0; i < a.NumField(); i++ {
		field := a.Type().Field(i)
		path, isLost := "."+field.Name, !a.Field(i).IsZero() && b.Field(i).IsZero()
		if field.Tag.Get("json") == "-" {
			if isLost && (field.IsExported() || field.Anonymous) {
				found = append(found, difference{retyped, path, "its tag `json:\"-\"` makes it come back as zero; " +
					"remove the tag to keep it, or also unexport the field" + ifForeign})
			}
		} else if isLost && (!field.IsExported() || field.Anonymous) {
			found = append(found, difference{retyped, path, "it comes back as zero; export it, or tag it with `json:\"-\"`" + ifForeign})
		} else if field.Type == typeOf[reflect.Type]() && !b.Field(i).IsNil() {
			found = append(found, difference{retyped, path, "it keeps only its String, Name and Kind"})
		} else if field.Anonymous {
			found = append(found, lostFields(a.Field(i), b.Field(i))...)
		}
	}
	return found
}

// compare finds the fields that a record changes. The fields of the annex do not count.
func (r registeredError) compare(err error, value []byte, sizeMax int) (found []difference) {
	defer func() { _ = recover() }() // The user's methods may panic.
	restored, _ := r.restore(value, nil)
	if r.sentinel != nil || restored == nil && (isNilPointer(err) || r.declared.Kind() == reflect.Interface) {
		return nil
	} else if restored == nil {
		return []difference{{retyped, "", fmt.Sprintf("it has no JSON of up to %d bytes that its type decodes, "+
			"so errors.As will not find it; check its JSON methods, or make it a struct", sizeMax)}}
	}
	original, nested := splitNested(err)
	copied, kept := splitNested(restored)
	tooLarge := fmt.Sprintf("the error does not fit into %d bytes, so this comes back as zero; shorten it", sizeMax)
	lacksNested := len(kept) < len(nested)
	check := func(path string, a, b reflect.Value) {
		data, err := encode(a.Interface(), "an error")
		if err != nil {
			if path != "" && !a.IsZero() && b.IsZero() {
				found = append(found, difference{retyped, path, "it has no JSON, and comes back as zero"})
			}
			return
		}
		c := comparison{altered: map[string]string{}, checksText: hasReplacement(data)}
		if d := c.values(a, b); d.severity != unchanged {
			if !isStorable(data, depthWithin(sizeMax)-1) {
				d.text = "it cannot be stored, because its JSON has too large a number, invalid text, a duplicate key " +
					"or too many levels; use a string or []byte"
			} else if isEmpty(b) && (lacksNested || len(value)+len(path)+len(data) > sizeMax) {
				d.text = tooLarge
			} else if path == "" && a.Kind() == reflect.String && len(data) > sizeMax {
				d.text = fmt.Sprintf("the error does not fit into %d bytes, so it is cut; shorten it", sizeMax)
			}
			found = append(found, difference{d.severity, path, d.text})
		} else if d := findEmptyLiteral(a, map[visit]bool{}); d.severity != unchanged && !(a.IsZero() && b.IsZero()) {
			found = append(found, difference{d.severity, path, d.text})
		}
		for part, advice := range c.altered {
			found = append(found, difference{retyped, path, alteredText(part, advice)})
		}
	}
	a, b := reflect.Indirect(original), reflect.Indirect(copied)
	lists := errorLists(a)
	if a.Kind() != reflect.Struct && len(lists) == 0 {
		check("", a, b)
	}
	found = append(found, shortened(lists, errorLists(b))...)
	for _, field := range exportedFields(a) {
		isFlattened := field.Anonymous && pointee(field.Type).Kind() == reflect.Struct
		if isFlattened || field.Type == typeOf[error]() || field.isList() || isLeftOut(a.Type(), field.StructField) {
			continue
		}
		if back, err := b.FieldByIndexErr(field.Index); err == nil && (field.Type != typeOf[reflect.Type]() || back.IsNil()) {
			check("."+field.Name, field.value, back)
		}
	}
	for path, inner := range nested {
		if len(found) == 0 && isDiminished(inner, kept[path]) {
			found = append(found, difference{retyped, "", "an error nested in it is too large, or has a field that JSON lacks"})
		}
	}
	if strings.HasPrefix(fmt.Sprint(restored), panicMark) && !strings.HasPrefix(fmt.Sprint(err), panicMark) {
		found = append(found, difference{retyped, "", "its copy's Error method panics; let it cope with the lost fields" + ifForeign})
	}
	return append(found, lostFields(a, b)...)
}

// faithful returns a value to encode, or a pointer to it if only that comes back equal, as with a big.Int.
func faithful(v reflect.Value) any {
	v = addressable(v)
	survives := func(form reflect.Value) bool {
		data, err := encode(form.Interface(), "an error")
		return err == nil && comparison{}.roundTrip(v, data).severity <= replaced
	}
	if !survives(v) && survives(v.Addr()) {
		return v.Addr().Interface()
	}
	return v.Interface()
}

// record returns JSON that restore accepts, or nil.
func (r registeredError) record(err error, inner []recordedError, sizeMax int) json.RawMessage {
	fits := func(value []byte) bool {
		restored, problem := r.restore(value, nil)
		return len(value) <= sizeMax && restored != nil && problem == nil && isStorable(value, depthWithin(sizeMax))
	}
	extra, members := annex{Causes: inner}, map[string]json.RawMessage{}
	if r.sharesName {
		extra.Sentinel = r.mark
	}
	var held map[string]heldErrors
	if r.sentinel == nil {
		if isNilPointer(err) {
			return nil
		}
		var rest reflect.Value
		rest, extra.Nested = recordNested(err, sizeMax/2)
		if converterOf(r.declared) == nil {
			extra.recordParts(rest, sizeMax)
		}
		wrapped := errorFields(addressable(reflect.ValueOf(err)))
		extra.Messages = messagesOf(wrapped, sizeMax/8)
		extra.IsPointer = reflect.TypeOf(err) == reflect.PointerTo(r.declared)
		held = heldBy(wrapped, sizeMax*3/4)
		extra.Timeouts = timeoutsOf(wrapped)
		extra.Lists = listsOf(errorLists(reflect.ValueOf(err)), sizeMax/4)
		whole, _ := encode(faithful(rest), "an error")
		if len(extra.Nested) > 0 && bytes.HasPrefix(whole, []byte("[")) {
			// Older workers decode only an array.
			if array, _ := encode(faithful(reflect.ValueOf(err)), "an error"); fits(array) {
				return array
			}
			extra.Elements = whole
			if whole, _ = encode(extra, "an error"); fits(whole) {
				return whole
			}
		}
		if plain := plainScalar(rest, whole, sizeMax); plain != nil && !fits(whole) && fits(plain) {
			return plain
		}
		if !fits(whole) && fits([]byte("[]")) {
			// The type still matches without its elements.
			return []byte("[]")
		} else if !fits(whole) {
			members = decodableMembers(exportedFields(rest), fits)
		} else if extra.isEmpty() || json.Unmarshal(whole, &members) != nil {
			return whole
		}
	}
	added, _ := encode(extra, "an error")
	for {
		_ = json.Unmarshal(added, &members) // It is an object.
		if value, _ := encode(members, "an error"); fits(value) {
			// This mostly repeats the chain, so it must not displace a field.
			if len(held) > 0 {
				members["$held"], _ = encode(held, "an error") // Its values are valid JSON.
				if full, _ := encode(members, "an error"); fits(full) {
					return full
				}
			}
			return value
		}
		largest := ""
		for name, member := range members {
			if !strings.HasPrefix(name, "$") && len(member) > len(members[largest]) {
				largest = name
			}
		}
		if largest == "" {
			return nil
		}
		delete(members, largest)
	}
}

// plainScalar returns other JSON for an error whose own does not fit: a number or a boolean without its methods, or
// the start of a string. It returns nil for other errors.
func plainScalar(v reflect.Value, own []byte, sizeMax int) (data []byte) {
	var plain any
	var text string
	switch v = reflect.Indirect(v); {
	case v.CanInt():
		plain = v.Int()
	case v.CanUint():
		plain = v.Uint()
	case v.CanFloat():
		plain = v.Float()
	case v.Kind() == reflect.Bool:
		plain = v.Bool()
	case v.Kind() == reflect.String:
		if json.Unmarshal(own, &text) != nil {
			text = v.String()
		}
		// Quotes double in size.
		plain = cutEscaped(text, sizeMax/3)
	default:
		return nil
	}
	data, _ = encode(plain, "an error") // NaN has none.
	return data
}

type errorField struct {
	reflect.StructField
	value reflect.Value
}

// exportedFields includes those of embedded structs.
func exportedFields(v reflect.Value) (fields []errorField) {
	if v = reflect.Indirect(v); v.Kind() != reflect.Struct {
		return nil
	}
	for _, field := range reflect.VisibleFields(v.Type()) {
		if value, err := v.FieldByIndexErr(field.Index); err == nil && field.IsExported() && value.CanInterface() {
			fields = append(fields, errorField{field, value})
		}
	}
	return fields
}

// errorFields returns the fields of type error. It includes unexported ones, because Error and Unwrap rely on them.
func errorFields(v reflect.Value) (fields []errorField) {
	if v = reflect.Indirect(v); v.Kind() != reflect.Struct || !v.CanAddr() {
		return nil
	}
	for _, field := range reflect.VisibleFields(v.Type()) {
		if field.Type != typeOf[error]() || !field.IsExported() && field.Tag.Get("json") == "-" {
			continue
		}
		if value, err := v.FieldByIndexErr(field.Index); err == nil {
			fields = append(fields, errorField{field, exposed(value)})
		}
	}
	return fields
}

func messagesOf(fields []errorField, sizeMax int) map[string]string {
	messages := map[string]string{}
	for _, field := range fields {
		if !field.value.IsNil() {
			messages[field.Name] = cut(fmt.Sprint(field.value.Interface()), sizeMax)
		}
	}
	return messages
}

func timeoutsOf(fields []errorField) map[string]bool {
	timeouts := map[string]bool{}
	for _, field := range fields {
		cause, ok := field.value.Interface().(interface {
			error
			Timeout() bool
		})
		if ok && !isNilPointer(cause) && cause.Timeout() {
			timeouts[field.Name] = true
		}
	}
	return timeouts
}

// alone returns a value whose JSON has only this field.
func (f errorField) alone() any {
	options := f.Tag.Get("json") + ","
	if strings.Contains(options, ",omit") && f.value.Kind() == reflect.Slice && f.value.IsNil() {
		return object{} // A json.RawMessage would keep a null.
	}
	if !strings.Contains(options, ",string,") {
		return object{memberName(f.StructField): faithful(f.value)}
	}
	// encoding/json decides which types the option applies to.
	field := reflect.StructField{Name: f.Name, Type: f.Type, Tag: f.Tag}
	owner := reflect.New(reflect.StructOf([]reflect.StructField{field}))
	owner.Elem().Field(0).Set(f.value)
	return owner.Interface()
}

func decodableMembers(fields []errorField, fits func([]byte) bool) map[string]json.RawMessage {
	members := map[string]json.RawMessage{}
	for _, field := range fields {
		name := memberName(field.StructField)
		if field.Tag.Get("json") == "-" || field.Anonymous && name == field.Name {
			continue
		}
		if alone, err := encode(field.alone(), "an error"); err == nil && fits(alone) {
			_ = json.Unmarshal(alone, &members) // It is an object.
		}
	}
	return members
}

func annexOf(value []byte) (extra annex) {
	if bytes.Contains(value, []byte(`"$`)) {
		_ = json.Unmarshal(value, &extra) // The error itself may still decode.
	}
	return extra
}

// withoutAnnex keeps the annex out of the entries of an error that is a map.
func withoutAnnex(value []byte) []byte {
	var members map[string]json.RawMessage
	if extra := annexOf(value); extra.Elements != nil {
		return extra.Elements
	} else if extra.isEmpty() || json.Unmarshal(value, &members) != nil {
		return value
	}
	for _, name := range []string{"$causes", "$messages", "$timeouts", "$lists", "$held", "$nested", "$pointer", "$embedded", "$types"} {
		delete(members, name)
	}
	value, _ = encode(members, "an error") // Its members are valid JSON.
	return value
}

// withoutPromoted removes the fields of embedded structs, which decodableMembers may record where no decoder reads them.
func withoutPromoted(value []byte, err error) []byte {
	var members map[string]json.RawMessage
	t := reflect.TypeOf(err)
	if t == nil || pointee(t).Kind() != reflect.Struct || json.Unmarshal(value, &members) != nil {
		return value
	}
	for _, field := range reflect.VisibleFields(pointee(t)) {
		if len(field.Index) > 1 {
			delete(members, memberName(field))
		}
	}
	value, _ = encode(members, "an error") // Its members are valid JSON.
	return value
}

// fillErrorFields gives each field of type error the registered error with its message, or else a plain one.
func fillErrorFields(restored reflect.Value, extra annex, chain []error) (problem error) {
	for _, field := range errorFields(restored) {
		message, ok := extra.Messages[field.Name]
		// UnmarshalJSON may have set an unexported one.
		if !ok || !field.IsExported() && !field.value.IsNil() {
			continue
		}
		inner := chain
		if held, ok := extra.Held[field.Name]; ok {
			if inner, problem = held.restore(chain); problem != nil {
				return problem
			}
		}
		var wrapped error = &wrappedError{message, inner}
		if extra.Timeouts[field.Name] {
			wrapped = timeoutError{wrapped}
		}
		for _, candidate := range inner {
			if fmt.Sprint(candidate) == message {
				wrapped = candidate
				break
			}
		}
		field.value.Set(reflect.ValueOf(wrapped))
	}
	return nil
}

// restore returns the registered errors that a failure describes, outermost first.
func restore(failure *Failure) (chain []error, problem error) {
	if failure == nil {
		return nil, nil
	}
	return restoreChain(failure.records())
}

func (f *Failure) records() []recordedError {
	if f.Cause == nil {
		return []recordedError{{Type: f.Type}}
	}
	return recordedError(*f.Cause).withInner()
}

func (r recordedError) withInner() []recordedError {
	return append([]recordedError{r}, annexOf(r.Value).Causes...)
}

func restoreChain(records []recordedError) (chain []error, problem error) {
	for i := len(records) - 1; i >= 0; i-- {
		restored, problem := records[i].restore(chain)
		if problem != nil {
			return nil, problem
		}
		if restored != nil {
			chain = append([]error{restored}, chain...)
		}
	}
	return chain, nil
}

func (r recordedError) restore(inner []error) (restored, problem error) {
	r, _ = r.localized()
	entries, mark := named(r.Type, registered()), annexOf(r.Value).Sentinel
	for _, entry := range entries {
		if mark == "" || mark == entry.mark || entries[0].sentinel == nil {
			return entry.restore(r.Value, inner)
		}
	}
	if len(entries) > 0 {
		return nil, fmt.Errorf("the sentinel %q is not registered as '%s'", mark, r.Type)
	}
	if r.Type == "TaskFailure" {
		if task, err := decode[*TaskFailure](r.Value); err == nil && task != nil {
			return task, nil
		}
	}
	return nil, nil
}

// causes lets errors.Is and errors.As search several errors, which Unwrap cannot do before Go 1.20.
type causes []error

func (c causes) is(target error) bool {
	for _, err := range c {
		if holds(func() bool { return errors.Is(err, target) }) {
			return true
		}
	}
	return false
}

func (c causes) as(target any) bool {
	for _, err := range c {
		if holds(func() bool { return errors.As(err, target) }) {
			return true
		}
	}
	return false
}

// wrappedError stands for an unregistered error that a registered one has wrapped.
type wrappedError struct {
	message string
	inner   causes
}

func (e *wrappedError) Error() string        { return e.message }
func (e *wrappedError) Is(target error) bool { return e.inner.is(target) }
func (e *wrappedError) As(target any) bool   { return e.inner.as(target) }

// timeoutError is a wrappedError that answers as a network timeout does.
type timeoutError struct{ error }

func (e timeoutError) Unwrap() error { return e.error }
func (timeoutError) Timeout() bool   { return true }
func (timeoutError) Temporary() bool { return true }
