package flotilla_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	. "flotilla.example/flotilla"
)

type (
	tagSet map[string]bool
	parcel interface{ isParcel() }
	crate  struct{ Tags tagSet }

	statusError struct{ Text string }
)

var manyTags = tagSet{"a": true, "b": true, "c": true, "d": true, "e": true, "f": true, "g": true, "h": true}

func (crate) isParcel()              {}
func (e *statusError) Error() string { return e.Text }

func (s tagSet) MarshalJSON() ([]byte, error) {
	var tags []string
	for tag := range s {
		tags = append(tags, tag)
	}
	return json.Marshal(tags)
}

func (s *tagSet) UnmarshalJSON(data []byte) error {
	var tags []string
	err := json.Unmarshal(data, &tags)
	*s = tagSet{}
	for _, tag := range tags {
		(*s)[tag] = true
	}
	return err
}

func init() {
	RegisterError[*statusError]("Status")
	RegisterConverter(
		func(value parcel) ([]byte, error) { return json.Marshal(object{"crate": value}) },
		func(data []byte) (parcel, error) {
			var tagged struct{ Crate crate }
			err := json.Unmarshal(data, &tagged)
			return tagged.Crate, err
		})
}

func continuesWith[T any](t *testing.T, first, next T) {
	workflow := NewWorkflow("again", 1, func(w *Context, input T) (T, error) {
		if w.ExecutionNumber() == 1 {
			return input, ContinueAsNew(w, next)
		}
		return input, Sleep(w, time.Millisecond)
	}).Strict()
	log := new(journal)
	returns(t, next)(workflow.Run(limited(t), openNode(t, Config{ReplayAlways: true, Log: log.log}, workflow), "run", first))
	equal(t, strings.Contains(log.String(), "crate"), false)
}

func TestContinueAsNewUsesTheConverterOfAnInterface(t *testing.T) {
	continuesWith[parcel](t, crate{}, crate{manyTags})
	continuesWith(t, crate{}, crate{manyTags})
}

func TestContinueAsNewEncodesAnInputDeclaredAsAnyAsAStartDoes(t *testing.T) {
	workflow := NewWorkflow("again", 1, func(w *Context, input any) (any, error) {
		if w.ExecutionNumber() == 1 {
			return nil, ContinueAsNew(w, crate{})
		}
		return input, nil
	})
	returns[any](t, map[string]any{"Tags": nil})(workflow.Run(limited(t), openNode(t, Config{}, workflow), "run", nil))
}

func TestContinueAsNewEncodesForAnotherVersionWithoutTheTypeOfItsOwn(t *testing.T) {
	old := NewWorkflow("again", 1, func(w *Context, _ any) (int, error) {
		return 0, ContinueAsNew(w, crate{manyTags}, Version(2))
	})
	next := NewWorkflow("again", 2, func(_ *Context, input parcel) (int, error) { return len(input.(crate).Tags), nil })
	returns(t, len(manyTags))(old.Run(limited(t), openNode(t, Config{}, old, next), "run", nil))
}

func TestAHeartbeatUsesTheConverterOfAnInterface(t *testing.T) {
	returns[parcel](t, crate{manyTags})(runOnce(t, Config{}, func(w *Context) (parcel, error) {
		return Step(w, "pack", func(ctx context.Context) (parcel, error) {
			if progress, ok, err := Progress[parcel](CurrentAttempt(ctx)); ok {
				return progress, err
			}
			return nil, fmt.Errorf("again: %v", CurrentAttempt(ctx).Heartbeat(crate{manyTags}))
		}, Attempts(2))
	}))
}

func TestAResultDeclaredAsAnyDoesNotUseTheConverterOfAnInterface(t *testing.T) {
	returns[any](t, map[string]any{"Tags": nil})(runOnce(t, Config{}, func(w *Context) (any, error) {
		return Step(w, "pack", constant[any](crate{}))
	}))
}

func TestAMarshalJSONThatRangesOverAMapIsAccepted(t *testing.T) {
	must(t, second(runOnce(t, Config{}, func(w *Context) (_ None, err error) {
		for i := 0; i < 20 && err == nil; i++ {
			_, err = Step(w, "tags", constant(manyTags))
		}
		return none, err
	})))
}

// pairs is written as a list, in the order of a range.
type pairs[T any] map[string]T

type keyed[T any] struct {
	Key   string
	Value T
}

func (p pairs[T]) MarshalJSON() ([]byte, error) {
	var list []keyed[T]
	for key, value := range p {
		list = append(list, keyed[T]{key, value})
	}
	return json.Marshal(list)
}

func (p *pairs[T]) UnmarshalJSON(data []byte) error {
	var list []keyed[T]
	err := json.Unmarshal(data, &list)
	*p = pairs[T]{}
	for _, each := range list {
		(*p)[each.Key] = each.Value
	}
	return err
}

