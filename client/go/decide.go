package annal

// Decide and Update use optimistic concurrency: read, decide, append on the condition that nothing has changed, and
// start again after a conflict. Decide then reads only the later events, unless the node reports that earlier ones may
// have changed.
//
// The reads are linearizable. A decision that appends nothing has no condition to reveal a stale input, and it cannot be
// repeated on a second read either, because the client cannot tell whether it has sent writes of its own.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

const pageEventsMax = 10_000 // the most that a node allows

// A Decision returns the events to append, given the events so far. It can be called several times, so it must have no
// side effects. If it returns an error, nothing is appended, and the caller gets that error unchanged.
type Decision func(history []Event) ([]NewEvent, error)

// An UpdateOption is [Partial] or [RequestID].
type UpdateOption interface{ applyToUpdate(*decisionOptions) }

// A HistoryOption says which history a decision accepts.
type HistoryOption func(*decisionOptions)

type requestOption string

type decisionOptions struct {
	partial bool
	request *string
}

func (f HistoryOption) applyToUpdate(o *decisionOptions)  { f(o) }
func (id requestOption) applyToUpdate(o *decisionOptions) { o.request = new(string(id)) }

func newDecisionOptions[Option UpdateOption](options []Option) (o decisionOptions) {
	for _, option := range options {
		option.applyToUpdate(&o)
	}
	return o
}

// Partial accepts the remaining events of a truncated stream, instead of failing with [ErrStreamTruncated]. It also accepts
// events that an erasure has left without their [Event.Value], instead of failing with [ErrEventData].
func Partial() HistoryOption { return func(o *decisionOptions) { o.partial = true } }

// RequestID makes an update idempotent, so it can be repeated after [ErrOutcomeUnknown]. If an update of the same stream
// has stored events under this ID, and they have not been deleted, the result describes those and is a Duplicate.
// The events get their IDs from the request's, and must have none of their own.
func RequestID(id string) UpdateOption { return requestOption(id) }

// Decide enforces a rule across streams. It reads the events that match the query, and appends what decide returns, on
// the condition that no further matching event has been stored. Otherwise, it reads and decides again, and returns
// [ErrConditionFailed] only if conflicts outlast the timeout. If decide returns no events, the result is zero.
// If the query names a stream that was truncated, the error is [ErrStreamTruncated].
//
// If the error matches [ErrOutcomeUnknown], the decision may have been stored. To retry, call Decide again with a
// decision that recognizes its own earlier events in the history.
func (c *Client) Decide(ctx context.Context, query Query, decide Decision, options ...HistoryOption) (AppendResult, error) {
	resolved, err := c.resolve(query)
	if err != nil {
		return AppendResult{}, err
	}
	var read matches
	return c.retryConflicts(ctx, resolved, func() (p proposal, err error) {
		var history []Event
		if !resolved.isNothing() {
			history, err = c.readHistory(ctx, resolved, &read, newDecisionOptions(options))
			p.unchanged, p.clusterID = []Condition{FailIfMatch(query, read.head)}, read.clusterID
		}
		if err == nil {
			p.events, err = decide(history)
		}
		return p, err
	})
}

// matches holds the events of a query as they are stored, up to a head.
type matches struct {
	events          []Event
	lastPage        int    // the index of the last page's first event
	firstHead, head uint64 // of the first and the last page
	clusterID       string
}

