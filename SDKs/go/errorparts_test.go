package flotilla_test

import (
	"encoding/json"
	"errors"
	"io"
	"reflect"
	"strings"
	"testing"

	. "flotilla.example/flotilla"
)

type faultBase struct {
	Text string
	Err  error
}

func (b *faultBase) Error() string { return b.Text }
func (b *faultBase) Unwrap() error { return b.Err }

type cardFault struct {
	*faultBase
	ID string
}

type OpaqueBase struct{ error }

func TestAnEmbeddedPointerOfAnErrorComesBack(t *testing.T) {
	type deep struct {
		*cardFault
		Text int
	}
	type opaque struct{ *OpaqueBase }
	type detail struct {
		All  []error
		Rows []faultBase
	}
	type optional struct {
		error
		*detail
	}
	card := &cardFault{&faultBase{"declined", errSoldOut}, "a"}
	t.Run("unexported", survivesQuietly(card))
	t.Run("zero", survivesQuietly(cardFault{&faultBase{}, "a"}))
	t.Run("nil", survivesQuietly(&optional{error: errSoldOut}))
	t.Run("with lists", survivesQuietly(&optional{errSoldOut, &detail{[]error{errSoldOut}, []faultBase{{"a", errSoldOut}}}}))
	t.Run("deep and shadowed", survivesQuietly(&deep{card, 1}))
	t.Run("without JSON", survivesQuietly(&opaque{&OpaqueBase{errSoldOut}}))
}

func survivesQuietly[E error](thrown E) func(*testing.T) {
	return func(t *testing.T) {
		got, log := afterAStep(t, thrown)
		if !reflect.DeepEqual(got, thrown) || strings.Contains(log, "the error 'Thrown'") {
			t.Errorf("got %#v: %s", got, log)
		}
	}
}

func TestAnErrorWithAReflectedTypeKeepsItsMessage(t *testing.T) {
	thrown := json.Unmarshal([]byte(`"a"`), new(int)).(*json.UnmarshalTypeError)
	got, log := afterAStep(t, thrown)
	if got.Type == nil {
		t.Fatal("the type is nil")
	}
	equal(t, got.Error(), thrown.Error())
	equal(t, got.Type.Kind(), reflect.Int)
	equal(t, strings.Count(log, "at .Type"), 1)
}

func TestAnErrorsExportedFieldThatItsTagOmitsIsLogged(t *testing.T) {
	type tagged struct {
		faultBase
		Status, Unset int `json:"-"`
		cache         int `json:"-"`
	}
	_, log := afterAStep(t, &tagged{Status: 402, cache: 1})
	equal(t, strings.Count(log, "at .Status"), 1)
	equal(t, strings.Count(log, "the error 'Thrown'"), 1)
}

type (
	brittle       struct{ base *faultBase }
	brittleUnwrap struct{ brittle }
	brittleIs     struct{ brittle }
	brittleAs     struct{ brittle }
)

func (b brittle) Error() string          { return b.base.Text }
func (b brittleUnwrap) Unwrap() error    { return b.base.Err }
func (b brittleIs) Is(target error) bool { return target == io.EOF && b.base.Text == "" }
func (b brittleAs) As(target any) bool   { return errors.As(b.base.Err, target) }

func TestSearchingAFailureSurvivesMethodsThatReadALostField(t *testing.T) {
	b := brittle{&faultBase{"no", errSoldOut}}
	t.Run("Unwrap", isSearchable(brittleUnwrap{b}))
	t.Run("Is", isSearchable(brittleIs{b}))
	t.Run("As", isSearchable(brittleAs{b}))
}

func isSearchable[E error](thrown E) func(*testing.T) {
	return func(t *testing.T) {
		ForgetErrorsAfter(t)
		RegisterError[E]("Thrown")
		search := func(err error) error {
			defer func() { equal(t, recover() == nil, true) }()
			equal(t, errors.Is(err, io.EOF), false)
			equal(t, errors.As(err, new(*TaskFailure)), false)
			equal(t, errors.As(err, new(E)), true)
			equal(t, errors.Is(err, errSoldOut), errors.Is(thrown, errSoldOut))
			return err
		}
		var log journal
		search(second(runOnce(t, Config{Log: log.log, ReplayAlways: true}, func(w *Context) (None, error) {
			return none, search(Do(w, "fail", failing(thrown)))
		})))
		equal(t, strings.Count(log.String(), "Error method panics"), 1)
	}
}

func TestAnErrorsFieldsGetTheWarningsOfAResult(t *testing.T) {
	type changed struct {
		faultBase
		Price rewritten[float64]
		Count json.Number
	}
	_, log := afterAStep(t, &changed{Price: rewritten[float64]{0.014, 0.01}})
	equal(t, strings.Count(log, "at .Price: the type's own methods change"), 1)
	equal(t, strings.Count(log, "at .Count: an empty json.Number"), 1)
}
