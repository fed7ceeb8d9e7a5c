// Package annalpgx keeps a read model in PostgreSQL, with pgx.
//
// Each event takes effect exactly once, because the model's position in the log, its bookmark, is stored in the same
// transaction as its rows. The bookmarks are in the table annal_bookmarks.
//
// A model keeps no session state. Behind PgBouncer in transaction mode, add default_query_exec_mode=exec to the
// database's URL, unless the pooler supports prepared statements.
package annalpgx

import (
	"context"
	"fmt"

	annal "annal.example/annal.git/client/go"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

// A Model describes a read model. Its methods are safe for concurrent use.
type Model struct {
	Client *annal.Client
	DB     *pgxpool.Pool

	// Name identifies the model's bookmark, and the checkpoint that shows its lag to operators.
	Name  string
	Query annal.Query
	// Schema creates the tables if they do not exist. It runs at each start, unless the role may not run it. It must
	// neither insert rows into them nor change a connection's settings.
	Schema string
	// Tables lists every table that Apply changes, with the names as in SQL. They belong to the model: they start empty,
	// and a plan or a rebuild deletes their rows. For [annal.Replay], each needs the column stream, with the event's stream.
	Tables []string

	// Apply changes the tables by one event. It can be called again for that event, so it must change nothing outside of
	// tx, and must neither commit nor roll back. It gets an erased event only if that still has data, or under [annal.Forget].
	Apply func(ctx context.Context, tx pgx.Tx, event annal.Event) error
	// OnRemoval says what a deletion or an erasure does to the rows. It is required.
	OnRemoval annal.RemovalPlan
	// Forget removes the data of deleted or erased events, for the plan [annal.Forget]. After an undelete, it must
	// delete the stream's rows, because Apply then gets the stream's events again.
	Forget func(ctx context.Context, tx pgx.Tx, change annal.Lifecycle) error
	// Retry repeats an event that Apply or the database rejects, while later events wait. By default, that stops the model.
	Retry bool
}

// Run keeps the tables current until ctx ends, and then returns nil. Any number of instances can run the model. If they
// share a database, one works, and another takes over if it stops or dies.
//
// Run waits out failovers, outages and migrations, and shows them in [annal.Client.Health]. It fails with
// [annal.ErrNeedsRebuild] if the rows could differ from a rebuild's, as after a restore or a change of Query or Tables.
func (m Model) Run(ctx context.Context) error {
	model, err := m.core()
	if err != nil {
		return err
	}
	return model.Run(ctx, m.Client)
}

// Wait returns once this database includes the log up to a position, such as [annal.AppendResult.Position]. With the
// position 0, it waits for the latest event that matches Query. It fails with [annal.ErrTimeout] if that takes too long.
func (m Model) Wait(ctx context.Context, position uint64) error {
	model, err := m.core()
	if err != nil {
		return err
	}
	return model.Wait(ctx, m.Client, position)
}

// Rebuild empties the tables, so that the running instance, in any process, applies all events again. Meanwhile, queries
// see incomplete data, even if their Wait returned just before. Later waits and the lag are true.
// Call it once for each database.
func (m Model) Rebuild(ctx context.Context) error {
	model, err := m.core()
	if err != nil {
		return err
	}
	return model.Rebuild(ctx, m.Client)
}

func (m *Model) core() (annal.ReadModel, error) {
	if m.Client == nil || m.DB == nil || m.Apply == nil {
		return annal.ReadModel{}, m.fault(annal.ErrInvalidArgument, "needs a Client, a DB and Apply")
	} else if (m.Forget != nil) != (m.OnRemoval == annal.Forget) {
		return annal.ReadModel{}, m.fault(annal.ErrInvalidArgument, "must have both Forget and the plan annal.Forget, or neither")
	}
	return annal.ReadModel{Name: m.Name, Query: m.Query, Tables: m.Tables, OnRemoval: m.OnRemoval, Retry: m.Retry, Database: database{m}}, nil
}

// fault returns an error that stops the model.
func (m *Model) fault(code annal.Code, format string, args ...any) error {
	return &annal.Error{Code: code, Message: fmt.Sprintf("the read model %q %s", m.Name, fmt.Sprintf(format, args...))}
}
