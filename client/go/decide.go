package annal

// Decide and Update use optimistic concurrency: read, decide, append on the condition that nothing has changed, and
// start again after a conflict. Each attempt reads everything again, because events can be deleted or erased.

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// A Decision returns the events to append, given the events so far. It can be called several times, so it must have no
// side effects. If it returns an error, nothing is appended, and the caller gets that error unchanged.
type Decision func(history []Event) ([]NewEvent, error)

// Decide enforces a rule across streams. It reads the events that match the query, and appends what decide returns, on
// the condition that no further matching event has been stored. Otherwise, it reads and decides again, and returns
// [ErrConditionFailed] only if conflicts outlast the timeout. If decide returns no events, the result is zero.
//
// If the error matches [ErrOutcomeUnknown], the decision may have been stored. To retry, call Decide again with a
// decision that recognizes its own earlier events in the history.
func (c *Client) Decide(ctx context.Context, query Query, decide Decision) (AppendResult, error) {
	return c.retryConflicts(ctx, query, decide, func() (b basis, err error) {
		for page, err := range c.pages(ctx, MethodReadAll, Params{"query": query, "marks": true}, "") {
			if err != nil {
				return b, err
			} else if page.fields["narrowed"] == true {
				return b, narrowed()
			}
			b = basis{append(b.events, page.events...), []AppendOption{FailIfMatch(query, page.uint("head"))}, page.clusterID}
			if err := page.check(); err != nil {
				return b, err
			}
		}
		return b, nil
	})
}

// Update is like [Client.Decide] for a rule within one stream, which does not have to exist yet. The append requires
// that the stream is unchanged, and lasting conflicts give [ErrWrongExpectedVersion]. Events without a Stream are
// appended to this stream.
//
// Update uses no snapshots. If the stream was truncated, the history lacks the removed events, and the client logs
// one warning.
func (c *Client) Update(ctx context.Context, stream string, decide Decision) (AppendResult, error) {
	decideInStream := func(history []Event) ([]NewEvent, error) {
		events, err := decide(history)
		events = slices.Clone(events)
		for i := range events {
			events[i].Stream = cmp.Or(events[i].Stream, stream)
		}
		return events, err
	}
	return c.retryConflicts(ctx, Query{{Streams: []string{stream}}}, decideInStream, func() (basis, error) {
		for {
			if b, isComplete, err := c.loadStream(ctx, stream); isComplete || err != nil {
				return b, err
			}
		}
	})
}

// A basis is the input of a decision, with the options that detect a change to it.
type basis struct {
	events    []Event
	unchanged []AppendOption
	clusterID string
}

// loadStream reads a stream. The result is incomplete if events were removed between two pages.
func (c *Client) loadStream(ctx context.Context, stream string) (b basis, isComplete bool, err error) {
	params := Params{"stream": stream, "marks": true}
	// A deletion and an undelete keep the version, so the stream's state is checked too.
	var state AppendOption
	for page, err := range c.pages(ctx, MethodReadStream, params, "") {
		if err != nil {
			if asError(err).Code == ErrStreamNotFound {
				return basis{unchanged: []AppendOption{ExpectVersion(stream, 0)}}, true, nil
			}
			return b, false, err
		}
		if from, isLater := params["from"].(uint64); isLater && page.uint("first_version") > from {
			return b, false, nil
		} else if !isLater {
			if state = ExpectNoStream(stream); page.text("state") == "live" {
				state = ExpectStream(stream)
				c.warnIfTruncated(ctx, stream, page.uint("first_version"))
			}
		}
		b = basis{append(b.events, page.events...), []AppendOption{ExpectVersion(stream, page.uint("version")), state}, page.clusterID}
		if err := page.check(); err != nil {
			return b, false, err
		}
	}
	return b, true, nil
}

// warnIfTruncated warns once per client if a stream lacks events, other than those from before it was recreated.
func (c *Client) warnIfTruncated(ctx context.Context, stream string, firstVersion uint64) {
	if firstVersion <= 1 || c.hasWarned.Load() {
		return
	}
	info, err := c.do(ctx, call{method: MethodStreamInfo, params: Params{"stream": stream}})
	if err != nil {
		return
	}
	if recreated, _ := toUint(info.fields["recreated_version"]); recreated < firstVersion && !c.hasWarned.Swap(true) {
		c.log().Warn("annal: the stream was truncated, so Update decides without its earlier events",
			"stream", stream, "first_version", firstVersion)
	}
}

func (c *Client) retryConflicts(ctx context.Context, query Query, decide Decision, load func() (basis, error)) (AppendResult, error) {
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
			if isQueued = true; !hasDeadline {
				lastStart = lastStart.Add(time.Since(queuedAt))
			}
		}
		begun := time.Now()
		b, err := load()
		if err != nil {
			return AppendResult{}, err
		}
		events, err := decide(b.events)
		if err != nil || len(events) == 0 {
			return AppendResult{}, err
		}
		result, err := c.appendIn(ctx, b.clusterID, events, b.unchanged)
		// After an unknown outcome, a second decision could be stored beside the first.
		conflict := asError(err)
		conflict.Unconfirmed = nil
		isConflict := (conflict.Code == ErrConditionFailed || conflict.Code == ErrWrongExpectedVersion) && !conflict.OutcomeUnknown
		if !isConflict || time.Now().After(lastStart) {
			return result, err
		}
		c.pool.advance(b.clusterID, conflict.number("position"))
		key = turnKey(query[0])
		for _, e := range conflict.Conflicts {
			c.pool.advance(b.clusterID, e.Position)
			if i := slices.IndexFunc(query, func(f Filter) bool { return f.matches(e) }); i >= 0 {
				key = turnKey(query[i])
			}
		}
		if isQueued { // so the winner is probably another process, which no queue holds back
			backoff = min(4*backoff, 64)
			c.sleep(ctx, rand.N(max(1, min(time.Since(begun)*backoff, timeout/20, time.Second, time.Until(lastStart)))))
		}
	}
}

// turns queues the goroutines whose decisions have conflicted, so that they stop wasting each other's attempts.
// Correctness never depends on it.
type turns struct {
	mu     sync.Mutex
	queues map[string]*queue
}

type queue struct {
	holder chan struct{}
	users  int
}

func turnKey(f Filter) string { return fmt.Sprintf("%q", f) }

// contended returns the key of a queue for one of the query's filters, or "" if there is none.
func (t *turns) contended(query Query) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := 0; i < len(query) && len(t.queues) > 0; i++ {
		if key := turnKey(query[i]); t.queues[key] != nil {
			return key
		}
	}
	return ""
}

// take waits for the caller's turn, but no longer than patience, and returns the function that ends the turn.
func (t *turns) take(ctx context.Context, key string, patience time.Duration) (end func()) {
	t.mu.Lock()
	q := t.queues[key]
	if q == nil {
		if q = (&queue{holder: make(chan struct{}, 1)}); t.queues == nil {
			t.queues = map[string]*queue{}
		}
		t.queues[key] = q
	}
	q.users++
	t.mu.Unlock()
	holds := false
	select {
	case q.holder <- struct{}{}:
		holds = true
	case <-ctx.Done():
	case <-time.After(patience):
	}
	return func() {
		if holds {
			<-q.holder
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		if q.users--; q.users == 0 {
			delete(t.queues, key)
		}
	}
}
