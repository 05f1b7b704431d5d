package flotilla_test

import (
	"context"
	"encoding/json"
	"errors"
	"math/big"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	. "flotilla.example/flotilla"
)

type scaledAmount int

func (s *scaledAmount) UnmarshalJSON(data []byte) error {
	err := json.Unmarshal(data, (*int)(s))
	*s *= 100
	return err
}

type scaledError struct{ Amount scaledAmount }

type datedError struct {
	time.Time
	Amount int
}

type debtError struct {
	Amount big.Int
	Err    error
}

func (scaledError) Error() string { return "scaled" }
func (datedError) Error() string  { return "dated" }
func (debtError) Error() string   { return "debt" }

func init() {
	RegisterError[scaledError]("Scaled")
	RegisterError[datedError]("Dated")
	RegisterError[debtError]("Debt")
}

func failStep(t *testing.T, log *journal, sent error) error {
	return second(runOnce(t, Config{Log: log.log}, func(w *Context) (None, error) {
		return none, Do(w, "fail", func(context.Context) error { return sent })
	}))
}

func TestAChangedFieldOfARegisteredErrorIsLoggedOnce(t *testing.T) {
	for _, sent := range []error{scaledError{5}, datedError{time.Now(), 5}} {
		log := new(journal)
		_ = failStep(t, log, sent)
		equal(t, strings.Count(log.String(), "would not come back equal at .Amount"), 1)
	}
}

func TestARegisteredErrorKeepsAFieldThatEncodesThroughAPointer(t *testing.T) {
	for _, inner := range []error{nil, errSoldOut} {
		var back debtError
		log := new(journal)
		equal(t, errors.As(failStep(t, log, debtError{*big.NewInt(7), inner}), &back), true)
		equal(t, back.Amount.String(), "7")
		equal(t, strings.Contains(log.String(), "would not come back"), false)
	}
}

func TestTheValuesOfAMapWithTimesAsKeysAreCompared(t *testing.T) {
	carry := func(amount scaledAmount) error {
		return second(runOnce(t, Config{}, func(w *Context) (None, error) {
			return none, second(Step(w, "read", constant(map[time.Time]scaledAmount{time.Now(): amount})))
		}))
	}
	must(t, carry(0))
	fails(t, carry(5), ErrFailed, "would not come back equal at [key]")
}

type defaultedLimit struct {
	Limit *int `json:",omitempty"`
}

func (d *defaultedLimit) UnmarshalJSON(data []byte) error {
	type plain defaultedLimit
	limit := 10
	d.Limit = &limit
	return json.Unmarshal(data, (*plain)(d))
}

func TestANilPointerThatBecomesADefaultIsLogged(t *testing.T) {
	log := new(journal)
	must(t, second(runOnce(t, Config{Log: log.log}, func(w *Context) (defaultedLimit, error) {
		return Step(w, "read", constant(defaultedLimit{}))
	})))
	equal(t, strings.Contains(log.String(), ".Limit: nil becomes a default"), true)
}

func TestRelativePathsSurviveAChangeOfTheWorkingDirectory(t *testing.T) {
	// All tests of a process share its working directory.
	if os.Getenv("TEST_MAY_CHDIR") == "" {
		child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), "TEST_MAY_CHDIR=1")
		if output, err := child.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, output)
		}
		return
	}
	openNode(t, Config{}) // The library's path may be relative too.
	home, elsewhere := t.TempDir(), t.TempDir()
	must(t, os.Chdir(home))
	workflow := simple(func(w *Context) (string, error) {
		return Step(w, "large", constant(strings.Repeat("x", 600_000)))
	})
	node := openNode(t, Config{Data: "data"}, workflow)
	must(t, os.Chdir(elsewhere))
	must(t, second(workflow.Run(limited(t), node, "run", none)))
	returns(t, []os.DirEntry{})(os.ReadDir(elsewhere))
}

// logOfResult returns what two steps with the same result log.
func logOfResult[T any](t *testing.T, value T) string {
	log := new(journal)
	must(t, second(runOnce(t, Config{Log: log.log}, func(w *Context) (None, error) {
		must(t, second(Step(w, "first", constant(value))))
		return none, second(Step(w, "second", constant(value)))
	})))
	return log.String()
}

func TestANilRawMessageOrAnEmptyNumberIsLoggedOnce(t *testing.T) {
	type row struct {
		Raw     json.RawMessage
		Count   json.Number
		Omitted json.Number `json:",omitempty"`
		Absent  *json.RawMessage
	}
	null := json.RawMessage("null")
	equal(t, strings.Count(logOfResult(t, json.RawMessage(nil)), "a nil json.RawMessage becomes null"), 1)
	equal(t, strings.Count(logOfResult(t, []*row{{Count: "1"}}), "at [0].Raw: a nil json.RawMessage"), 1)
	equal(t, strings.Count(logOfResult(t, map[int]row{1: {Raw: null}}), "at [key].Count: an empty json.Number"), 1)
	equal(t, strings.Contains(logOfResult(t, row{Raw: null, Count: "0"}), "would not come back"), false)
}

func TestAMapOverPointersWithOnlyPrivateFieldsIsLoggedOnceAndDoesNotPause(t *testing.T) {
	type service struct{ calls int }
	log, services := new(journal), []*service{{}, nil}
	must(t, second(runOnce(t, Config{Log: log.log, ReplayAlways: true}, func(w *Context) (None, error) {
		services[0].calls++
		return none, second(Map(w, services, func(w *Context, _ *service) (None, error) {
			return none, Sleep(w, time.Millisecond)
		}))
	})))
	equal(t, strings.Count(log.String(), "cannot compare items of type *flotilla_test.service"), 1)
}

func TestARawMessageThatLosesItsBytesIsLogged(t *testing.T) {
	for text, count := range map[string]int{`{"a": 1}`: 1, `"a\/b"`: 1, `"\u00e9"`: 1, `{"a":"b \" c\n"}`: 0} {
		equal(t, strings.Count(logOfResult(t, json.RawMessage(text)), "whitespace and escapes"), count)
	}
}
