package flotilla_test

import (
	"bytes"
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"io"
	"math"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"flotilla.example/flotilla"
	"flotilla.example/flotilla/flotillatest"
)

// fakeBank is a database with one account and room for one step. The module has no driver, so Tests/Transfers is
// what runs the statements.
type fakeBank struct {
	driver.Conn
	mutex           sync.Mutex
	hasTable        bool
	committed, open bankState
	// refusals is the number of transactions that fail to begin.
	refusals int
	// onCommit replaces the next commit.
	onCommit func(commit func()) error
}

type bankState struct {
	cents, token int64
	result       []byte
}

type oneRow []driver.Value
type sqlState string

func (s sqlState) Error() string    { return string(s) }
func (s sqlState) SQLState() string { return string(s) }

func (r oneRow) Columns() []string              { return make([]string, len(r)) }
func (r oneRow) Close() error                   { return nil }
func (r oneRow) Next(into []driver.Value) error { copy(into, r); return nil }

func (b *fakeBank) Connect(context.Context) (driver.Conn, error) { return b, nil }
func (b *fakeBank) Driver() driver.Driver                        { return nil }
func (b *fakeBank) Close() error                                 { return nil }
func (b *fakeBank) Rollback() error                              { b.mutex.Unlock(); return nil }

func (b *fakeBank) Begin() (driver.Tx, error) {
	b.mutex.Lock()
	if b.open = b.committed; b.refusals > 0 {
		b.refusals--
		b.mutex.Unlock()
		return nil, errors.New("refused")
	}
	return b, nil
}

func (b *fakeBank) Commit() error {
	defer b.mutex.Unlock()
	commit, instead := func() { b.committed = b.open }, b.onCommit
	if b.onCommit = nil; instead != nil {
		return instead(commit)
	}
	commit()
	return nil
}

func (b *fakeBank) Exec(query string, values []driver.Value) (driver.Result, error) {
	switch {
	case strings.HasPrefix(query, "CREATE"):
		b.hasTable = true
	case !b.hasTable:
		return nil, sqlState("42P01")
	case strings.HasPrefix(query, "INSERT"):
		if token := values[1].(int64); token > b.open.token {
			b.open.token = token
		}
		if b.open.result == nil {
			b.open.result, _ = values[2].([]byte)
		}
	case query == "ROLLBACK":
		b.open = b.committed
	case !bytes.Equal(b.open.result, values[2].([]byte)):
		return driver.RowsAffected(0), nil
	default:
		b.open.result = values[0].([]byte)
	}
	return driver.RowsAffected(1), nil
}

func (b *fakeBank) Query(query string, values []driver.Value) (driver.Rows, error) {
	switch {
	case query == "SELECT version()":
		return oneRow{"PostgreSQL 15"}, nil
	case strings.HasPrefix(query, "UPDATE accounts"):
		b.open.cents -= values[0].(int64)
		return oneRow{b.open.cents}, nil
	}
	return oneRow{b.open.token, b.open.result}, nil
}

func (b *fakeBank) cents() int64 {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	return b.committed.cents
}

func (b *fakeBank) database(t *testing.T) *flotilla.Database {
	db := sql.OpenDB(b)
	t.Cleanup(func() { must(t, db.Close()) })
	return &flotilla.Database{DB: db, MaxPayload: 100}
}

// debit runs a step that takes a cent and then calls rest.
func (b *fakeBank) debit(t *testing.T, rest func(context.Context, *sql.Tx) (any, error), opts ...flotilla.Option) string {
	db := b.database(t)
	result, err := runOnce(t, flotilla.Config{}, func(w *flotilla.Context) (any, error) {
		return flotilla.SQLStep(w, db, "debit", func(ctx context.Context, tx *sql.Tx) (any, error) {
			if err := takeCent(ctx, tx); err != nil {
				return nil, err
			}
			return rest(ctx, tx)
		}, opts...)
	})
	if err != nil {
		return err.Error()
	}
	return result.(string)
}

func takeCent(_ context.Context, tx *sql.Tx) error {
	return tx.QueryRow("UPDATE accounts", 1).Scan(new(int))
}

