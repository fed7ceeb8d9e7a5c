package annal

// Each worker of a group repeats: fetch a batch under a new lease, handle its events, and release what is left. The
// leader decides about order, retries and parking, so a worker keeps no state between batches.

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"
)

const (
	fetchWait      = 4 * time.Second
	batchTarget    = time.Second     // how much work a fetch asks for
	batchPatience  = 3 * time.Second // after this, the rest of a batch goes back to other workers
	maxBatch       = 1000
	maxConcurrency = 2048
)

// NeverPark is the value of MaxAttempts that retries a failed event forever.
const NeverPark = -1

// A Group configures [Client.RunGroup]. The durations and MaxAttempts are stored with the group. If they are zero, an
// existing group keeps its values, and a new one gets the defaults. An existing group's KeyTag and Unordered cannot change.
type Group struct {
	Name  string
	Query Query
	// Concurrency is the number of handlers that this call runs at once. The default is 1.
	Concurrency int
	// FromEnd makes a new group skip the events that exist when it is created.
	FromEnd bool
	// Widen lets Query be wider than the existing group's. "deliver" or "skip" says what happens to the earlier events
	// that only the new query matches.
	Widen string
	// KeyTag orders the events by their first tag with this prefix, instead of by stream.
	KeyTag string
	// Unordered lets events of one stream be handled at the same time.
	Unordered bool
	// MaxAttempts is the number of failures after which an event is parked, or [NeverPark]. The default is 10.
	MaxAttempts int
	// RetryDelay is the wait before the first retry, which doubles up to 64 times this value. The default is 1 second.
	RetryDelay time.Duration
	// Lease is how long the events of a dead worker wait for another. The default is 30 seconds.
	Lease time.Duration
	// Delay holds each event back until it is this old.
	Delay time.Duration
}

// Park returns an error that makes a group park the event at once, instead of retrying it. The reason is stored and
// shown to operators, so it must not contain personal data.
func Park(reason string) error { return parkError(reason) }

type parkError string

func (e parkError) Error() string { return string(e) }

// RunGroup creates or updates a consumer group, and calls handle for its events. The workers of all processes share
// the events, and those of one stream are handled in order. If the handler fails, its event is retried and finally
// parked for an operator, while only that stream waits.
//
// RunGroup waits out failovers and outages. When ctx ends, it waits for the running handlers, stores their outputs and
// returns nil. It returns an error only if the problem is permanent, such as a missing grant, a deleted group or
// [ErrUnknownType].
func (c *Client) RunGroup(ctx context.Context, group Group, handle Handler) error {
	return (&groupRun{Group: group, client: c, handle: handle}).run(ctx)
}

type groupRun struct {
	Group
	client   *Client
	handle   Handler
	isTimers bool
	log      *monitor
	member   string
}

func (g *groupRun) run(ctx context.Context) error {
	return g.client.monitored("group", g.Name, func(m *monitor) error {
		g.log, g.member = m, processName()
		return g.runWorkers(ctx)
	})
}

func (g *groupRun) runWorkers(parent context.Context) error {
	if g.handle == nil || g.Concurrency < 0 || g.Concurrency > maxConcurrency || (g.Unordered && g.KeyTag != "") {
		return invalid("a group needs a handler, a Concurrency of at most %d, and at most one of KeyTag and Unordered", maxConcurrency)
	}
	var err error
	if g.Query, err = g.client.resolveSome(g.Query); err != nil {
		return err
	}
	clusterID, err := g.join(parent)
	if err != nil {
		return ignoreStop(parent, err)
	}
	g.log.set(Running, nil)
	ctx, stop := context.WithCancel(parent)
	defer stop()
	var workers sync.WaitGroup
	var first sync.Once
	for range max(g.Concurrency, 1) {
		workers.Go(func() {
			if failure := ignoreStop(ctx, g.work(ctx, clusterID)); failure != nil {
				first.Do(func() { err = failure })
				stop()
			}
		})
	}
	workers.Wait()
	if err != nil {
		g.client.tell(MethodGroupAck, Params{"group": g.Name, "lease": "stopped", "stopped": reasonOf(err)})
	}
	return err
}

// ignoreStop drops an error that only says that the work was interrupted because ctx has ended.
func ignoreStop(ctx context.Context, err error) error {
	if ctx.Err() != nil && (errors.Is(err, ErrCanceled) || errors.Is(err, ErrUnavailable) || errors.Is(err, ErrClosed)) {
		return nil
	}
	return err
}

// hasEnded reports whether ctx has ended. A call with ctx's deadline can time out just before ctx itself does.
func hasEnded(ctx context.Context) bool {
	if deadline, ok := ctx.Deadline(); ok && !time.Now().Before(deadline) {
		select {
		case <-ctx.Done():
		case <-time.After(time.Second):
		}
	}
	return ctx.Err() != nil
}

