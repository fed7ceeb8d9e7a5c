package annalpgx

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	annal "annal.example/annal.git/client/go"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

const (
	// A pooled connection can be dead without an error, so the first statement on it has a deadline. Later ones can be slow.
	firstResponse = time.Minute
	// An instance that freezes in a transaction must not block a takeover forever.
	limitIdle = "SET LOCAL idle_in_transaction_session_timeout = '30s'"
	// Instances take turns creating tables. While a statement of the schema waits for a lock, queries queue up behind it.
	beginSetUp = "BEGIN ISOLATION LEVEL READ COMMITTED; " + limitIdle + "; SELECT pg_advisory_xact_lock(hashtext('annal_bookmarks'))"
	limitLocks = "SET LOCAL lock_timeout = '1500ms'"

	createBookmarks = "CREATE TABLE IF NOT EXISTS annal_bookmarks (name text PRIMARY KEY, value text NOT NULL)"
	selectBookmark  = "SELECT value FROM annal_bookmarks WHERE name = $1"
	listedTables    = `substring(value FROM '\[.*')::jsonb -> 0 -> 'tables'`
	selectSharing   = "SELECT name FROM annal_bookmarks WHERE name <> $1 AND " + listedTables + " ?| $2"
	selectUnlisting = "SELECT name FROM annal_bookmarks WHERE name = $1 AND NOT " + listedTables + " ? $2"

	// pg_settings omits custom settings, so each name with a dot in the schema is tried as one. A timeout that the schema
	// sets with SET LOCAL concerns only the schema.
	selectSettings = `SELECT concat(current_user, string_agg(name || setting, '' ORDER BY name),
		(SELECT string_agg(current_setting(found[1], true), '') FROM regexp_matches($1, '\w+(?:\.\w+)+', 'g') AS found))
		FROM pg_settings WHERE source = 'session' AND NOT (name ~ '_timeout$' AND $1 ~* ('SET\s+LOCAL\s+' || name))`
	selectInserts = `SELECT coalesce(sum(n_tup_ins), 0)::text FROM pg_stat_xact_user_tables
		WHERE ` + isListed
	selectAdded    = "SELECT coalesce(sum(n_tup_ins - n_tup_del), 0) FROM pg_stat_xact_user_tables WHERE " + isListed
	isListed       = "ARRAY[relid, pg_partition_root(relid)::oid] && " + listedOIDs
	listedOIDs     = "ARRAY(SELECT to_regclass(name)::oid FROM unnest($1::text[]) AS name)"
	selectOIDs     = "SELECT " + listedOIDs + "::text"
	selectUnlogged = "SELECT relname FROM pg_class WHERE relpersistence <> 'p' AND oid = ANY(" + listedOIDs + ")"
)

// SQLSTATE codes, and the first two characters of their classes.
const (
	dataException         = "22"
	constraintViolation   = "23"
	failedTransaction     = "25P02"
	accessOrSyntax        = "42"
	insufficientPrivilege = "42501"
	syntaxError           = "42601"
	raisedByTrigger       = "P0"
	insideTransaction     = "25001"
	limitExceeded         = "54"
)

func hasState(err error, prefixes ...string) bool {
	failure, ok := errors.AsType[*pgconn.PgError](err)
	return ok && slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(failure.Code, prefix) })
}

// An outage is an error of the database that can pass, as after a failover or during a migration.
type outage struct{ error }

func (outage) Is(target error) bool { return target == annal.ErrUnavailable }
func (o outage) Unwrap() error      { return o.error }

// classify marks the result of a statement as an outage, unless the statement or its values are at fault.
func classify(err error) error {
	if err == nil || errors.Is(err, pgx.ErrTxCommitRollback) ||
		hasState(err, dataException, constraintViolation, failedTransaction, syntaxError, raisedByTrigger, insideTransaction, limitExceeded) {
		return err
	}
	return outage{err}
}

type database struct{ *Model }

func (database) IsViolation(err error) bool {
	return hasState(err, constraintViolation, raisedByTrigger)
}

func (database) IsMismatch(err error) bool { return hasState(err, accessOrSyntax) }

func (d database) Bookmark(ctx context.Context) (bookmark string, err error) {
	ctx, cancel := context.WithTimeout(ctx, firstResponse)
	defer cancel()
	err = d.DB.QueryRow(ctx, selectBookmark, d.Name).Scan(&bookmark)
	if errors.Is(err, pgx.ErrNoRows) {
		return "", d.fault(annal.ErrNeedsRebuild, "must be rebuilt, because it has no bookmark")
	}
	return bookmark, classify(err)
}

func (d database) Transact(ctx context.Context, work func(annal.ModelTx) error) error {
	return d.transact(ctx, "BEGIN; "+limitIdle, func(tx transaction) error {
		if err := work(tx); err != nil {
			return err
		}
		return tx.checkReplay(ctx)
	})
}

