package flotilla

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"database/sql"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Database is a PostgreSQL, MySQL or SQLite database for steps that commit exactly once. Their results go to the table
// flotilla_steps, which is created if it is missing. A Database must not be copied or changed after its first use.
type Database struct {
	DB *sql.DB
	// Isolation is the level of the steps' transactions (default: that of the database).
	Isolation sql.IsolationLevel
	// MaxPayload is the size of the largest result. It must not exceed the nodes' max-payload (default: 4 MiB).
	MaxPayload int

	dialect atomic.Pointer[sqlDialect]
}

// SQLStep is a Step whose writes and result commit together. If it runs again, it returns the stored result.
//
// The code must not commit or roll back: it returns nil to commit, and an error to roll back. It is repeated after a
// serialization failure or a deadlock.
//
// Options: Attempts, Key, and Retry without TotalTimeout and CancelWithRun.
func SQLStep[T any](
	w *Context, db *Database, name string, code func(ctx context.Context, tx *sql.Tx) (T, error), opts ...Option,
) (value T, err error) {
	if err := checkSQLOptions(opts); err != nil {
		return value, err
	}
	return Step(w, name, func(ctx context.Context) (T, error) { return transact(ctx, db, name, code) }, db.transactional(opts)...)
}

// Do is SQLStep for code without a result.
func (db *Database) Do(w *Context, name string, code func(ctx context.Context, tx *sql.Tx) error, opts ...Option) error {
	if err := checkSQLOptions(opts); err != nil {
		return err
	}
	return Do(w, name, db.action(name, code), db.transactional(opts)...)
}

// Undo is Saga.Undo for code that commits as in SQLStep.
func (db *Database) Undo(s *Saga, name string, code func(ctx context.Context, tx *sql.Tx) error, opts ...Option) error {
	if err := checkSQLOptions(opts); err != nil {
		// The saga fails even if its code ignores the error, as in Saga.Undo.
		if _, misuse := s.w.caller(); misuse == nil && s.err == nil {
			s.err = err
		}
		return err
	}
	return s.Undo(name, db.action(name, code), db.transactional(opts)...)
}

// transactional makes the engine record a step's start, so that changed code cannot pass over a commit.
func (db *Database) transactional(opts []Option) []Option {
	return append([]Option{optionFunc(func(o *options) string {
		o.database = db
		o.set("transactional", true)
		return internalOption
	})}, opts...)
}

// checkSQLOptions refuses options that can prevent the attempt that finds the commit of a lost node.
func checkSQLOptions(opts []Option) error {
	const refusal = "a SQL step cannot take %s, because it could commit and still fail; %s"
	var o options
	for _, option := range opts {
		if option != nil && option.apply(&o) == "AtMostOnce" {
			return newError(ErrInvalidInput, refusal, "AtMostOnce", "it commits only once without that option")
		}
	}
	if o.cancelsWithRun {
		return newError(ErrInvalidInput, refusal, "CancelWithRun", "use AttemptTimeout")
	}
	if o.group("retry")["totalTimeout"] != nil {
		return newError(ErrInvalidInput, refusal, "TotalTimeout", "use Attempts and AttemptTimeout")
	}
	return nil
}

func (db *Database) action(name string, code func(context.Context, *sql.Tx) error) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := transact(ctx, db, name, func(ctx context.Context, tx *sql.Tx) (None, error) {
			return None{}, code(ctx, tx)
		})
		return err
	}
}

const (
	sqlConflictsMax = 100
	// claimMark begins the value that stands in for the result until the commit. No JSON begins like this.
	claimMark   = '?'
	endedByStep = "the code of a SQL step must not commit or roll back; return nil to commit, and an error to roll back"
)

func transact[T any](
	ctx context.Context, db *Database, name string, code func(context.Context, *sql.Tx) (T, error),
) (value T, err error) {
	a := db.attempt(ctx)
	state := a.work.sql
	state.Lock()
	defer state.Unlock()
	if state.hasBegun {
		return value, newError(ErrContextEnded, "the attempt has ended")
	}
	state.hasBegun = true
	var own []byte
	stored, err := a.commitOnce(ctx, func(tx *sql.Tx) (_ []byte, err error) {
		own = nil
		if value, err = code(ctx, tx); err != nil {
			return nil, err
		}
		limit := db.MaxPayload
		if limit == 0 {
			limit = 4 << 20
		}
		if own, err = encodeResult(a.work.session, name, value); err == nil && len(own) > limit {
			err = newError(ErrResultTooLarge, "the result takes %d bytes, the limit is %d", len(own), limit)
		}
		return own, Permanent(err)
	})
	defer func() {
		if err == nil {
			state.committed = stored
		}
	}()
	if err != nil || bytes.Equal(stored, own) {
		return value, err
	}
	if stored[0] == claimMark {
		return value, committedWithoutResult()
	}
	return readInStep[T](a.work, "progress", "", stored, "the stored result of step '"+name+"'")
}

