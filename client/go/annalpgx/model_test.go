package annalpgx_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	annal "annal.example/annal.git/client/go"
	"annal.example/annal.git/client/go/annalpgx"
	"annal.example/annal.git/client/go/annaltest"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

var (
	ctx     = context.Background()
	nodeURL string
	names   atomic.Int32
)

func TestMain(m *testing.M) {
	node, err := annaltest.StartNode()
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	nodeURL = node.URL + "?timeout_ms=120000"
	slog.SetDefault(slog.New(slog.NewTextHandler(io.Discard, nil)))
	m.Run()
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func wantEqual[T comparable](t *testing.T, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func wantError(t *testing.T, err, target error, text string) {
	t.Helper()
	if !errors.Is(err, target) || !strings.Contains(err.Error(), text) {
		t.Fatalf("got the error %v, want %v with %q", err, target, text)
	}
}

func waitFor(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); !condition(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("timed out waiting for ", what)
		}
	}
}

func connect(t *testing.T, url string) *annal.Client {
	client := must(annal.Open(url))
	t.Cleanup(client.Close)
	return client
}

// newDatabase returns a pool whose tables are in a new schema.
func newDatabase(t *testing.T) *pgxpool.Pool {
	if os.Getenv("DATABASE_URL") == "" {
		t.Skip("set DATABASE_URL to an empty PostgreSQL database")
	}
	config, schema := must(pgxpool.ParseConfig(os.Getenv("DATABASE_URL"))), fmt.Sprint("test", names.Add(1))
	config.ConnConfig.RuntimeParams["search_path"] = schema
	db := must(pgxpool.NewWithConfig(ctx, config))
	t.Cleanup(db.Close)
	must(db.Exec(ctx, "CREATE SCHEMA "+schema))
	return db
}

// A fixture is a model of a new category, which joins the texts of each stream's events.
type fixture struct {
	annalpgx.Model
	t *testing.T
}

func newFixture(t *testing.T) fixture {
	t.Parallel()
	name := fmt.Sprint("Model", names.Add(1))
	return fixture{annalpgx.Model{
		Client: connect(t, nodeURL), DB: newDatabase(t), Name: name, Query: annal.Categories(name).Types("Noted"),
		Schema: "CREATE TABLE IF NOT EXISTS notes (stream text PRIMARY KEY, text text)", Tables: []string{"notes"}, OnRemoval: annal.Replay,
		Apply: func(ctx context.Context, tx pgx.Tx, e annal.Event) error {
			var note struct{ Text string }
			if err := e.Decode(&note); err != nil {
				return err
			}
			_, err := tx.Exec(ctx, "INSERT INTO notes VALUES ($1, $2) ON CONFLICT (stream) DO UPDATE SET text = notes.text || $2", e.Stream, note.Text)
			return err
		},
	}, t}
}

func (f fixture) stream(number int) string { return fmt.Sprint(f.Name, "-", number) }

func (f fixture) note(stream int, eventType, text string) uint64 {
	event := annal.NewEvent{Stream: f.stream(stream), Type: eventType, Data: map[string]string{"text": text}, Tags: []string{"text:" + text}}
	return must(f.Client.Append(ctx, []annal.NewEvent{event})).Position
}

func (f fixture) start() (stop func()) {
	running, cancel := context.WithCancel(ctx)
	done := make(chan error, 1)
	go func() { done <- f.Run(running) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			f.t.Error(err)
		}
	})
	f.t.Cleanup(stop)
	return stop
}

func (f fixture) want(position uint64, texts string) {
	f.t.Helper()
	wantEqual(f.t, f.Wait(ctx, position), nil)
	var got string
	wantEqual(f.t, f.DB.QueryRow(ctx, "SELECT coalesce(string_agg(text, ' ' ORDER BY stream), '') FROM notes").Scan(&got), nil)
	wantEqual(f.t, got, texts)
}

// runUntil runs the model until it has the position.
func (f fixture) runUntil(position uint64, texts string) {
	f.t.Helper()
	defer f.start()()
	f.want(position, texts)
}

