package flotilla_test

import (
	"context"
	"errors"
	"testing"

	. "flotilla.example/flotilla"
)

type (
	hashicorpList []error
	uberList      []error
	convertible   struct{ hidden error }
)

func (hashicorpList) Error() string            { return "several errors" }
func (l hashicorpList) WrappedErrors() []error { return l }
func (uberList) Error() string                 { return "several errors" }
func (l uberList) Errors() []error             { return l }
func (convertible) Error() string              { return "convertible" }
func (c convertible) As(target any) bool       { return errors.As(c.hidden, target) }

func TestARegisteredErrorSurvivesInsideAnErrorWithoutUnwrap(t *testing.T) {
	refusal := Declined{[]string{"expired"}}
	for _, thrown := range []error{hashicorpList{errSoldOut, refusal}, uberList{errSoldOut, refusal}, convertible{refusal}} {
		returns(t, refusal)(runOnce(t, Config{}, func(w *Context) (found Declined, _ error) {
			errors.As(Do(w, "pay", func(context.Context) error { return thrown }), &found)
			return found, nil
		}))
	}
}
