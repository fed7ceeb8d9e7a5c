package annal

// A subscription has its own connection, so that a slow subscriber delays nothing else. When the connection fails or
// its node stalls, the subscription resumes on another node, after the last position that it has returned.

import (
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"time"
)

const (
	windowEvents     = 8192 // in flight to a subscriber
	subscribeTimeout = 3 * time.Second
	firstWarning     = 2 * time.Second // a failover that ends sooner is not worth a warning
	laterWarnings    = 30 * time.Second
)

// A Batch is one step of a subscription. It has events, or a lifecycle notification, or only reports progress. The
// appends that arrive while you handle one batch are combined in the next ones, up to about 1 MiB each.
type Batch struct {
	Events    []Event
	Lifecycle *Lifecycle
	// Position is where to resume with [After] once the batch is handled. For a stream, it is a version.
	Position uint64
	// ClusterID identifies the store that the position belongs to. See [InCluster].
	ClusterID string
	// Live is true once the subscription has caught up.
	Live bool
}

// A Lifecycle notification reports a change to events that a subscriber may have received before.
type Lifecycle struct {
	Kind LifecycleKind
	// Stream is the stream that has changed. It is empty for [Erased].
	Stream string
	// Version is the first version that remains for [Truncated], and otherwise the stream's version.
	Version uint64
	// Positions are those of the [Erased] events, which can include events outside of the query.
	Positions []uint64

	precedesAppend bool // a count limit's truncation has no position, and takes effect with the next events
}

// A LifecycleKind says what has happened to stored events.
type LifecycleKind string

// The kinds of lifecycle notifications.
const (
	Truncated  LifecycleKind = "truncated"  // the stream's events before Version are gone, by request or by retention
	Deleted    LifecycleKind = "deleted"    // the stream's events up to Version are gone, unless it is undeleted
	Undeleted  LifecycleKind = "undeleted"  // those events are back; read them, because they are not delivered again
	Tombstoned LifecycleKind = "tombstoned" // the stream is permanently deleted
	Erased     LifecycleKind = "erased"     // read these events again, or discard what you have derived from them
)

// Subscribe returns the events that match a query, first the stored ones and then each new one, in order and without
// gaps or repeats. Deletions and erasures arrive among them as [Batch.Lifecycle].
//
// The subscription starts when you range over it, and ends when you leave the loop. It survives failovers and outages.
// It yields an error, as its last value, only if the context ends or the problem is permanent, such as a missing grant.
// The account must be allowed to read all streams that the query can match.
func (c *Client) Subscribe(ctx context.Context, query Query, options ...SubscribeOption) iter.Seq2[Batch, error] {
	query, err := c.resolve(query)
	if err != nil {
		return failed[Batch](err)
	} else if query.isNothing() {
		return c.subscribeToNothing(ctx, newSubscribeOptions(options))
	}
	return c.subscribe(ctx, "query", query, options)
}

// subscribeToNothing is live at once, and then waits for its end.
func (c *Client) subscribeToNothing(ctx context.Context, o readOptions) iter.Seq2[Batch, error] {
	return func(yield func(Batch, error) bool) {
		if !yield(Batch{Position: o.after, ClusterID: o.clusterID, Live: true}, nil) {
			return
		}
		select {
		case <-ctx.Done():
			yield(Batch{}, contextError(ctx))
		case <-c.pool.ctx.Done():
			yield(Batch{}, closed())
		}
	}
}

// SubscribeStream is like [Client.Subscribe] for one stream, which does not have to exist yet. It counts in versions,
// and has no lifecycle notifications. To get those, subscribe to a query for the stream.
func (c *Client) SubscribeStream(ctx context.Context, stream string, options ...SubscribeOption) iter.Seq2[Batch, error] {
	return c.subscribe(ctx, "stream", stream, options)
}

func (c *Client) subscribe(ctx context.Context, key string, target any, options []SubscribeOption) iter.Seq2[Batch, error] {
	return func(yield func(Batch, error) bool) {
		o := newSubscribeOptions(options)
		if o.fromEnd && o.after > 0 {
			yield(Batch{}, invalid("a subscription takes only one of After and FromEnd"))
			return
		}
		s := c.newSubscription(key, target, o)
		defer s.disconnect()
		for {
			batch, err := s.next(ctx, nil)
			if o.skipErased {
				batch.Events = slices.DeleteFunc(batch.Events, func(e Event) bool { return e.Erased })
			}
			if err == nil {
				err = c.types.decodeAll(batch.Events)
			}
			if err != nil {
				yield(Batch{}, err)
				return
			} else if !yield(batch, nil) {
				return
			}
		}
	}
}

func newSubscribeOptions(options []SubscribeOption) (o readOptions) {
	for _, option := range options {
		option.applyToSubscription(&o)
	}
	return o
}

