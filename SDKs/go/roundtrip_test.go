package flotilla_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/big"
	"math/rand"
	"net/netip"
	"net/url"
	"os"
	"reflect"
	"runtime/pprof"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	. "flotilla.example/flotilla"
)

type (
	masked  string
	stamped struct {
		time.Time
		Note string
	}
	account struct {
		Name  string
		token string
	}
	left      struct{ ID int }
	right     struct{ ID int }
	ambiguous struct {
		left
		right
	}
	guarded struct {
		sync.Mutex
		left
		Total big.Int
		Host  netip.Addr
		Tags  []string `json:",omitempty"`
	}
	figure interface{ corners() int }
	square struct{ Side int }
)

func (masked) MarshalJSON() ([]byte, error) { return []byte(`"***"`), nil }
func (square) corners() int                 { return 4 }

func TestAResultThatWouldComeBackChangedIsRefusedByItsField(t *testing.T) {
	link, _ := url.Parse("postgres://ann:secret@db/shop")
	must(t, second(runOnce(t, Config{ReplayAlways: true}, func(w *Context) (None, error) {
		for place, err := range map[string]error{
			"at [1].token: JSON has no unexported": second(Step(w, "a", constant([]account{{"Ann", ""}, {"Bob", "x"}}))),
			"at .User.username":                    second(Step(w, "b", constant(link))),
			"at [key]: the string is not valid":    second(Step(w, "c", constant(map[int]string{1: "\xff"}))),
			"a key is not valid UTF-8":             second(Step(w, "d", constant(map[string]int{"\xff": 1}))),
			"at .Password: its JSON lacks it":      second(Step(w, "e", constant(struct{ Password masked }{"x"}))),
			"at .Note":                             second(Step(w, "f", constant(stamped{time.Unix(1, 0), "x"}))),
			"at .left.ID":                          second(Step(w, "g", constant(ambiguous{left{1}, right{2}}))),
			".Err: JSON lacks":                     second(Step(w, "h", constant(struct{ Err error }{errSoldOut}))),
			"use pointers as values":               second(Step(w, "l", constant(map[string]big.Int{"a": *big.NewInt(1)}))),
			"at .count": second(Step(w, "m", constant(struct {
				time.Time
				count int
			}{time.Unix(1, 0), 7}))),
			"at [0].s: JSON has no unexported":      second(Step(w, "j", constant([]any{errors.New("x")}))),
			"the value for 'k' would not come back": Checkpoint(w, "k", account{"Ann", "x"}),
		} {
			fails(t, err, ErrUnencodable, place)
		}
		return none, nil
	})))
}

func TestALongDecimalAtAnyDepthOfAnAnyKeepsItsDigits(t *testing.T) {
	const long = json.Number("1.123456789012345678")
	must(t, second(runOnce(t, Config{}, func(w *Context) (None, error) {
		for _, part := range []any{
			[]map[string]any{{"p": long}}, []json.Number{long}, struct{ P json.Number }{long}, json.RawMessage(long),
		} {
			back, err := Step(w, "long", constant(map[string]any{"p": part}))
			must(t, err)
			sent, _ := json.Marshal(part)
			returns(t, sent)(json.Marshal(back["p"]))
		}
		fails(t, second(Step(w, "rounded", constant(selfDecoded{long}))), ErrUnencodable, "digits")
		for _, part := range []any{[]string{string(long)}, []int64{1<<60 + 1}, []float64{0.1 + 1e-17, 1e20}} {
			must(t, second(Step(w, "kept", constant(map[string]any{"p": part}))))
		}
		return none, nil
	})))
	echo := NewWorkflow("echo", 1, func(_ *Context, input []any) ([]any, error) { return input, nil })
	input := []any{json.Number("1234567890.123456789"), 1234567.8901234567, 1.5}
	returns(t, input)(echo.Run(limited(t), openNode(t, Config{ReplayAlways: true}, echo), "r", input))
}

func holdNumber[T any](w *Context, number T) (string, error) {
	_ = Sleep(w, time.Millisecond)
	_ = Sleep(w, time.Millisecond)
	return fmt.Sprintf("%T", number), second(word.Receive(w))
}