// extend reads the events after those that m has, or all of them again if those may have changed.
func (c *Client) extend(ctx context.Context, query Query, m *matches) error {
	kept, limit := *m, pageEvents
	params := Params{"query": query, "from": m.head + 1, "limit": limit, "marks": true, "consistency": "linearizable"}
	for page, err := range c.pages(ctx, MethodReadAll, params, "") {
		if err != nil {
			return err
		} else if page.fields["narrowed"] == true {
			return narrowed()
		}
		if kept.head > 0 && (page.clusterID != kept.clusterID || page.fields["last_rewrite"] == nil ||
			page.uint("last_rewrite") > kept.firstHead) {
			*m = matches{}
			return c.extend(ctx, query, m)
		}
		m.lastPage, m.head, m.clusterID = len(m.events), page.uint("head"), page.clusterID
		if kept.head > 0 { // all pages are still valid as of this one
			m.lastPage = 0
		}
		m.events, m.firstHead = append(m.events, page.events...), cmp.Or(m.firstHead, m.head)
		if err := page.check(); err != nil {
			return err
		}
		limit = min(4*limit, pageEventsMax)
		params["limit"] = limit
	}
	return nil
}

// cloneEvents copies the payloads and tags too, with one allocation for each kind.
func cloneEvents(events []Event) []Event {
	var size, count int
	for i := range events {
		size, count = size+len(events[i].Data)+len(events[i].Metadata), count+len(events[i].Tags)
	}
	payloads, tags, clones := make([]byte, 0, size), make([]string, 0, count), slices.Clone(events)
	for i := range clones {
		e := &clones[i]
		e.Data, e.Metadata, e.Tags = carve(&payloads, e.Data), carve(&payloads, e.Metadata), carve(&tags, e.Tags)
	}
	return clones
}

// carve appends the items to the arena, and returns that copy.
func carve[S ~[]E, E any](arena *[]E, items S) S {
	if len(items) == 0 {
		return slices.Clip(items)
	}
	*arena = append(*arena, items...)
	return slices.Clip((*arena)[len(*arena)-len(items):])
}

// readHistory returns a decoded copy of the matches, which a decision may modify.
func (c *Client) readHistory(ctx context.Context, query Query, m *matches, o decisionOptions) ([]Event, error) {
	if err := c.extend(ctx, query, m); err != nil {
		return nil, err
	}
	history := cloneEvents(m.events)
	err := c.types.decodeAll(history)
	if err == nil && !o.partial {
		err = cmp.Or(c.checkComplete(ctx, query, history[m.lastPage:], m.head), c.types.checkErased(history))
	}
	return history, err
}

// checkComplete fails if a stream that the query names is truncated. A page is read at one moment, so a stream whose
// first event is in the last page was complete then.
func (c *Client) checkComplete(ctx context.Context, query Query, lastPage []Event, head uint64) error {
	var streams []string
	for _, f := range query.filters {
		streams = append(streams, f.Streams...)
	}
	for _, e := range lastPage {
		if e.Version == 1 {
			streams = slices.DeleteFunc(streams, func(stream string) bool { return stream == e.Stream })
		}
	}
	failures := make([]error, len(streams))
	var checks sync.WaitGroup
	for i, stream := range streams {
		checks.Go(func() {
			start, err := c.streamStart(ctx, stream, head)
			if start.State == "live" && start.First > start.Recreated {
				err = truncated(stream, start.First, "")
			}
			failures[i] = err
		})
	}
	checks.Wait()
	return cmp.Or(failures...)
}

// A streamStart says where a stream's readable events begin, and where its history does. Events from before the stream
// was deleted and recreated are not part of its history.
type streamStart struct {
	State     string
	First     uint64 `json:"first_version"`
	Recreated uint64 `json:"recreated_version"`
}

func (c *Client) streamStart(ctx context.Context, stream string, head uint64) (streamStart, error) {
	start := streamStart{Recreated: 1}
	err := c.Call(ctx, MethodStreamInfo, Params{"stream": stream, "consistency": Params{"at_least": head}}, &start)
	if errors.Is(err, ErrStreamNotFound) {
		err = nil
	}
	return start, err
}

func truncated(stream string, firstVersion uint64, fix string) *Error {
	err := newError(ErrStreamTruncated, "the events of %s before version %d were truncated%s; "+
		"if the decision does not need them, pass annal.Partial()", stream, firstVersion, fix)
	err.Fields = Params{"stream": stream}
	return err
}

