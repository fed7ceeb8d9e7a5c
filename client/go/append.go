package annal

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tinylib/msgp/msgp"
)

// An AppendResult describes a stored append.
type AppendResult struct {
	FirstPosition uint64            // of the first event
	Position      uint64            // of the last event
	Versions      map[string]uint64 // the new version of each stream that was written
	// Duplicate is true if the events were stored before, by an earlier append or attempt with the same IDs.
	Duplicate bool
}

// An AppendOption adds a requirement to an append, or something that is stored atomically with its events.
type AppendOption interface{ applyToAppend(*appendOptions) }

// A Condition is an [AppendOption] that a handler's [Output] takes too.
type Condition func(*appendOptions)

type progressOption func(*appendOptions)

func (f Condition) applyToAppend(o *appendOptions)      { f(o) }
func (f progressOption) applyToAppend(o *appendOptions) { f(o) }

type appendOptions struct {
	expectations []expectation
	conditions   []failIf
	checkpoint   Params
	ack          Params
}

type failIf struct {
	query Query
	after uint64
}

type expectation struct {
	stream string
	value  any // a version, "no_stream" or "stream_exists"
}

func expect(stream string, value any) Condition {
	return func(o *appendOptions) { o.expectations = append(o.expectations, expectation{stream, value}) }
}

// ExpectVersion fails the append with [ErrWrongExpectedVersion] unless the stream is at this version. A stream that
// has never had an event is at version 0. Like all expectations, it can name a stream that the append does not write.
func ExpectVersion(stream string, version uint64) Condition { return expect(stream, version) }

// ExpectNoStream fails the append with [ErrWrongExpectedVersion] unless the stream is new or deleted.
func ExpectNoStream(stream string) Condition { return expect(stream, "no_stream") }

// ExpectStream fails the append with [ErrWrongExpectedVersion] if the stream is new or deleted.
func ExpectStream(stream string) Condition { return expect(stream, "stream_exists") }

// FailIfMatch fails the append with [ErrConditionFailed] if any event after the position matches the query. With the
// position 0 and a query for a tag, it keeps a value unique.
func FailIfMatch(query Query, after uint64) Condition {
	return func(o *appendOptions) { o.conditions = append(o.conditions, failIf{query, after}) }
}

// WithCheckpoint stores a consumer's checkpoint with the events. The append fails with [ErrCheckpointConflict] if the
// stored epoch is higher. [Client.RunConsumer] does this for you.
func WithCheckpoint(consumer string, checkpoint Checkpoint) AppendOption {
	return progressOption(func(o *appendOptions) {
		o.checkpoint = Params{"consumer": consumer, "position": checkpoint.Position, "epoch": checkpoint.Epoch}
	})
}

// WithAck acknowledges events of a consumer group with the append, which fails with [ErrLeaseLost] unless the lease
// holds them. [Client.RunGroup] does this for you.
func WithAck(group, lease string, positions ...uint64) AppendOption {
	return progressOption(func(o *appendOptions) { o.ack = Params{"group": group, "lease": lease, "positions": positions} })
}

// Append stores events in one or more streams, in the order given: all of them, or none. When it returns without an
// error, a majority of the nodes has the events on disk.
//
// Events without an ID get one, so the client's own retries store nothing twice. If the error matches
// [ErrOutcomeUnknown], you can retry just as safely by appending [Error.Unconfirmed] with the same options. The caller's
// slice is not changed.
func (c *Client) Append(ctx context.Context, events []NewEvent, options ...AppendOption) (AppendResult, error) {
	return c.appendIn(ctx, "", events, collect(options))
}

var appendBuffers = sync.Pool{New: func() any { return new([]byte) }}

// appendIn appends, unless clusterID is set and is not the cluster's ID.
func (c *Client) appendIn(ctx context.Context, clusterID string, events []NewEvent, o appendOptions) (AppendResult, error) {
	buffer := appendBuffers.Get().(*[]byte)
	defer appendBuffers.Put(buffer)
	events = withDefaults(events)
	request, err := c.encodeAppend(ctx, events, o, (*buffer)[:0])
	if err != nil {
		return AppendResult{}, err
	}
	*buffer = request.encoded.data
	request.clusterID = clusterID
	r, err := c.do(ctx, request)
	var result AppendResult
	if err == nil {
		result, err = appendResult(r)
	}
	if err == nil {
		return result, nil
	}
	if failure := asError(err); failure.OutcomeUnknown {
		failure.Unconfirmed = events
	}
	return AppendResult{}, err
}

func collect[Option AppendOption](options []Option) (o appendOptions) {
	for _, option := range options {
		option.applyToAppend(&o)
	}
	return o
}

func appendResult(r response) (AppendResult, error) {
	result := AppendResult{r.uint("first_position"), r.uint("position"), map[string]uint64{}, r.flag("duplicate")}
	for stream, value := range field[map[string]any](r.record, "versions") {
		version, ok := toUint(value)
		r.require(ok, "versions")
		result.Versions[stream] = version
	}
	if r.err != nil {
		err := corrupt(r.err)
		err.OutcomeUnknown = true
		return AppendResult{}, err
	}
	return result, nil
}

