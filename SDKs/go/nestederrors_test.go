package flotilla_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	. "flotilla.example/flotilla"
)

type (
	rowProblem struct {
		Line  int
		Err   error `json:"err,omitempty"`
		cause error
	}
	importError struct {
		File   string
		First  rowProblem
		Last   *rowProblem
		Rows   []rowProblem
		ByLine map[int]rowProblem
		ByName map[string][]error
	}
	rowProblems []rowProblem
	layerError  struct {
		Layer         string
		Err, Rollback error
	}
)

func (*importError) Error() string  { return "the import has failed" }
func (rowProblems) Error() string   { return "invalid rows" }
func (e *layerError) Error() string { return e.Layer + " has failed" }
func (e *layerError) Unwrap() error { return e.Err }

func init() {
	RegisterError[*importError]("Import")
	RegisterError[rowProblems]("Rows")
	RegisterError[*layerError]("Layer")
}

func carried[E error](t *testing.T, sent E) (back E, logged string) {
	t.Helper()
	logged, err := failWith(t, sent)
	if !errors.As(err, &back) {
		t.Fatalf("got %#v", err)
	}
	return back, logged
}

func survives[E error](t *testing.T, create func() E) {
	t.Helper()
	sent := create()
	back, logged := carried(t, sent)
	equal(t, back, create())
	equal(t, sent, create())
	if strings.Contains(logged, "come back") {
		t.Error(logged)
	}
}

func TestARegisteredErrorKeepsTheErrorsNestedInItsFields(t *testing.T) {
	survives(t, func() *importError {
		row := rowProblem{7, errSoldOut, Declined{[]string{"funds"}}}
		return &importError{"a.csv", row, &row, []rowProblem{{Line: 1}, row}, map[int]rowProblem{7: row},
			map[string][]error{"hat": {nil, errSoldOut}}}
	})
	back, _ := carried(t, &importError{First: rowProblem{Err: errors.New("empty")}})
	equal(t, fmt.Sprint(back.First.Err), "empty")
}

func TestARegisteredSliceKeepsItsErrors(t *testing.T) {
	survives(t, func() rowProblems { return rowProblems{{Line: 7, Err: errSoldOut}} })
	survives(t, func() errorList { return errorList{errSoldOut, &layerError{"store", errSoldOut, nil}} })
}

func TestAnErrorFieldKeepsAnErrorOfItsOwnTypeAndOneThatIsNotUnwrapped(t *testing.T) {
	survives(t, func() *layerError {
		return &layerError{"api", &layerError{"shop", &layerError{"store", errSoldOut, nil}, nil}, Declined{[]string{"a"}}}
	})
}

func TestAnErrorFieldDoesNotMatchWhatAnotherOneHeld(t *testing.T) {
	back, _ := carried(t, &layerError{"store", errSoldOut, errors.New("no connection")})
	equal(t, errors.Is(back.Rollback, errSoldOut), false)
}

func TestNestedErrorsThatDoNotFitAreLoggedAndNeverLookLikeSuccesses(t *testing.T) {
	sent := &importError{File: "a.csv"}
	for len(sent.Rows) < 2_000 {
		sent.Rows = append(sent.Rows, rowProblem{Err: errSoldOut})
	}
	back, logged := carried(t, sent)
	equal(t, back, &importError{File: "a.csv"})
	equal(t, strings.Contains(logged, "at .Rows: the error does not fit"), true)
}

func TestAnErrorThatHoldsItselfKeepsItsType(t *testing.T) {
	nested, direct := &importError{File: "a.csv"}, &layerError{Layer: "api"}
	nested.First.Err, direct.Rollback = nested, direct
	carried(t, nested)
	carried(t, direct)
}

func TestANestedErrorThatLosesAFieldIsLogged(t *testing.T) {
	large := &gatewayError{Body: strings.Repeat("x", 10_000), Err: errSoldOut}
	_, logged := carried(t, &importError{First: rowProblem{Err: large}})
	equal(t, strings.Contains(logged, "an error nested in it"), true)
}

func TestASliceThatOlderWorkersDecodeStaysAnArrayAndLogsItsLoss(t *testing.T) {
	back, logged := carried(t, rowProblems{{Line: 7, cause: errSoldOut}})
	equal(t, back, rowProblems{{Line: 7}})
	equal(t, strings.Contains(logged, "a field that JSON lacks"), true)
}
