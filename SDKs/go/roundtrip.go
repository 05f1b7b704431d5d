package flotilla

import (
	"bytes"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"reflect"
	"sync"
	"unicode/utf8"
)

// refusalPatch is missing from histories that were recorded before changed values were refused.
const refusalPatch = "flotilla.refuse-changed-values"

// severity says how a value differs from what its JSON decodes to.
type severity int

const (
	unchanged severity = iota
	// retyped values are only logged, such as one in an any that becomes plain JSON.
	retyped
	// replaced values are logged for inputs, messages and states too, such as a nil that becomes a default.
	replaced
	// undecodable JSON is left to its reader. A run then pauses, and continues once its type is fixed.
	undecodable
	// unreadable JSON needs more than its type has, so it is refused if no other type will read it.
	unreadable
	// changed values are always refused.
	changed
)

// difference never quotes a value, which may be personal.
type difference struct {
	severity   severity
	path, text string
}

func (d difference) describe(subject string) string {
	if d.path != "" {
		return subject + " would not come back equal at " + cut(d.path, 500) + ": " + d.text
	}
	return subject + " would not come back equal: " + d.text
}

func (d difference) refusal(subject string) error {
	return newError(ErrUnencodable, "%s", d.describe(subject))
}

// encodeValue returns the JSON of a user's value, and refuses one that T would decode to another value.
func encodeValue[T any](s *session, value T, subject string) (json.RawMessage, error) {
	data, d, err := encodeAndCompare(s, value, subject)
	if d.severity == changed {
		return nil, d.refusal(subject)
	}
	return data, err
}

// checked is a user's value inside a larger document. It encodes as encodeValue does.
func checked[T any](s *session, value T, subject string) json.Marshaler {
	return converted(func() ([]byte, error) { return encodeValue(s, value, subject) })
}

func inputOf[T any](c Caller, name string, input T) json.Marshaler {
	return checked(c.client().session, input, "the input of '"+name+"'")
}

// session is nil for an invalid Context, which the call itself reports.
func (w *Context) session() *session {
	if w == nil || w.execution == nil {
		return nil
	}
	return w.execution.session
}

// encodeIn is encodeValue for workflow code. A run that was recorded with such a value keeps replaying.
func encodeIn[T any](w *Context, value T, subject string) ([]byte, error) {
	data, d, err := encodeAndCompare(w.session(), value, subject)
	return refuseIn(w, data, d, err, subject)
}

func refuseIn(w *Context, data []byte, d difference, err error, subject string) ([]byte, error) {
	if d.severity != changed {
		return data, err
	}
	if refuses, err := Patched(w, refusalPatch); err != nil || !refuses {
		return data, err
	}
	return nil, d.refusal(subject)
}

// requireDecodable raises a difference to changed if T cannot decode the JSON.
func requireDecodable[T any](data []byte, d difference) difference {
	if data == nil || d.severity == changed || d.severity <= replaced && converterOf(typeOf[T]()) == nil {
		return d
	}
	if _, err := decode[T](data); err != nil {
		if d.text == "" {
			d.text = "check its MarshalJSON and UnmarshalJSON methods, or its converter"
		}
		return difference{changed, d.path, "it cannot be decoded as " + typeName[T]() + ": " + d.text}
	}
	return d
}

// encodeResult is encodeValue for a step's result, which only T ever reads.
func encodeResult[T any](s *session, name string, value T) ([]byte, error) {
	subject := "the result of step '" + name + "'"
	data, d, err := encodeAndCompare(s, value, subject)
	if d.severity == unchanged || d.severity == replaced || d.severity == undecodable {
		return data, err
	}
	if d.severity > replaced {
		return nil, d.refusal(subject)
	}
	s.warnOnce(typeOf[*T](), d.describe(subject))
	return data, nil
}

// encodeAndCompare is the one path of every value that is read back. It logs to s, unless that is nil.
func encodeAndCompare[T any](s *session, value T, subject string) ([]byte, difference, error) {
	return encodeOnBehalf(s, value, value, subject)
}