func TestARunThatGotARoundedDecimalKeepsIt(t *testing.T) {
	data := t.TempDir()
	// A declared number leaves the history that a rounding SDK left for an any.
	before, after := NewWorkflow("hold", 1, holdNumber[json.Number]), NewWorkflow("hold", 1, holdNumber[any])
	node := openNode(t, Config{Data: data}, before)
	must(t, second(before.Start(limited(t), node, "run", "1.123456789012345678")))
	waitForTimers(t, node, "run", 2)
	must(t, node.Close())
	node = openNode(t, Config{Data: data}, after)
	must(t, word.Send(limited(t), node, "run", "done"))
	returns(t, "float64")(after.Attach(node, "run").Result(limited(t)))
}

type selfDecoded struct{ P any }

func (s *selfDecoded) UnmarshalJSON(data []byte) error {
	return json.Unmarshal(data, (*struct{ P any })(s))
}

func TestABigFloatThatLosesDigitsIsRefusedAndAnotherChangeIsLogged(t *testing.T) {
	tenth, _ := new(big.Float).SetPrec(200).SetString("0.1")
	refusesResult(t, tenth, "64 bits")
	for value, count := range map[*big.Float]int{big.NewFloat(0.1): 1, big.NewFloat(1).SetPrec(200): 1, big.NewFloat(1.5): 0} {
		equal(t, strings.Count(logOfResult(t, value), "64 bits"), count)
	}
}

func TestOrdinaryResultsAreNotRefused(t *testing.T) {
	must(t, second(runOnce(t, Config{}, func(w *Context) (None, error) {
		total := new(big.Int).Lsh(big.NewInt(1), 60)
		value := &guarded{left: left{7}, Total: *total, Host: netip.MustParseAddr("10.0.0.1")}
		returns(t, value)(Step(w, "pointer", constant(value)))
		returns(t, struct{ Total big.Int }{*total})(Step(w, "value", constant(struct{ Total big.Int }{*total})))
		returns[any](t, json.Number("1152921504606846977"))(Step(w, "large", constant[any](1<<60+1)))
		returns(t, "\uFFFD")(Step(w, "replacement", constant("\uFFFD")))
		returns(t, json.RawMessage(`{"b":1.50,"a":1e2}`))(Step(w, "raw", constant(json.RawMessage(`{"b":1.50,"a":1e2}`))))
		returns(t, []any{1.0, 1.2345678901234568e18})(Step(w, "any", constant([]any{1, 1.2345678901234568e18})))
		must(t, second(Step(w, "now", constant(struct {
			At   time.Time
			More any
		}{time.Now(), time.Now()}))))
		return none, second(Step(w, "empty", constant(&guarded{Tags: []string{}})))
	})))
}

func TestClientsRefuseChangedValuesAndDeclarationsWarn(t *testing.T) {
	var log journal
	echo := NewWorkflow("echo", 1, func(w *Context, a account) (account, error) {
		for i := 0; i < 2; i++ {
			must(t, second(Step(w, "count", constant[any](i))))
		}
		return account{a.Name, "x"}, nil
	})
	ctx, node := limited(t), openNode(t, Config{Log: log.log}, echo)
	secret := account{"Ann", "x"}
	fails(t, second(echo.Start(ctx, node, "one", secret)), ErrUnencodable, "the input of 'echo' would not come back equal at .token")
	fails(t, NewSignal[account]("s").Send(ctx, node, "one", secret), ErrUnencodable, ".token")
	fails(t, second(NewUpdate[account, None]("u").Send(ctx, node, "one", secret)), ErrUnencodable, ".token")
	fails(t, second(echo.Run(ctx, node, "two", account{Name: "Ann"})), ErrFailed, "the output would not come back equal")
	equal(t, strings.Count(log.String(), "the unexported field flotilla_test.account.token"), 1)
	equal(t, strings.Count(log.String(), "int becomes float64"), 1)
}

func TestAPointerToNilIsLoggedOnceAndNotRefused(t *testing.T) {
	var log journal
	must(t, second(runOnce(t, Config{Log: log.log}, func(w *Context) (None, error) {
		for i := 0; i < 2; i++ {
			must(t, second(Step(w, "slice", constant(struct{ Tags *[]string }{new([]string)}))))
			must(t, second(Step(w, "map", constant([]*map[string]int{nil, new(map[string]int)}))))
			must(t, second(Step(w, "pointer", constant(struct{ Limit **int }{new(*int)}))))
		}
		must(t, second(Step(w, "text", constant(new(netip.Addr)))))
		return none, second(Step(w, "empty", constant(&[]string{})))
	})))
	for _, place := range []string{".Tags", "[1]", ".Limit"} {
		equal(t, strings.Count(log.String(), "at "+place+": a pointer to"), 1)
	}
	equal(t, strings.Count(log.String(), "a pointer to"), 3)
}

