package annal

// A conn carries many requests at once. Three goroutines serve it: one reads, one writes, and one pings the node.
// Whichever notices a failure closes the connection, which ends all three and fails every pending request.

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tinylib/msgp/msgp"
)

const (
	dialTimeout      = 10 * time.Second // includes the name lookup; calls try other nodes meanwhile
	handshakeTimeout = 5 * time.Second
	briefTimeout     = 2 * time.Second  // for a handshake, if another connection may reach another node
	passwordTimeout  = 30 * time.Second // nodes queue their password checks

	// Silence is counted in ticks, so that a pause of this process is not blamed on the node.
	tick         = 200 * time.Millisecond
	pingTicks    = 5
	silenceTicks = 10

	leaderlessPings = 3        // in a row, after which a node counts as stalled
	largeRequest    = 64 << 10 // delays pings, so the node is asked to report its progress
	bufferSize      = 64 << 10
	slowestDownload = 4 << 10 // bytes per second; a slower message probably has a corrupt length
)

var errSilent = errors.New("the node does not respond")

// status is what a node has last said about itself.
type status struct {
	clusterID string
	leader    string
	members   []string
	leads     bool
	stalled   bool
}

// A reply is the outcome of one request.
type reply struct {
	result []byte
	buffer *buffer // holds the result
	err    *Error
	lost   bool // the node has not responded, and may have executed the request
}

type waiter struct {
	reply   chan reply
	movable bool // the request can be repeated elsewhere without making its outcome less certain
}

type notification struct {
	method string
	params []byte
	buffer *buffer // holds the parameters, unless they are small
}

// A subscriber that is busy finds up to this many notifications, or bytes, when it returns.
const (
	queuedNotifications = 1024
	queuedBytesMax      = 1 << 20
)

// newNotification copies the parameters. Small ones take no pooled buffer, which can be large, because many can wait.
func newNotification(method string, params []byte) notification {
	if len(params) < queuedBytesMax/16 {
		return notification{method, bytes.Clone(params), nil}
	}
	copied := newBuffer(params)
	return notification{method, copied.data, copied}
}

func (n notification) release() {
	if n.buffer != nil {
		n.buffer.release()
	}
}

type conn struct {
	address       string
	clusterName   string
	maxRequest    int
	features      []any
	socket        net.Conn
	notifications chan notification // nil unless the connection serves a subscription
	queuedBytes   atomic.Int64      // the memory of those notifications
	wakeReader    chan struct{}
	status        atomic.Pointer[status]
	receivedPart  atomic.Pointer[time.Time] // when part of an incomplete message last arrived
	wakeWriter    chan struct{}
	done          chan struct{}
	goroutines    sync.WaitGroup

	mu      sync.Mutex
	out     []byte
	pending map[uint32]waiter
	lastID  uint32
	failure *reply // why the connection is closed
	asked   bool   // a request was sent since the node was last heard
	heard   bool   // bytes have arrived since the last tick
	paused  bool   // the reader waits for the subscriber
}