// encodeOnBehalf is encodeAndCompare for a value that may be the SDK's pointer to the one that the user has given.
func encodeOnBehalf[T any](s *session, value T, given any, subject string) ([]byte, difference, error) {
	t, dynamic := typeOf[T](), any(value)
	if t == typeOf[any]() && dynamic != nil && converterOf(reflect.TypeOf(dynamic)) != nil {
		t = reflect.TypeOf(dynamic)
	}
	if c := converterOf(t); c != nil {
		data, err := c.encode(dynamic, subject)
		return data, difference{}, err
	}
	data, err := encode(dynamic, subject)
	if err == nil {
		s.warnOfEmptyLiteral(given, subject)
	}
	if err != nil || !shapeOf(t).needsComparing() && !hasReplacement(data) {
		return data, difference{}, err
	}
	copied := value
	original := reflect.ValueOf(&copied).Elem()
	c := comparison{altered: map[string]string{}}
	d := c.roundTrip(original, data)
	if d.severity > replaced {
		// encoding/json calls a method with a pointer receiver, such as big.Int's, only through a pointer.
		if other, err := encode(&copied, subject); err == nil {
			c = comparison{altered: map[string]string{}}
			found := c.roundTrip(original, other)
			if found.severity <= replaced {
				s.warnOfAltered(c, found, t, subject)
				return other, difference{}, nil
			} else if d.severity == undecodable && found.severity > undecodable {
				d = difference{unreadable, found.path, found.text}
			}
		}
	} else {
		s.warnOfAltered(c, d, t, subject)
	}
	// A bare any stands for a reader with a type of its own.
	if s != nil && d.text == roundedDecimal.text && t != typeOf[any]() {
		s.warnOnce(literalWarning{t, d.text}, d.describe(subject))
	}
	return data, d, nil
}

// hasReplacement reports whether the encoder may have replaced invalid UTF-8.
func hasReplacement(data []byte) bool {
	return bytes.Contains(data, []byte(`\ufffd`)) || bytes.Contains(data, []byte("\uFFFD"))
}

func (c comparison) roundTrip(value reflect.Value, data []byte) (d difference) {
	defer func() {
		if problem := recover(); problem != nil {
			d = difference{severity: undecodable}
		}
	}()
	back := reflect.New(value.Type())
	if err := tryUnmarshal(data, back.Interface()); err != nil {
		if d := findUnwritten(value); d.severity != unchanged {
			return d
		} else if isOfInterface(err) {
			return difference{unreadable, "", err.Error() + "; use a concrete type, UnmarshalJSON or RegisterConverter"}
		}
		return difference{severity: undecodable}
	}
	c.checksText = hasReplacement(data)
	return c.values(value, back.Elem())
}

// tryUnmarshal turns a panic into an error. encoding/json panics at some embedded pointers.
func tryUnmarshal(data []byte, target any) (err error) {
	defer func() {
		if problem := recover(); problem != nil {
			err = fmt.Errorf("panic: %v", problem)
		}
	}()
	return unmarshal(data, target)
}

// isOfInterface reports whether decoding has failed because JSON does not say which type an interface holds.
func isOfInterface(err error) bool {
	var unfit *json.UnmarshalTypeError
	return errors.As(err, &unfit) && unfit.Type.Kind() == reflect.Interface
}

// findUnwritten looks for a part that is written as {}, so that no other type can read it either: an error, or a value
// without an address that encodes only through a pointer, as a big.Int in a map does. Failing that, it looks for a part
// that its own type can never read.
func findUnwritten(v reflect.Value) (d difference) {
	if !v.IsValid() {
		return d
	}
	for i := 0; v.Kind() == reflect.Struct && i < v.NumField(); i++ {
		if field := v.Type().Field(i); isUnsettable(v.Type(), field) && !v.Field(i).IsNil() {
			d = difference{unreadable, "." + field.Name, "JSON cannot set this embedded pointer; embed the value, or name the field"}
		}
	}
	if encodesItself(v) {
		return d
	}
	if v.Type() == typeOf[error]() && v.CanInterface() && isWrittenEmpty(v.Interface()) {
		return difference{changed, "", "JSON lacks the error; store its message, or tag it with `json:\"-\"`"}
	}
	if implements(v.Type(), marshalers) {
		if shapeOf(v.Type()).isCustom && v.CanInterface() {
			d = difference{unreadable, "", "JSON cannot call the MarshalJSON of a value in a map or an any; use pointers as values"}
			if isWrittenEmpty(v.Interface()) {
				d.severity = changed
			}
		}
		return d
	}
	visit := func(part reflect.Value, place string) {
		if found := findUnwritten(part); found.severity > d.severity {
			d = difference{found.severity, place + found.path, found.text}
		}
	}
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		return findUnwritten(v.Elem())
	case reflect.Map:
		for entry := v.MapRange(); d.severity < changed && entry.Next(); {
			visit(entry.Value(), "[key]")
		}
	case reflect.Slice, reflect.Array:
		for i := 0; d.severity < changed && i < v.Len(); i++ {
			visit(v.Index(i), fmt.Sprintf("[%d]", i))
		}
	case reflect.Struct:
		for i := 0; d.severity < changed && i < v.NumField(); i++ {
			if field := v.Type().Field(i); isEncoded(field) && !isLeftOut(v.Type(), field) {
				visit(v.Field(i), "."+field.Name)
			}
		}
	}
	return d
}

