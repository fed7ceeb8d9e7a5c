package annal

import (
	"context"
	"iter"
	"math"
)

const pageEvents = 1000

// A ReadOption adjusts a read. Its numbers are versions for a stream, and positions for a query.
type ReadOption interface{ applyToRead(*readOptions) }

// A SubscribeOption adjusts a subscription. Its numbers are versions for a stream, and positions for a query.
type SubscribeOption interface{ applyToSubscription(*readOptions) }

// A CommonOption is both a [ReadOption] and a [SubscribeOption].
type CommonOption func(*readOptions)

type (
	readOnly      func(*readOptions)
	subscribeOnly func(*readOptions)
)

func (f CommonOption) applyToRead(o *readOptions)          { f(o) }
func (f CommonOption) applyToSubscription(o *readOptions)  { f(o) }
func (f readOnly) applyToRead(o *readOptions)              { f(o) }
func (f subscribeOnly) applyToSubscription(o *readOptions) { f(o) }

type readOptions struct {
	after       uint64
	to          uint64
	limit       int
	backward    bool
	fromEnd     bool
	skipErased  bool
	consistency any
	clusterID   string
	asStored    bool // the events are not decoded
}

func newReadOptions(options []ReadOption) readOptions {
	o := readOptions{to: math.MaxUint64, limit: math.MaxInt}
	for _, option := range options {
		option.applyToRead(&o)
	}
	return o
}

// After leaves out the events up to and including n, in either direction.
func After(n uint64) CommonOption { return func(o *readOptions) { o.after = n } }

// To leaves out the events after n, in either direction.
func To(n uint64) ReadOption { return readOnly(func(o *readOptions) { o.to = n }) }

// Limit ends a read after n events.
func Limit(n int) ReadOption { return readOnly(func(o *readOptions) { o.limit = n }) }

// Backward reads the newest event first.
func Backward() ReadOption { return readOnly(func(o *readOptions) { o.backward = true }) }

// FromEnd starts a subscription with the events that are appended after its first [Batch].
func FromEnd() SubscribeOption { return subscribeOnly(func(o *readOptions) { o.fromEnd = true }) }

// SkipErased leaves out the events that have been erased.
func SkipErased() CommonOption { return func(o *readOptions) { o.skipErased = true } }

// Linearizable includes every write that was acknowledged to any client before the read. By default, a read includes
// this client's writes and whatever it has read or received before.
func Linearizable() CommonOption { return func(o *readOptions) { o.consistency = "linearizable" } }

// AtLeast includes everything up to a log position, such as that of another client's append.
func AtLeast(position uint64) CommonOption {
	return func(o *readOptions) { o.consistency = Params{"at_least": position} }
}

// InCluster fails with [ErrOtherStore] unless the cluster has this ID, or the ID is empty. A restore assigns positions
// again, so store [Batch.ClusterID] with a position, and pass both when you resume.
func InCluster(id string) CommonOption { return func(o *readOptions) { o.clusterID = id } }

// Read returns the events that match a query, in log order. It fetches one page at a time, and an error ends the
// iteration:
//
//	for event, err := range client.Read(ctx, query) {
//		if err != nil {
//			return err
//		}
//		…
//	}
//
// If the account may read only some streams, the events of the others are left out.
func (c *Client) Read(ctx context.Context, query Query, options ...ReadOption) iter.Seq2[Event, error] {
	query, err := c.resolve(query)
	if err != nil {
		return failed[Event](err)
	}
	return c.readQuery(ctx, query, newReadOptions(options))
}

// readQuery reads a resolved query.
func (c *Client) readQuery(ctx context.Context, query Query, o readOptions) iter.Seq2[Event, error] {
	if query.isNothing() {
		o.limit = 0
	}
	return c.read(ctx, MethodReadAll, "query", query, o)
}

// failed returns an iteration that only has an error.
func failed[T any](err error) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) { yield(*new(T), err) }
}

// ReadStream is like [Client.Read] for the events of one stream. A stream that does not exist has none.
func (c *Client) ReadStream(ctx context.Context, stream string, options ...ReadOption) iter.Seq2[Event, error] {
	return c.read(ctx, MethodReadStream, "stream", stream, newReadOptions(options))
}

// Collect returns all events of a read, or its error.
func Collect(events iter.Seq2[Event, error]) ([]Event, error) {
	var all []Event
	for event, err := range events {
		if err != nil {
			return nil, err
		}
		all = append(all, event)
	}
	return all, nil
}

// Count returns the number of events that match a query.
func (c *Client) Count(ctx context.Context, query Query) (uint64, error) {
	query, err := c.resolve(query)
	if err != nil || query.isNothing() {
		return 0, err
	}
	r, err := c.do(ctx, call{method: MethodCount, params: Params{"query": query}})
	if err != nil {
		return 0, err
	}
	count := r.uint("count")
	return count, r.check()
}

func (c *Client) read(ctx context.Context, method, key string, target any, o readOptions) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		if o.limit < 0 {
			yield(Event{}, invalid("the Limit of a read must not be negative"))
			return
		}
		if o.to <= o.after || o.limit == 0 {
			return
		}
		left := o.limit
		params := o.params(key, target)
		params["limit"] = min(left, pageEvents)
		first, last := "from", "to"
		if o.backward {
			params["direction"], first, last = "backward", last, first
		}
		if o.after > 0 {
			params[first] = o.after + 1
		}
		if o.to < math.MaxInt64 {
			params[last] = o.to
		}
		for page, err := range c.pages(ctx, method, params, o.clusterID) {
			if err != nil {
				if asError(err).Code != ErrStreamNotFound {
					yield(Event{}, err)
				}
				return
			}
			for _, event := range page.events {
				if o.skipErased && event.Erased {
					continue
				}
				if len(c.types.declared) > 0 && !o.asStored {
					if event, err = c.types.decoded(event); err != nil {
						yield(Event{}, err)
						return
					}
				}
				left--
				if !yield(event, nil) || left == 0 {
					return
				}
			}
			params["limit"] = min(left, pageEvents)
		}
	}
}

// params returns the parameters that reads and subscriptions share.
func (o readOptions) params(key string, target any) Params {
	params := Params{key: target, "marks": true}
	if o.skipErased && key == "query" { // for a stream, the client skips them
		params["erased"] = "skip"
	}
	if o.consistency != nil {
		params["consistency"] = o.consistency
	}
	return params
}

// pages returns the pages of a read, which all come from one cluster. It updates params["from"] for each page, and
// reuses the slice of events.
func (c *Client) pages(ctx context.Context, method string, params Params, clusterID string) iter.Seq2[response, error] {
	return func(yield func(response, error) bool) {
		for events := []Event{}; ; {
			page, err := c.do(ctx, call{method: method, params: params, events: events[:0], clusterID: clusterID})
			var isLast bool
			var next uint64
			if err == nil {
				if isLast = page.flag("end"); !isLast {
					next = page.uint("next")
					page.require(next != 0, "next") // 0 would start the read again
				}
				err = page.check()
			}
			if !yield(page, err) || err != nil || isLast {
				return
			}
			params["from"], clusterID, events = next, page.clusterID, page.events
		}
	}
}

// readBetween reads a resolved query on a node that has reached the position `to`, and leaves the events as stored.
func (c *Client) readBetween(ctx context.Context, query Query, after, to uint64) iter.Seq2[Event, error] {
	return c.readQuery(ctx, query, readOptions{after: after, to: to, limit: math.MaxInt, consistency: Params{"at_least": to}, asStored: true})
}
