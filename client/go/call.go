package annal

// A call is sent to one node after another until it has a final response or its time is up. It is repeated after a
// rejection that had no effect, and after an unknown outcome only if a second execution is harmless.

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/tinylib/msgp/msgp"
)

// traits describe a method. The table is in tables.go.
type traits uint8

const (
	toLeader  traits = 1 << iota // the leader serves it
	writes                       // it changes something
	inSession                    // it takes the parameter consistency
	byID                         // an ID makes it idempotent, and the result's position is a log position
)

type call struct {
	method     string
	params     Params
	encoded    entries       // further parameters
	idempotent bool          // a write that is safe to repeat
	events     []Event       // if not nil, the empty slice that the result's events are decoded into
	clusterID  string        // if set, the call fails with ErrOtherStore in any other cluster
	timeout    time.Duration // replaces the URL's timeout, and also applies if the context has a later deadline
	feature    string        // if set, the call fails with ErrUnknownMethod at a node that lacks this feature
}

// A response is a call's result, and the cluster that its positions refer to.
type response struct {
	*record
	clusterID string
}

// attempts is the state of a call in progress.
type attempts struct {
	call
	pool      *pool
	traits    traits
	deadline  time.Time
	timer     *time.Timer
	patient   bool // the timeout is extended while a large response arrives
	count     int
	uncertain bool // an attempt of a write may have been executed
	last      *Error
}

func (c *Client) do(ctx context.Context, request call) (response, error) {
	if c.tracer == nil {
		return c.send(ctx, request)
	}
	ctx = c.tracer.TraceCallStart(ctx, request.method)
	r, err := c.send(ctx, request)
	c.tracer.TraceCallEnd(ctx, request.method, err)
	return r, err
}

func (c *Client) send(ctx context.Context, request call) (response, error) {
	a := attempts{call: request, pool: c.pool, traits: toLeader | writes}
	if known, ok := methods[a.method]; ok {
		a.traits = known
	}
	if err := a.encoded.add(a.params); err != nil {
		return response{}, err
	}
	deadline, hasDeadline := ctx.Deadline()
	if a.timeout == 0 && !hasDeadline {
		a.timeout, a.patient = c.pool.config.timeout, a.traits&writes == 0
	}
	if a.deadline = time.Now().Add(a.timeout); a.timeout == 0 || (hasDeadline && deadline.Before(a.deadline)) {
		a.deadline, a.timeout = deadline, time.Until(deadline)
	}
	a.timer = time.NewTimer(a.timeout)
	defer a.timer.Stop()

	if slots := c.slots[a.method]; slots != nil {
		if err := a.takeSlot(ctx, slots); err != nil {
			return response{}, err
		}
		defer func() { <-slots }()
	}
	result, err := a.run(ctx)
	if err == nil {
		return result, nil
	}
	err = err.clone()
	// A node compares versions only after it has looked for the IDs, and a stream never returns to an earlier version.
	isFinal := a.method == MethodAppend && slices.ContainsFunc(err.Violations, func(v Violation) bool { return v.passed })
	err.OutcomeUnknown = a.uncertain && !isFinal
	return response{}, err
}

// waitingMax limits the calls of each method that waits at a node. A node stops reading a connection that has 4,096
// requests in flight, which would also block the writes that the waiting calls depend on.
const waitingMax = 1500

func newSlots() map[string]chan struct{} {
	return map[string]chan struct{}{
		MethodCheckpointWait: make(chan struct{}, waitingMax),
		MethodGroupFetch:     make(chan struct{}, waitingMax),
	}
}

func (a *attempts) takeSlot(ctx context.Context, slots chan struct{}) *Error {
	select {
	case slots <- struct{}{}: // comes first, because the next select chooses at random if ctx has ended too
		return nil
	default:
	}
	select {
	case slots <- struct{}{}:
		return nil
	case <-a.pool.ctx.Done():
		return closed()
	case <-ctx.Done():
	case <-a.timer.C:
	}
	a.last = newError(ErrTimeout, "%d earlier calls of %s are still waiting", waitingMax, a.method)
	return a.expired(ctx)
}

func (a *attempts) isRepeatable() bool { return a.idempotent || a.traits&writes == 0 }

func (a *attempts) run(ctx context.Context) (response, *Error) {
	if ctx.Err() != nil {
		return response{}, contextError(ctx)
	}
	for {
		n, c, err := a.pool.pick(ctx, a.timer.C, route{toLeader: a.traits&toLeader != 0})
		if err != nil {
			return response{}, err
		} else if c == nil {
			return response{}, a.expired(ctx)
		}
		clusterID := c.status.Load().clusterID
		if a.clusterID != "" && clusterID != "" && clusterID != a.clusterID {
			return response{}, otherStore()
		} else if a.feature != "" && !slices.Contains(c.features, any(a.feature)) {
			return response{}, newError(ErrUnknownMethod, "the node at %s lacks the feature %q; upgrade the nodes", c.address, a.feature)
		}
		got, ok := a.exchange(ctx, c)
		if !ok {
			a.uncertain = a.uncertain || a.traits&writes != 0
			a.last = newError(ErrTimeout, "no response from %s", c.address)
			if ctx.Err() != context.Canceled {
				a.pool.failed(n)
			}
			return response{}, a.expired(ctx)
		}
		if got.err == nil {
			defer got.buffer.release()
			return a.accept(got.result, c)
		}
		delay, retry := a.examine(got, n, c)
		if !retry {
			return response{}, got.err
		}
		select {
		case <-ctx.Done():
			return response{}, a.expired(ctx)
		case <-a.timer.C:
			return response{}, a.expired(ctx)
		case <-a.pool.ctx.Done():
			return response{}, closed()
		case <-time.After(delay):
		}
	}
}

