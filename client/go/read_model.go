package annal

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

const bookmarkPoll = 20 * time.Millisecond

// A RemovalPlan says what a deletion, truncation, undelete or erasure does to a read model's rows.
type RemovalPlan string

// The plans of a read model.
const (
	// Replay deletes the stream's rows, and applies its remaining events again. Each row must depend on one stream only.
	Replay RemovalPlan = "replay"
	// Refill empties the tables, and applies all events again. Queries see the old rows meanwhile.
	Refill RemovalPlan = "refill"
	// Forget calls the model's own function. After an undelete, that must delete the stream's rows, because its events
	// are then applied again.
	Forget RemovalPlan = "forget"
)

// A ReadModel is the part of a read model that is the same in every database. Applications use the package annalpgx,
// which documents it.
type ReadModel struct {
	Name      string
	Query     Query
	Tables    []string
	OnRemoval RemovalPlan
	Retry     bool
	Database  ModelDatabase
}

// A ModelDatabase holds a [ReadModel]'s rows and its bookmark, which is empty at first. An error that can pass by itself
// must match [ErrUnavailable], also in a [ModelTx].
type ModelDatabase interface {
	// Prepare creates what is missing.
	Prepare(ctx context.Context) error
	Bookmark(ctx context.Context) (string, error)
	// Reset creates what is missing, empties the tables and sets the bookmark, atomically.
	Reset(ctx context.Context, bookmark string) error
	// Transact commits what work has done, unless work fails.
	Transact(ctx context.Context, work func(ModelTx) error) error
	// IsViolation reports whether a constraint has caused the error.
	IsViolation(err error) bool
	// IsMismatch reports whether a statement does not fit the schema, as after a typo or during a migration.
	IsMismatch(err error) bool
}

// A ModelTx is a transaction of a [ModelDatabase].
type ModelTx interface {
	// SwapBookmark replaces the bookmark if it equals old, and reports whether it did.
	SwapBookmark(ctx context.Context, old, new string) (bool, error)
	Apply(ctx context.Context, event Event) error
	Forget(ctx context.Context, change Lifecycle) error
	DeleteStreams(ctx context.Context, streams []string) error
	DeleteAll(ctx context.Context) error
}

// resolved checks the model, and returns it as its bookmark describes it.
func (m ReadModel) resolved(c *Client) (_ *ReadModel, err error) {
	if m.Name == "" || len(m.Tables) == 0 || m.Database == nil {
		return nil, invalid("a read model needs a Name, Tables and a database")
	} else if m.OnRemoval != Replay && m.OnRemoval != Refill && m.OnRemoval != Forget {
		return nil, invalid("the read model %q must say what a deletion or erasure does to its rows; "+
			"set OnRemoval to annal.Replay, annal.Refill or annal.Forget", m.Name)
	}
	m.Tables = slices.Sorted(slices.Values(m.Tables))
	m.Query, err = c.resolveSome(m.Query)
	return &m, err
}

// Run keeps the database current until ctx ends, and then returns nil.
func (m ReadModel) Run(ctx context.Context, client *Client) error {
	return client.monitored("read_model", m.Name, func(log *monitor) error {
		model, err := m.resolved(client)
		if err != nil {
			return err
		}
		r := &consumerRun{Consumer: Consumer{Name: m.Name, Query: m.Query, Retry: m.Retry}, client: client, log: log}
		r.model = &modelRun{ReadModel: model, consumer: r, client: client}
		return r.runAndRelease(ctx)
	})
}

// Rebuild empties the tables, and resets the bookmark and the checkpoint.
func (m ReadModel) Rebuild(ctx context.Context, client *Client) error {
	model, err := m.resolved(client)
	if err != nil {
		return err
	}
	// The checkpoint must not be ahead of the emptied tables, and a running instance can store it again until they are.
	if err := client.rewind(ctx, m.Name); err != nil {
		return err
	} else if err := m.Database.Reset(ctx, bookmark{query: model.Query, tables: model.Tables}.String()); err != nil {
		return err
	}
	return client.rewind(ctx, m.Name)
}

// rewind moves a checkpoint to 0, whoever holds its claim.
func (c *Client) rewind(ctx context.Context, consumer string) error {
	for {
		var found Checkpoint
		err := c.Call(ctx, MethodCheckpointGet, Params{"consumer": consumer, "consistency": "linearizable"}, &found)
		if errors.Is(err, ErrNotFound) {
			return nil
		} else if err == nil && found.Position > 0 {
			params := Params{"consumer": consumer, "position": 0, "epoch": found.Epoch}
			_, err = c.do(ctx, call{method: MethodCheckpointPut, params: params, idempotent: true})
		}
		if !errors.Is(err, ErrCheckpointConflict) {
			return err
		}
	}
}

// Wait returns once the database includes the log up to a position, or for 0, the query's latest event.
func (m ReadModel) Wait(ctx context.Context, client *Client, position uint64) error {
	model, err := m.resolved(client)
	if err != nil {
		return err
	}
	if _, hasDeadline := ctx.Deadline(); !hasDeadline {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, client.pool.config.timeout)
		defer cancel()
	}
	if position == 0 { // otherwise, a model that is being filled would count as current
		o := newReadOptions([]ReadOption{Backward(), Limit(1)})
		o.asStored = true
		for last, err := range client.readQuery(ctx, model.Query, o) {
			if position = last.Position; err != nil {
				return err
			}
		}
	}
	r, err := client.do(ctx, call{method: MethodCheckpointWait, params: Params{"consumer": m.Name, "position": position}})
	if err != nil {
		return err
	}
	// The node accepts an earlier checkpoint if only records that concern no consumer follow it.
	position = min(position, r.uint("position"))
	if err := r.check(); err != nil {
		return err
	}
	// The checkpoint can describe another instance's database, or this one before it was restored.
	for {
		_, b, err := model.load(ctx, r.clusterID)
		if err == nil && b.position >= position {
			return client.checkAwaited(ctx, model, b, position)
		} else if err == nil {
			err = newError(ErrTimeout, "its database is at position %d", b.position)
		}
		if !client.sleep(ctx, bookmarkPoll) {
			if ctx.Err() == nil {
				return closed()
			}
			failure := contextError(ctx)
			failure.Message = "the read model " + m.Name + " has not reached the position: " + err.Error()
			return failure
		}
	}
}

// A coverage is the position up to which one query has left out no event of another.
type coverage struct {
	sync.Mutex
	position uint64
}

// checkAwaited fails if an instance with a narrower query has left out an event. It checks each event only once.
func (c *Client) checkAwaited(ctx context.Context, m *ReadModel, b bookmark, position uint64) error {
	key := [...]string{b.clusterID, b.query.key(), m.Query.key()}
	stored, _ := c.covered.LoadOrStore(key, &coverage{})
	covered := stored.(*coverage)
	covered.Lock() // concurrent waits share one check
	defer covered.Unlock()
	return c.checkCovers(ctx, m.Name, b.query, m.Query, &covered.position, position)
}