// join stores the group's definition, and returns the cluster's ID.
func (g *groupRun) join(ctx context.Context) (string, error) {
	params := Params{"group": g.Name, "query": g.Query}
	if g.FromEnd {
		params["after"] = "end"
	}
	if g.Widen != "" {
		params["widen"] = g.Widen
	}
	if g.KeyTag != "" {
		params["key"] = Params{"tag": g.KeyTag}
	} else if g.Unordered {
		params["key"] = "none"
	} else {
		params["key"] = "stream"
	}
	if g.MaxAttempts != 0 {
		params["max_attempts"] = max(g.MaxAttempts, 0)
	}
	for name, duration := range map[string]time.Duration{"retry_ms": g.RetryDelay, "lease_ms": g.Lease, "delay_ms": g.Delay} {
		if duration != 0 {
			params[name] = duration.Milliseconds()
		}
	}
	request := call{method: MethodGroupPut, params: params, idempotent: true, timeout: g.client.pool.config.timeout}
	if g.isTimers {
		request.feature = "timers" // a leader of release 1.3 would fire no timer
	}
	for {
		r, err := g.client.do(ctx, request)
		if err == nil && r.fields["warning"] != nil {
			g.log.Warn("annal: " + r.text("warning"))
		}
		if !errors.Is(err, ErrUnavailable) || !g.client.waitOut(ctx, g.log, err) {
			return r.clusterID, err
		}
	}
}

func (g *groupRun) work(ctx context.Context, clusterID string) error {
	limit, timeouts := 1, 0
	for ctx.Err() == nil {
		l := &lease{group: g, name: NewID().String(), clusterID: clusterID}
		err := l.fetch(ctx, limit, timeouts)
		if err == nil {
			g.log.set(Running, nil)
		}
		if len(l.events) > 0 {
			begun := time.Now()
			var handled int
			handled, err = g.handleBatch(ctx, l)
			fitting := float64(handled) * float64(batchTarget) / float64(max(time.Since(begun), 1))
			limit = max(1, int(min(fitting, float64(10*limit), maxBatch)))
		} else if err == nil {
			timeouts = 0
		}
		l.release(ctx)
		switch {
		case errors.Is(err, ErrOtherStore): // the backup may not have the group
			if clusterID, err = g.join(ctx); err != nil {
				return err
			}
		case errors.Is(err, ErrLeaseLost):
			g.log.Warn("annal: the lease has expired; another worker may handle its events")
		case errors.Is(err, ErrUnavailable):
			if errors.Is(err, ErrTimeout) { // the events may be too large for the link
				timeouts++
			}
			if !errors.Is(err, ErrOutcomeUnknown) { // otherwise, the release has already waited for a working node
				g.client.waitOut(ctx, g.log, err)
			}
		case err != nil:
			return err
		}
	}
	return nil
}

// handleBatch returns the number of events that it has begun.
func (g *groupRun) handleBatch(ctx context.Context, l *lease) (handled int, err error) {
	defer l.keepAlive(ctx)()
	failedKeys := map[uint64]bool{}
	for i, event := range l.events {
		if failedKeys[l.keys[i]] {
			continue // a failure takes the later events of its key out of the lease
		}
		if ok, err := l.begin(ctx, event.Position); !ok || ctx.Err() != nil {
			return handled, err
		}
		if !g.Query.mayHaveMatched(event) {
			return handled, invalid("the group %q delivered the event at position %d, which does not match this worker's "+
				"query; the group was widened, or reset with another query", g.Name, event.Position)
		}
		handled++
		failure, err := g.handleEvent(ctx, l, event)
		if failure != nil {
			failedKeys[l.keys[i]] = true
			err = g.fail(ctx, l, event, failure)
		}
		if err != nil {
			return handled, err
		}
	}
	return handled, nil
}

// handleEvent returns a failure that counts as the event's attempt, or an error that ends the batch.
func (g *groupRun) handleEvent(ctx context.Context, l *lease, event Event) (failure, err error) {
	if g.isTimers {
		if isDue, err := g.isStillDue(ctx, event); err != nil {
			return nil, err
		} else if !isDue {
			l.finish(event.Position)
			return nil, nil
		}
	}
	if _, err := g.client.types.find(event.Type); err != nil {
		return nil, err // a newer release may know the type, so the event must not be parked
	}
	var out Output
	handle := func(ctx context.Context, event Event) error { return g.handle(ctx, event, &out) }
	if failure := g.client.callHandler(ctx, g.Name, event, handle); failure != nil {
		if hasEnded(ctx) {
			return nil, contextError(ctx)
		}
		return failure, nil
	}
	if len(out.events) == 0 {
		l.finish(event.Position)
		return nil, nil
	}
	options := collect(out.conditions)
	if g.isTimers {
		options.requireUnchanged(event)
	}
	request, err := out.encode(ctx, g.client, g.Name, event, options)
	if err == nil {
		err = l.appendAndFinish(ctx, request, event.Position)
	}
	switch {
	case err == nil || errors.Is(err, ErrLeaseLost) || blamesWorker(err):
		return nil, err
	case out.wasHandledBefore(err) || (g.isTimers && timerHasChanged(event, err)):
		l.finish(event.Position)
		return nil, nil
	}
	return err, nil
}

func (g *groupRun) fail(ctx context.Context, l *lease, event Event, failure error) error {
	park, parks := errors.AsType[parkError](failure)
	g.log.Warn("annal: the handler failed", "position", event.Position, "stream", event.Stream, "type", event.Type,
		"attempt", event.Attempt, "error", failure)
	reason := shorten(cmp.Or(string(park), reasonOf(failure)), maxReasonBytes)
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.report(ctx, Params{"failed": []Params{{"position": event.Position, "reason": reason, "park": parks}}})
}