// swapped comes back in the other order.
type swapped [2]int

func (s swapped) MarshalJSON() ([]byte, error) { return json.Marshal(s[:]) }

func (s *swapped) UnmarshalJSON(data []byte) error {
	return json.Unmarshal(data, &[]*int{&s[1], &s[0]})
}

func TestOnlyAnOrderThatVariesMayDifferInACopyThatIsNotDeeplyEqual(t *testing.T) {
	times, numbers := pairs[time.Time]{"a": time.Now(), "b": time.Now()}, pairs[any]{"a": 1, "b": 2, "c": 3}
	must(t, second(runOnce(t, Config{}, func(w *Context) (_ None, err error) {
		fails(t, Checkpoint(w, "k", swapped{1, 2}), ErrUnencodable, "changes it")
		for i := 0; i < 50 && err == nil; i++ {
			if _, err = Step(w, "times", constant(times)); err == nil {
				_, err = Step(w, "numbers", constant(numbers))
			}
		}
		return none, err
	})))
}

func TestANilRawMessageIsLoggedWhereverItIsEncoded(t *testing.T) {
	type raw = json.RawMessage
	ctx, one := limited(t), raw("1")
	signal, query, store := NewSignal[raw]("s"), NewQuery[raw, raw]("q"), NewObject("store", 1, one)
	keep := NewMethod(store, "keep", func(*raw, raw) (raw, error) { return one, nil })
	drop := NewMethod(store, "drop", func(s *raw, _ raw) (raw, error) { *s = nil; return one, nil })
	read := NewMethod(store, "read", func(*raw, raw) (raw, error) { return nil, nil })
	idle := NewWorkflow("idle", 1, func(w *Context, _ raw) (None, error) {
		return none, query.Handle(w, func(raw) (raw, error) { return nil, nil })
	})
	marks := simple(func(w *Context) (None, error) { return none, Checkpoint(w, "k", raw(nil)) })
	for name, send := range map[string]func(*Node) error{
		"input":      func(n *Node) error { return second(idle.Start(ctx, n, "a", nil)) },
		"signal":     func(n *Node) error { return second(idle.Start(ctx, n, "a", one, signal.With(nil))) },
		"call":       func(n *Node) error { return second(keep.Call(ctx, n, "k", nil)) },
		"state":      func(n *Node) error { return second(drop.Call(ctx, n, "k", one)) },
		"output":     func(n *Node) error { return second(read.Call(ctx, n, "k", one)) },
		"checkpoint": func(n *Node) error { return second(marks.Run(ctx, n, "a", none)) },
		"answer": func(n *Node) error {
			must(t, second(idle.Run(ctx, n, "a", one)))
			return second(query.Ask(ctx, n, "a", one))
		},
	} {
		log := new(journal)
		must(t, send(openNode(t, Config{Log: log.log}, idle, marks, store)))
		if strings.Count(log.String(), "a nil json.RawMessage") != 1 {
			t.Errorf("the %s was not logged once", name)
		}
	}
}

func TestAPointerToNilInAClientsInputIsLogged(t *testing.T) {
	log, idle := new(journal), NewWorkflow("idle", 1, func(*Context, *[]int) (None, error) { return none, nil })
	must(t, second(idle.Run(limited(t), openNode(t, Config{Log: log.log}, idle), "a", new([]int))))
	equal(t, strings.Count(log.String(), "a pointer to a null value"), 1)
}

func TestAnErrorFieldIsRefusedIfItsJSONIsEmpty(t *testing.T) {
	type row struct{ Err error }
	must(t, second(runOnce(t, Config{}, func(w *Context) (None, error) {
		fails(t, Checkpoint(w, "k", row{io.EOF}), ErrUnencodable, ".Err")
		fails(t, NewStream[[]row]("rows").Emit(w, []row{{}, {context.DeadlineExceeded}}), ErrUnencodable, ".Err")
		return none, Checkpoint(w, "k", []row{{}, {Declined{[]string{"another type can read this"}}}})
	})))
}

func TestANilPointerAsAnErrorIsExplainedAndDoesNotBecomeAValue(t *testing.T) {
	var status *statusError
	for _, sent := range []error{status, (*os.PathError)(nil)} {
		fails(t, failStep(t, new(journal), sent), ErrFailed, fmt.Sprintf("a nil %T", sent))
	}
	fails(t, second(runOnce(t, Config{}, func(*Context) (None, error) { return none, status })), ErrFailed, "a nil *")
	equal(t, errors.As(failStep(t, new(journal), fmt.Errorf("wrapped: %w", status)), new(*statusError)), false)
}
