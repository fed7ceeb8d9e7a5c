// The Go read models of tests/read_models/faults.py. Plan maps the number of a call of Apply to the fault that it meets.
// With other settings, the program runs the model of statements.go.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net"
	"os"
	"strings"
	"sync/atomic"

	annal "annal.example/annal.git/client/go"
	"annal.example/annal.git/client/go/annalpgx"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

// The exit codes that faults.py expects.
const (
	crashed = 9
	stopped = 3
)

var settings struct {
	URL, Target, Policy string
	Plan                map[int]string
	Rebuild             bool
	Models              []struct {
		Name, Schema string
		Tables       []string
		OnRemoval    annal.RemovalPlan `json:"on_removal"`
	}
}

// A faultyConn breaks at its next commit, before or after the database gets it.
type faultyConn struct {
	net.Conn
	atCommit atomic.Value
}

func (c *faultyConn) Write(data []byte) (int, error) {
	if bytes.HasSuffix(data, []byte("commit\x00")) && c.atCommit.Load() != nil {
		if c.atCommit.Load() == "lose_commit_response" {
			c.Conn.Write(data)
		}
		c.Close()
	}
	return c.Conn.Write(data)
}

func inject(ctx context.Context, tx pgx.Tx, fault string) (err error) {
	switch fault {
	case "crash":
		os.Exit(crashed)
	case "raise":
		err = errors.New("a handler's passing failure")
	case "lose":
		_, err = tx.Exec(ctx, "SELECT pg_terminate_backend(pg_backend_pid())")
	case "busy":
		_, err = tx.Exec(ctx, "DO $$ BEGIN RAISE deadlock_detected; END $$")
	case "commit", "roll_back":
		_, err = tx.Exec(ctx, strings.ToUpper(strings.ReplaceAll(fault, "_", "")))
	case "swallow":
		tx.Exec(ctx, "SELECT 1 / 0")
	case "fail_commit", "lose_commit_response":
		tx.Conn().PgConn().Conn().(*faultyConn).atCommit.Store(fault)
	}
	return err
}

func write(ctx context.Context, tx pgx.Tx, table string, e annal.Event) error {
	var data struct{ Opens bool }
	if err := e.Decode(&data); err != nil {
		return err
	}
	// An event whose stream has no parent row has no effect.
	statements := `INSERT INTO %[1]s_totals SELECT '%[2]s', '%[2]s', 0 WHERE %[5]t ON CONFLICT DO NOTHING;
		INSERT INTO %[1]s SELECT %[3]d, stream, %[4]d, stream FROM %[1]s_totals WHERE stream = '%[2]s';
		UPDATE %[1]s_totals SET total = total + %[3]d WHERE stream = '%[2]s'`
	if strings.HasSuffix(table, "_logins") {
		statements = `INSERT INTO %[1]s VALUES ('%[2]s', NULL, 0) ON CONFLICT (stream) DO UPDATE SET login = NULL;
			UPDATE %[1]s SET login = %[3]d %% 2, total = total + %[3]d
			WHERE stream = '%[2]s' AND NOT EXISTS (SELECT FROM %[1]s WHERE login = %[3]d %% 2)`
	}
	_, err := tx.Exec(ctx, fmt.Sprintf(statements, table, e.Stream, e.Position, e.Version, data.Opens))
	return err
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	ctx := context.Background()
	if runStatements(ctx, []byte(os.Args[1])) {
		return
	}
	must(0, json.Unmarshal([]byte(os.Args[1]), &settings))
	config := must(pgxpool.ParseConfig(settings.Target + "&default_query_exec_mode=exec"))
	config.ConnConfig.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		return &faultyConn{Conn: conn}, err
	}
	client, db, ended := must(annal.Open(settings.URL)), must(pgxpool.NewWithConfig(ctx, config)), make(chan error)
	for i, given := range settings.Models {
		calls := 0
		model := annalpgx.Model{
			Client: client, DB: db, Name: given.Name, Query: annal.Categories(settings.Models[0].Name).Types("Added"),
			Schema: given.Schema, Tables: given.Tables, OnRemoval: given.OnRemoval, Retry: i == 0 && settings.Policy == "retry",
			Apply: func(ctx context.Context, tx pgx.Tx, e annal.Event) error {
				calls++
				if i == 0 {
					if err := inject(ctx, tx, settings.Plan[calls]); err != nil {
						return err
					}
				}
				return write(ctx, tx, given.Name, e)
			},
		}
		if i == 0 && settings.Rebuild {
			must(0, model.Rebuild(ctx))
		}
		go func() { ended <- model.Run(ctx) }()
	}
	fmt.Println(<-ended)
	os.Exit(stopped)
}