func isWrittenEmpty(value any) bool {
	data, err := encode(value, "it")
	return err != nil || string(data) == "{}"
}

// comparison finds the most severe difference between a value and its decoded JSON.
type comparison struct {
	checksText bool
	// isInAny says that no reader has declared the type of the value.
	isInAny bool
	// isInMethod says that a method of an enclosing type may have changed even a plain value.
	isInMethod bool
	// altered collects advice for the parts that a type's own methods change, unless it is nil.
	altered map[string]string
}

var lost = difference{changed, "", "its JSON lacks it or changes it; check the tags, the embedded fields and the " +
	"MarshalJSON and UnmarshalJSON methods"}

// ifForeign completes advice that only the author of a type can follow.
const ifForeign = "; if you cannot change the type, copy what you need into a type of your own"

var roundedDecimal = difference{unreadable, "", "a float64 cannot hold its digits; declare json.Number instead of any"}

var defaulted = difference{replaced, "", "nil becomes a default; remove omitzero, omitempty or the default"}

func (c comparison) values(a, b reflect.Value) difference {
	c.isInMethod = c.isInMethod || shapeOf(a.Type()).hasMethod
	switch kind := a.Kind(); {
	case a.CanInterface() && shapeOf(a.Type()).isCustom:
		return c.custom(a, b)
	case a.Type() == typeOf[sync.Map]() && a.CanInterface():
		if hasEntries(a) && !hasEntries(b) {
			return difference{changed, "", "JSON lacks the entries of a sync.Map; use a map, or tag it with `json:\"-\"`"}
		}
		return difference{}
	case c.isInAny && encodesItself(a):
		return c.besideEmbedded(a, b)
	case kind == reflect.String:
		if !utf8.ValidString(a.String()) {
			return difference{changed, "", "the string is not valid UTF-8; use []byte, or strings.ToValidUTF8"}
		}
		// An empty json.Number is written as 0, which warnOfEmptyLiteral reports.
		return lostUnless(a.String() == b.String() || a.Type() == typeOf[json.Number]() && a.Len() == 0)
	case kind == reflect.Interface:
		return c.dynamic(a, b)
	case kind == reflect.Pointer:
		if a.IsNil() && !b.IsNil() {
			return defaulted
		}
		if !a.IsNil() && b.IsNil() && a.Elem().IsZero() && !mayPointToNull(a.Type()) {
			return difference{replaced, "", "a pointer to a zero value becomes nil; give the field a name of its own"}
		}
		if a.IsNil() || b.IsNil() {
			// warnOfEmptyLiteral reports a pointer to nil.
			return lostUnless(a.IsNil() || a.Elem().IsZero())
		}
		return c.values(a.Elem(), b.Elem())
	case kind == reflect.Struct:
		return c.fields(a, b, func(reflect.StructField) bool { return true })
	case kind == reflect.Slice || kind == reflect.Array || kind == reflect.Map:
		if a.Len() != b.Len() {
			return lost
		}
		// An array keeps its length even if JSON lacks it.
		isTrusted := !c.isInMethod && kind != reflect.Array
		if !c.checksText && !shapeOf(a.Type()).needsComparing() && (isTrusted || reflect.DeepEqual(a.Interface(), b.Interface())) {
			return difference{}
		}
		if kind == reflect.Map {
			return c.entries(a, b)
		}
		var worst difference
		for i := 0; i < a.Len() && worst.severity < changed; i++ {
			if d := c.values(a.Index(i), b.Index(i)); d.severity > worst.severity {
				worst = difference{d.severity, fmt.Sprintf("[%d]%s", i, d.path), d.text}
			}
		}
		return worst
	}
	return lostUnless(a.Interface() == b.Interface())
}

func hasEntries(v reflect.Value) (found bool) {
	if !v.CanAddr() {
		v = addressable(v)
	}
	v.Addr().Interface().(*sync.Map).Range(func(_, _ any) bool {
		found = true
		return false
	})
	return found
}

func lostUnless(isEqual bool) difference {
	if isEqual {
		return difference{}
	}
	return lost
}

