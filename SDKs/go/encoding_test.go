package flotilla

import (
	"encoding/json"
	"errors"
	"reflect"
	"strings"
	"testing"
)

type (
	writeOnly   struct{ id string }
	pointerOnly struct{ id string }
	lowercase   string
	customList  []string
)

func (v writeOnly) MarshalJSON() ([]byte, error)      { return json.Marshal(object{"id": v.id}) }
func (v *pointerOnly) MarshalJSON() ([]byte, error)   { return json.Marshal(object{"id": v.id}) }
func (l lowercase) MarshalJSON() ([]byte, error)      { return json.Marshal(strings.ToLower(string(l))) }
func (l *lowercase) UnmarshalJSON(data []byte) error  { return json.Unmarshal(data, (*string)(l)) }
func (l customList) MarshalJSON() ([]byte, error)     { return json.Marshal([]string(l)) }
func (l *customList) UnmarshalJSON(data []byte) error { return json.Unmarshal(data, (*[]string)(l)) }

func hasSeverity[T any](t *testing.T, want severity, value T) []byte {
	t.Helper()
	data, d, err := encodeAndCompare(nil, value, "the value")
	if err != nil || d.severity != want {
		t.Errorf("%#v gave %v and %v, want severity %d", value, d, err, want)
	}
	return data
}

func TestEveryLargeIntegerInAnAnyIsAcceptedAndKeepsItsDigits(t *testing.T) {
	for i := int64(0); i < 1000; i++ {
		data := hasSeverity(t, retyped, map[string]any{"t": 1767225600123456000 + i})
		back, err := decode[map[string]any](data)
		if again, _ := json.Marshal(back); err != nil || string(again) != string(data) {
			t.Errorf("%s came back as %s, %v", data, again, err)
		}
	}
}

func TestATypeWithOnlyMarshalJSONIsAcceptedInAnAny(t *testing.T) {
	for _, value := range []any{writeOnly{"1"}, &pointerOnly{"1"}, []pointerOnly{{"1"}}, struct{ V writeOnly }{writeOnly{"1"}}} {
		hasSeverity(t, retyped, value)
	}
	hasSeverity(t, changed, writeOnly{"1"})
	hasSeverity[any](t, changed, pointerOnly{"1"})
	hasSeverity[any](t, changed, struct {
		writeOnly
		Note string
	}{writeOnly{"1"}, "x"})
}

func TestAnOmittedEmptySliceWithMethodsIsAccepted(t *testing.T) {
	hasSeverity(t, unchanged, struct {
		Raw  json.RawMessage `json:",omitempty"`
		List customList      `json:",omitempty"`
	}{json.RawMessage{}, customList{}})
}

func TestAStringTypeWithBothMethodsDecidesItsValue(t *testing.T) {
	hasSeverity(t, unchanged, lowercase("AB"))
}

type (
	fieldErrors[V any] map[string]V
	missingError       struct{ Code int }
)

var errMissing = errors.New("missing")

func (fieldErrors[V]) Error() string      { return "invalid fields" }
func (fieldErrors[V]) Unwrap() error      { return errMissing }
func (missingError) Error() string        { return "not found" }
func (missingError) Is(target error) bool { return target == errMissing }

func init() {
	RegisterSentinel("MissingSentinel", errMissing)
	RegisterError[missingError]("MissingType")
	RegisterError[fieldErrors[string]]("StringFields")
	RegisterError[fieldErrors[any]]("AnyFields")
}

func TestARegisteredMapKeepsItsEntriesBesideASentinel(t *testing.T) {
	for _, err := range []error{fieldErrors[string]{"a": "b", "": "c"}, fieldErrors[any]{"a": "b"}} {
		r := report(err, false)
		back, problem := recordedError{r.Type, r.Value}.restore(nil)
		if problem != nil || !reflect.DeepEqual(back, err) || len(annexOf(r.Value).Causes) != 1 {
			t.Errorf("%s came back as %#v, %v", r.Value, back, problem)
		}
	}
}

func TestARegisteredTypeNamesTheFailureEvenIfItMatchesASentinel(t *testing.T) {
	if r := report(missingError{4}, false); r.Type != "MissingType" || len(annexOf(r.Value).Causes) != 1 {
		t.Errorf("got %s with %s", r.Type, r.Value)
	}
}
