package annal

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
)

// An Option configures a [Client]. The settings that all of annal's clients share are part of the URL.
type Option func(*Client)

// WithLogger sets the logger for problems that no call returns, such as an outage that a subscription waits out, or a
// handler's failure. The default is [slog.Default].
func WithLogger(logger *slog.Logger) Option { return func(c *Client) { c.logger = logger } }

// WithTLSConfig takes the place of the option ca in an annals:// URL. An empty ServerName stands for each node's host.
func WithTLSConfig(config *tls.Config) Option {
	return func(c *Client) { c.pool.config.tls = config.Clone() }
}

// WithDialer makes all connections through dial, which has the form of [net.Dialer.DialContext].
func WithDialer(dial func(ctx context.Context, network, address string) (net.Conn, error)) Option {
	return func(c *Client) { c.pool.config.dial = dial }
}

// WithToken takes the place of the URL's credentials. The client calls token for each new connection, and so also when a
// token has expired or was revoked. The calls can be concurrent. An error counts as a failure to connect.
func WithToken(token func(ctx context.Context) (string, error)) Option {
	return func(c *Client) { c.pool.config.token = token }
}

// A Tracer observes a client, for traces or metrics. Each End method gets the context that its Start method has
// returned. The methods must be safe for concurrent use.
type Tracer interface {
	// TraceCallStart and TraceCallEnd surround each request with its retries, including the requests of consumers. A
	// long read has one for each page, and a subscription has none.
	TraceCallStart(ctx context.Context, method string) context.Context
	TraceCallEnd(ctx context.Context, method string, err error)

	// TraceHandlerStart and TraceHandlerEnd surround each call of a handler, or of a read model's Apply, which gets the
	// returned context.
	TraceHandlerStart(ctx context.Context, consumer string, event Event) context.Context
	TraceHandlerEnd(ctx context.Context, consumer string, err error)
}

// WithTracer sets the client's tracer.
func WithTracer(tracer Tracer) Option { return func(c *Client) { c.tracer = tracer } }
