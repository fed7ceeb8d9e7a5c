package annal

// A read model is a consumer that keeps its position in its own database. Each transaction swaps the bookmark, so two
// instances can never apply the same event. The checkpoint only mirrors the bookmark, for waits and for operators.
//
// The holder of the claim does the work. If it does not keep this instance's database current, it must be using another
// one, and this instance works too, without storing a checkpoint. Whoever loses a swap starts again from the bookmark.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math"
	"slices"
	"sync/atomic"
	"time"
)

const erasedGap = 50 // one read covers erased positions that are at most this far apart

const replayedMax = 10_000 // streams whose last replay a model remembers

var stallLimit = 30 * time.Second // without progress, after which an instance gives up its claim

var errResume = errors.New("the read model continues from its stored bookmark")

type replayed struct {
	start uint64 // the first version that the stream's rows can reflect
	until uint64 // they come from a read of the events up to this position,
	asOf  uint64 // which has seen every erasure up to this one
}

type modelRun struct {
	*ReadModel
	consumer   *consumerRun
	client     *Client
	isPrepared bool
	owesRefill bool   // for a count limit, once the append arrives that causes its truncation
	text       string // the stored bookmark
	at         bookmark
	refilledAt uint64              // the last refill has covered every change up to this position
	cleanUntil uint64              // the model has started empty, on a node that had every removal up to this position
	replayed   map[string]replayed // by stream
	steps      atomic.Uint64       // grows with each event, and about once per second between events
}

// failure returns an error of the database or the application as one that the consumer's policy applies to.
func (m *modelRun) failure(ctx context.Context, position uint64, err error) error {
	_, isHandlers := errors.AsType[*HandlerError](err)
	if err == nil || err == errResume || isHandlers || (asError(err).Code != "" && asError(err).Code != ErrEventData) {
		return err
	}
	return handlerFailure(ctx, position, err)
}

func (m *modelRun) prepare(ctx context.Context) error {
	if m.isPrepared {
		return nil
	}
	err := m.Database.Prepare(ctx)
	m.isPrepared = err == nil
	return err
}

// standBy runs instead of a session while another instance holds the claim. It returns nil if there is nothing to do.
func (m *modelRun) standBy(ctx context.Context) error {
	if err := m.prepare(ctx); err != nil {
		return m.failure(ctx, 0, err)
	}
	published, clusterID, err := m.published(ctx) // comes first, because it never passes its own database's bookmark
	if err != nil {
		return err
	}
	text, err := m.Database.Bookmark(ctx)
	if b, _ := parseBookmark(text); err != nil || published == 0 || (b.clusterID == clusterID && b.position >= published) {
		return m.failure(ctx, 0, err)
	}
	return m.follow(ctx, clusterID, 0)
}

func (m *modelRun) published(ctx context.Context) (position uint64, clusterID string, err error) {
	r, err := m.client.do(ctx, call{method: MethodCheckpointGet, params: Params{"consumer": m.Name, "consistency": "linearizable"}})
	if errors.Is(err, ErrNotFound) {
		return 0, "", nil
	} else if err != nil {
		return 0, "", err
	}
	position = r.uint("position")
	return position, r.clusterID, r.check()
}

// resume loads the bookmark, and fails if the rows could differ from those of a rebuild.
func (m *modelRun) resume(ctx context.Context, clusterID string, epoch uint64) error {
	if err := m.prepare(ctx); err != nil {
		return err
	}
	text, b, err := m.load(ctx, clusterID)
	if err == nil {
		err = m.client.checkCovers(ctx, m.Name, b.query, m.Query, new(uint64(0)), b.position)
	}
	if err == nil {
		err = m.client.checkCovers(ctx, m.Name, m.Query, b.query, new(uint64(0)), b.position)
	}
	if err == nil {
		err = m.client.checkRemovals(ctx, m.Name, b, m.Query)
	}
	if err == nil {
		m.text, m.at, m.refilledAt = text, bookmark{clusterID, epoch, b.position, m.Query, m.Tables, b.taggings}, 0
		m.replayed, m.cleanUntil, m.owesRefill = map[string]replayed{}, 0, false
		if b.position == 0 {
			m.cleanUntil = m.client.pool.sessionPosition()
		}
		_, err = m.client.checkTaggings(ctx, m.Name, &m.at)
	}
	return err
}

// follow applies events until it fails. Without the claim, the epoch is 0.
func (m *modelRun) follow(ctx context.Context, clusterID string, epoch uint64) error {
	if err := m.resume(ctx, clusterID, epoch); err != nil {
		return m.failure(ctx, 0, err)
	}
	r := m.consumer
	s := m.client.newSubscription("query", m.Query, readOptions{after: m.at.position, clusterID: clusterID})
	s.holdsClaim = true
	defer s.disconnect()
	for batch, verifyAt := (Batch{Live: true}), time.Now().Add(storeInterval); ; {
		if m.steps.Add(1); s.conn != nil && m.at.position >= r.failedAt {
			r.failures = 0
			r.log.set(Running, nil)
		}
		var err error
		if epoch != 0 {
			r.done = m.at.position
			err = r.tend(ctx, s.conn == nil || r.isUrgent(s)) // the first call also corrects a checkpoint that is ahead
		}
		if err != nil {
			return err
		}
		before := m.at.position
		if batch, err = s.next(ctx, time.After(storeInterval)); err != nil {
			return err
		} else if err := m.take(ctx, batch); err != nil {
			return m.failure(ctx, batch.Position, err)
		}
		if time.Now().After(verifyAt) {
			if err := m.verify(ctx, batch.Live && m.at.position == before); err != nil {
				return m.failure(ctx, 0, err)
			}
			verifyAt = time.Now().Add(storeInterval)
		}
	}
}

