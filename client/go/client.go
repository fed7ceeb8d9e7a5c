package annal

import (
	"cmp"
	"context"
	"log/slog"
	"reflect"
	"sync"
	"time"
)

// A Client is a handle for a cluster. It is safe for concurrent use, and a program needs only one.
type Client struct {
	pool     *pool
	logger   *slog.Logger
	tracer   Tracer
	types    registry
	monitors monitors
	covered  sync.Map // by cluster and pair of queries, the position up to which checkAwaited has compared them
	turns    turns
	slots    map[string]chan struct{} // by method, an element for each waiting call in progress
}

// Open returns a client for a connection URL, such as
//
//	annal://127.0.0.1:7001
//	annals://TOKEN@db1:7001,db2:7001,db3:7001?ca=sha256:FINGERPRINT
//
// An empty URL stands for the environment variable ANNAL_URL, or else for ports 7001 to 7003 on 127.0.0.1.
//
// Open only checks its arguments. The client connects when it is first used, so a service can start before its cluster.
// Call [Client.Ping] to check the connection.
func Open(url string, options ...Option) (*Client, error) {
	var err error
	if url == "" {
		if url, err = urlFromEnvironment(); err != nil {
			return nil, err
		}
	}
	cfg, err := parseURL(url)
	if err != nil {
		return nil, err
	}
	c := &Client{pool: newPool(cfg), slots: newSlots()}
	for _, option := range options {
		option(c)
	}
	if err := cmp.Or(cfg.checkOptions(), c.types.index()); err != nil {
		return nil, err
	}
	return c, nil
}

// Close closes all connections. Calls, subscriptions and consumers that are in progress fail with [ErrClosed]. To
// stop a consumer cleanly, cancel its context and wait for it to return before you close the client.
func (c *Client) Close() { c.pool.close() }

// Ping checks that a node responds. It requires no permission, so it can succeed although the token is missing or revoked.
func (c *Client) Ping(ctx context.Context) error { return c.Call(ctx, MethodPing, nil, nil) }

// Params holds the parameters of a [Client.Call]. A value can be nil, a boolean, number, string, []byte, UUID, [Query]
// or [time.Time], or a slice or map of those. A [time.Duration] is rejected, because each parameter has its own unit.
type Params = map[string]any

// Call sends any method of the protocol reference, except for subscribe.
//
// The result is stored in the value that result points to, unless result is nil. A struct's fields are matched as by
// [json.Unmarshal], and can also be an [ID], an [Event] or a [time.Time]. A string, []byte or [json.RawMessage] gets the
// protocol's bytes as they are. An interface gets int64 for integers.
//
// Call fails over like other methods, and gives an ID to every write that takes one, such as a deletion or an erasure.
// It does not repeat any other write whose outcome is unknown, but returns an error that matches [ErrOutcomeUnknown].
func (c *Client) Call(ctx context.Context, method string, params Params, result any) error {
	if method == MethodSubscribe || method == MethodUnsubscribe {
		return invalid("Call cannot receive notifications; use Subscribe or SubscribeStream")
	}
	if v := reflect.ValueOf(result); result != nil && (v.Kind() != reflect.Pointer || v.IsNil()) {
		return invalid("the result must be nil or a pointer to a value, but is a %T", result)
	}
	request := call{method: method, params: Params{}}
	for name, value := range params {
		var err error
		if request.params[name], err = plain(value, c.resolveSome); err != nil {
			return invalidParameter(name, err)
		}
	}
	if params["id"] == (ID{}) {
		delete(request.params, "id")
	}
	return c.doInto(ctx, request, result)
}

// doInto gives the request an ID if its method takes one, sends it, and stores the result unless that is nil.
func (c *Client) doInto(ctx context.Context, request call, result any) error {
	if methods[request.method]&byID != 0 && request.method != MethodAppend {
		request.idempotent = true
		if request.params["id"] == nil {
			request.params["id"] = NewID()
		}
	}
	r, err := c.do(ctx, request)
	if err != nil || result == nil {
		return err
	}
	if fields, ok := result.(*map[string]any); ok {
		*fields = r.fields
	} else if err := assignTo(result, r.fields); err != nil {
		failure := invalid("%s has succeeded, but its result does not fit into %T: %w", request.method, result, err)
		failure.OutcomeUnknown = methods[request.method]&writes != 0 // any other error promises that nothing was stored
		return failure
	}
	return nil
}

func (c *Client) log() *slog.Logger {
	if c.logger != nil {
		return c.logger
	}
	return slog.Default()
}

// sleep waits, and returns false as soon as the context ends or the client is closed.
func (c *Client) sleep(ctx context.Context, duration time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-c.pool.ctx.Done():
		return false
	case <-time.After(duration):
		return true
	}
}
