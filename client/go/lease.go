package annal

// A lease holds the events of one fetch. While a worker handles them, a goroutine renews the lease and acknowledges the
// finished events. If the batch is overdue, it returns all other keys, so that a handler that hangs holds only its own.

import (
	"context"
	"errors"
	"sync"
	"time"
)

const ackInterval = 50 * time.Millisecond

type lease struct {
	group     *groupRun
	name      string
	clusterID string
	events    []Event
	keys      []uint64
	duration  time.Duration

	mu          sync.Mutex // held during reports, because an append must not acknowledge an event a second time
	mayHold     bool       // the leader may have events in this lease
	renewedAt   time.Time
	current     uint64   // the position of the event that the worker has begun last
	finished    []uint64 // events whose acknowledgment is not confirmed
	wereSent    bool     // an earlier request may already have acknowledged some of the finished events
	isAppending bool     // an append is in progress, and acknowledges the events that were finished before it
	isCut       bool     // all keys but the current one may have been returned
}

// fetch waits for events. Its timeout doubles with each earlier timeout.
func (l *lease) fetch(ctx context.Context, limit, timeouts int) error {
	g := l.group
	params := Params{"group": g.Name, "lease": l.name, "member": g.member, "limit": limit, "wait_ms": fetchWait.Milliseconds()}
	timeout := min((fetchWait+max(fetchWait, g.client.pool.config.timeout))<<min(timeouts, 6), maxTimeout)
	l.renewedAt = time.Now()
	r, err := g.client.do(ctx, call{method: MethodGroupFetch, params: params, events: []Event{}, clusterID: l.clusterID, timeout: timeout})
	if l.mayHold = errors.Is(err, ErrOutcomeUnknown) || (err == nil && len(r.events) > 0); err != nil || !l.mayHold {
		return err
	}
	attempts, keys := r.uints("attempts"), r.uints("keys")
	r.require(len(attempts) == len(r.events) && len(keys) == len(r.events), "attempts")
	l.duration = time.Duration(r.uint("lease_ms")) * time.Millisecond
	if err := r.check(); err != nil {
		return err
	}
	l.events, l.keys = r.events, keys
	for i := range l.events {
		l.events[i].Attempt = int(attempts[i])
	}
	return nil
}

// keepAlive tends the lease until the returned function is called, also while the worker is stopping.
func (l *lease) keepAlive(ctx context.Context) (stop func()) {
	stopping, stopped := make(chan struct{}), make(chan struct{})
	overdueAt := time.Now().Add(batchPatience)
	go func() {
		defer close(stopped)
		for hasCut := len(l.events) == 1; ; {
			select {
			case <-stopping:
				return
			case <-time.After(ackInterval):
			}
			l.mu.Lock()
			// If an error persists, the worker gets it too.
			if !hasCut && !l.isAppending && l.current != 0 && time.Now().After(overdueAt) {
				l.isCut = true
				hasCut = l.report(ctx, Params{"renew": true, "keep": []uint64{l.current}}) == nil
			} else if len(l.finished) > 0 || time.Since(l.renewedAt) > l.duration/3 {
				l.report(ctx, Params{"renew": true})
			}
			l.mu.Unlock()
		}
	}()
	return func() {
		close(stopping)
		<-stopped
	}
}

// begin reports whether the worker may handle an event.
func (l *lease) begin(ctx context.Context, position uint64) (bool, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isCut {
		return false, nil
	}
	if time.Since(l.renewedAt) >= l.duration { // this process may have been frozen or cut off
		if err := l.report(ctx, Params{"renew": true}); err != nil {
			return false, err
		}
	}
	if !l.mayHold {
		return false, ErrLeaseLost
	}
	l.current = position
	return true, nil
}

// finish notes that an event is done. The next report or append acknowledges it.
func (l *lease) finish(position uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.finished = append(l.finished, position)
}

// appendAndFinish stores an event's output together with its acknowledgment.
func (l *lease) appendAndFinish(ctx context.Context, request call, position uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.wereSent {
		if err := l.report(ctx, Params{}); err != nil {
			return err
		}
	}
	finished := l.finished
	request.params["ack"] = Params{"group": l.group.Name, "lease": l.name, "positions": append(finished, position)}
	request.clusterID = l.clusterID
	// The append can wait for a long time, as under a rate limit, and the lease must be renewed meanwhile.
	l.finished, l.isAppending = nil, true
	l.mu.Unlock()
	r, err := l.group.client.persist(ctx, l.group.log, request)
	l.mu.Lock()
	if l.isAppending = false; err == nil {
		_, err = appendResult(r)
	}
	if err == nil {
		l.mayHold = l.mayHold && len(l.events) > 1
	} else {
		l.finished = finished
	}
	return err
}

// report sends a group_ack with the finished events. The caller holds the lock.
func (l *lease) report(ctx context.Context, params Params) error {
	if !l.mayHold {
		return nil
	}
	params["group"], params["lease"], params["positions"] = l.group.Name, l.name, l.finished
	askedAt := time.Now()
	l.wereSent = len(l.finished) > 0
	r, err := l.group.client.persist(ctx, l.group.log, call{method: MethodGroupAck, params: params, clusterID: l.clusterID})
	if err != nil {
		return err
	}
	held := r.uint("held")
	if err := r.check(); err != nil {
		return err
	}
	if l.finished, l.wereSent, l.mayHold = nil, false, held > 0; params["renew"] == true {
		l.renewedAt = askedAt
	}
	return nil
}

// release acknowledges the finished events, and returns the others without counting an attempt. A permanent error is
// left to the next fetch.
func (l *lease) release(ctx context.Context) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.report(ctx, Params{"release": true}); err != nil && len(l.finished) > 0 {
		l.group.log.Warn("annal: cannot acknowledge handled events, so they will be delivered again", "error", err)
	}
}