func committedWithoutResult() error {
	return Permanent(newError(ErrOutcomeUnknown, "an earlier attempt has committed without a result: %s", endedByStep))
}

// sqlProgress is locked during transact, which an interceptor may leave running on another goroutine.
type sqlProgress struct {
	sync.Mutex
	hasBegun  bool
	committed []byte
}

// reconcile replaces the error of an attempt by the step's result, if that has committed.
func (db *Database) reconcile(w *work, name string, failure error) ([]byte, error) {
	if !w.sql.TryLock() {
		w.cancel()
		w.sql.Lock()
	}
	defer w.sql.Unlock()
	stored, hasBegun := w.sql.committed, w.sql.hasBegun
	w.sql.hasBegun = true
	if a := db.attempt(context.WithValue(w.ctx, workKey{}, w)); a.MayBeDuplicate && !hasBegun {
		var err error
		if stored, err = a.settle(); err != nil {
			return nil, err
		}
	}
	if len(stored) == 0 {
		return nil, failure
	}
	if stored[0] == claimMark {
		return nil, committedWithoutResult()
	}
	w.log(LevelError, "a step has committed, so it succeeds despite a later error", "step", name, "error", fmt.Sprint(failure))
	return stored, nil
}

func (db *Database) attempt(ctx context.Context) sqlAttempt {
	return sqlAttempt{Attempt: CurrentAttempt(ctx), db: db, key: fmt.Sprintf("%x", sha256.Sum256([]byte(IdempotencyKey(ctx))))}
}

// sqlAttempt follows the same protocol as Python's _sql_steps.py and Java's SqlAttempt.
type sqlAttempt struct {
	*Attempt
	db  *Database
	key string
}

// commitOnce returns the result that this attempt or another one has committed.
func (a *sqlAttempt) commitOnce(ctx context.Context, code func(*sql.Tx) ([]byte, error)) ([]byte, error) {
	if a.MayBeDuplicate {
		if stored, err := a.settle(); len(stored) > 0 || err != nil {
			return stored, err
		}
	}
	for conflicts := 1; ; conflicts++ {
		a.work.isSettling.Store(false)
		stored, isInDoubt, err := a.write(ctx, code)
		if isInDoubt {
			if stored, err := a.settle(); len(stored) > 0 || err != nil {
				return stored, err
			}
		}
		if conflicts == sqlConflictsMax || !isSQLConflict(err) {
			return stored, err
		}
		sqlBackoff(conflicts)
	}
}

func (a *sqlAttempt) write(ctx context.Context, code func(*sql.Tx) ([]byte, error)) (_ []byte, isInDoubt bool, _ error) {
	claim := append([]byte{claimMark}, make([]byte, 16)...)
	if _, err := rand.Read(claim[1:]); err != nil {
		return nil, false, err
	}
	tx, stored, err := a.begin(ctx, claim)
	if err != nil {
		return nil, false, err
	}
	defer tx.Rollback()
	if !bytes.Equal(stored, claim) {
		return stored, false, nil
	}
	if stored, err = code(tx); err != nil {
		return nil, false, err
	}
	var count int64
	updated, err := tx.ExecContext(ctx, a.db.dialect.Load().store, stored, a.key, claim)
	if err == nil {
		count, err = updated.RowsAffected()
	}
	// abortWork cancels the context before it decides to abandon, so an abandoned attempt never commits.
	a.work.isSettling.Store(err == nil)
	switch {
	case a.work.ctx.Err() != nil:
		return nil, false, a.work.ctx.Err()
	case ctx.Err() != nil: // An interceptor may have replaced the context.
		return nil, false, ctx.Err()
	case err == sql.ErrTxDone || err == nil && count != 1:
		return nil, false, newError(ErrWrongState, endedByStep)
	case err != nil:
		return nil, false, err
	}
	err = protect(a.work.log, tx.Commit)
	return stored, err != nil, err
}

// settle waits until the database tells what has committed. Earlier owners cannot commit afterwards.
func (a *sqlAttempt) settle() ([]byte, error) {
	a.work.isSettling.Store(true)
	for failures := 0; ; failures++ {
		var stored []byte
		err := protect(a.work.log, func() (err error) {
			var tx *sql.Tx
			if tx, stored, err = a.begin(context.Background(), nil); err != nil {
				return err
			}
			return tx.Commit()
		})
		if _, isRefusal := err.(*Error); err == nil || isRefusal || a.work.execution.isOver.Load() {
			return stored, err
		}
		if failures%60 == 0 {
			a.work.log(LevelWarning, "a step may have committed, and waits for its database", "error", err.Error())
		}
		sqlBackoff(failures)
	}
}

