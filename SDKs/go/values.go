package flotilla

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"time"
	"unicode/utf8"

	"flotilla.example/flotilla/internal/wire"
)

// None is the input or output of a workflow, query or method that has none. It is null in JSON.
type None struct{}

// MarshalJSON returns null.
func (None) MarshalJSON() ([]byte, error) { return []byte("null"), nil }

// UnmarshalJSON ignores its input.
func (*None) UnmarshalJSON([]byte) error { return nil }

// object is a JSON object that is built for the library.
type object = map[string]any

// setNonzero sets a member unless value is the zero of its type. Durations and times become text.
func setNonzero(o object, name string, value any) {
	if value == nil || reflect.ValueOf(value).IsZero() {
		return
	}
	switch typed := value.(type) {
	case time.Duration:
		value = durationText(typed)
	case time.Time:
		value = timeText(typed)
	}
	o[name] = value
}

// encode returns value as JSON, without the checks of encodeValue. subject names it in the error.
func encode(value any, subject string) (data []byte, err error) {
	defer func() {
		if problem := recover(); problem != nil {
			data, err = nil, newError(ErrUnencodable, "%s cannot be encoded: panic: %v", subject, problem)
		}
	}()
	var buffer bytes.Buffer
	encoder := json.NewEncoder(&buffer)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(value); err != nil {
		if refusal := (*Error)(nil); errors.As(err, &refusal) && refusal.Code == ErrUnencodable {
			return nil, refusal
		}
		return nil, newError(ErrUnencodable, "%s cannot be encoded: %v", subject, err)
	}
	return buffer.Bytes()[:buffer.Len()-1], nil
}

func isNull(data []byte) bool { return len(data) == 0 || string(data) == "null" }

// decode is unmarshal, except that null is an error for a type that has no such value. Otherwise a message
// without a value would arrive as false or 0.
func decode[T any](data []byte) (value T, err error) {
	defer func() {
		if problem := recover(); problem != nil {
			err = fmt.Errorf("panic: %v", problem)
		}
	}()
	t := typeOf[T]()
	if c := converterOf(t); c != nil {
		if len(data) == 0 {
			data = []byte("null")
		}
		converted, err := c.fromJSON(data)
		value, _ = converted.(T)
		return value, err
	}
	if converted, ok := decodeByInterface[T](data); ok {
		return converted, nil
	}
	if isNull(data) {
		data = []byte("null")
		switch t.Kind() {
		case reflect.Pointer, reflect.Interface, reflect.Map, reflect.Slice:
		default:
			if _, isCustom := any(&value).(json.Unmarshaler); !isCustom && t.Size() > 0 {
				return value, fmt.Errorf("null is not a value of type %v", t)
			}
		}
	}
	err = unmarshal(data, &value)
	return value, err
}

// decodeAs is decode with an Error of the given code.
func decodeAs[T any](data []byte, code Code, subject string) (T, error) {
	value, err := decode[T](data)
	if err != nil {
		var zero T
		return zero, newError(code, "%s cannot be decoded as %s: %v", subject, typeName[T](), err)
	}
	return value, nil
}

// decodeRecord is decode with an error that continues the sentence "the recorded value".
func decodeRecord[T any](data []byte) (T, error) {
	value, err := decode[T](data)
	if err != nil {
		err = fmt.Errorf("cannot be decoded as %s: %w", typeName[T](), err)
	}
	return value, err
}

// reporter is an execution or an attempt.
type reporter interface{ write(wire.Frame) }

// compare has the engine look for members of a recorded value that its decoded copy lacks.
func compare[T any](e reporter, subject, name string, payload []byte, value T) {
	defer func() { _ = recover() }()
	if bytes.IndexByte(payload, '{') < 0 {
		return
	}
	decoder := json.NewDecoder(bytes.NewReader(payload))
	// That option does not reach into a type's own decoder.
	decoder.DisallowUnknownFields()
	if t := typeOf[T](); !shapeOf(t).hasDecoder && converterOf(t) == nil && decoder.Decode(new(T)) == nil {
		return
	}
	if decoded, err := encodeDecoded(value, subject); err == nil {
		both := bytes.Join([][]byte{{'['}, payload, {','}, decoded, {']'}}, nil)
		e.write(wire.Frame{Kind: wire.Mismatch, Name: name, Options: []byte(`{"compare":"` + subject + `"}`), Payload: both})
	}
}

// encodeDecoded returns a decoded value as this code's type sees it, for the engine to compare with the record.
func encodeDecoded[T any](value T, subject string) ([]byte, error) {
	if c := converterOf(typeOf[T]()); c != nil {
		return c.encode(value, subject)
	}
	return encode(&value, subject)
}

func typeName[T any]() string { return typeOf[T]().String() }

// durationText rounds up to milliseconds, and limits the duration to what the library takes.
func durationText(d time.Duration) string {
	const longest = 36_500 * 24 * time.Hour
	if d < 0 {
		d = 0
	} else if d > longest {
		d = longest
	}
	return strconv.FormatInt(int64((d+time.Millisecond-1)/time.Millisecond), 10) + "ms"
}

// timeText limits the time to what the library can represent in 64 bits of nanoseconds.
func timeText(t time.Time) string {
	if earliest := time.Unix(0, 0); t.Before(earliest) {
		t = earliest
	} else if latest := time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC); t.After(latest) {
		t = latest
	}
	return t.UTC().Format(time.RFC3339Nano)
}

// checkFrame rejects what the library would treat as a malformed frame, which closes the handle.
func checkFrame(f *wire.Frame, tooLarge Code) error {
	if !utf8.ValidString(f.Name) {
		return newError(ErrInvalidName, "the name %.100q is not valid UTF-8", f.Name)
	}
	if f.Size() > wire.SizeMax {
		return newError(tooLarge, "a value of %d bytes is too large", f.Size())
	}
	return nil
}

// checkName is for frames without a reply, where the library answers an invalid name by pausing the run.
func checkName(name string) error {
	if name == "" || name[0] == '$' || len(name) > 256 || !utf8.ValidString(name) {
		return newError(ErrInvalidName, "%.100q is not a name of 1 to 256 bytes that does not begin with '$'", name)
	}
	return nil
}