// exchange makes one attempt. It returns false if the call's time is up first.
func (a *attempts) exchange(ctx context.Context, c *conn) (reply, bool) {
	// The node's timeout leaves time for another attempt, or at least for its response to arrive.
	left := min(time.Until(a.deadline), maxTimeout)
	if a.isRepeatable() && left > time.Second {
		left /= 2
	} else {
		left -= min(left/10, 50*time.Millisecond)
	}
	extra := entries{data: make([]byte, 0, 64)}
	if a.params["timeout_ms"] == nil {
		extra.data = msgp.AppendInt64(msgp.AppendString(extra.data, "timeout_ms"), max(left.Milliseconds(), 1))
		extra.count++
	}
	if a.traits&inSession != 0 && a.params["consistency"] == nil {
		if position := a.pool.sessionPosition(); position > 0 {
			extra.data = msgp.AppendMapHeader(msgp.AppendString(extra.data, "consistency"), 1)
			extra.data = msgp.AppendUint64(msgp.AppendString(extra.data, "at_least"), position)
			extra.count++
		}
	}
	// A node without a leader would hold the request for seconds, while another node may be able to serve it.
	if s := c.status.Load(); a.traits&toLeader != 0 && a.params["forward"] == nil && (s.leads || s.leader == "") {
		extra.data = msgp.AppendBool(msgp.AppendString(extra.data, "forward"), false)
		extra.count++
	}
	a.count++
	id, replies := c.send(a.method, a.traits&writes == 0 || (a.idempotent && a.uncertain), a.encoded, extra)
	for {
		select {
		case got := <-replies:
			return got, true
		case <-ctx.Done():
		case <-a.timer.C:
			if part := c.receivedPart.Load(); a.patient && part != nil && time.Since(*part) < a.timeout {
				a.timer.Reset(tick)
				continue
			}
		}
		c.forget(id)
		select {
		case got := <-replies: // a result that has arrived is better than an unknown outcome
			return got, got.err == nil
		default:
			return reply{}, false
		}
	}
}

func (a *attempts) accept(result []byte, c *conn) (response, *Error) {
	r := response{decodeRecord(result, a.events), c.status.Load().clusterID}
	r.require(a.events == nil || r.events != nil, "events")
	if r.err != nil {
		a.uncertain = a.traits&writes != 0
		return response{}, corrupt(r.err)
	}
	name := "log_position"
	if a.traits&byID != 0 {
		name = "position"
	}
	head, _ := toUint(r.fields["head"])
	written, _ := toUint(r.fields[name])
	seen := max(head, written)
	if a.method == MethodGroupFetch {
		seen = max(seen, r.lastPosition()) // the handler's reads must include its event
	}
	a.pool.advance(r.clusterID, seen)
	return r, nil
}

// examine takes note of a failed attempt, and returns whether and when to make another.
func (a *attempts) examine(got reply, n *node, c *conn) (time.Duration, bool) {
	err := got.err
	unknown := (got.lost || err.OutcomeUnknown) && a.traits&writes != 0
	a.uncertain = a.uncertain || unknown
	a.last = err
	switch {
	case err.Code == ErrUnauthenticated && a.pool.config.renewsToken():
		a.pool.reauthenticate(c, err)
		a.last = newError(ErrUnreachable, "%s: %s", c.address, err.Message)
	case !err.isTransient() || (unknown && !a.idempotent) || (err.Code == ErrNotLeader && a.params["forward"] == false):
		return 0, false
	case err.Code == ErrUnreachable:
		a.last = newError(ErrUnreachable, "%s: %s", c.address, err.Message)
	case err.Code == ErrNotLeader:
		a.pool.redirect(n, c, err.text("leader"))
		a.last = newError(ErrNoLeader, "no leader was found; %s does not lead", c.address)
	case err.Code != ErrOverloaded && err.Fields["queued"] != true: // a queued write keeps its place at this node
		a.pool.failed(n)
	}
	backoff := min(5*time.Millisecond<<min(a.count, 7), 400*time.Millisecond)
	asked := time.Duration(min(err.number("retry_after_ms"), 2000)) * time.Millisecond
	return max(backoff, asked) + rand.N(8*time.Millisecond), true
}

// expired returns the error of a call that was canceled, or whose time is up.
func (a *attempts) expired(ctx context.Context) *Error {
	if ctx.Err() == context.Canceled {
		return contextError(ctx)
	}
	within := a.timeout.Round(time.Millisecond)
	var err *Error
	switch tooOld := a.pool.tooOld(); {
	case a.last == nil && tooOld != nil:
		err = tooOld
	case a.last == nil || (a.last.Code == ErrUnreachable && !a.uncertain):
		err = newError(ErrUnreachable, "no node responded within %v: %s", within, a.pool.describe())
	case a.uncertain:
		err = newError(ErrTimeout, "the request was not confirmed within %v: %s", within, a.last.Message)
	default:
		err = a.last.clone()
		err.Message += "; gave up after " + within.String()
	}
	err.cause = context.DeadlineExceeded
	return err
}
