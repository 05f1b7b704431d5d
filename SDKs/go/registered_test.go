package flotilla_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	. "flotilla.example/flotilla"
)

type gatewayError struct {
	Status int `json:"status"`
	Body   string
	Err    error
	Retry  func()
}

func (e *gatewayError) Error() string { return fmt.Sprint(e.Status, ": ", e.Err.Error()) }
func (e *gatewayError) Unwrap() error { return e.Err }

type errorList []error

func (errorList) Error() string { return "several errors" }

func TestARegisteredListOfErrorsKeepsItsType(t *testing.T) {
	returns(t, true)(runOnce(t, Config{}, func(w *Context) (bool, error) {
		return errors.As(Do(w, "validate", func(context.Context) error { return errorList{errSoldOut} }), new(errorList)), nil
	}))
}

type batchError struct {
	All    []error
	ByName map[string]error
}

func (*batchError) Error() string { return "the batch has failed" }

func TestARegisteredErrorKeepsTheErrorsInItsSlicesAndMaps(t *testing.T) {
	carry := func(sent *batchError) (back *batchError) {
		_, err := runOnce(t, Config{ReplayAlways: true}, func(w *Context) (None, error) {
			return none, Do(w, "batch", func(context.Context) error { return sent })
		})
		if !errors.As(err, &back) {
			t.Fatalf("got %#v", err)
		}
		return back
	}
	sent := &batchError{
		[]error{errSoldOut, nil, Declined{[]string{"a"}}, Declined{[]string{"b"}}, errors.New("plain")},
		map[string]error{"hat": fmt.Errorf("hat: %w", errSoldOut)},
	}
	back := carry(sent)
	if fmt.Sprint(back.All) != fmt.Sprint(sent.All) {
		t.Fatalf("got %v", back.All)
	}
	equal(t, back.All[:4], sent.All[:4])
	fails(t, back.ByName["hat"], errSoldOut, "hat: sold out")

	// Neither size nor a cycle costs the type.
	for len(sent.All) < 5000 {
		sent.All = append(sent.All, sent)
	}
	equal(t, carry(sent).All[0], errSoldOut)
}

func init() {
	RegisterError[*batchError]("Batch")
	RegisterError[errorList]("List")
	RegisterError[*gatewayError]("Gateway")
	RegisterSentinel("Exist", fs.ErrExist)
}

func TestARegisteredErrorKeepsItsTypeAndWhatItWraps(t *testing.T) {
	folder := t.TempDir()
	check := func(err error) {
		t.Helper()
		var gateway *gatewayError
		var declined Declined
		if !errors.As(err, &gateway) || !errors.As(err, &declined) || !errors.As(gateway, &declined) {
			t.Fatalf("got %#v", err)
		}
		equal(t, gateway.Error(), "402: bank: declined: funds")
		equal(t, gateway.Body, "")
		equal(t, declined.Reasons, []string{"funds"})
	}
	_, err := runOnce(t, Config{ReplayAlways: true}, func(w *Context) (None, error) {
		fails(t, Do(w, "exists", func(context.Context) error { return os.Mkdir(folder, 0o700) }), fs.ErrExist, "mkdir")

		var gateway *gatewayError
		err := Do(w, "sentinel", func(context.Context) error { return &gatewayError{409, "gone", errSoldOut, nil} })
		if !errors.As(err, &gateway) || gateway.Err != errSoldOut || gateway.Body != "gone" {
			t.Errorf("got %#v", err)
		}
		err = Do(w, "large", func(context.Context) error {
			return &gatewayError{402, strings.Repeat("x", 100_000), fmt.Errorf("bank: %w", Declined{[]string{"funds"}}), nil}
		}, Attempts(1))
		check(err)
		return none, fmt.Errorf("charging: %w", err)
	})
	check(err)
}

func TestAStepThatTimesOutMatchesBothCodes(t *testing.T) {
	_, err := runOnce(t, Config{ReplayAlways: true}, func(w *Context) (None, error) {
		err := Do(w, "slow", func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() },
			Retry{Attempts: 1, AttemptTimeout: 50 * time.Millisecond})
		fails(t, err, ErrStepTimedOut, "took longer")
		fails(t, err, ErrStepFailed, "")
		return none, Do(w, "own", func(context.Context) error { return errSoldOut }, Attempts(1))
	})
	if err == nil || errors.Is(err, ErrStepTimedOut) {
		t.Errorf("got %v", err)
	}
}