func (f fixture) waitForState(state annal.ConsumerState) {
	waitFor(f.t, string(state), func() bool { all := f.Client.Consumers(); return len(all) == 1 && all[0].State == state })
}

func TestEachPlanFollowsEveryKindOfRemoval(t *testing.T) {
	for _, plan := range []annal.RemovalPlan{annal.Replay, annal.Refill} {
		t.Run(string(plan), func(t *testing.T) {
			f := newFixture(t)
			f.OnRemoval = plan
			f.start()
			for _, text := range []string{"a", "b", "c", "d"} {
				f.note(1, "Noted", text)
			}
			f.want(f.note(2, "Noted", "x"), "abcd x")
			f.want(must(f.Client.TruncateStream(ctx, f.stream(1), 2)), "bcd x")
			f.want(must(f.Client.Erase(ctx, f.Query.Tags("text:c"))).Position, "bd x")
			f.want(must(f.Client.Mask(ctx, f.Query.Tags("text:b"), map[string]any{"data.text": "?"}, annal.AllowTagCopies())).Position, "?d x")
			f.want(must(f.Client.DeleteStream(ctx, f.stream(1))), "x")
			f.want(must(f.Client.UndeleteStream(ctx, f.stream(1))), "?d x")
			f.want(must(f.Client.TombstoneStream(ctx, f.stream(1))), "x")
		})
	}
}

func TestWaitingTruncationsShareAReplay(t *testing.T) {
	f := newFixture(t)
	var applied atomic.Int32
	var gate sync.Mutex
	apply := f.Apply
	f.Apply = func(ctx context.Context, tx pgx.Tx, e annal.Event) error {
		applied.Add(1)
		gate.Lock()
		defer gate.Unlock()
		return apply(ctx, tx, e)
	}
	notes := func(texts string) (position uint64) {
		for _, text := range texts {
			position = f.note(1, "Noted", string(text))
		}
		return position
	}
	wantEqual(t, f.Client.SetStreamRetention(ctx, f.stream(1), annal.Retention{MaxCount: 8}), nil)
	f.start()
	f.want(notes("abcdefgh"), "abcdefgh")
	applied.Store(0)
	gate.Lock()
	f.note(2, "Noted", "x")
	waitFor(t, "the model to block", func() bool { return applied.Load() > 0 })
	position := notes("ijkl")
	gate.Unlock()
	f.want(position, "efghijkl x")
	wantEqual(t, applied.Load(), 9) // each remaining event once
	f.want(notes("m"), "fghijklm x")
}

func TestAnEventThatWaitsBehindAReplayIsStillErased(t *testing.T) {
	f := newFixture(t)
	isBusy, gate := make(chan struct{}), make(chan struct{})
	apply := f.Apply
	f.Apply = func(ctx context.Context, tx pgx.Tx, e annal.Event) error {
		if e.Stream == f.stream(2) {
			close(isBusy)
			<-gate
		}
		return apply(ctx, tx, e)
	}
	f.start()
	f.note(1, "Noted", "a")
	f.want(f.note(1, "Noted", "b"), "ab")
	f.note(2, "Noted", "x")
	<-isBusy
	must(f.Client.Erase(ctx, annal.Streams(f.stream(1)), annal.Versions(2)))
	f.note(1, "Noted", "c")
	time.Sleep(100 * time.Millisecond) // the subscription receives the event before its erasure
	erased := must(f.Client.Erase(ctx, annal.Streams(f.stream(1)), annal.Versions(3)))
	close(gate)
	f.want(erased.Position, "a x")
}

func TestARefillMissesNoTruncationOfACountLimit(t *testing.T) {
	f := newFixture(t)
	f.OnRemoval = annal.Refill
	wantEqual(t, f.Client.SetStreamRetention(ctx, f.stream(1), annal.Retention{MaxCount: 1}), nil)
	f.start()
	for pause := range 20 {
		f.note(1, "Noted", "a")
		time.Sleep(time.Duration(pause) * 300 * time.Microsecond) // varies where the refill ends
		f.want(f.note(1, "Noted", "b"), "b")
	}
}

