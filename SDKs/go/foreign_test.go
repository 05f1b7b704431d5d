package flotilla_test

import (
	"errors"
	"strings"
	"testing"

	. "flotilla.example/flotilla"
)

type foreignCard struct {
	Reason string
	Code   int
}

func (foreignCard) Error() string { return "card" }

// verbatimError is recorded as its text, and so stands for the error of another language.
type verbatimError string

func (verbatimError) Error() string                  { return "verbatim" }
func (e verbatimError) MarshalJSON() ([]byte, error) { return []byte(e), nil }
func (e *verbatimError) UnmarshalJSON(data []byte) error {
	*e = verbatimError(data)
	return nil
}

func TestAnErrorOfAnotherLanguageKeepsItsFields(t *testing.T) {
	for _, c := range []struct {
		name, value    string
		code, warnings int
	}{
		{"Card", `{"message":"no","$base":"Card","$baseFields":{"reason":"old","code":7}}`, 7, 0},
		{"Card", `{"message":"old","$derived":{"reason":"old","code":7}}`, 7, 0},
		{"Card", `{"reason":"old","$added":{"code":7}}`, 7, 0},
		{"Expired", `{"reason":"old","$base":"Card","$fields":{"code":7}}`, 7, 0},
		{"Card", `{"$base":"Card","$baseFields":{"reason":"old","code":"seven"}}`, 0, 1},
	} {
		t.Run(c.value, func(t *testing.T) {
			var log journal
			workflow := simple(func(*Context) (None, error) { return none, verbatimError(c.value) })
			node := openNode(t, Config{Log: log.log}, workflow)
			fail := func() error {
				run, err := workflow.Start(limited(t), node, "run", none)
				must(t, err)
				return second(run.Result(limited(t)))
			}
			t.Run("recording", func(t *testing.T) {
				ForgetErrorsAfter(t)
				RegisterError[verbatimError](c.name)
				_ = fail()
			})
			ForgetErrorsAfter(t)
			RegisterError[foreignCard]("Card")
			var got foreignCard
			errors.As(fail(), &got)
			equal(t, got, foreignCard{"old", c.code})
			equal(t, strings.Count(log.String(), "without its member 'code'"), c.warnings)
		})
	}
}