func (c comparison) entries(a, b reflect.Value) (worst difference) {
	type pair struct{ key, value reflect.Value }
	var byText map[string]pair
	for entry := a.MapRange(); entry.Next() && worst.severity < changed; {
		other := b.MapIndex(entry.Key())
		if !other.IsValid() {
			// Keys such as times need not be == to their copies.
			if entry.Key().Kind() == reflect.String {
				return difference{changed, "", "a key is not valid UTF-8, or its methods change it"}
			}
			if byText == nil {
				byText = map[string]pair{}
				for copied := b.MapRange(); copied.Next(); {
					byText[keyText(copied.Key())] = pair{copied.Key(), copied.Value()}
				}
			}
			copied, found := byText[keyText(entry.Key())]
			if worst.severity < replaced && (!found || isKeyAltered(entry.Key(), copied.key)) {
				worst = difference{replaced, "", "its keys change; check the methods that encode and decode them"}
			}
			if other = copied.value; !found {
				continue
			}
		}
		// The path has no key, so that the message is the same in every replay.
		if d := c.values(entry.Value(), other); d.severity > worst.severity {
			worst = difference{d.severity, "[key]" + d.path, d.text}
		}
	}
	return worst
}

func keyText(key reflect.Value) string {
	if marshaler, ok := key.Interface().(encoding.TextMarshaler); ok {
		text, _ := marshaler.MarshalText() // The map has been encoded before.
		return string(text)
	}
	return fmt.Sprintf("%d", key.Interface())
}

func (c comparison) fields(a, b reflect.Value, counts func(reflect.StructField) bool) (worst difference) {
	t := a.Type()
	for i := 0; i < t.NumField() && worst.severity < changed; i++ {
		var d difference
		field := t.Field(i)
		switch {
		case isLeftOut(t, field) || !counts(field):
		case isEncoded(field):
			d = c.values(a.Field(i), b.Field(i))
			if d.severity != unchanged && asksIsZero(field) && b.Field(i).IsZero() && claimsZero(a.Field(i)) {
				d = difference{d.severity, "", "omitzero leaves it out, because its IsZero method returns true; remove omitzero"}
			}
		case !isEmpty(a.Field(i)) && isEmpty(b.Field(i)):
			d = difference{changed, "", "JSON has no unexported fields; export it, tag it with `json:\"-\"`, or " +
				"give " + t.String() + " MarshalJSON and UnmarshalJSON methods" + ifForeign}
		case !isEmpty(b.Field(i)) && !isSameField(a, b, i):
			d = difference{replaced, "", "decoding gives this unexported field another value; write it in MarshalJSON, " +
				"or tag a cache with `json:\"-\"`"}
		}
		if d.severity > worst.severity {
			worst = difference{d.severity, "." + field.Name + d.path, d.text}
		}
	}
	return worst
}

func claimsZero(v reflect.Value) bool {
	v = reflect.Indirect(v)
	return v.IsValid() && v.CanInterface() && addressable(v).Addr().Interface().(interface{ IsZero() bool }).IsZero()
}

// isSameField compares an unexported field, which reflection hands out only through its address.
func isSameField(a, b reflect.Value, i int) bool {
	var values [2]any
	for side, owner := range []reflect.Value{a, b} {
		if !owner.CanAddr() {
			if !owner.CanInterface() {
				return isEmpty(a.Field(i)) == isEmpty(b.Field(i))
			}
			owner = addressable(owner)
		}
		values[side] = reflect.NewAt(owner.Field(i).Type(), owner.Field(i).Addr().UnsafePointer()).Interface()
	}
	return reflect.DeepEqual(values[0], values[1])
}

func isEmpty(v reflect.Value) bool {
	return v.IsZero() || (v.Kind() == reflect.Slice || v.Kind() == reflect.Map) && v.Len() == 0
}

func addressable(v reflect.Value) reflect.Value {
	copied := reflect.New(v.Type()).Elem()
	copied.Set(v)
	return copied
}

// custom trusts a type's own methods, if its copy is equal or encodes as it does.
func (c comparison) custom(a, b reflect.Value) difference {
	if isEmpty(a) && isEmpty(b) {
		return difference{} // With omitempty, an empty slice or map becomes nil.
	}
	if !isSameByMethods(a, b) {
		return lost
	}
	if a.Type() == typeOf[big.Float]() && !c.isInAny {
		original, copied := a.Interface().(big.Float), b.Interface().(big.Float)
		return compareBigFloats(&original, &copied)
	}
	c.noteAltered(a, b)
	return c.besideEmbedded(a, b)
}