// dial connects to a node and authenticates. With prove, the path must also carry large packets. The timeout is
// that of the handshake. The caller must call shutdown on the connection, and should call monitor.
func dial(ctx context.Context, cfg *config, address string, prove bool, timeout time.Duration, notifications chan notification) (*conn, *Error) {
	dialing, stopDialing := context.WithTimeout(ctx, dialTimeout)
	defer stopDialing()
	hello, err := cfg.helloParams(dialing)
	if err != nil {
		return nil, newError(ErrUnreachable, "%w", err)
	}
	connect := cfg.dial
	if connect == nil {
		connect = new(net.Dialer).DialContext
	}
	socket, err := connect(dialing, "tcp", address)
	if err != nil {
		return nil, newError(ErrUnreachable, "%v", err)
	}
	if cfg.hello["password"] != "" {
		timeout = passwordTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	c := &conn{address: address, socket: socket, notifications: notifications,
		wakeReader: make(chan struct{}, 1), wakeWriter: make(chan struct{}, 1), done: make(chan struct{}), pending: map[uint32]waiter{}}
	stream := socket
	if cfg.trust != nil {
		host, _, _ := net.SplitHostPort(address)
		secure := tls.Client(socket, cfg.tlsConfig(host))
		if err := secure.HandshakeContext(ctx); err != nil {
			socket.Close()
			if _, isPlain := errors.AsType[tls.RecordHeaderError](err); isPlain {
				err = errors.New("the node does not use TLS; start the URL with annal://")
			} else if ctx.Err() != nil {
				err = errSilent
			}
			return nil, newError(ErrUnreachable, "%w", err)
		}
		stream = secure
	}
	c.goroutines.Go(func() { c.close(c.read(stream)) })
	c.goroutines.Go(func() { c.write(stream) })
	failure := c.handshake(ctx, hello)
	if failure == nil && prove {
		_, failure = c.ask(ctx, MethodPing, Params{"echo": strings.Repeat("x", 10_000)})
	}
	if failure != nil {
		c.shutdown()
		return nil, failure
	}
	return c, nil
}

// minLevel is the feature level of release 1.3, the oldest that this client works with.
const minLevel = 21

func (c *conn) handshake(ctx context.Context, hello Params) *Error {
	r, err := c.ask(ctx, MethodHello, hello)
	if err != nil {
		return err
	}
	if r.fields["server"] != "annal" || r.fields["protocol"] != int64(1) {
		return newError(ErrUnreachable, "the server does not speak version 1 of the annal protocol")
	}
	if level, _ := toUint(r.fields["max_level"]); level < minLevel {
		return newError(ErrUnknownMethod, "the node at %s runs annal %v, but this client requires 1.3 or later; upgrade the node",
			c.address, r.fields["version"])
	}
	c.clusterName, _ = r.fields["cluster"].(string)
	c.features, _ = r.fields["features"].([]any)
	limits, _ := r.fields["limits"].(map[string]any)
	size, _ := toUint(limits["max_message"])
	c.maxRequest = int(min(size, maxMessage))
	c.status.Store(statusOf(r))
	return nil
}

func statusOf(r *record) *status {
	s := &status{leads: r.fields["role"] == "leader"}
	s.clusterID, _ = r.fields["cluster_id"].(string)
	s.leader, _ = r.fields["leader"].(string)
	members, _ := r.fields["other_members"].([]any)
	for _, member := range members {
		if address, ok := member.(string); ok {
			s.members = append(s.members, address)
		}
	}
	stalled := r.fields["stalled"]
	s.stalled = stalled == "no_leader" || stalled == "behind" || r.fields["spare"] == true || s.clusterID == ""
	return s
}

// close ends the connection, unless it has ended, and passes the failure to all pending requests.
func (c *conn) close(failure reply) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.failure != nil {
		return
	}
	c.failure = &failure
	c.socket.Close()
	close(c.done)
	for _, w := range c.pending {
		w.reply <- failure
	}
	c.pending, c.out = nil, nil
}

func lost(cause error) reply { return reply{err: newError(ErrUnreachable, "%w", cause), lost: true} }

// shutdown closes the connection, waits for its goroutines, and returns the first cause of its end.
func (c *conn) shutdown() *Error {
	c.close(lost(errors.New("the connection was closed")))
	c.goroutines.Wait()
	return c.failure.err
}

func (c *conn) isClosed() bool {
	select {
	case <-c.done:
		return true
	default:
		return false
	}
}

