package flotilla_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"
	_ "time/tzdata"

	. "flotilla.example/flotilla"
)

func TestASyncMapWithEntriesIsRefused(t *testing.T) {
	type batch struct{ Failed *sync.Map }
	value := batch{new(sync.Map)}
	logOfResult(t, value)
	value.Failed.Store("a", 1)
	refusesResult(t, value, "entries of a sync.Map")
}

type binaryError struct{ Status int }

func (binaryError) Error() string { return "binary" }

func TestAnErrorWhoseMessageHasManyControlCharactersKeepsItsType(t *testing.T) {
	RegisterError[binaryError]("binaryError")
	returns(t, true)(runOnce(t, Config{Log: new(journal).log}, func(w *Context) (bool, error) {
		return errors.As(Do(w, "fetch", func(context.Context) error {
			return fmt.Errorf("%w: %s", binaryError{500}, strings.Repeat("a\x00", 20_000))
		}), new(binaryError)), nil
	}))
}

func TestARecordedErrorWhoseNameIsNotRegisteredIsLogged(t *testing.T) {
	log, old := new(journal), new(Error)
	must(t, json.Unmarshal([]byte(`{"code":"stepFailed","failure":{"cause":{"type":"Renamed","value":{}}}}`), old))
	must(t, second(runOnce(t, Config{Log: log.log}, func(w *Context) (bool, error) {
		return Do(w, "charge", func(context.Context) error { return old }) != nil, nil
	})))
	equal(t, strings.Count(log.String(), "'Renamed' is not registered"), 1)
}

func TestATimeThatLosesTheRulesOfItsLocationIsLoggedOnce(t *testing.T) {
	type meeting struct{ At []*time.Time }
	berlin, err := time.LoadLocation("Europe/Berlin")
	must(t, err)
	local := 0
	if _, end := time.Now().ZoneBounds(); !end.IsZero() {
		local = 1
	}
	for location, count := range map[*time.Location]int{berlin: 1, time.UTC: 0, time.Local: local, time.FixedZone("CET", 3600): 0} {
		at := time.Now().In(location)
		equal(t, strings.Count(logOfResult(t, meeting{[]*time.Time{&at}}), "at .At[0]: a time.Time"), count)
	}
}

func TestAPanicKeepsItsRegisteredErrorAndIsStillNamedPanic(t *testing.T) {
	log, sentinel := new(journal), errors.New("frozen")
	RegisterSentinel("frozen", sentinel)
	for _, code := range []func(*Context) (None, error){
		func(w *Context) (None, error) {
			err := Do(w, "charge", func(context.Context) error { panic(sentinel) })
			if !errors.Is(err, sentinel) {
				return none, nil
			}
			return none, err
		},
		func(*Context) (None, error) { panic(fmt.Errorf("account: %w", sentinel)) },
	} {
		var failed *Error
		_, err := runOnce(t, Config{Log: log.log}, code)
		equal(t, errors.Is(err, sentinel) && errors.As(err, &failed) && failed.Failure.Type == "Panic", true)
	}
	equal(t, strings.Count(log.String(), "not registered"), 0)
}

type notedTime struct {
	time.Time
	note string
}

type notedDay struct{ notedTime }

func (d notedDay) MarshalJSON() ([]byte, error) { return json.Marshal(d.Truncate(24 * time.Hour)) }

func TestAFieldBesideATimeThatIsEmbeddedIndirectlyIsRefused(t *testing.T) {
	type visit struct{ notedTime }
	type trip struct{ visit }
	at := time.Unix(1000, 0).UTC()
	refusesResult(t, visit{notedTime{at, "late"}}, "at .notedTime.note")
	refusesResult(t, map[string]trip{"Rome": {visit{notedTime{at, "late"}}}}, ".visit.notedTime.note")
	equal(t, strings.Count(logOfResult(t, trip{visit{notedTime{Time: at}}}), "come back"), 0)
	// A type with a method of its own decides what its value is.
	logOfResult(t, notedDay{notedTime{at, "late"}})
}

type fragileError struct{ status *string }

func (e fragileError) Error() string { return *e.status }

func keepsMessage[E error](t *testing.T, original E) {
	var failed *Error
	_, err := runOnce(t, Config{Log: new(journal).log}, func(w *Context) (None, error) {
		var restored E
		errors.As(Do(w, "fetch", func(context.Context) error { return original }), &restored)
		return none, fmt.Errorf("fetch: %w", restored)
	})
	equal(t, errors.As(err, &failed), true)
	equal(t, failed.Failure.Message, "fetch: "+original.Error())
}

func TestARestoredErrorThatReadsADroppedFieldFailsTheRunWithItsRecordedMessage(t *testing.T) {
	RegisterError[fragileError]("fragileError")
	status := "429"
	keepsMessage(t, &fragileError{&status})
	keepsMessage(t, fragileError{&status})
}

type fee struct {
	Cents    int
	Currency string
}

func (f fee) IsZero() bool { return f.Cents == 0 }

func TestAValueThatOmitzeroDropsIsRefusedOrLogged(t *testing.T) {
	type bill struct {
		Fee fee       `json:",omitzero"`
		Tip *fee      `json:",omitzero"`
		At  time.Time `json:",omitzero"`
	}
	equal(t, strings.Contains(logOfResult(t, []bill{{}, {Fee: fee{1, "EUR"}}}), "come back equal"), false)
	free := bill{Fee: fee{0, "EUR"}}
	if data, _ := json.Marshal(free); string(data) != "{}" {
		// Go ignores the option before 1.24.
		returns(t, free)(runOnce(t, Config{}, func(w *Context) (bill, error) { return Step(w, "read", constant(free)) }))
		return
	}
	refusesResult(t, []bill{free}, "at [0].Fee: omitzero")
	refusesResult(t, map[string]any{"a": free}, ".Fee: omitzero")
	refusesResult(t, bill{Tip: &free.Fee}, "at .Tip: omitzero")
	equal(t, strings.Count(logOfResult(t, bill{Tip: &fee{}}), "at .Tip: omitzero"), 1)
}

type rowFault struct {
	Row int
	Err error
}

func (rowFault) Error() string   { return "bad row" }
func (e rowFault) Unwrap() error { return e.Err }

func TestASecondErrorOfOneTypeIsLoggedIfItIsDropped(t *testing.T) {
	RegisterError[rowFault]("rowFault")
	count := func(one, other error) int {
		log := new(journal)
		_, err := runOnce(t, Config{Log: log.log}, func(w *Context) (None, error) {
			return none, &joined{Do(w, "one", failing(one)), Do(w, "other", failing(other))}
		})
		equal(t, errors.As(err, new(rowFault)), true)
		return strings.Count(log.String(), "several errors 'rowFault'")
	}
	one, other, plain := rowFault{Row: 1}, rowFault{Row: 2}, errors.New("plain")
	equal(t, count(&joined{one, one}, plain), 0)
	equal(t, count(rowFault{3, one}, plain), 0)
	equal(t, count(&joined{one, other}, plain), 1)
	equal(t, count(one, other), 1)
}
