package flotilla_test

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	. "flotilla.example/flotilla"
)

func TestTheAdviceForAnUnexportedFieldCoversTypesOfOtherPackages(t *testing.T) {
	const advice = "copy what you need into a type of your own"
	refusesResult(t, bytes.NewBufferString("text"), advice)
	RegisterError[*json.SyntaxError]("syntax")
	log := new(journal)
	must(t, second(runOnce(t, Config{Log: log.log}, func(w *Context) (bool, error) {
		return Do(w, "parse", failing(json.Unmarshal([]byte("?"), new(int)))) != nil, nil
	})))
	equal(t, strings.Count(log.String(), advice), 1)
}