// send queues a request whose parameters are the given entries. The channel receives one reply, unless the caller
// forgets the ID first.
func (c *conn) send(method string, movable bool, parts ...entries) (uint32, <-chan reply) {
	w := waiter{reply: make(chan reply, 1), movable: movable}
	count, size := 0, len(method)+16
	for _, part := range parts {
		count, size = count+part.count, size+len(part.data)
	}
	if c.maxRequest > 0 && size > c.maxRequest {
		err := newError(ErrTooLarge, "the request has %d bytes, but %s accepts at most %d", size, c.address, c.maxRequest)
		err.Fields = Params{"size": int64(size), "limit": int64(c.maxRequest)}
		w.reply <- reply{err: err}
		return 0, w.reply
	}
	if size >= largeRequest {
		c.notify("progress")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.failure != nil {
		w.reply <- reply{err: newError(ErrUnreachable, "%s", c.failure.err.Message)}
		return 0, w.reply
	}
	c.lastID = max(c.lastID+1, 1)
	c.pending[c.lastID], c.asked = w, true
	out := msgp.AppendUint32(msgp.AppendInt(msgp.AppendArrayHeader(c.out, 4), kindRequest), c.lastID)
	out = msgp.AppendMapHeader(msgp.AppendArrayHeader(msgp.AppendString(out, method), 1), uint32(count))
	for _, part := range parts {
		out = append(out, part.data...)
	}
	c.queue(out)
	return c.lastID, w.reply
}

func (c *conn) notify(method string, params ...uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	out := msgp.AppendString(msgp.AppendInt(msgp.AppendArrayHeader(c.out, 3), kindNotification), method)
	out = msgp.AppendArrayHeader(out, uint32(len(params)))
	for _, param := range params {
		out = msgp.AppendUint64(out, param)
	}
	c.queue(out)
}

func (c *conn) queue(out []byte) {
	c.out = out
	select {
	case c.wakeWriter <- struct{}{}:
	default:
	}
}

// forget discards a request's reply.
func (c *conn) forget(id uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.pending, id)
}

// evict fails the requests that can move to another node.
func (c *conn) evict() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, w := range c.pending {
		if w.movable {
			delete(c.pending, id)
			w.reply <- lost(errors.New("the node is stalled"))
		}
	}
}

// ask sends one request on this connection and waits for the result.
func (c *conn) ask(ctx context.Context, method string, params Params) (*record, *Error) {
	var encoded entries
	if err := encoded.add(params); err != nil {
		return nil, asError(err)
	}
	id, replies := c.send(method, false, encoded)
	select {
	case <-ctx.Done():
		c.forget(id)
		return nil, lost(errSilent).err
	case got := <-replies:
		if got.err != nil {
			return nil, got.err
		}
		r := decodeRecord(got.result, nil)
		if r.err != nil {
			return nil, corrupt(r.err)
		}
		return r, nil
	}
}

func (c *conn) write(stream io.Writer) {
	var batch []byte
	for {
		select {
		case <-c.done:
			return
		case <-c.wakeWriter:
		}
		c.mu.Lock()
		batch, c.out = c.out, batch[:0]
		c.mu.Unlock()
		if _, err := stream.Write(batch); err != nil {
			// The reader gets the chance to find the node's explanation, and then closes the connection.
			c.socket.SetReadDeadline(time.Now().Add(tick))
			return
		}
		if cap(batch) > 16*bufferSize {
			batch = nil
		}
	}
}

// read dispatches messages until the connection fails, and returns the failure.
func (c *conn) read(stream io.Reader) reply {
	var frames framer
	var begun time.Time // when the first part of an incomplete message arrived
	buf := make([]byte, 0, bufferSize)
	for {
		if len(buf) == cap(buf) {
			buf = slices.Grow(buf, len(buf))
		}
		n, readErr := stream.Read(buf[len(buf):cap(buf)])
		buf = buf[:len(buf)+n]
		c.mu.Lock()
		c.heard, c.asked = true, false
		c.mu.Unlock()
		rest := buf
		for {
			size, err := frames.next(rest)
			if err != nil {
				return reply{err: corrupt(err), lost: true}
			} else if size == 0 {
				break
			} else if failure := c.dispatch(rest[:size]); failure != nil {
				return *failure
			}
			rest, begun = rest[size:], time.Time{}
		}
		if readErr == io.EOF {
			return lost(errors.New("the node closed the connection"))
		} else if readErr != nil {
			return lost(readErr)
		}
		if len(rest) == 0 && cap(buf) > 16*bufferSize {
			buf = make([]byte, 0, bufferSize)
		} else if len(rest) < len(buf) {
			buf = buf[:copy(buf, rest)]
		}
		if len(buf) > 0 {
			now := time.Now()
			c.receivedPart.Store(&now)
			if begun.IsZero() {
				begun = now
			} else if now.Sub(begun) > handshakeTimeout+time.Duration(len(buf)/slowestDownload)*time.Second {
				return lost(errors.New("a response does not end"))
			}
		}
	}
}