func TestAModelsOwnForgetGetsTheChanges(t *testing.T) {
	f := newFixture(t)
	f.OnRemoval, f.Forget = annal.Forget, func(ctx context.Context, tx pgx.Tx, change annal.Lifecycle) error {
		_, err := tx.Exec(ctx, "UPDATE notes SET text = $2 WHERE stream = $1", change.Stream, change.Kind+":")
		return err
	}
	f.start()
	f.want(f.note(1, "Noted", "a"), "a")
	f.want(must(f.Client.DeleteStream(ctx, f.stream(1))), "deleted:")
	f.want(must(f.Client.UndeleteStream(ctx, f.stream(1))), "undeleted:a")
}

func TestALaggingModelDoesNotCollideWithTheRowOfARemovedEvent(t *testing.T) {
	for _, plan := range []annal.RemovalPlan{annal.Replay, annal.Refill} {
		t.Run(string(plan), func(t *testing.T) {
			f := newFixture(t)
			f.OnRemoval, f.Schema = plan, "CREATE TABLE IF NOT EXISTS notes (stream text PRIMARY KEY, text text CHECK (length(text) = 1))"
			f.runUntil(f.note(1, "Noted", "a"), "a")
			f.note(1, "Noted", "b")
			f.runUntil(must(f.Client.TruncateStream(ctx, f.stream(1), 2)), "b")
			position := f.note(1, "Noted", "c")
			failure, _ := errors.AsType[*annal.HandlerError](f.Run(ctx))
			wantEqual(t, failure.Position, position)
		})
	}
}

func TestAStandbyTakesOverAndAnInstanceWithItsOwnDatabaseWorks(t *testing.T) {
	first := newFixture(t)
	second, apart := first, first
	second.Client, apart.Client, apart.DB = connect(t, nodeURL), connect(t, nodeURL), newDatabase(t)
	stop := first.start()
	first.want(first.note(1, "Noted", "a"), "a")
	second.start()
	second.waitForState(annal.Standby)
	stopApart := apart.start()
	position := first.note(1, "Noted", "b")
	second.want(position, "ab")
	apart.want(position, "ab")
	stopApart()
	stop()
	second.want(second.note(1, "Noted", "c"), "abc")
}

func TestAStandbyTakesOverFromAnInstanceThatCannotUseItsDatabase(t *testing.T) {
	first := newFixture(t)
	second := first
	second.Client, second.DB = connect(t, nodeURL), must(pgxpool.NewWithConfig(ctx, first.DB.Config()))
	t.Cleanup(second.DB.Close)
	first.start()
	first.want(first.note(1, "Noted", "a"), "a")
	second.start()
	second.waitForState(annal.Standby)
	first.DB.Close()
	second.want(second.note(1, "Noted", "b"), "ab")
}

func TestANarrowerQueryDoesNotLeaveTheRowsOfAWaitingRemoval(t *testing.T) {
	f := newFixture(t)
	f.note(1, "Noted", "a")
	f.runUntil(f.note(2, "Noted", "b"), "a b")
	must(f.Client.TruncateStream(ctx, f.stream(2), 2))
	f.Query = f.Query.Streams(f.stream(1))
	wantError(t, f.Run(ctx), annal.ErrNeedsRebuild, "removal")
}

func TestAReplayTakesNoRowOfAnotherStream(t *testing.T) {
	f := newFixture(t)
	f.Schema = "CREATE TABLE IF NOT EXISTS notes (stream text, text text PRIMARY KEY)"
	f.Apply = func(ctx context.Context, tx pgx.Tx, e annal.Event) error {
		_, err := tx.Exec(ctx, "DELETE FROM notes WHERE stream = $1", e.Stream)
		if err == nil {
			_, err = tx.Exec(ctx, "INSERT INTO notes VALUES ($1, $2) ON CONFLICT (text) DO UPDATE SET stream = $1", e.Stream, e.Tags[0][5:])
		}
		return err
	}
	f.note(1, "Noted", "a")
	f.note(1, "Noted", "b")
	f.runUntil(f.note(2, "Noted", "a"), "b a")
	erased := must(f.Client.Erase(ctx, annal.Streams(f.stream(1)), annal.Versions(2), annal.KeepData(), annal.KeepTags()))
	wantError(t, f.Run(ctx), annal.ErrInvalidArgument, "annal.Refill")
	position := max(erased.Position, f.note(3, "Noted", "c"))
	wantEqual(t, f.Rebuild(ctx), nil)
	f.runUntil(position, "b a c")
}

