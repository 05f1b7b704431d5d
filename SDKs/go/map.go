package flotilla

import (
	"reflect"
	"sort"
	"strconv"
	"time"

	"flotilla.example/flotilla/internal/wire"
)

// Outcome is how one branch of a map ended.
type Outcome[T any] struct {
	// IsFinished is false if the branch was cancelled or never started, because the map had ended.
	IsFinished bool
	Value      T
	Err        error
}

// MapResult holds the outcomes of a map's branches.
type MapResult[T any] struct {
	// Outcomes are in the order of the items.
	Outcomes []Outcome[T]
	// End is "completed", "enoughSucceeded" or "tooManyFailed".
	End string
}

// Values returns the values of the successful branches, in the order of the items.
func (r MapResult[T]) Values() []T {
	values := make([]T, 0, len(r.Outcomes))
	for _, outcome := range r.Outcomes {
		if outcome.IsFinished && outcome.Err == nil {
			values = append(values, outcome.Value)
		}
	}
	return values
}

// Map runs code for each item in concurrent branches, and waits for them. Each branch has its own names, so each can
// have a step named "resize". A replay with other items pauses the run. Items without JSON are compared by their
// strings, numbers and booleans. Pointers to such items are not compared, which is logged once, so sort them.
//
// If more branches fail than are tolerated, the others are cancelled. Map then returns the first error together with
// the outcomes.
//
// Options: Concurrency, Tolerate, Until, Named (default: "map").
func Map[I, O any](w *Context, items []I, code func(w *Context, item I) (O, error), opts ...Option) (MapResult[O], error) {
	// The branches start later, and the caller's other branches may change the slice meanwhile.
	items = append([]I{}, items...)
	payload, err := describeItems(w, items)
	if err != nil {
		return MapResult[O]{}, err
	}
	return fanOut(w, len(items), "count", len(items), payload, opts, func(i int) (O, error) { return code(w, items[i]) })
}

// itemsPatch is missing from histories that have only the number of items without JSON.
const itemsPatch = "flotilla.describe-items"

// describeItems returns what a replay compares.
func describeItems[I any](w *Context, items []I) ([]byte, error) {
	payload, err := encode(items, "the items")
	if err == nil && shapeOf(typeOf[I]()).isPlain {
		return payload, nil
	}
	described, hasScalars := make([]any, len(items)), false
	for i := range items {
		if described[i] = &items[i]; isWrittenEmpty(&items[i]) {
			scalars := appendScalars(nil, reflect.ValueOf(items[i]))
			described[i], hasScalars = scalars, hasScalars || len(scalars) > 0
			w.warnOfPointerItem(reflect.TypeOf(items[i]))
		}
	}
	if !hasScalars {
		return payload, nil
	}
	if describes, err := Patched(w, itemsPatch); err != nil || !describes {
		return payload, err
	}
	return encode(described, "the items")
}

// warnOfPointerItem only logs. The item may be a shared service, whose fields differ between replays and cannot be
// read without its lock.
func (w *Context) warnOfPointerItem(t reflect.Type) {
	type key struct{ reflect.Type }
	if t != nil && t.Kind() == reflect.Pointer && t.Elem().Size() > 0 && w != nil && w.execution != nil {
		w.execution.session.warnOnce(key{t}, "a replay of Map cannot compare items of type "+t.String()+
			", which have no JSON; keep their order fixed, pass them by value, or use MapEntries")
	}
}

// appendScalars leaves out what may differ between replays, such as pointers, times and locks.
func appendScalars(all []any, v reflect.Value) []any {
	switch kind := v.Kind(); {
	case !v.IsValid() || kind == reflect.Uintptr || v.Type().PkgPath() == "sync/atomic":
	case v.Type().ConvertibleTo(typeOf[time.Time]()) || v.Type() == typeOf[time.Duration]():
	case kind == reflect.String:
		return append(all, []byte(v.String()))
	case kind == reflect.Bool:
		return append(all, v.Bool())
	case v.CanInt():
		return append(all, v.Int())
	case v.CanUint():
		return append(all, v.Uint())
	case v.CanFloat():
		return append(all, strconv.FormatFloat(v.Float(), 'g', -1, 64))
	case kind == reflect.Array:
		for i := 0; i < v.Len(); i++ {
			all = appendScalars(all, v.Index(i))
		}
	case kind == reflect.Struct:
		for i := 0; i < v.NumField(); i++ {
			if !isLeftOut(v.Type(), v.Type().Field(i)) {
				all = appendScalars(all, v.Field(i))
			}
		}
	}
	return all
}

// MapKey is the type of a key that MapEntries can sort.
type MapKey interface {
	~string | ~int | ~int8 | ~int16 | ~int32 | ~int64 | ~uint | ~uint8 | ~uint16 | ~uint32 | ~uint64
}

// MapEntries is Map for the entries of a Go map, whose own order differs in each replay. Branches are identified by
// their keys, and the outcomes are in ascending order of keys.
func MapEntries[K MapKey, V, O any](
	w *Context, entries map[K]V, code func(w *Context, key K, value V) (O, error), opts ...Option,
) (MapResult[O], error) {
	keys := make([]K, 0, len(entries))
	for key := range entries {
		keys = append(keys, key)
	}
	sort.Slice(keys, func(i, j int) bool { return keys[i] < keys[j] })
	// A slice of bytes would be encoded as one string.
	labels, values := make([]any, len(keys)), make([]V, len(keys))
	for i, key := range keys {
		labels[i], values[i] = key, entries[key]
	}
	return fanOut(w, len(keys), "keys", labels, nil, opts, func(i int) (O, error) { return code(w, keys[i], values[i]) })
}

// Branches is Map for different functions. Its default name is "branches".
func Branches[O any](w *Context, codes []func(w *Context) (O, error), opts ...Option) (MapResult[O], error) {
	return Map(w, codes, func(w *Context, code func(*Context) (O, error)) (O, error) { return code(w) },
		append([]Option{Named("branches")}, opts...)...)
}

func fanOut[O any](
	w *Context, count int, member string, labels any, items []byte, opts []Option, code func(int) (O, error),
) (result MapResult[O], err error) {
	o, err := collect("Map", "Concurrency, Tolerate, Until, Named", opts)
	if err != nil {
		return result, err
	}
	o.set(member, labels)
	outcomes := make([]Outcome[O], count)
	payload, err := w.perform(wire.Frame{Kind: wire.Map, Name: o.nameOr("map"), Payload: items}, &o, func(c *call) {
		e, hasHeard := w.execution, c.branch.hasHeard
		e.lastCall += uint32(count)
		c.enter = func(s *scope) {
			i := int(s.number - c.number - 1)
			e.spawn(s, hasHeard, func(b *branch) {
				b.runScope(
					func() (err error) { outcomes[i].Value, err = code(i); return err },
					func(err error) { outcomes[i].IsFinished, outcomes[i].Err = true, err })
			})
		}
	})
	if err == nil {
		// The item that has continued as new must not look like a failure.
		w.execution.current.leaveIfInterrupted()
	}
	verdict, err := recorded[struct {
		End     string
		Results []*bool
	}](w, "map", payload, err)
	if err != nil {
		return result, err
	}
	for i, counts := range verdict.Results {
		if counts == nil {
			outcomes[i] = Outcome[O]{}
		} else if err == nil {
			err = outcomes[i].Err
		}
	}
	if verdict.End != "tooManyFailed" {
		err = nil
	} else if err == nil {
		err = newError(ErrInvalidInput, "Until asks for more successes than the %d branches", count)
	}
	return MapResult[O]{outcomes, verdict.End}, err
}