func TestAFailedTaskHasItsOwnType(t *testing.T) {
	returns(t, "QueueTimeout")(runOnce(t, Config{ReplayAlways: true}, func(w *Context) (string, error) {
		_, err := Task[None](w, "resize", nil, TaskOptions{Queue: "images", QueueTimeout: time.Millisecond}, Attempts(1))
		var task *TaskFailure
		if !errors.As(err, &task) {
			return "", err
		}
		return task.Type, nil
	}))
}

type kindError struct{ kind int }

func (e *kindError) Error() string { return fmt.Sprint("kind ", e.kind) }

func (e *kindError) Is(target error) bool {
	other, ok := target.(*kindError)
	return ok && other.kind == e.kind
}

var errMissing, errForbidden = &kindError{0}, &kindError{1}

func init() {
	RegisterError[*kindError]("Kind")
	RegisterSentinel("Missing", errMissing)
	RegisterSentinel("Forbidden", errForbidden)
}

func TestAnErrorThatLosesAnUnexportedFieldDoesNotBecomeAnotherSentinel(t *testing.T) {
	_, err := runOnce(t, Config{ReplayAlways: true}, func(w *Context) (None, error) {
		for kind := 0; kind < 3; kind++ {
			err := Do(w, "read", func(context.Context) error { return &kindError{kind} })
			equal(t, []bool{errors.Is(err, errMissing), errors.Is(err, errForbidden)}, []bool{kind == 0, kind == 1})
		}
		return none, nil
	})
	must(t, err)
}

func TestARegisteredNetworkErrorStillReportsItsTimeout(t *testing.T) {
	RegisterError[*url.Error]("URL")
	returns(t, true)(runOnce(t, Config{ReplayAlways: true}, func(w *Context) (bool, error) {
		var failed *url.Error
		err := Do(w, "get", func(context.Context) error { return &url.Error{Op: "Get", Err: os.ErrDeadlineExceeded} })
		return errors.As(err, &failed) && failed.Timeout(), nil
	}))
}

func TestAPointerToARegisteredTypeComesBackAsAPointer(t *testing.T) {
	refusal := &Declined{[]string{"expired"}}
	returns(t, refusal)(runOnce(t, Config{ReplayAlways: true}, func(w *Context) (found *Declined, _ error) {
		errors.As(Do(w, "charge", func(context.Context) error { return refusal }), &found)
		return found, nil
	}))
}

func TestTheWarningForALargeFieldOfAnErrorNamesItsSize(t *testing.T) {
	log := new(journal)
	_, _ = runOnce(t, Config{Log: log.log}, func(w *Context) (None, error) {
		return none, &gatewayError{Body: strings.Repeat("x", 70_000), Err: errSoldOut}
	})
	eventually(t, "the field is reported", func() bool { return strings.Contains(log.String(), ".Body") })
	if !strings.Contains(log.String(), "does not fit into 60000 bytes") {
		t.Error(log)
	}
}

type lossyError struct {
	Count, Limit any
	code, line   int
}

func (lossyError) Error() string { return "lossy" }

func init() { RegisterError[lossyError]("Lossy") }

func TestEveryChangedFieldOfAnErrorIsLogged(t *testing.T) {
	var log journal
	fails(t, second(runOnce(t, Config{Log: log.log}, func(w *Context) (None, error) {
		return none, Do(w, "call", failing(lossyError{1, 2, 3, 4}))
	})), ErrFailed, "lossy")
	for _, field := range []string{".Count", ".Limit", ".code", ".line"} {
		if !strings.Contains(log.String(), field) {
			t.Errorf("%s is not in the log: %s", field, &log)
		}
	}
}