func TestATableThatCanLoseItsRowsIsRejected(t *testing.T) {
	f := newFixture(t)
	schema := f.Schema
	f.Schema = strings.Replace(schema, "TABLE", "UNLOGGED TABLE", 1)
	wantError(t, f.Run(ctx), annal.ErrInvalidArgument, "SET LOGGED")
	f.Schema = "DROP TABLE IF EXISTS notes; " + schema
	f.runUntil(f.note(1, "Noted", "a"), "a")
	wantError(t, f.Run(ctx), annal.ErrInvalidArgument, "replaces a table")
}

func TestTheLagAndWaitsAreTrueDuringARebuild(t *testing.T) {
	f := newFixture(t)
	var hold sync.RWMutex
	var isHeld atomic.Bool
	apply := f.Apply
	f.Apply = func(ctx context.Context, tx pgx.Tx, e annal.Event) error {
		isHeld.Store(true)
		hold.RLock()
		defer hold.RUnlock()
		return apply(ctx, tx, e)
	}
	f.start()
	position := f.note(1, "Noted", "a")
	f.want(position, "a")
	hold.Lock()
	release := sync.OnceFunc(hold.Unlock)
	defer release()
	isHeld.Store(false)
	wantEqual(t, f.Rebuild(ctx), nil)
	waitFor(t, "the first event of the rebuild", isHeld.Load)
	wantEqual(t, must(f.Client.Checkpoint(ctx, f.Name)).Position < position, true)
	short, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
	defer cancel()
	if err := f.Wait(short, position); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatal("the wait gives ", err)
	}
	short, cancel = context.WithTimeout(ctx, 300*time.Millisecond)
	defer cancel()
	wantError(t, f.Wait(short, 0), context.DeadlineExceeded, "")
	release()
	f.want(0, "a")
}

func TestAWaitDoesNotTakeAnEmptyDatabaseForACurrentOne(t *testing.T) {
	f := newFixture(t)
	position := f.note(1, "Noted", "a")
	f.runUntil(position, "a")
	f.DB = newDatabase(t)
	short, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
	defer cancel()
	if err := f.Wait(short, position); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatal("the wait gives ", err)
	}
	f.runUntil(position, "a")
}

func TestAModelStopsIfItsRowsCouldDifferFromARebuilds(t *testing.T) {
	for name, test := range map[string]struct {
		change func(f *fixture)
		texts  string
	}{
		"another query": {func(f *fixture) { f.Query = annal.Categories(f.Name) }, "ab"},
		"only one of":   {func(f *fixture) { f.Query = annal.Categories(f.Name).Types("Unused") }, ""},
		"without the table": {func(f *fixture) {
			f.Schema, f.Tables = f.Schema+"; CREATE TABLE IF NOT EXISTS more (stream text)", []string{"notes", "more"}
		}, "a"},
		"only the table": {func(f *fixture) {
			must(f.DB.Exec(ctx, "CREATE TABLE more (stream text)"))
			f.Tables = []string{"notes", "more"}
		}, "a"},
		"no bookmark":   {func(f *fixture) { must(f.DB.Exec(ctx, "DELETE FROM annal_bookmarks")) }, "a"},
		"another store": {func(f *fixture) { must(f.DB.Exec(ctx, "UPDATE annal_bookmarks SET value = 'f' || value")) }, "a"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.note(1, "Noted", "a")
			position := f.note(1, "Other", "b")
			f.runUntil(position, "a")
			test.change(&f)
			wantError(t, f.Run(ctx), annal.ErrNeedsRebuild, name)
			wantEqual(t, f.Rebuild(ctx), nil)
			f.runUntil(position, test.texts)
		})
	}
}