// shuffleTries makes a miss less likely than 1 in 10^14. A range over two entries repeats its order 7 times in 8.
const shuffleTries = 256

// isShuffled reports whether the JSON of a value and of its copy differ only in an order that the value itself does
// not keep, as when its method ranges over a map.
func isShuffled(v reflect.Value, one, other []byte) bool {
	if byteCounts(one) != byteCounts(other) {
		return false
	}
	for i := 0; i < shuffleTries; i++ {
		if again, _ := json.Marshal(addressable(v).Addr().Interface()); !bytes.Equal(one, again) {
			return true
		}
	}
	return false
}

// encodesItself reports whether encoding/json calls a method of a value that is no pointer or interface.
func encodesItself(v reflect.Value) bool {
	t := v.Type()
	return implements(t, marshalers) && (v.CanAddr() || t.Implements(marshalers[0]) || t.Implements(marshalers[1]))
}

// besideEmbedded compares the fields that a struct omits if its methods are those of an embedded field, such as a
// time.Time.
func (c comparison) besideEmbedded(a, b reflect.Value) (worst difference) {
	if a.Kind() != reflect.Struct || !b.IsValid() {
		return difference{}
	}
	lendsMethods := func(field reflect.StructField) bool {
		return field.Anonymous && implements(pointee(field.Type), marshalers)
	}
	for i := 0; i < a.NumField(); i++ {
		lender := a.Type().Field(i)
		if !lendsMethods(lender) {
			continue
		}
		if worst.severity == unchanged {
			worst = c.fields(a, b, func(field reflect.StructField) bool { return !lendsMethods(field) })
		}
		// The lender may have borrowed the methods itself.
		d := c.besideEmbedded(reflect.Indirect(a.Field(i)), reflect.Indirect(b.Field(i)))
		if d.severity > worst.severity && !isLeftOut(a.Type(), lender) && encodesAsField(a, i) {
			worst = difference{d.severity, "." + lender.Name + d.path, d.text}
		}
	}
	return worst
}

// encodesAsField reports whether a struct has the JSON of one of its fields, and so probably no method of its own.
func encodesAsField(v reflect.Value, i int) bool {
	if v.CanAddr() {
		v = exposed(v)
	} else if v.CanInterface() {
		v = addressable(v)
	} else {
		return true // The struct that embeds it decides.
	}
	whole, _ := encode(v.Addr().Interface(), "it")
	part, _ := encode(exposed(v.Field(i)).Addr().Interface(), "it")
	return bytes.Equal(whole, part)
}

// dynamic compares the contents of interfaces.
func (c comparison) dynamic(a, b reflect.Value) difference {
	if a.IsNil() && !b.IsNil() {
		return defaulted
	} else if a.IsNil() {
		return difference{}
	}
	if a = a.Elem(); !b.IsNil() && a.Type() == b.Elem().Type() {
		return c.values(a, b.Elem())
	}
	const exactMax = 1 << 53
	if a.CanInt() && (a.Int() > exactMax || a.Int() < -exactMax) || a.CanUint() && a.Uint() > exactMax {
		if rounded, ok := b.Interface().(float64); ok && !hasDigits(rounded, fmt.Sprintf("%d", a.Interface())) {
			return difference{unreadable, "", "a float64 cannot hold this integer; declare its type instead of any"}
		}
	}
	if c.checksText || shapeOf(a.Type()).needsComparing() {
		data, _ := json.Marshal(a.Interface()) // It has been encoded before.
		c.isInAny = true
		if d := c.roundTrip(a, data); d.severity == changed {
			return d
		}
	}
	if b.IsNil() {
		data, _ := json.Marshal(a.Interface())
		return lostUnless(string(data) == "null")
	}
	if count := countLongDecimals(a); count > 0 && countLongDecimals(b) < count {
		return roundedDecimal
	}
	return difference{retyped, "", fmt.Sprintf("%v becomes %v; declare its type instead of any", a.Type(), b.Elem().Type())}
}

// countLongDecimals counts the numbers in a value's JSON that a float64 cannot hold.
func countLongDecimals(v reflect.Value) (count int) {
	if v.Type().PkgPath() == "" && v.Kind() <= reflect.Float64 {
		return 0 // This spares the common scalars an encoding.
	}
	data, _ := json.Marshal(v.Interface()) // It has been encoded before.
	if !hasRunOfDigits(data, 18) {
		return 0
	}
	for _, token := range stringOrNumber.FindAll(data, -1) {
		if token[0] != '"' && exceedsFloat(string(token)) {
			count++
		}
	}
	return count
}
