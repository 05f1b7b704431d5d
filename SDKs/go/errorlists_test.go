package flotilla_test

import (
	"context"
	"errors"
	"strings"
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

type (
	formErrors  map[string]error
	batchErrors struct{ All []error }
	exitStatus  int
)

func (formErrors) Error() string  { return "invalid form" }
func (batchErrors) Error() string { return "invalid batch" }
func (exitStatus) Error() string  { return "exit status" }

func init() {
	RegisterError[formErrors]("formErrors")
	RegisterError[batchErrors]("batchErrors")
	RegisterError[exitStatus]("exitStatus")
}

func failWith(t *testing.T, thrown error) (logged string, err error) {
	log := new(journal)
	_, err = runOnce(t, Config{Log: log.log}, func(w *Context) (None, error) { return none, Do(w, "check", failing(thrown)) })
	return log.String(), err
}

func TestARegisteredMapOfErrorsKeepsItsEntries(t *testing.T) {
	logged, err := failWith(t, formErrors{"item": errSoldOut, "name": errors.New("empty"), "age": nil})
	var found formErrors
	if !errors.As(err, &found) || len(found) != 3 {
		t.Fatalf("got %#v", found)
	}
	equal(t, found["item"], errSoldOut)
	equal(t, found["name"].Error(), "empty")
	equal(t, strings.Contains(logged, "come back"), false)
}

func TestErrorsThatARecordLeavesOutAreLogged(t *testing.T) {
	long := errors.New(strings.Repeat("a", 100))
	many := make([]error, 1_000)
	for i := range many {
		many[i] = long
	}
	logged, _ := failWith(t, batchErrors{many})
	equal(t, strings.Count(logged, "at .All: only its first errors"), 1)
	logged, _ = failWith(t, uberList{exitStatus(1), errSoldOut})
	equal(t, strings.Count(logged, "without 'SoldOut'"), 1)
}
