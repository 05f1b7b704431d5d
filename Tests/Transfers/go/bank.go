// Command bank is the Go program. ../main.py has its contract.
package main

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"log"
	"os"
	"strings"
	"syscall"

	"flotilla.example/flotilla"
	"github.com/lib/pq"
)

type crashingDriver struct{}
type crashingConn struct{ driver.Conn }
type crashingTx struct{ driver.Tx }

func (crashingDriver) Open(url string) (driver.Conn, error) {
	conn, err := pq.Open(url)
	return crashingConn{conn}, err
}

func (c crashingConn) BeginTx(ctx context.Context, options driver.TxOptions) (driver.Tx, error) {
	tx, err := c.Conn.(driver.ConnBeginTx).BeginTx(ctx, options)
	return crashingTx{tx}, err
}

func (t crashingTx) Commit() error {
	if err := t.Tx.Commit(); err != nil {
		return err
	}
	if _, err := os.Stat(fmt.Sprint(os.Getenv("CRASHES"), "/", os.Getpid())); err == nil {
		return syscall.Kill(os.Getpid(), syscall.SIGKILL)
	}
	return nil
}

type order struct {
	ID     string `json:"id"`
	Source int    `json:"source"`
	Target int    `json:"target"`
	Cents  int    `json:"cents"`
}

var plain, serializable *flotilla.Database

func book(transfer string, account, cents int) func(context.Context, *sql.Tx) (int64, error) {
	return func(ctx context.Context, tx *sql.Tx) (id int64, err error) {
		if _, err = tx.ExecContext(ctx, "UPDATE accounts SET cents = cents + $1 WHERE id = $2", cents, account); err == nil {
			err = tx.QueryRowContext(ctx, "INSERT INTO entries VALUES (DEFAULT, $1, $2, $3, $4) RETURNING id",
				transfer, account, cents, flotilla.CurrentAttempt(ctx).FencingToken).Scan(&id)
		}
		return id, err
	}
}

var transfer = flotilla.NewWorkflow("transfer", 1, func(w *flotilla.Context, o order) ([]int64, error) {
	return flotilla.Compensating(w, func(w *flotilla.Context, saga *flotilla.Saga) ([]int64, error) {
		first, err := flotilla.SQLStep(w, serializable, "debit", book(o.ID, o.Source, -o.Cents))
		if err != nil {
			return nil, err
		}
		if err := plain.Undo(saga, "refund", func(ctx context.Context, tx *sql.Tx) error {
			_, err := book(o.ID, o.Source, o.Cents)(ctx, tx)
			return err
		}); err != nil {
			return nil, err
		}
		second, err := flotilla.SQLStep(w, plain, "credit", book(o.ID, o.Target, o.Cents))
		return []int64{first, second}, err
	})
})

func main() {
	sql.Register("crashing", crashingDriver{})
	db, err := sql.Open("crashing", os.Getenv("DATABASE"))
	if err != nil {
		log.Fatal(err)
	}
	db.SetMaxIdleConns(10)
	plain, serializable = &flotilla.Database{DB: db}, &flotilla.Database{DB: db, Isolation: sql.LevelSerializable}
	settings := map[string]any{}
	for _, word := range os.Args[3:] {
		name, value, hasValue := strings.Cut(strings.TrimPrefix(word, "--"), "=")
		if settings[name] = value; !hasValue {
			settings[name] = true
		}
	}
	node, err := flotilla.Open(context.Background(), flotilla.Config{Settings: settings}, transfer)
	if err != nil {
		log.Fatal(err)
	}
	<-node.Done()
	log.Fatal(node.Close())
}