func TestASQLStepThatIsRetriedWaitsForItsDatabaseAndReturnsTheStoredResult(t *testing.T) {
	fake, account, cents := new(fakeBank), "ann", 5
	bank := fake.database(t)
	workflow := simple(func(w *flotilla.Context) (int, error) {
		return flotilla.SQLStep(w, bank, "debit", func(ctx context.Context, tx *sql.Tx) (left int, err error) {
			update := "UPDATE accounts SET cents = cents - $1 WHERE id = $2 RETURNING cents"
			err = tx.QueryRowContext(ctx, update, cents, account).Scan(&left)
			return left, err
		})
	})
	sim := flotillatest.New(t, flotillatest.Options{}, workflow)
	sim.FailStep("debit", flotillatest.Fault{AfterEffect: true})
	fails(t, second(workflow.Run(limited(t), sim, "run", none)), flotilla.ErrFailed, "Injected")
	fake.mutex.Lock()
	fake.refusals = 3
	fake.mutex.Unlock()
	must(t, sim.Retry(limited(t), "run"))
	returns(t, -5)(workflow.Run(limited(t), sim, "run", none))
	equal(t, fake.cents(), -5)
}

func TestASQLUndoStepCommitsOnce(t *testing.T) {
	fake := new(fakeBank)
	db := fake.database(t)
	workflow := simple(func(w *flotilla.Context) (int, error) {
		return flotilla.Compensating(w, func(w *flotilla.Context, saga *flotilla.Saga) (int, error) {
			equal(t, db.Undo(saga, "fee", takeCent), nil)
			return 0, db.Do(w, "ship", func(context.Context, *sql.Tx) error { return errSoldOut })
		})
	})
	sim := flotillatest.New(t, flotillatest.Options{}, workflow)
	sim.FailStep("fee", flotillatest.Fault{AfterEffect: true})
	fails(t, second(workflow.Run(limited(t), sim, "run", none)), errSoldOut, "")
	equal(t, fake.cents(), -1)
}

func TestASQLStepThatCannotBeRecordedIsNeverAppliedTwice(t *testing.T) {
	for _, c := range []struct {
		want  string
		cents int64
		rest  func(context.Context, *sql.Tx) (any, error)
	}{
		{"boom", 0, func(context.Context, *sql.Tx) (any, error) { panic("boom") }},
		{"NaN", 0, func(context.Context, *sql.Tx) (any, error) { return math.NaN(), nil }},
		{"the limit is 100", 0, func(context.Context, *sql.Tx) (any, error) { return strings.Repeat("x", 99), nil }},
		{"must not commit", 0, func(_ context.Context, tx *sql.Tx) (any, error) { return "", tx.Rollback() }},
		{"must not commit", 0, func(_ context.Context, tx *sql.Tx) (any, error) { return "", second(tx.Exec("ROLLBACK")) }},
		{"committed without a result", -1, func(_ context.Context, tx *sql.Tx) (any, error) { return "", tx.Commit() }},
	} {
		fake := new(fakeBank)
		if got := fake.debit(t, c.rest, flotilla.Retry{Attempts: 2, Delay: time.Millisecond}); !strings.Contains(got, c.want) {
			t.Errorf("got %q, want %q", got, c.want)
		}
		equal(t, fake.cents(), c.cents)
	}
}

func TestASQLStepSucceedsExactlyIfItHasCommitted(t *testing.T) {
	for want, fakes := range map[int64][]*fakeBank{
		-1: {
			{onCommit: func(commit func()) error { commit(); return io.EOF }},
			{onCommit: func(func()) error { return sqlState("40001") }},
		},
		0: {{onCommit: func(func()) error { return io.EOF }}, {committed: bankState{token: math.MaxInt64}}, {refusals: 1}},
	} {
		for _, fake := range fakes {
			result := fake.debit(t, func(context.Context, *sql.Tx) (any, error) { return "paid", nil })
			equal(t, result == "paid", want == -1)
			equal(t, fake.cents(), want)
		}
	}
}

func TestASQLStepThatTimesOutBeforeItsCommitRollsBack(t *testing.T) {
	fake := new(fakeBank)
	late := func(ctx context.Context, _ *sql.Tx) (any, error) { <-ctx.Done(); return "paid", nil }
	result := fake.debit(t, late, flotilla.Retry{Attempts: 1, AttemptTimeout: 50 * time.Millisecond})
	equal(t, strings.Contains(result, "took longer"), true)
	equal(t, fake.cents(), 0)
}

func TestASQLStepThatTimesOutDuringItsCommitIsNotAbandoned(t *testing.T) {
	t.Parallel()
	fake := new(fakeBank)
	db, log := fake.database(t), new(journal)
	returns(t, "paid")(runOnce(t, flotilla.Config{Log: log.log}, func(w *flotilla.Context) (string, error) {
		return flotilla.SQLStep(w, db, "debit", func(ctx context.Context, tx *sql.Tx) (string, error) {
			fake.onCommit = func(commit func()) error {
				<-ctx.Done()
				// Other code is abandoned after two seconds.
				time.Sleep(2300 * time.Millisecond)
				commit()
				return nil
			}
			return "paid", nil
		}, flotilla.Retry{Attempts: 20, AttemptTimeout: 100 * time.Millisecond})
	}))
	equal(t, strings.Contains(log.String(), "left running"), false)
}