func TestARunThatRecordedAChangedValueKeepsReplaying(t *testing.T) {
	data := t.TempDir()
	version := func(value account) *Workflow[None, string] {
		return simple(func(w *Context) (string, error) {
			if err := Checkpoint(w, "account", value); err != nil {
				return "", err
			}
			must(t, Sleep(w, time.Millisecond))
			must(t, Sleep(w, time.Millisecond))
			return word.Receive(w)
		})
	}
	// This records what version 0.2.0 recorded for the value with a token.
	before, after := version(account{Name: "Ann"}), version(account{"Ann", "x"})
	node := openNode(t, Config{Data: data}, before)
	must(t, second(before.Start(limited(t), node, "run", none)))
	waitForTimers(t, node, "run", 2)
	must(t, node.Close())
	node = openNode(t, Config{Data: data}, after)
	must(t, word.Send(limited(t), node, "run", "done"))
	returns(t, "done")(after.Attach(node, "run").Result(limited(t)))
}

func TestNumbersOfOtherLanguagesKeepTheirValue(t *testing.T) {
	type numbers struct {
		Count int
		Text  string
		Rest  map[string]any
	}
	check := NewWorkflow("check", 1, func(_ *Context, n numbers) (None, error) {
		equal(t, n, numbers{300, "1.0", map[string]any{"id": json.Number("9007199254740993"), "all": []any{1.5, 2.0}}})
		return none, nil
	})
	ctx, node, raw := limited(t), openNode(t, Config{}, check), NewWorkflow[json.RawMessage, None]("check", 1, nil)
	must(t, second(raw.Run(ctx, node, "", []byte(`{"Count":3.0e2,"Text":"1.0","Rest":{"id":9007199254740993,"all":[1.5,2]}}`))))
	for _, count := range []string{"1.5", "1e-300", "1e300"} {
		fails(t, second(raw.Run(ctx, node, "", []byte(`{"Count":`+count+`}`))), ErrFailed, "Count")
	}
}

func TestAConverterTakesAnInterface(t *testing.T) {
	RegisterConverter(
		func(f figure) ([]byte, error) { return json.Marshal(object{"square": f}) },
		func(data []byte) (figure, error) {
			var tagged struct{ Square square }
			err := json.Unmarshal(data, &tagged)
			return tagged.Square, err
		})
	echo := NewWorkflow("echo", 1, func(w *Context, f figure) (figure, error) { return Step(w, "same", constant(f)) })
	returns[figure](t, square{3})(echo.Run(limited(t), openNode(t, Config{ReplayAlways: true}, echo), "", square{3}))
}

type object = map[string]any

func TestADurationIsSecondsAndReadsISO8601(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"90.5": 90_500 * time.Millisecond, "0": 0, "100": 100 * time.Second, "-0.000000001": -1,
		"9223372036.854775807": math.MaxInt64,
	} {
		returns(t, []byte(text))(json.Marshal(Duration(want)))
		var got Duration
		must(t, json.Unmarshal([]byte(text), &got))
		equal(t, got, Duration(want))
	}
	var all []Duration
	must(t, json.Unmarshal([]byte(`["PT1M30.5S", "PT-1M-1S", "-P1D", 1e-3]`), &all))
	equal(t, fmt.Sprint(all), "[1m30.5s -1m1s -24h0m0s 1ms]")
	for _, text := range []string{`"P1M"`, `"PT"`, `1e11`, `1e999999`, `true`} {
		if json.Unmarshal([]byte(text), new(Duration)) == nil {
			t.Errorf("%s was accepted", text)
		}
	}
}

