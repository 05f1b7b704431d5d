package flotilla_test

import (
	"context"
	"encoding/json"
	"math/big"
	"sync/atomic"
	"testing"
	"time"

	. "flotilla.example/flotilla"
)

func TestAnObjectKeepsItsStateIfTheNewOneWouldNotComeBack(t *testing.T) {
	type state struct {
		Err error
		ID  any
	}
	store, states := NewObject("store", 1, state{}), []state{{ID: 1}, {Err: Declined{}}, {ID: json.Number("0.12345678901234567891")}}
	set := NewMethod(store, "set", func(s *state, i int) (None, error) { *s = states[i]; return none, nil })
	ctx, node := limited(t), openNode(t, Config{}, store)
	must(t, second(set.Call(ctx, node, "k", 0)))
	fails(t, second(set.Call(ctx, node, "k", 1)), ErrRejected, "state")
	returns(t, state{ID: 1.0})(store.State(ctx, node, "k"))
	must(t, second(set.Call(ctx, node, "k", 2)))
	returns(t, states[2])(store.State(ctx, node, "k"))
}

func TestASignalThatItsTypeCannotDecodeIsRefusedAtTheSender(t *testing.T) {
	signal := NewSignal[Lopsided]("odd")
	node, run := start(t, Config{}, func(w *Context) (None, error) { return none, signal.SendFrom(w, "run", Lopsided{}) })
	fails(t, signal.Send(limited(t), node, "run", Lopsided{}), ErrUnencodable, "decoded")
	fails(t, second(simple(sleeper("s")).Start(limited(t), node, "b", none, signal.With(Lopsided{}))), ErrUnencodable, "decoded")
	fails(t, second(run.Result(limited(t))), ErrFailed, "decoded")
}

func TestABigIntThatIsWrittenWithoutItsDigitsIsRefused(t *testing.T) {
	n := *big.NewInt(7)
	must(t, second(runOnce(t, Config{}, func(w *Context) (None, error) {
		for _, value := range []any{n, map[string]big.Int{"a": n}, map[string]struct{ N big.Int }{"a": {n}}} {
			fails(t, Checkpoint(w, "n", value), ErrUnencodable, "pointers")
		}
		fails(t, NewStream[map[string]big.Int]("n").Emit(w, map[string]big.Int{"a": n}), ErrUnencodable, "pointers")
		return none, Checkpoint(w, "n", []any{&n, []big.Int{n}, map[string]big.Int{}})
	})))
}

// euros is written as a float, and only through a pointer. 29 cents come back as 28.
type euros struct{ Cents int }

func (e *euros) MarshalJSON() ([]byte, error) { return json.Marshal(float64(e.Cents) / 100) }

func (e *euros) UnmarshalJSON(data []byte) error {
	var amount float64
	err := json.Unmarshal(data, &amount)
	e.Cents = int(amount * 100)
	return err
}

func refusesResult[T any](t *testing.T, value T, text string) {
	t.Helper()
	node, run := start(t, Config{}, func(w *Context) (None, error) { return none, second(Step(w, "read", constant(value))) })
	if status := settled(t, node).Status; status != "failed" {
		t.Errorf("the run with a %T is %s", value, status)
		return
	}
	fails(t, second(run.Result(limited(t))), ErrFailed, text)
}

func TestAResultWhoseMethodsNeedAPointerComesBackOrIsRefused(t *testing.T) {
	returns(t, euros{200})(runOnce(t, Config{}, func(w *Context) (euros, error) { return Step(w, "read", constant(euros{200})) }))
	refusesResult(t, euros{29}, "would not come back equal")
	refusesResult(t, struct{ Price euros }{euros{29}}, "at .Price")
	refusesResult(t, map[string]euros{"a": {200}}, "use pointers as values")
}

func TestAResultWithAnEmbeddedPointerThatJSONCannotSetIsRefused(t *testing.T) {
	type base struct{ ID int }
	type row struct{ *base }
	type tagged struct {
		*base `json:"base"`
	}
	refusesResult(t, []row{{&base{1}}}, "at [0].base: JSON cannot set")
	refusesResult(t, tagged{&base{1}}, "at .base: JSON cannot set")
	refusesResult(t, struct{ *big.Int }{big.NewInt(7)}, "at .Int: JSON cannot set")
	returns(t, row{})(runOnce(t, Config{}, func(w *Context) (row, error) { return Step(w, "read", constant(row{})) }))
}

type (
	tender interface{ isTender() }
	coin   struct{ Cents int }
)

func (coin) isTender() {}

func TestACheckpointUsesTheConverterOfAnInterface(t *testing.T) {
	RegisterConverter(
		func(value tender) ([]byte, error) { return json.Marshal(object{"coin": value}) },
		func(data []byte) (tender, error) {
			var tagged struct{ Coin coin }
			err := json.Unmarshal(data, &tagged)
			return tagged.Coin, err
		})
	returns(t, []coin{{3}, {3}, {4}})(runOnce(t, Config{ReplayAlways: true}, func(w *Context) ([]coin, error) {
		_, _ = Checkpoint(w, "new", coin{3}), Checkpoint(w, "old", object{"Cents": 4})
		general, _, _ := Latest[tender](w, "new")
		concrete, _, _ := Latest[coin](w, "new")
		old, _, err := Latest[coin](w, "old")
		return []coin{general.(coin), concrete, old}, err
	}))
}

func TestAMapComparesTheScalarsOfItemsWithOnlyPrivateFields(t *testing.T) {
	type item struct {
		id   int32
		at   time.Time
		next *int
	}
	for change, status := range []string{"completed", "paused"} {
		var id atomic.Int32
		change := int32(change)
		node, _ := start(t, Config{ReplayAlways: true}, func(w *Context) (None, error) {
			return none, second(Map(w, []item{{id.Load(), time.Now(), new(int)}}, func(w *Context, _ item) (None, error) {
				_ = Do(w, "pay", func(context.Context) error { id.Store(change); return nil })
				return none, Sleep(w, time.Millisecond)
			}))
		})
		equal(t, settled(t, node).Status, status)
	}
}
