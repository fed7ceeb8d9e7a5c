package main

// The Go read model of tests/read_models/test_go_cases.py. Its Apply runs the given statements.

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"

	annal "annal.example/annal.git/client/go"
	"annal.example/annal.git/client/go/annalpgx"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

// runStatements returns false if the settings are not those of this model.
func runStatements(ctx context.Context, settings []byte) bool {
	var given struct {
		URL, Target, Name, Schema, Policy string
		Tables, Statements                []string
		Plan, Rebuild                     any
		Forgets                           bool
		Query                             struct{ Tags, Types string }
	}
	if must(0, json.Unmarshal(settings, &given)); given.Name == "" {
		return false
	}
	plan, _ := given.Plan.(string)
	model := annalpgx.Model{
		Client: must(annal.Open(given.URL)), DB: must(pgxpool.New(ctx, given.Target+"&default_query_exec_mode=exec&client_encoding=UTF8")),
		Name: given.Name, Query: annal.Tags(given.Name), Schema: given.Schema, Tables: given.Tables,
		OnRemoval: annal.RemovalPlan(plan), Retry: given.Policy == "retry",
		Apply: func(ctx context.Context, tx pgx.Tx, e annal.Event) error {
			var data struct{ Text string }
			err := e.Decode(&data)
			row := fmt.Sprintf("(%d, '%s', %d, '%s')", e.Position, e.Stream, e.Version, data.Text)
			for i := 0; i < len(given.Statements) && err == nil; i++ {
				_, err = tx.Exec(ctx, strings.ReplaceAll(given.Statements[i], "?", row))
			}
			return err
		},
	}
	if given.Query.Tags != "" {
		model.Query = annal.Tags(given.Query.Tags)
	}
	if given.Query.Types != "" {
		model.Query = model.Query.Types(given.Query.Types)
	}
	if given.Forgets {
		model.OnRemoval, model.Forget = annal.Forget, func(context.Context, pgx.Tx, annal.Lifecycle) error { return nil }
	}
	if given.Rebuild == "twice" {
		must(0, model.Rebuild(ctx))
		fmt.Println()
		must(io.ReadAll(os.Stdin))
	}
	if given.Rebuild != false {
		must(0, model.Rebuild(ctx))
		return true
	}
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGTERM)
	defer stop()
	must(0, model.Run(ctx))
	return true
}