type subscription struct {
	client       *Client
	params       Params
	ofStream     bool
	combinesFrom int  // gather combines notifications only if at least this many are queued
	holdsClaim   bool // a lasting rejection ends it, so that another instance can take over
	fromEnd      bool // until a node has said where the end is
	after        uint64
	clusterID    string
	isRetrying   bool // a denial has been answered with a new token
	avoid        map[*node]time.Time
	failures     int       // in a row
	warnAt       time.Time // zero while the subscription works
	node         *node
	conn         *conn
	id           uint64
	held         *notification // was taken from the connection, but did not belong in the last batch
	live         bool
	unconfirmed  uint64 // events that were returned, and not yet given back as credit
	stopOnClosed func() bool
}

func (c *Client) newSubscription(key string, target any, o readOptions) *subscription {
	s := &subscription{client: c, params: o.params(key, target), ofStream: key == "stream",
		fromEnd: o.fromEnd, after: o.after, clusterID: o.clusterID, avoid: map[*node]time.Time{}}
	s.params["window"], s.params["batch"] = windowEvents, pageEvents
	s.params["timeout_ms"] = subscribeTimeout.Milliseconds()
	if !s.ofStream {
		s.params["life"] = true
	}
	return s
}

// next returns the next batch. If idle fires first, it returns a batch without progress.
func (s *subscription) next(ctx context.Context, idle <-chan time.Time) (Batch, error) {
	for {
		var batch *Batch
		var err *Error
		if ctx.Err() != nil {
			return Batch{}, contextError(ctx)
		} else if s.conn == nil {
			err = s.connect(ctx)
		} else if s.held != nil {
			batch, err = s.gather()
		} else {
			select {
			case <-ctx.Done():
			case <-idle:
				return s.batch(), nil
			case <-s.conn.done:
				err = s.conn.shutdown()
			case n := <-s.conn.notifications:
				s.conn.dequeued(n)
				s.held = &n
			}
		}
		if batch != nil {
			return *batch, nil
		}
		if err != nil && ctx.Err() == nil {
			if !s.recover(ctx, err) {
				return Batch{}, err.clone()
			}
		}
	}
}

// gather receives the held notification, and adds the events and progress that have already arrived behind it. A
// subscriber that pays for each batch can therefore keep up with a stream of small appends.
func (s *subscription) gather() (*Batch, *Error) {
	n, size := *s.held, len(s.held.params)
	s.held = nil
	combines := len(s.conn.notifications) >= s.combinesFrom
	batch, err := s.receive(n)
	n.release()
	for combines && batch != nil && batch.Lifecycle == nil && len(batch.Events) < pageEvents && len(s.conn.notifications) > 0 {
		n := <-s.conn.notifications
		s.conn.dequeued(n)
		s.held = &n
		if size += len(n.params); size > queuedBytesMax || (n.method != "events" && n.method != "checkpoint") {
			break
		}
		more, err := s.receive(n)
		if err != nil {
			break // the next call meets the error again, after this batch
		}
		s.held = nil
		if n.release(); more != nil {
			batch.Events, batch.Position = append(batch.Events, more.Events...), more.Position
		}
	}
	return batch, err
}

func (s *subscription) batch() Batch {
	return Batch{Position: s.after, ClusterID: s.clusterID, Live: s.live}
}

// recover prepares the next attempt. It returns false if the error ends the subscription.
func (s *subscription) recover(ctx context.Context, err *Error) bool {
	s.disconnect()
	isDenial := (err.Code == ErrAccessDenied || err.Code == ErrUnauthenticated) && err.Fields != nil
	if isDenial && s.client.pool.config.renewsToken() && (!s.isRetrying || err.text("reason") == "expired") {
		s.isRetrying = true
	} else if !err.isTransient() && err.Code != ErrInternal {
		return false
	}
	now := time.Now()
	maps.DeleteFunc(s.avoid, func(_ *node, at time.Time) bool { return now.Sub(at) > laterWarnings })
	if s.node != nil {
		s.avoid[s.node], s.node = now, nil
	}
	if s.warnAt.IsZero() {
		s.warnAt = now.Add(firstWarning)
	} else if now.After(s.warnAt) {
		if s.holdsClaim && err.Code == ErrOverloaded {
			return false
		}
		s.warnAt = now.Add(laterWarnings)
		s.client.log().Warn("annal: cannot subscribe, and will keep trying", "error", err)
	}
	s.client.sleep(ctx, 20*time.Millisecond<<min(s.failures, 5))
	s.failures++
	return true
}

func (s *subscription) disconnect() {
	if s.conn != nil {
		s.stopOnClosed()
		s.conn.shutdown()
		s.conn, s.held, s.live, s.unconfirmed = nil, nil, false, 0
	}
}