func TestAStepHasNoProfilerLabelsOfACaller(t *testing.T) {
	workflow := simple(func(w *Context) (bool, error) {
		return Step(w, "labels", func(context.Context) (bool, error) {
			var profile bytes.Buffer
			err := pprof.Lookup("goroutine").WriteTo(&profile, 1)
			for _, stack := range strings.Split(profile.String(), "\n\n") {
				if strings.Contains(stack, "writeGoroutine") {
					return strings.Contains(stack, "tenant"), err
				}
			}
			return false, errors.New("the profile lacks this step")
		})
	})
	pprof.Do(limited(t), pprof.Labels("tenant", "ann"), func(ctx context.Context) {
		returns(t, false)(workflow.Run(ctx, openNode(t, Config{}, workflow), "", none))
	})
}

// generator makes random types and values. isHazardous says that it has made a value that JSON changes.
type generator struct {
	*rand.Rand
	isHazardous bool
}

var leaves = []any{
	true, "é<\x00😀", "", "\uFFFD", int8(-128), uint64(math.MaxUint64), int64(math.MinInt64), float32(0.1), 1e21, 5e-324,
	[]byte{0, 255}, Duration(1), time.Duration(math.MaxInt64), json.Number("100.00"), left{1}, account{Name: "Ann"},
	time.Date(2030, 1, 2, 3, 4, 5, 6, time.UTC), netip.MustParseAddr("::1"),
}

var hazards = []any{"\xff", account{"Ann", "x"}, stamped{time.Unix(1, 0).UTC(), "x"}, ambiguous{left{1}, right{2}}}

func (g *generator) value(depth int) reflect.Value {
	if g.Intn(25) == 0 {
		g.isHazardous = true
		return reflect.ValueOf(hazards[g.Intn(len(hazards))])
	}
	if depth == 0 {
		return reflect.ValueOf(leaves[g.Intn(len(leaves))])
	}
	inner := g.value(g.Intn(depth))
	switch g.Intn(4) {
	case 0:
		list := reflect.MakeSlice(reflect.SliceOf(inner.Type()), 1, 2)
		return reflect.Append(list, inner)
	case 1:
		key := reflect.ValueOf([]any{"k", -1, uint8(7), netip.MustParseAddr("::1")}[g.Intn(4)])
		entries := reflect.MakeMap(reflect.MapOf(key.Type(), inner.Type()))
		entries.SetMapIndex(key, inner)
		return entries
	case 2:
		pointer := reflect.New(inner.Type())
		pointer.Elem().Set(inner)
		return pointer
	}
	other := g.value(g.Intn(depth))
	record := reflect.New(reflect.StructOf([]reflect.StructField{
		{Name: "A", Type: inner.Type(), Tag: []reflect.StructTag{"", `json:"a,omitempty"`}[g.Intn(2)]},
		{Name: "B", Type: other.Type()},
	})).Elem()
	record.Field(0).Set(inner)
	record.Field(1).Set(other)
	return record
}

func TestAGeneratedValueComesBackEqualOrIsRefused(t *testing.T) {
	seed, err := strconv.ParseInt(os.Getenv("FLOTILLA_TEST_SEED"), 10, 64)
	if err != nil {
		seed = time.Now().UnixNano()
	}
	t.Log("FLOTILLA_TEST_SEED =", seed)
	random := rand.New(rand.NewSource(seed))
	must(t, second(runOnce(t, Config{}, func(w *Context) (None, error) {
		return none, Do(w, "generate", func(ctx context.Context) error {
			for i := 0; i < 300; i++ {
				g := generator{Rand: random}
				value := g.value(4)
				err := Checkpoint(CurrentAttempt(ctx), "value", value.Interface())
				if g.isHazardous || err != nil {
					if !g.isHazardous || !errors.Is(err, ErrUnencodable) {
						return fmt.Errorf("%#v gave the error %v", value, err)
					}
					continue
				}
				stored, _, err := Latest[json.RawMessage](CurrentAttempt(ctx), "value")
				back := reflect.New(value.Type())
				if err != nil || json.Unmarshal(stored, back.Interface()) != nil || !isEqual(value, back.Elem()) {
					return fmt.Errorf("%#v came back as %s, %v", value, stored, err)
				}
			}
			return nil
		})
	})))
}

// isEqual is reflect.DeepEqual, except that the empty json.Number of a zero value comes back as 0.
func isEqual(a, b reflect.Value) bool {
	if reflect.DeepEqual(a.Interface(), b.Interface()) {
		return true
	}
	one, _ := json.Marshal(a.Interface())
	other, _ := json.Marshal(b.Interface())
	return strings.Contains(a.Type().String(), "json.Number") && bytes.Equal(one, other)
}