// Update is like [Client.Decide] for a rule within one stream, which does not have to exist yet. The append requires
// that the stream is unchanged, and lasting conflicts give [ErrWrongExpectedVersion]. Events without a Stream are
// appended to this stream.
//
// Update reads the whole stream each time. For a stream that grows, use [Fold.Update] with snapshots.
func (c *Client) Update(ctx context.Context, stream string, decide Decision, options ...UpdateOption) (AppendResult, error) {
	all := Fold[[]Event]{Apply: func(history *[]Event, e Event) error {
		*history = append(*history, e)
		return nil
	}}
	return all.Update(ctx, c, stream, decide, options...)
}

// A proposal is the output of a decision, with the options that detect a change to its input.
type proposal struct {
	events    []NewEvent
	unchanged []Condition
	clusterID string
}

func (c *Client) retryConflicts(ctx context.Context, query Query, propose func() (proposal, error)) (AppendResult, error) {
	timeout := c.pool.config.timeout
	deadline, hasDeadline := ctx.Deadline()
	if hasDeadline {
		timeout = time.Until(deadline)
	}
	// An append that starts just before the deadline would end with an unknown outcome.
	lastStart := time.Now().Add(timeout - timeout/5)
	key, isQueued := c.turns.contended(query), false
	for backoff := time.Duration(1); ; {
		if key != "" && !isQueued {
			queuedAt := time.Now()
			defer c.turns.take(ctx, key, time.Until(lastStart))()
			isQueued = true
			if !hasDeadline {
				lastStart = lastStart.Add(time.Since(queuedAt))
			}
		}
		begun := time.Now()
		p, err := propose()
		if err != nil || len(p.events) == 0 {
			return AppendResult{}, err
		}
		result, err := c.appendIn(ctx, p.clusterID, p.events, collect(p.unchanged))
		// After an unknown outcome, a second decision could be stored beside the first.
		conflict := asError(err)
		conflict.Unconfirmed = nil
		isConflict := (conflict.Code == ErrConditionFailed || conflict.Code == ErrWrongExpectedVersion) && !conflict.OutcomeUnknown
		if !isConflict || time.Now().After(lastStart) {
			return result, err
		}
		key = turnKey(query.filters[0])
		for _, e := range conflict.Conflicts {
			if i := slices.IndexFunc(query.filters, func(f filter) bool { return f.matches(e) }); i >= 0 {
				key = turnKey(query.filters[i])
			}
		}
		if isQueued { // so the winner is probably another process, which no queue holds back
			backoff = min(4*backoff, 64)
			c.sleep(ctx, rand.N(max(1, min(time.Since(begun)*backoff, timeout/20, time.Second, time.Until(lastStart)))))
		}
	}
}

// requestEventID returns the ID of a request's event. The updated stream's events are numbered apart from the others,
// which the client may be unable to read.
func requestEventID(stream, request string, isOwn bool, index int) ID {
	return derivedID(derivedID(ID{}, stream), fmt.Sprintf("%s/%t/%d", request, isOwn, index))
}

// findRequest describes the events that a request has stored. If there are none, the result is zero.
func (c *Client) findRequest(ctx context.Context, stream, request string) (AppendResult, error) {
	var result AppendResult
	for _, isOwn := range []bool{true, false} {
		for index := 0; ; index++ {
			var found struct{ Event Event }
			params := Params{"id": requestEventID(stream, request, isOwn, index), "consistency": "linearizable"}
			if err := c.Call(ctx, MethodReadEvent, params, &found); errors.Is(err, ErrNotFound) {
				break
			} else if err != nil {
				return AppendResult{}, err
			}
			e := found.Event
			if !result.Duplicate {
				result = AppendResult{FirstPosition: e.Position, Versions: map[string]uint64{}, Duplicate: true}
			}
			result.FirstPosition, result.Position = min(result.FirstPosition, e.Position), max(result.Position, e.Position)
			result.Versions[e.Stream] = e.Version
		}
	}
	return result, nil
}
