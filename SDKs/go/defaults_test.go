package flotilla_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	. "flotilla.example/flotilla"
)

var lastDrawn atomic.Int64

type drawn struct {
	ID *int64
	At *time.Time
}

func (d *drawn) UnmarshalJSON(data []byte) error {
	type plain drawn
	err := json.Unmarshal(data, (*plain)(d))
	if d.ID == nil || *d.ID == 0 {
		id, now := lastDrawn.Add(1), time.Now()
		d.ID, d.At = &id, &now
	}
	return err
}

func (d drawn) String() string { return fmt.Sprint(*d.ID, d.At) }

func TestEveryReplayGetsTheDefaultsThatDecodingHasDrawn(t *testing.T) {
	type wrapped struct{ inner drawn }
	RegisterConverter(
		func(value wrapped) ([]byte, error) { return json.Marshal(value.inner) },
		func(data []byte) (value wrapped, err error) { err = json.Unmarshal(data, &value.inner); return })
	var first sync.Map
	var executions atomic.Int32
	see := func(place any) func(any, error) {
		return func(value any, err error) {
			earlier, _ := first.LoadOrStore(place, fmt.Sprint(place, value, nil))
			equal(t, fmt.Sprint(place, value, err), earlier.(string))
		}
	}
	child := simple(func(*Context) (drawn, error) { return drawn{}, nil })
	parent := NewWorkflow("parent", 1, func(w *Context, input []drawn) (None, error) {
		see("input")(input, nil)
		see("signal")(NewSignal[drawn]("s").Receive(w))
		see("child")(child.RunChild(w, none))
		for _, place := range []string{"first", "second"} {
			value, err := Step(w, "converted", constant(wrapped{}))
			see(place)(value.inner, err)
		}
		key := executions.Add(1) % 2
		see(key)(Step(w, "keyed", constant(drawn{}), Key(key)))
		see(1 - key)(Step(w, "keyed", constant(drawn{}), Key(1-key)))
		return none, Sleep(w, 20*time.Millisecond)
	})
	node := openNode(t, Config{ReplayAlways: true}, parent, child)
	must(t, second(NewWorkflow[any, None]("parent", 1, nil).
		Start(limited(t), node, "run", []object{{}, {"id": 0}}, NewSignal[any]("s").With(object{}))))
	equal(t, settled(t, node).Status, "completed")
	equal(t, executions.Load() > 1, true)
}

type drawnSecret struct{ text string }

func (drawnSecret) MarshalJSON() ([]byte, error) { return []byte(`"***"`), nil }

func (s *drawnSecret) UnmarshalJSON(data []byte) error {
	s.text = fmt.Sprint("key", lastDrawn.Add(1))
	return json.Unmarshal(data, &s.text)
}

func TestADefaultThatJSONWouldChangeIsKeptAndLogged(t *testing.T) {
	log := new(journal)
	workflow := NewWorkflow("test", 1, func(_ *Context, input drawnSecret) (string, error) { return input.text[:3], nil })
	returns(t, "key")(simple[string](nil).Run(limited(t), openNode(t, Config{Log: log.log}, workflow), "run", none))
	equal(t, strings.Count(log.String(), "another value each time"), 1)
}

func TestAStrictRunWhoseHistoryLacksItsDefaultsContinues(t *testing.T) {
	var isDeployed atomic.Bool
	workflow := simple(func(w *Context) (string, error) {
		if isDeployed.Load() {
			_, _ = Step(w, "read", constant(drawn{}))
		} else {
			_, _ = Step(w, "read", constant(object{}))
		}
		_, _ = Step(w, "later", constant(1))
		isDeployed.Store(true)
		return "done", Sleep(w, 20*time.Millisecond)
	})
	returns(t, "done")(workflow.Run(limited(t), openNode(t, Config{ReplayAlways: true}, workflow.Strict()), "run", none))
}

func readAs[T any](w *Context, source string) (err error) {
	switch source {
	case "signal":
		_, err = NewSignal[T]("s").Receive(w)
	case "checkpoint":
		_, _, err = Latest[T](w, "c")
	case "condition":
		_, err = ConditionValue(w, "c", func() (T, bool) { return *new(T), true })
	default:
		_, err = Step(w, "read", constant(*new(T)))
	}
	return err
}

func TestDefaultsKeepTheOrderOfBranchesInAHistoryThatLacksThem(t *testing.T) {
	for _, source := range []string{"signal", "checkpoint", "step", "condition"} {
		var first atomic.Value
		source := source
		node, _ := start(t, Config{ReplayAlways: true}, func(w *Context) (None, error) {
			reads, order := []func(*Context, string) error{readAs[struct{}], readAs[struct{}]}, source
			if first.Load() != nil {
				reads[0] = readAs[drawn]
			}
			_ = Checkpoint(w, "c", object{})
			_, _ = word.Receive(w)
			_, _ = Map(w, []int{0, 1}, func(w *Context, i int) (None, error) {
				err := reads[i](w, source)
				order += fmt.Sprint(i)
				return none, err
			})
			first.CompareAndSwap(nil, order)
			equal(t, order, first.Load().(string))
			return none, Sleep(w, 20*time.Millisecond)
		})
		for _, value := range []object{{}, {}} {
			must(t, NewSignal[object]("s").Send(limited(t), node, "run", value))
		}
		must(t, word.Send(limited(t), node, "run", "go"))
		equal(t, settled(t, node).Status, "completed")
	}
}