func TestSentinelsThatShareANameComeBackAsThemselves(t *testing.T) {
	ForgetErrorsAfter(t)
	log, all := new(journal), []error{errors.New("no user"), errors.New("no order"), errors.New("no user")}
	for _, sentinel := range all {
		RegisterSentinel("Absent", sentinel)
	}
	found := func(err error) []bool {
		return []bool{errors.Is(err, all[0]), errors.Is(err, all[1]), errors.Is(err, all[2])}
	}
	_, err := runOnce(t, Config{ReplayAlways: true, Log: log.log}, func(w *Context) (_ None, err error) {
		for _, sentinel := range all {
			for _, thrown := range []error{sentinel, &gatewayError{Err: sentinel}} {
				thrown := thrown
				err = Do(w, "find", func(context.Context) error { return thrown })
				equal(t, found(err), found(sentinel))
			}
		}
		return none, err
	})
	equal(t, found(err), found(all[2]))
	equal(t, strings.Count(log.String(), "several sentinels are registered as 'Absent'"), 1)
}

func TestARunPausesIfItsSentinelNoLongerSharesTheName(t *testing.T) {
	ForgetErrorsAfter(t)
	config, noOrder := Config{Data: t.TempDir()}, errors.New("no order")
	workflow := simple(func(w *Context) (None, error) {
		_ = Do(w, "find", func(context.Context) error { return noOrder })
		return none, second(word.Receive(w))
	})
	RegisterSentinel("Absent", errors.New("no user"))
	t.Run("with both", func(t *testing.T) {
		ForgetErrorsAfter(t)
		RegisterSentinel("Absent", noOrder)
		node := openNode(t, config, workflow)
		must(t, second(workflow.Start(limited(t), node, "run", none)))
		eventually(t, "the step is recorded", func() bool {
			history, _ := node.ExportHistory(limited(t), "run")
			return strings.Contains(string(history), "no order")
		})
	})
	node := openNode(t, config, workflow)
	must(t, word.Send(limited(t), node, "run", "go"))
	if run := settled(t, node); run.Status != "paused" || !strings.Contains(run.Reason, "no order") {
		t.Errorf("the run is %s: %s", run.Status, run.Reason)
	}
}

func TestRegisteringASentinelTwiceIsNotLogged(t *testing.T) {
	RegisterSentinel("SoldOut", errSoldOut)
	equal(t, strings.Count(logOfResult(t, 1), "SoldOut"), 0)
}

func TestRegisteringAnInterfaceIsLogged(t *testing.T) {
	ForgetErrorsAfter(t)
	RegisterError[net.Error]("Network")
	equal(t, strings.Count(logOfResult(t, 1), "'Network' is registered as the interface net.Error"), 1)
}

type quotedError struct {
	Account int64  `json:"account,string"`
	Owner   string `json:",omitempty,string"`
	Retry   func()
}

func (quotedError) Error() string { return "quoted" }

func TestAFieldWithTheStringOptionSurvivesBesideOneWithoutJSON(t *testing.T) {
	RegisterError[quotedError]("Quoted")
	want, got := quotedError{Account: 7, Owner: "Ann"}, quotedError{}
	errors.As(second(runOnce(t, Config{}, func(*Context) (None, error) { return none, want })), &got)
	equal(t, got, want)
}

type (
	labelledError int
	textError     string
	functionError func()
)

func (labelledError) Error() string                { return "labelled" }
func (labelledError) MarshalText() ([]byte, error) { return []byte("label"), nil }
func (e textError) Error() string                  { return string(e) }
func (functionError) Error() string                { return "function" }

func afterAStep[E error](t *testing.T, thrown E) (got E, logged string) {
	ForgetErrorsAfter(t)
	RegisterError[E]("Thrown")
	var log journal
	_, err := runOnce(t, Config{Log: log.log}, func(w *Context) (None, error) {
		return none, Do(w, "fail", func(context.Context) error { return thrown })
	})
	errors.As(err, &got)
	return got, log.String()
}

func TestANumericErrorWithOnlyMarshalTextComesBackEqual(t *testing.T) {
	got, log := afterAStep(t, labelledError(2))
	equal(t, got, 2)
	equal(t, strings.Count(log, "the error 'Thrown'"), 0)
}

func TestALongStringErrorIsCutAndKeepsItsType(t *testing.T) {
	got, log := afterAStep(t, textError(strings.Repeat(`é"`, 35_000)))
	equal(t, strings.HasPrefix(string(got), `é"é"`), true)
	equal(t, strings.Count(log, "so it is cut"), 1)
}

func TestAnErrorThatCannotKeepItsTypeIsLogged(t *testing.T) {
	_, log := afterAStep(t, functionError(func() {}))
	equal(t, strings.Count(log, "errors.As will not find it"), 1)
}