// begin opens a transaction that has locked the step's row, and so has waited for any other attempt.
func (a *sqlAttempt) begin(ctx context.Context, claim []byte) (tx *sql.Tx, stored []byte, err error) {
	dialect, err := a.db.findDialect(ctx)
	if err != nil {
		return nil, nil, err
	}
	// Some drivers write a nil slice as an empty value.
	var result any
	if claim != nil {
		result = claim
	}
	var creationErr error
	for mayCreate := true; ; mayCreate = false {
		if tx, err = a.db.DB.BeginTx(ctx, &sql.TxOptions{Isolation: a.db.Isolation}); err != nil {
			return nil, nil, err
		}
		if _, err = tx.ExecContext(ctx, dialect.lock, a.key, a.FencingToken, result, a.FencingToken, result); err == nil {
			break
		}
		_ = tx.Rollback() // The first error says more.
		if creationErr != nil {
			err = fmt.Errorf("%w; the table flotilla_steps could not be created: %v", err, creationErr)
		}
		if !mayCreate || isSQLConflict(err) || ctx.Err() != nil {
			return nil, nil, err
		}
		// This can fail because another process has created it meanwhile.
		_, creationErr = a.db.DB.ExecContext(ctx, dialect.create)
	}
	var token uint64
	err = tx.QueryRowContext(ctx, dialect.read, a.key).Scan(&token, &stored)
	if err == nil && token > a.FencingToken && bytes.Equal(stored, claim) {
		err = newError(ErrWrongState, "a later owner of the run has taken this step over")
	}
	if err != nil {
		_ = tx.Rollback() // The first error says more.
		return nil, nil, err
	}
	return tx, stored, nil
}

func sqlBackoff(failures int) {
	if failures > 9 {
		failures = 9
	}
	time.Sleep(time.Duration(time.Now().UnixNano()) % (2 * time.Millisecond << failures))
}

// isSQLConflict reports whether the database asks for the transaction to be repeated.
func isSQLConflict(err error) bool {
	return findError(err, func(err error) bool {
		if coded, ok := err.(interface{ SQLState() string }); ok {
			return holds(func() bool { return coded.SQLState() == "40001" || coded.SQLState() == "40P01" })
		}
		// The drivers for MySQL and SQLite share no method for their codes.
		text := fmt.Sprint(err)
		return strings.HasPrefix(text, "Error 1213") || strings.HasPrefix(text, "database is locked")
	})
}

type sqlDialect struct{ create, lock, read, store string }

// findDialect asks the server, because tracing libraries hide the type of the driver.
func (db *Database) findDialect(ctx context.Context) (*sqlDialect, error) {
	if known := db.dialect.Load(); known != nil {
		return known, nil
	}
	blob, instant, upsert, greatest := "LONGBLOB", "DATETIME", "ON CONFLICT (step_key) DO UPDATE SET", "GREATEST"
	var version string
	err := db.DB.QueryRowContext(ctx, "SELECT version()").Scan(&version)
	isPostgres := strings.HasPrefix(version, "PostgreSQL")
	switch {
	case err != nil:
		if db.DB.QueryRowContext(ctx, "SELECT sqlite_version()").Scan(&version) != nil {
			return nil, err
		}
		greatest = "MAX"
	case isPostgres:
		blob, instant = "BYTEA", "TIMESTAMPTZ"
	case strings.IndexAny(version, "0123456789") == 0:
		upsert = "ON DUPLICATE KEY UPDATE"
	default:
		return nil, newError(ErrInvalidConfiguration, "SQL steps support PostgreSQL, MySQL and SQLite, not %s", version)
	}
	native := func(statement string) string {
		for n := 1; isPostgres && strings.Contains(statement, "?"); n++ {
			statement = strings.Replace(statement, "?", fmt.Sprint("$", n), 1)
		}
		return statement
	}
	db.dialect.Store(&sqlDialect{
		create: "CREATE TABLE IF NOT EXISTS flotilla_steps (step_key VARCHAR(64) PRIMARY KEY, fencing_token BIGINT NOT NULL, " +
			"result " + blob + ", created_at " + instant + " NOT NULL DEFAULT CURRENT_TIMESTAMP)",
		lock: native("INSERT INTO flotilla_steps (step_key, fencing_token, result) VALUES (?, ?, ?) " + upsert +
			" fencing_token = " + greatest + "(flotilla_steps.fencing_token, ?), result = COALESCE(flotilla_steps.result, ?)"),
		read:  native("SELECT fencing_token, result FROM flotilla_steps WHERE step_key = ?"),
		store: native("UPDATE flotilla_steps SET result = ? WHERE step_key = ? AND result = ?"),
	})
	return db.dialect.Load(), nil
}
