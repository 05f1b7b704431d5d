package flotilla_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	. "flotilla.example/flotilla"
	"flotilla.example/flotilla/flotillatest"
)

// together runs parts that become ready in the same turn.
func together(w *Context, parts ...func() error) error {
	var futures []*Future[None]
	for _, part := range parts {
		part := part
		futures = append(futures, Go(w, func(*Context) (None, error) { return none, part() }))
	}
	for _, future := range futures {
		if _, err := future.Get(w); err != nil {
			return err
		}
	}
	return nil
}

func TestTheSameBranchGetsASharedValueAfterAPatchIsAddedOrRemoved(t *testing.T) {
	for _, each := range []struct{ before, after string }{{"", "a"}, {"a", ""}, {"a", "b a a b"}} {
		var booked journal
		seating := func(changes string) *Workflow[None, string] {
			return simple(func(w *Context) (seated string, err error) {
				reserve := func(guest, changes string) func() error {
					return func() error {
						for _, change := range strings.Fields(changes) {
							if isNew, err := Patched(w, change); err != nil || isNew != (change == each.before) {
								return fmt.Errorf("patch %s: %v, %v", change, isNew, err)
							}
						}
						if seated != "" {
							return nil
						}
						seated = guest
						return Do(w, "book", booked.step(guest))
					}
				}
				greet := func() error { return second(Step(w, "greet", constant(0))) }
				if err = together(w, greet, reserve("ann", changes), reserve("bob", "")); err == nil {
					_, err = word.Receive(w)
				}
				return seated, err
			})
		}
		next := seating(each.after)
		node := deploy(t, Config{}, seating(each.before), next)
		equal(t, settled(t, node).Reason, "")
		returns(t, "ann")(next.Attach(node, "run").Result(limited(t)))
		equal(t, booked.String(), "ann")
	}
}

func TestAConditionDoesNotSeeTheStateAtAPatch(t *testing.T) {
	returns(t, "after")(runOnce(t, Config{ReplayAlways: true}, func(w *Context) (seen string, err error) {
		state := ""
		err = together(w, func() (err error) {
			seen, err = ConditionValue(w, "state", func() (string, bool) { return state, state != "" })
			return err
		}, func() error {
			state = "between"
			_, err := Patched(w, "change")
			state = "after"
			return err
		})
		return seen, err
	}))
}

func TestOtherBranchesContinueAfterAPatchWithAnInvalidName(t *testing.T) {
	returns(t, "true sibling")(runOnce(t, Config{}, func(w *Context) (string, error) {
		var order journal
		err := together(w, func() error {
			order.add(fmt.Sprint(second(Patched(w, strings.Repeat("x", 5000))) != nil))
			return nil
		}, func() error { order.add("sibling"); return nil })
		return order.String(), err
	}))
}

func TestAPatchThatVersion020HasRecordedLetsOtherBranchesRun(t *testing.T) {
	order := new(journal)
	code := func(w *Context) (int, error) {
		for i := 0; i < 2; i++ {
			_ = together(w, func() error {
				isNew, err := Patched(w, "change")
				order.add(fmt.Sprint(isNew))
				return err
			}, func() error { order.add("sibling"); return nil })
		}
		return Step(w, "last", constant(0))
	}
	node, run := start(t, Config{}, code)
	returns(t, 0)(run.Result(limited(t)))
	data, err := node.ExportHistory(limited(t), "run")
	must(t, err)
	var history map[string]any
	must(t, json.Unmarshal(data, &history))
	for _, answer := range []bool{false, true} {
		for _, each := range history["events"].([]any) {
			if event := each.(map[string]any); event["name"] == "$patched/change" {
				delete(event, "fingerprint")
				event["value"] = answer
			}
		}
		data, err = json.Marshal(history)
		must(t, err)
		order = new(journal)
		must(t, flotillatest.Replay(data, simple(code)))
		equal(t, order.String(), fmt.Sprint("sibling ", answer, " sibling ", answer))
	}
}