// withDefaults returns a copy in which every event has an ID and a stream.
func withDefaults(events []NewEvent) []NewEvent {
	events = slices.Clone(events)
	now := time.Now()
	for i := range events {
		e := &events[i]
		if e.ID == (ID{}) {
			e.ID = newIDAt(now)
		}
		if e.Stream == "" && len(e.Tags) > 0 {
			e.Stream = strings.Replace(e.Tags[0], ":", "-", 1)
		} else if e.Stream == "" {
			e.Stream = "event-" + e.ID.String()
		}
	}
	return events
}

// encodeAppend builds the request in buf, and sets the events' types.
// Consecutive events of a stream form one write, so the log keeps their order.
func (c *Client) encodeAppend(ctx context.Context, events []NewEvent, o appendOptions, buf []byte) (call, error) {
	for i := 0; i < len(events) && len(c.types.declared) > 0; i++ {
		if err := c.types.prepare(&events[i]); err != nil {
			return call{}, err
		} else if err := c.checkTagRules(ctx, events[i]); err != nil {
			return call{}, err
		}
	}
	// A stream's version must come before any further expectation, which can only be a state.
	unused := slices.Clone(o.expectations)
	slices.SortStableFunc(unused, func(a, b expectation) int { return a.rank() - b.rank() })
	var starts []int
	for i := range events {
		if i == 0 || events[i].Stream != events[i-1].Stream {
			starts = append(starts, i)
		}
	}
	buf = msgp.AppendArrayHeader(msgp.AppendString(buf, "writes"), uint32(len(starts)))
	starts = append(starts, len(events))
	var payloads payloadEncoder
	for w, start := range starts[:len(starts)-1] {
		stream := events[start].Stream
		at := slices.IndexFunc(unused, func(e expectation) bool { return e.stream == stream })
		if at >= 0 && !slices.ContainsFunc(events[:start], func(e NewEvent) bool { return e.Stream == stream }) {
			buf = msgp.AppendString(msgp.AppendMapHeader(buf, 3), "expected_version")
			buf, _ = msgp.AppendIntf(buf, unused[at].value)
			unused = slices.Delete(unused, at, at+1)
		} else {
			buf = msgp.AppendMapHeader(buf, 2)
		}
		buf = msgp.AppendString(msgp.AppendString(buf, "stream"), stream)
		buf = msgp.AppendArrayHeader(msgp.AppendString(buf, "events"), uint32(starts[w+1]-start))
		for i := start; i < starts[w+1]; i++ {
			var err error
			if buf, err = payloads.appendEvent(buf, &events[i]); err != nil {
				return call{}, invalid("invalid event at index %d: %w", i, err)
			}
		}
	}
	params := Params{"on_conflict": "events"}
	var checks []any
	for _, e := range unused {
		checks = append(checks, Params{"stream": e.stream, "expected_version": e.value})
	}
	if checks != nil {
		params["checks"] = checks
	}
	var conditions []any
	for _, condition := range o.conditions {
		query, err := c.resolve(condition.query)
		if err != nil {
			return call{}, err
		} else if !query.isNothing() {
			conditions = append(conditions, Params{"fail_if": query, "after": condition.after})
		}
	}
	if conditions != nil {
		params["condition"] = conditions
	}
	if o.checkpoint != nil {
		params["checkpoint"] = o.checkpoint
	}
	if o.ack != nil {
		params["ack"] = o.ack
	}
	return call{method: MethodAppend, params: params, encoded: entries{1, buf}, idempotent: true}, nil
}

func (e expectation) rank() int {
	if _, isVersion := e.value.(uint64); isVersion {
		return 0
	}
	return 1
}

func (p *payloadEncoder) appendEvent(buf []byte, e *NewEvent) ([]byte, error) {
	if e.err != nil {
		return nil, e.err
	}
	fields := uint32(3)
	if e.Metadata != nil {
		fields++
	}
	if len(e.Tags) > 0 {
		fields++
	}
	buf = msgp.AppendString(msgp.AppendString(msgp.AppendMapHeader(buf, fields), "type"), e.Type)
	buf = msgp.AppendBytes(msgp.AppendString(buf, "id"), e.ID[:])
	payload, err := p.encode(e.Data)
	buf = msgp.AppendBytes(msgp.AppendString(buf, "data"), payload)
	if e.Metadata != nil && err == nil {
		payload, err = p.encode(e.Metadata)
		buf = msgp.AppendBytes(msgp.AppendString(buf, "metadata"), payload)
	}
	if len(e.Tags) > 0 {
		buf = msgp.AppendArrayHeader(msgp.AppendString(buf, "tags"), uint32(len(e.Tags)))
		for _, tag := range e.Tags {
			buf = msgp.AppendString(buf, tag)
		}
	}
	return buf, err
}