func TestAnInterceptorCannotFailASQLStepThatHasCommitted(t *testing.T) {
	for _, after := range []func() error{
		func() error { return errors.New("metrics are down") },
		func() error { panic("metrics are down") },
	} {
		fake, log, after := new(fakeBank), new(journal), after
		db := fake.database(t)
		measure := func(ctx context.Context, call *flotilla.Call, next func(context.Context) error) error {
			if err := next(ctx); err != nil || call.Kind != flotilla.CallStep {
				return err
			}
			return after()
		}
		config := flotilla.Config{Log: log.log, Interceptors: []flotilla.Interceptor{measure}}
		returns(t, "paid")(runOnce(t, config, func(w *flotilla.Context) (string, error) {
			return flotilla.SQLStep(w, db, "debit", func(ctx context.Context, tx *sql.Tx) (string, error) {
				return "paid", takeCent(ctx, tx)
			})
		}))
		equal(t, fake.cents(), -1)
		equal(t, strings.Contains(log.String(), "metrics are down"), true)
	}
}

func TestOptionsThatCouldFailACommittedSQLStepAreRefused(t *testing.T) {
	for name, option := range map[string]flotilla.Option{
		"AtMostOnce": flotilla.AtMostOnce(), "TotalTimeout": flotilla.Retry{TotalTimeout: time.Hour},
		"CancelWithRun": flotilla.Retry{CancelWithRun: true},
	} {
		fake := new(fakeBank)
		db := fake.database(t)
		var refusals [4]error
		_, err := runOnce(t, flotilla.Config{}, func(w *flotilla.Context) (int, error) {
			_, refusals[0] = flotilla.SQLStep(w, db, "debit", func(ctx context.Context, tx *sql.Tx) (int, error) {
				return 0, takeCent(ctx, tx)
			}, option)
			refusals[1] = db.Do(w, "fee", takeCent, option)
			_, refusals[2] = flotilla.Compensating(w, func(w *flotilla.Context, saga *flotilla.Saga) (int, error) {
				refusals[3] = db.Undo(saga, "refund", takeCent, option)
				return 0, nil
			})
			return 0, nil
		})
		must(t, err)
		for _, refusal := range refusals {
			fails(t, refusal, flotilla.ErrInvalidInput, "a SQL step cannot take "+name)
		}
		equal(t, fake.cents(), 0)
	}
}

func TestARefusedRepetitionOfASQLStepSucceedsExactlyIfItHasCommitted(t *testing.T) {
	for _, refuse := range []func() error{
		func() error { return errSoldOut }, func() error { return nil },
		func() error { panic("down") }, func() error { runtime.Goexit(); return nil },
	} {
		for _, hasCommitted := range []bool{true, false} {
			fake, refuse := new(fakeBank), refuse
			db := fake.database(t)
			workflow := simple(func(w *flotilla.Context) (int, error) { return 0, db.Do(w, "debit", takeCent) })
			hook := func(ctx context.Context, _ *flotilla.Call, next func(context.Context) error) error {
				if flotilla.CurrentAttempt(ctx).MayBeDuplicate {
					return refuse()
				}
				return next(ctx)
			}
			sim := flotillatest.New(t, flotillatest.Options{}, workflow, flotillatest.Intercept(hook))
			sim.FailStep("debit", flotillatest.Fault{AfterEffect: hasCommitted})
			fails(t, second(workflow.Run(limited(t), sim, "run", none)), flotilla.ErrFailed, "Injected")
			must(t, sim.Retry(limited(t), "run"))
			equal(t, second(workflow.Run(limited(t), sim, "run", none)) == nil, hasCommitted)
			equal(t, fake.cents() == -1, hasCommitted)
		}
	}
}

func TestAnInterceptorThatGivesUpDuringTheCommitCannotFailASQLStep(t *testing.T) {
	fake := new(fakeBank)
	db := fake.database(t)
	impatient := func(ctx context.Context, call *flotilla.Call, next func(context.Context) error) error {
		if call.Kind != flotilla.CallStep {
			return next(ctx)
		}
		committing := make(chan struct{})
		fake.onCommit = func(commit func()) error { close(committing); <-ctx.Done(); commit(); return nil }
		go next(ctx)
		<-committing
		return errors.New("too slow")
	}
	config := flotilla.Config{Interceptors: []flotilla.Interceptor{impatient}}
	returns(t, 1)(runOnce(t, config, func(w *flotilla.Context) (int, error) { return 1, db.Do(w, "debit", takeCent) }))
	equal(t, fake.cents(), -1)
}
