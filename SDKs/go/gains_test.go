package flotilla_test

import (
	"encoding/json"
	"strings"
	"testing"

	. "flotilla.example/flotilla"
)

type wallet struct {
	Codes  []string
	Coupon any `json:",omitempty"`
	Levels map[int]bool
	credit int
}

func (w *wallet) UnmarshalJSON(data []byte) error {
	type plain wallet
	*w = wallet{Coupon: "WELCOME", credit: 10}
	err := json.Unmarshal(data, (*plain)(w))
	for i, code := range w.Codes {
		w.Codes[i] = strings.ToUpper(code)
	}
	if w.Levels[0] {
		w.Levels = map[int]bool{1: true}
	}
	return err
}

func TestAChangeThatKeepsTheLengthOrEmptiesAnInterfaceIsRefused(t *testing.T) {
	type Base struct {
		ID   [2]byte
		Note any
	}
	type row struct {
		Base
		ID, Note string
	}
	refusesResult(t, wallet{Codes: []string{"a"}}, "at .Codes[0]")
	refusesResult(t, row{Base: Base{ID: [2]byte{1}}}, "at .Base.ID")
	refusesResult(t, row{Base: Base{Note: "paid"}}, "at .Base.Note")
}

func TestWhatDecodingAddsOrReplacesIsLoggedForResultsAndInputs(t *testing.T) {
	for name, value := range map[string]wallet{
		"Coupon":      {credit: 10},
		"credit zero": {Coupon: ""},
		"credit set":  {Coupon: "", credit: 3},
		"Levels":      {Coupon: "", credit: 10, Levels: map[int]bool{0: true}},
	} {
		t.Run(name, func(t *testing.T) {
			place, log := "equal at ."+strings.Fields(name)[0], new(journal)
			equal(t, strings.Count(logOfResult(t, value), place), 1)
			pay := NewWorkflow("pay", 1, func(*Context, wallet) (None, error) { return none, nil })
			must(t, second(pay.Start(limited(t), openNode(t, Config{Data: t.TempDir(), Log: log.log}, pay), "run", value)))
			equal(t, strings.Count(log.String(), place), 1)
		})
	}
	equal(t, strings.Count(logOfResult(t, wallet{Coupon: "", credit: 10}), "come back equal"), 0)
}

func TestAnEmbeddedPointerThatBecomesNilIsLogged(t *testing.T) {
	type Limits struct {
		Max int `json:",omitempty"`
	}
	equal(t, strings.Count(logOfResult(t, struct{ *Limits }{new(Limits)}), "equal at .Limits"), 1)
}