// verify notices a rebuild, a restored database, added tags and a free claim, even while no event arrives.
func (m *modelRun) verify(ctx context.Context, isIdle bool) error {
	text, err := m.Database.Bookmark(ctx)
	if err != nil {
		return err
	} else if text != m.text {
		return errResume
	}
	if wereTagged, err := m.client.checkTaggings(ctx, m.Name, &m.at); err != nil {
		return err
	} else if wereTagged {
		// The subscription can be ahead of the checked position, so it starts again.
		if err := m.commit(ctx, m.at.position, func(ModelTx) error { return nil }); err != nil {
			return err
		}
		return errResume
	}
	if m.at.epoch != 0 {
		return nil
	}
	if _, _, err := m.consumer.acquire(ctx); !errors.Is(err, ErrClaimHeld) {
		m.consumer.mayHold = true
		return errResume // the next session has the claim, or meets the error
	}
	// A node reports progress over records such as checkpoints only when a new subscription catches up.
	published, _, err := m.published(ctx)
	if err == nil && isIdle && published > m.at.position {
		return errResume
	}
	return err
}

// commit does the work and moves the bookmark, in one transaction.
func (m *modelRun) commit(ctx context.Context, position uint64, work func(ModelTx) error) error {
	next := m.at
	next.position = position
	text := next.String()
	err := m.Database.Transact(ctx, func(tx ModelTx) error {
		if swapped, err := tx.SwapBookmark(ctx, m.text, unfinished); err != nil {
			return err
		} else if !swapped {
			return errResume
		} else if err := work(tx); err != nil {
			return err
		}
		swapped, err := tx.SwapBookmark(ctx, unfinished, text)
		if err == nil && !swapped {
			// The application has rolled back the start. If its later statements have committed, so does this mark.
			tx.SwapBookmark(ctx, m.text, unfinished)
			return needsRebuild(m.Name, partialCommit)
		}
		return err
	})
	if err == nil {
		m.text, m.at = text, next
	}
	return err
}

