package flotilla_test

import (
	"encoding/json"
	"math/big"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	. "flotilla.example/flotilla"
)

type presence struct {
	Set bool
	V   *string
}

func (p presence) MarshalJSON() ([]byte, error) { return json.Marshal(p.V) }
func (p *presence) UnmarshalJSON(data []byte) error {
	p.Set = true
	return json.Unmarshal(data, &p.V)
}

type privatePresence struct{ set bool }

func (privatePresence) MarshalJSON() ([]byte, error)  { return []byte("null"), nil }
func (p *privatePresence) UnmarshalJSON([]byte) error { p.set = true; return nil }

func TestAFieldThatATypesOwnMethodsChangeIsLoggedOnce(t *testing.T) {
	type patch struct{ Email presence }
	equal(t, strings.Count(logOfResult(t, patch{}), "presence.Set"), 1)
	equal(t, strings.Count(logOfResult(t, privatePresence{}), "privatePresence.set"), 1)

	log, apply := new(journal), NewWorkflow("apply", 1, func(*Context, patch) (None, error) { return none, nil })
	must(t, second(apply.Run(limited(t), openNode(t, Config{Log: log.log}, apply), "run", patch{})))
	equal(t, strings.Count(log.String(), "presence.Set"), 1)

	log, user := new(journal), NewObject("user", 1, patch{presence{Set: true}})
	unset := NewMethod(user, "unset", func(p *patch, _ None) (None, error) { p.Email.Set = false; return none, nil })
	must(t, second(unset.Call(limited(t), openNode(t, Config{Log: log.log}, user), "k", none)))
	equal(t, strings.Count(log.String(), "presence.Set"), 1)
}

func TestMethodsThatKeepTheirValueAreNotLogged(t *testing.T) {
	type stamp struct{ time.Time }
	equal(t, strings.Contains(logOfResult(t, struct {
		Email   presence
		Amount  big.Int
		Address netip.Addr
		At      stamp
	}{presence{Set: true}, *big.NewInt(-5), netip.IPv6Unspecified(), stamp{time.Now()}}), "come back"), false)
}

type joinedKey struct{ tenant, name string }

func (k joinedKey) MarshalText() ([]byte, error) { return []byte(k.tenant + ":" + k.name), nil }
func (k *joinedKey) UnmarshalText(text []byte) error {
	k.tenant, k.name, _ = strings.Cut(string(text), ":")
	return nil
}

func TestAKeyThatChangesBehindTheSameTextIsLoggedOnce(t *testing.T) {
	equal(t, strings.Count(logOfResult(t, map[joinedKey]int{{"a:b", "c"}: 1}), "its keys change"), 1)
	equal(t, strings.Count(logOfResult(t, map[joinedKey]int{{"a", "b"}: 1}), "its keys change"), 0)
	equal(t, strings.Count(logOfResult(t, map[time.Time]int{time.Now(): 1}), "its keys change"), 0)
}

// rewritten comes back with Back in place of V.
type rewritten[T any] struct{ V, Back T }

func (r rewritten[T]) MarshalJSON() ([]byte, error) { return json.Marshal(&r.Back) }
func (r *rewritten[T]) UnmarshalJSON(data []byte) error {
	err := json.Unmarshal(data, &r.Back)
	r.V = r.Back
	return err
}

func logsChange[T any](t *testing.T, value, back T, text string, count int) {
	t.Helper()
	equal(t, strings.Count(logOfResult(t, rewritten[T]{value, back}), text), count)
}

type wholeSeconds time.Time

func (s wholeSeconds) MarshalText() ([]byte, error) {
	return time.Time(s).Truncate(time.Second).MarshalText()
}
func (s *wholeSeconds) UnmarshalText(text []byte) error { return (*time.Time)(s).UnmarshalText(text) }

func TestATimeADecimalOrAnElementThatMethodsChangeIsLoggedOnce(t *testing.T) {
	at := time.Unix(1000, 5).UTC()
	logsChange(t, at, at.Add(1), ".V; write the whole time", 1)
	logsChange(t, at.In(time.FixedZone("", 3600)), at, ".V; write the whole time", 1)
	equal(t, strings.Count(logOfResult(t, wholeSeconds(at)), "wholeSeconds; write the whole time"), 1)
	logsChange(t, big.NewRat(1, 3), big.NewRat(33, 100), ".V; write it in full", 1)
	logsChange(t, [1]int{1}, [1]int{2}, ".V[i]; write it in full", 1)
	logsChange(t, []time.Time{at}, []time.Time{{}}, ".V[i]; write the whole time", 1)
	logsChange(t, []int{1, 1}, []int{1}, ".V; keep all", 1)
	logsChange(t, map[string]int{"a": 1}, map[string]int{"a": 2}, ".V[key]", 1)
	logsChange(t, map[string]int{"A": 1}, map[string]int{"a": 1}, ".V; keep all", 1)
}

func TestAnotherFormOfTheSameValueIsNotLogged(t *testing.T) {
	value := struct {
		At     map[time.Time]time.Time
		Hosts  []net.IP
		Amount *big.Rat
		Raw    json.RawMessage
	}{map[time.Time]time.Time{time.Now(): time.Now()}, []net.IP{{127, 0, 0, 1}}, new(big.Rat), []byte("[ 1 ]")}
	logsChange(t, value, value, "own methods", 0)
}

// hiding writes none of its fields.
type hiding[T any] struct {
	part  T
	cache string `json:"-"`
}

func (hiding[T]) MarshalJSON() ([]byte, error) { return []byte("1"), nil }
func (*hiding[T]) UnmarshalJSON([]byte) error  { return nil }

type scaled struct{ hiding[int] }

func (scaled) Cmp(scaled) int { return 0 }

func TestAnUnexportedFieldThatMethodsDropIsLoggedOnce(t *testing.T) {
	equal(t, strings.Count(logOfResult(t, hiding[string]{part: "EUR"}), ".part; "), 1)
	equal(t, strings.Count(logOfResult(t, hiding[[]int]{part: []int{3}}), ".part; "), 1)
	equal(t, strings.Count(logOfResult(t, hiding[int]{cache: "text"}), "own methods"), 0)
	equal(t, strings.Count(logOfResult(t, scaled{hiding[int]{part: 2}}), "own methods"), 0)
}