// dispatch handles one message, and copies what it passes on. It returns a failure if the connection must end.
func (c *conn) dispatch(message []byte) *reply {
	d := decoder{rest: message}
	length, kind := d.array(3), d.uint()
	switch {
	case kind == kindResponse && length == 4:
		id, rawError := decodeNext(&d, msgp.ReadUint32Bytes), d.raw()
		if d.err != nil {
			break
		}
		copied := newBuffer(d.rest)
		got := reply{result: copied.data, buffer: copied}
		if !msgp.IsNil(rawError) {
			got.err = decodeError(rawError)
			got.lost = got.err.Code == ErrProtocol
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		if w, ok := c.pending[id]; ok {
			delete(c.pending, id)
			w.reply <- got
		}
		return nil
	case kind == kindNotification && length == 3:
		method := string(d.string())
		if method == "error" && d.array(1) > 0 {
			// When a JWT expires, the node has executed none of the requests that are still pending.
			farewell := decodeError(d.rest)
			return &reply{err: newError(ErrUnreachable, "%s", farewell.Message), lost: farewell.text("reason") != "expired"}
		}
		if d.err != nil {
			break
		}
		if c.notifications != nil && method != "progress" {
			c.deliver(newNotification(method, d.rest))
		}
		return nil
	case d.err == nil:
		d.err = errors.New("it is neither a response nor a notification")
	}
	return &reply{err: corrupt(d.err), lost: true}
}

// deliver waits until the subscriber has room. That wait is not the node's silence.
func (c *conn) deliver(n notification) {
	c.setPaused(true)
	defer c.setPaused(false)
	for len(c.notifications) > 1 && c.queuedBytes.Load() > queuedBytesMax {
		select {
		case <-c.wakeReader:
		case <-c.done:
			return
		}
	}
	c.queuedBytes.Add(int64(len(n.params)))
	select {
	case c.notifications <- n:
	case <-c.done:
	}
}

// dequeued must follow each receive from c.notifications.
func (c *conn) dequeued(n notification) {
	c.queuedBytes.Add(-int64(len(n.params)))
	select {
	case c.wakeReader <- struct{}{}:
	default:
	}
}

func (c *conn) setPaused(paused bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.paused = paused
}

// monitor starts to ping the node, and closes the connection if the node falls silent. It calls changed after each
// update of the status.
func (c *conn) monitor(changed func()) {
	c.goroutines.Go(func() {
		ticker := time.NewTicker(tick)
		defer ticker.Stop()
		var pong <-chan reply // nil unless a ping is pending
		var sincePing, silent, leaderless int
		for {
			select {
			case <-c.done:
				return
			case got := <-pong:
				pong = nil
				if r := decodeRecord(got.result, nil); got.err == nil && r.err == nil {
					s := statusOf(r)
					if leaderless++; s.leads || s.leader != "" {
						leaderless = 0
					}
					s.stalled = s.stalled || leaderless >= leaderlessPings
					c.status.Store(s)
					changed()
				}
			case <-ticker.C:
				c.mu.Lock()
				if silent++; c.heard || c.paused || (!c.asked && pong == nil) {
					silent = 0
				}
				c.heard = false
				c.mu.Unlock()
				if silent >= silenceTicks {
					c.close(lost(errSilent))
				}
				// A request may wait for good reasons, so only a ping shows whether the node is alive.
				if sincePing++; pong == nil && (sincePing >= pingTicks || silent >= 2) {
					_, pong = c.send(MethodPing, false)
					sincePing = 0
				}
			}
		}
	})
}