func (m *modelRun) take(ctx context.Context, batch Batch) error {
	change := batch.Lifecycle
	precedesAppend := change != nil && change.precedesAppend
	if precedesAppend && m.OnRemoval == Refill {
		m.owesRefill = true
		return nil
	} else if m.owesRefill && batch.Position > max(m.at.position, m.refilledAt) {
		return m.refill(ctx)
	} else if !precedesAppend && (batch.Position <= m.refilledAt || (change == nil && batch.Position <= m.at.position)) {
		m.owesRefill = m.owesRefill && len(batch.Events) == 0 // the last refill has covered the append
		return nil
	} else if change != nil {
		return m.remove(ctx, *change, batch.Position)
	}
	events := slices.DeleteFunc(batch.Events, func(e Event) bool { return e.Position <= m.at.position })
	err := m.commit(ctx, batch.Position, func(tx ModelTx) error {
		for _, event := range events {
			if err := m.apply(ctx, tx, event); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil && !m.Retry && m.Database.IsMismatch(err) {
		for range m.client.readBetween(ctx, m.Query, 0, m.at.position) {
			return err // the model has applied an event before, so a migration may be in progress
		}
		return invalid("the read model %q cannot start: %v", m.Name, err)
	}
	if err == nil || m.OnRemoval == Forget || !m.Database.IsViolation(err) {
		return err
	}
	// A model that lags never receives removed events, so a valid event can collide with a row that one of them would
	// have changed.
	if m.OnRemoval == Refill {
		return m.refill(ctx)
	}
	var streams []string
	for _, event := range events {
		streams = append(streams, event.Stream)
	}
	return m.replay(ctx, streams, 0, batch.Position)
}

func (m *modelRun) apply(ctx context.Context, tx ModelTx, event Event) error {
	t := m.client.types.byName[event.Type]
	needsData := t == nil || t.goType.Size() > 0
	if m.steps.Add(1); event.Erased && len(event.Data) == 0 && needsData && m.OnRemoval != Forget {
		return nil
	} else if _, err := m.client.types.find(event.Type); err != nil {
		return err
	} else if err := m.client.callHandler(ctx, m.Name, event, tx.Apply); err != nil {
		return handlerFailure(ctx, event.Position, err)
	}
	return nil
}

func (m *modelRun) applyAll(ctx context.Context, tx ModelTx, events iter.Seq2[Event, error]) error {
	for event, err := range events {
		if err == nil {
			err = m.apply(ctx, tx, event)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// remove carries out the model's plan.
func (m *modelRun) remove(ctx context.Context, change Lifecycle, position uint64) error {
	if m.OnRemoval == Forget {
		return m.commit(ctx, position, func(tx ModelTx) error {
			if err := tx.Forget(ctx, change); err != nil {
				return handlerFailure(ctx, position, err)
			} else if change.Kind != Undeleted {
				return nil
			}
			return m.applyAll(ctx, tx, m.client.readBetween(ctx, m.Query.Streams(change.Stream), 0, position))
		})
	}
	// A replay reads only the events that remain by then, so it also carries out the truncations that are still waiting.
	last, isKnown := m.replayed[change.Stream]
	if (position < m.cleanUntil && !change.precedesAppend) || (isKnown && change.Kind == Truncated && change.Version <= last.start) {
		if position <= m.at.position {
			return nil
		}
		return m.commit(ctx, position, func(ModelTx) error { return nil })
	}
	streams := []string{change.Stream}
	if change.Kind == Erased {
		var err error
		if streams, err = m.streamsAt(ctx, change.Positions, position); err != nil {
			return err
		}
		streams = slices.DeleteFunc(streams, func(stream string) bool {
			// A later event has come from the subscription, which may have received it before its erasure.
			return position <= m.replayed[stream].asOf && slices.Max(change.Positions) <= m.replayed[stream].until
		})
	}
	if m.OnRemoval == Refill && len(streams) > 0 {
		return m.refill(ctx)
	}
	var first uint64
	if change.Kind == Truncated {
		first = change.Version // a node at this position has not yet applied a count limit's truncation
	}
	err := m.replay(ctx, streams, first, position)
	if failure, ok := errors.AsType[*HandlerError](err); ok && m.Database.IsViolation(err) {
		failure.Err = fmt.Errorf("%w; if two streams can use the same key, set OnRemoval to annal.Refill", failure.Err)
	}
	return err
}

// streamsAt returns the streams in which the erased events may have matched the query, or a former one with other types.
func (m *modelRun) streamsAt(ctx context.Context, erased []uint64, position uint64) (streams []string, err error) {
	erased = slices.Sorted(slices.Values(erased))
	wide := m.Query.wholeStreams()
	for first, last := 0, 0; first < len(erased); first = last + 1 {
		for last = first; last+1 < len(erased) && erased[last+1]-erased[last] <= erasedGap; {
			last++
		}
		o := newReadOptions([]ReadOption{After(erased[first] - 1), To(erased[last]), AtLeast(position)})
		o.asStored = true
		for event, err := range m.client.readQuery(ctx, wide, o) {
			if err != nil {
				return nil, err
			} else if _, isErased := slices.BinarySearch(erased, event.Position); isErased {
				streams = append(streams, event.Stream)
			}
		}
	}
	return streams, nil
}

// replay replaces the rows of the streams by those of their events from the version first up to the position.
func (m *modelRun) replay(ctx context.Context, streams []string, first, position uint64) error {
	streams = slices.Compact(slices.Sorted(slices.Values(streams)))
	for _, stream := range streams {
		delete(m.replayed, stream)
	}
	done, asOf := map[string]replayed{}, max(position, m.client.pool.sessionPosition())
	o := readOptions{to: position, limit: math.MaxInt, asStored: true}
	AtLeast(asOf)(&o)
	err := m.commit(ctx, position, func(tx ModelTx) error {
		clear(done)
		if len(streams) == 0 {
			return nil
		} else if err := tx.DeleteStreams(ctx, streams); err != nil {
			return err
		}
		for _, stream := range streams {
			for event, err := range m.client.readQuery(ctx, m.Query.Streams(stream), o) {
				if err != nil {
					return err
				} else if event.Version < first {
					continue
				} else if err := m.apply(ctx, tx, event); err != nil {
					return err
				}
				done[stream] = replayed{cmp.Or(done[stream].start, event.Version), position, asOf}
			}
		}
		return nil
	})
	// Without the claim, another instance can replay a stream from an older read, and leave the bookmark unchanged.
	if err == nil && m.at.epoch != 0 {
		if len(m.replayed) >= replayedMax {
			clear(m.replayed)
		}
		maps.Copy(m.replayed, done)
	}
	return err
}

// refill applies all events up to the log's head, and so covers every notification that is waiting.
func (m *modelRun) refill(ctx context.Context) error {
	var page struct{ Head uint64 }
	err := m.client.Call(ctx, MethodReadAll, Params{"query": m.Query, "limit": 1, "consistency": "linearizable"}, &page)
	if err == nil {
		err = m.commit(ctx, page.Head, func(tx ModelTx) error {
			if err := tx.DeleteAll(ctx); err != nil {
				return err
			}
			return m.applyAll(ctx, tx, m.client.readBetween(ctx, m.Query, 0, page.Head))
		})
	}
	if err == nil {
		m.refilledAt, m.owesRefill = page.Head, false
	}
	return err
}