func (d database) transact(ctx context.Context, begin string, work func(transaction) error) error {
	beginning, cancel := context.WithTimeout(ctx, firstResponse)
	defer cancel()
	tx, err := d.DB.BeginTx(beginning, pgx.TxOptions{BeginQuery: begin})
	if err != nil {
		return classify(err)
	}
	defer tx.Rollback(ctx)
	if err := work(transaction{d.Model, tx, &replay{}}); err != nil {
		return err
	}
	return classify(tx.Commit(ctx))
}

func (d database) Prepare(ctx context.Context) error {
	return d.transact(ctx, beginSetUp+"; "+limitLocks, func(t transaction) error {
		if err := t.create(ctx, createBookmarks); err != nil {
			return err
		}
		bookmark, exists, err := t.find(ctx, selectBookmark, d.Name)
		if err != nil {
			return err
		} else if exists && bookmark != "" {
			// The schema would create the table empty, without the rows of the events so far.
			const selectMissing = "SELECT name FROM unnest($1::text[]) AS name WHERE to_regclass(name) IS NULL"
			if table, isMissing, err := t.find(ctx, selectMissing, d.Tables); err != nil {
				return err
			} else if isMissing {
				if _, isNew, _ := t.find(ctx, selectUnlisting, d.Name, table); isNew {
					return d.fault(annal.ErrNeedsRebuild, "must be rebuilt, because it has run without the table %s", table)
				}
				return outage{fmt.Errorf("the table %s of the read model %q is missing; restore it, or rebuild the model", table, d.Name)}
			}
		}
		before, _, err := t.find(ctx, selectOIDs, d.Tables)
		if err == nil {
			err = t.setUp(ctx)
		}
		if !exists && hasState(err, accessOrSyntax) { // a new model has no migration to wait for
			return d.fault(annal.ErrInvalidArgument, "cannot start: %v", err)
		} else if after, found, _ := t.find(ctx, selectOIDs, d.Tables); found && bookmark != "" && after != before {
			return d.fault(annal.ErrInvalidArgument, "replaces a table in its Schema, which would lose its rows; "+
				"use CREATE TABLE IF NOT EXISTS, and Rebuild after a change")
		} else if err != nil || exists {
			return err
		}
		for _, table := range d.Tables {
			if _, hasRows, err := t.find(ctx, "SELECT '' FROM "+table+" LIMIT 1"); hasState(err, accessOrSyntax) {
				return d.fault(annal.ErrInvalidArgument, "cannot start: %v", err)
			} else if err != nil {
				return err
			} else if hasRows {
				return d.fault(annal.ErrNeedsRebuild, "must be rebuilt, because it has no bookmark, but its table %s has rows", table)
			}
		}
		return t.exec(ctx, "INSERT INTO annal_bookmarks (name, value) VALUES ($1, '')", d.Name)
	})
}

func (d database) Reset(ctx context.Context, bookmark string) error {
	return d.transact(ctx, beginSetUp, func(t transaction) error {
		if err := t.create(ctx, createBookmarks); err != nil {
			return err
		}
		// This waits for the running instance's transaction, and makes its next one fail.
		const upsert = "INSERT INTO annal_bookmarks (name, value) VALUES ($1, $2) ON CONFLICT (name) DO UPDATE SET value = $2"
		if err := t.exec(ctx, upsert, d.Name, bookmark); err != nil {
			return err
		} else if err := t.exec(ctx, limitLocks); err != nil {
			return err
		} else if err := t.setUp(ctx); err != nil {
			return err
		}
		return t.DeleteAll(ctx)
	})
}

type transaction struct {
	model  *Model
	tx     pgx.Tx
	replay *replay
}

// A replay has the streams whose rows a transaction has deleted, and the result of selectAdded at that point.
type replay struct {
	streams []string
	added   int64
}

func (t transaction) exec(ctx context.Context, sql string, args ...any) error {
	_, err := t.tx.Exec(ctx, sql, args...)
	return classify(err)
}

// find returns the text in a query's first row, if there is one.
func (t transaction) find(ctx context.Context, sql string, args ...any) (text string, found bool, err error) {
	if err = t.tx.QueryRow(ctx, sql, args...).Scan(&text); errors.Is(err, pgx.ErrNoRows) {
		return "", false, nil
	}
	return text, err == nil, classify(err)
}

// create runs a schema, unless the role may not. The tables' owner must then have run it.
func (t transaction) create(ctx context.Context, schema string) error {
	err := t.exec(ctx, "SAVEPOINT annal_schema")
	if err == nil && schema != "" {
		err = t.exec(ctx, schema)
	}
	if hasState(err, insufficientPrivilege) {
		return t.exec(ctx, "ROLLBACK TO annal_schema")
	} else if hasState(err, accessOrSyntax) {
		return t.model.fault(annal.ErrInvalidArgument, "has an invalid Schema: %v", err)
	}
	return err
}