// connect subscribes at the node that the pool would choose for a read.
func (s *subscription) connect(ctx context.Context) *Error {
	p := s.client.pool
	n, shared, err := p.pick(ctx, time.After(firstWarning), route{avoid: s.avoid})
	if err != nil {
		return err
	} else if shared == nil {
		return newError(ErrUnreachable, "no node responded: %s", p.describe())
	}
	s.node = n
	c, err := s.dialBeside(ctx, shared)
	if err != nil {
		return err
	}
	s.conn = c
	s.stopOnClosed = context.AfterFunc(p.ctx, func() { c.close(reply{err: closed()}) })
	c.monitor(func() {
		if c.status.Load().stalled && p.hasWorking() {
			c.close(lost(errors.New("the node is stalled")))
		}
	})
	clusterID := c.status.Load().clusterID
	if clusterID == "" || clusterID != shared.status.Load().clusterID {
		return newError(ErrNotReady, "%s is not a member of the cluster", c.address)
	} else if s.clusterID != "" && clusterID != s.clusterID {
		return otherStore()
	}
	params := maps.Clone(s.params)
	if params["after"] = s.after; s.fromEnd {
		params["after"] = "end"
	}
	if position := p.sessionPosition(); position > 0 && params["consistency"] == nil {
		params["consistency"] = Params{"at_least": position}
	}
	r, err := c.ask(ctx, MethodSubscribe, params)
	if err != nil {
		return err
	}
	if s.id = r.uint("subscription"); s.fromEnd {
		s.after = r.uint("after")
	}
	if r.err != nil {
		return corrupt(r.err)
	}
	// Grants can change between connections, and positions pass over the events that the account may not read.
	if r.fields["narrowed"] == true {
		return narrowed()
	}
	s.clusterID, s.fromEnd, s.isRetrying = clusterID, false, false
	s.failures, s.warnAt = 0, time.Time{}
	return nil
}

// dialBeside makes a second connection to a node, and gives up as soon as the pool's connection to it fails.
func (s *subscription) dialBeside(ctx context.Context, shared *conn) (*conn, *Error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-shared.done:
			cancel()
		case <-ctx.Done():
		}
	}()
	return dial(ctx, s.client.pool.config, shared.address, false, handshakeTimeout, make(chan notification, queuedNotifications))
}

// receive decodes a notification. It returns neither a batch nor an error if there is nothing new.
func (s *subscription) receive(n notification) (*Batch, *Error) {
	d := decoder{rest: n.params}
	length := d.array(0)
	var batch Batch
	var position uint64
	switch n.method {
	case "events":
		d.uint()
		batch.Events, position = d.events(nil), d.uint()
		if length > 3 {
			r := record{fields: Params{"erased": d.value()}}
			markErased(batch.Events, r.uints("erased"))
			d.err = errors.Join(d.err, r.err)
		}
	case "life":
		d.uint()
		r := decodeRecord(d.raw(), nil)
		batch.Lifecycle, position = lifecycleOf(r), d.uint()
		d.err = errors.Join(d.err, r.err)
	case "caught_up", "fell_behind", "checkpoint":
		d.uint()
		position = d.uint()
	case "dropped":
		d.uint()
		return nil, decodeError(d.raw())
	default:
		return nil, nil
	}
	if d.err != nil {
		return nil, corrupt(d.err)
	}
	// A read that follows a notification must not go back to an earlier state, such as the one before an erasure.
	if !s.ofStream {
		s.client.pool.advance(s.clusterID, position)
	} else if position = s.after; len(batch.Events) > 0 {
		last := batch.Events[len(batch.Events)-1]
		position = last.Version
		s.client.pool.advance(s.clusterID, last.Position)
	}
	if s.unconfirmed += uint64(len(batch.Events)); s.unconfirmed >= windowEvents/2 {
		s.conn.notify("credit", s.id, s.unconfirmed)
		s.unconfirmed = 0
	}
	wasLive := s.live
	s.live = n.method == "caught_up" || (s.live && n.method != "fell_behind")
	if len(batch.Events) == 0 && batch.Lifecycle == nil && position <= s.after && s.live == wasLive {
		return nil, nil
	}
	s.after = max(s.after, position)
	batch.Position, batch.ClusterID, batch.Live = s.after, s.clusterID, s.live
	return &batch, nil
}

func lifecycleOf(r *record) *Lifecycle {
	l := &Lifecycle{Kind: LifecycleKind(r.text("what"))}
	switch l.Kind {
	case Erased:
		l.Positions = r.uints("positions")
	case Truncated:
		l.Stream, l.Version = r.text("stream"), r.uint("before")
		l.precedesAppend = r.fields["count_limit"] == true
	default:
		l.Stream, _ = r.fields["stream"].(string)
		l.Version, _ = toUint(r.fields["version"])
	}
	return l
}