func TestAQueryCanGainATypeThatHasNoEventsYet(t *testing.T) {
	old := newFixture(t)
	old.runUntil(old.note(1, "Noted", "a"), "a")
	wider := old
	wider.Query = annal.Categories(old.Name).Types("Noted", "Added")
	wider.runUntil(wider.note(1, "Noted", "b"), "ab")
	position := old.note(1, "Added", "c")
	old.runUntil(position, "ab")
	wantError(t, wider.Wait(ctx, position), annal.ErrNeedsRebuild, "another query")
}

func TestAModelStopsWhenAnEarlierEventGainsItsTag(t *testing.T) {
	f := newFixture(t)
	f.Query = f.Query.Tags("added:a")
	position := f.note(1, "Noted", "a")
	f.runUntil(position, "")
	rules := `[{"categories": ["` + f.Name + `"], "field": "data.text", "prefix": "added:"}]`
	wantEqual(t, f.Client.Call(ctx, annal.MethodTagAdd, annal.Params{"rules": rules, "from": position, "until": position}, nil), nil)
	wantError(t, f.Run(ctx), annal.ErrNeedsRebuild, "gained a tag")
	wantEqual(t, f.Rebuild(ctx), nil)
	f.runUntil(position, "a")
	f.runUntil(f.note(2, "Noted", "b"), "a")
}

func TestALostTableIsNotCreatedEmpty(t *testing.T) {
	f := newFixture(t)
	position := f.note(1, "Noted", "a")
	f.runUntil(position, "a")
	must(f.DB.Exec(ctx, "DROP TABLE notes"))
	f.start()
	f.waitForState(annal.Retrying)
	wantError(t, f.Client.Health(), annal.ErrUnavailable, "notes")
	wantEqual(t, f.Rebuild(ctx), nil)
	f.want(position, "a")
	f.waitForState(annal.Running)
}

func TestAModelThatCouldGoWrongIsRejectedAtItsStart(t *testing.T) {
	for text, change := range map[string]func(f *fixture){
		"must say what":              func(f *fixture) { f.OnRemoval = "" },
		"both Forget":                func(f *fixture) { f.OnRemoval = annal.Forget },
		"the column stream":          func(f *fixture) { f.Schema = "CREATE TABLE notes (text text)" },
		"invalid Schema":             func(f *fixture) { f.Schema = "CREATE TABEL notes" },
		"changes a setting":          func(f *fixture) { f.Schema += "; SET TIME ZONE 'Asia/Tokyo'" },
		"in its Schema, which other": func(f *fixture) { f.Schema += "; SELECT set_config('app.tenant', '7', false)" },
		"inserts rows":               func(f *fixture) { f.Schema += "; INSERT INTO notes VALUES ('total', '')" },
		"does not exist":             func(f *fixture) { f.OnRemoval, f.Tables = annal.Refill, []string{"ntoes"} },
		"shares a table":             func(f *fixture) { f.runUntil(f.note(1, "Other", "a"), ""); f.Name += "b" },
	} {
		t.Run(text, func(t *testing.T) {
			f := newFixture(t)
			change(&f)
			wantError(t, f.Run(ctx), annal.ErrInvalidArgument, text)
			wantEqual(t, f.Rebuild(ctx) != nil, true)
		})
	}
}

func TestASchemaCanLimitItsOwnWaitForALock(t *testing.T) {
	f := newFixture(t)
	f.Schema = "SET LOCAL lock_timeout = '100s'; " + f.Schema
	f.runUntil(f.note(1, "Noted", "a"), "a")
}

func TestANewModelStopsAtAMisspelledColumn(t *testing.T) {
	f := newFixture(t)
	f.Schema = strings.Replace(f.Schema, "text text", "txet text", 1)
	f.note(1, "Noted", "a")
	limited, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	wantError(t, f.Run(limited), annal.ErrInvalidArgument, "cannot start")
}