// setUp runs the model's schema, and checks what the plans rely on.
func (t transaction) setUp(ctx context.Context) error {
	m := t.model
	before, _, err := t.find(ctx, selectSettings, m.Schema)
	inserts, _, insertsErr := t.find(ctx, selectInserts, m.Tables)
	if err := cmp.Or(err, insertsErr); err != nil {
		return err
	} else if err := t.create(ctx, m.Schema); err != nil {
		return err
	}
	if after, _, err := t.find(ctx, selectSettings, m.Schema); err != nil {
		return err
	} else if after != before {
		return m.fault(annal.ErrInvalidArgument, "changes a setting in its Schema, which other connections would lack; "+
			"set it in the database's URL, or with ALTER ROLE")
	}
	if after, _, err := t.find(ctx, selectInserts, m.Tables); err != nil {
		return err
	} else if after != inserts {
		return m.fault(annal.ErrInvalidArgument, "inserts rows in its Schema, which a removal or a rebuild would delete; "+
			"let Apply write them, with INSERT … ON CONFLICT")
	}
	if table, isUnlogged, err := t.find(ctx, selectUnlogged, m.Tables); err != nil {
		return err
	} else if isUnlogged {
		return m.fault(annal.ErrInvalidArgument, "would lose the rows of %s in a crash of PostgreSQL; use ALTER TABLE … SET LOGGED", table)
	}
	if other, isShared, err := t.find(ctx, selectSharing, m.Name, m.Tables); err != nil {
		return err
	} else if isShared {
		return m.fault(annal.ErrInvalidArgument, "shares a table with the read model %q, whose rows it could delete; "+
			"if that one is retired, delete its row in annal_bookmarks", other)
	}
	for i := 0; i < len(m.Tables) && m.OnRemoval == annal.Replay; i++ {
		if err := t.exec(ctx, "SELECT stream FROM "+m.Tables[i]+" LIMIT 0"); err != nil {
			return fmt.Errorf("the plan Replay needs the column stream in the table %s: %w", m.Tables[i], err)
		}
	}
	return nil
}

func (t transaction) SwapBookmark(ctx context.Context, old, new string) (bool, error) {
	tag, err := t.tx.Exec(ctx, "UPDATE annal_bookmarks SET value = $3 WHERE name = $1 AND value = $2", t.model.Name, old, new)
	return tag.RowsAffected() == 1, classify(err)
}

func (t transaction) Apply(ctx context.Context, event annal.Event) error {
	return t.blame(t.model.Apply(ctx, unending{t.tx}, event))
}

func (t transaction) Forget(ctx context.Context, change annal.Lifecycle) error {
	return t.blame(t.model.Forget(ctx, unending{t.tx}, change))
}

// blame classifies an error of the application's function only if the database has caused it.
func (t transaction) blame(err error) error {
	if hasState(err, "") || t.tx.Conn().IsClosed() {
		return classify(err)
	}
	return err
}

func (t transaction) DeleteStreams(ctx context.Context, streams []string) error {
	if err := t.deleteWhere(ctx, "stream = ANY($1)", streams); err != nil {
		return err
	}
	t.replay.streams = streams
	return classify(t.tx.QueryRow(ctx, selectAdded, t.model.Tables).Scan(&t.replay.added))
}

// checkReplay fails if the replayed streams have more rows than the replay has added, because it has taken those of others.
func (t transaction) checkReplay(ctx context.Context) error {
	if t.replay.streams == nil {
		return nil
	}
	sql := "SELECT '' WHERE current_setting('track_counts')::bool AND (" + selectAdded + ") - $2::bigint < 0"
	for _, table := range t.model.Tables {
		sql += " + (SELECT count(*) FROM " + table + " WHERE stream = ANY($3))"
	}
	_, hasTaken, err := t.find(ctx, sql, t.model.Tables, t.replay.added, t.replay.streams)
	if hasTaken {
		return t.model.fault(annal.ErrInvalidArgument, "would overwrite another stream's row by replaying %q; "+
			"set OnRemoval to annal.Refill", t.replay.streams[0])
	}
	return err
}

func (t transaction) DeleteAll(ctx context.Context) error { return t.deleteWhere(ctx, "true") }

// deleteWhere uses one statement for all tables, so that the foreign keys between them impose no order.
func (t transaction) deleteWhere(ctx context.Context, condition string, args ...any) error {
	parts := make([]string, len(t.model.Tables))
	for i, table := range t.model.Tables {
		parts[i] = fmt.Sprintf("annal_deleted_%d AS (DELETE FROM %s WHERE %s)", i, table, condition)
	}
	return t.exec(ctx, "WITH "+strings.Join(parts, ", ")+" SELECT", args...)
}

// unending is the transaction that the application gets.
type unending struct{ pgx.Tx }

var errEnding = errors.New("annalpgx: the read model ends its transactions itself; return an error to roll back")

func (unending) Commit(context.Context) error   { return errEnding }
func (unending) Rollback(context.Context) error { return errEnding }
