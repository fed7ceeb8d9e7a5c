package annal

// The pool keeps at most one connection to each node, and chooses the node for each attempt of a call. Connections
// are made in the background, so that a dead node delays a call only briefly. See docs/internals/choosing-a-node.md.

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	maxNodes      = 32
	dialPatience  = 250 * time.Millisecond // how long a call waits for a preferred node before it tries the next
	avoidDuration = time.Second            // how long a node is passed over after it has failed a call
	pollInterval  = 25 * time.Millisecond
)

type node struct {
	address string
	listed  bool // the URL names it
	isTwin  bool // a second connection to the URL's only address, which may be a load balancer

	conn      *conn
	dialingAt time.Time // zero unless a connection is being made
	retryAt   time.Time
	failedAt  time.Time // when it last failed a call
	failures  int       // of connections, in a row
	wasSilent bool
	problem   *Error // why there is no connection
}

func (n *node) isConnected() bool { return n.conn != nil && !n.conn.isClosed() }
func (n *node) isTooOld() bool    { return n.problem != nil && n.problem.Code == ErrUnknownMethod }
func (n *node) isWorking() bool   { return n.isConnected() && !n.conn.status.Load().stalled }

type pool struct {
	config     *config
	ctx        context.Context // ends when the client is closed
	cancel     context.CancelFunc
	goroutines sync.WaitGroup

	mu          sync.Mutex
	changed     chan struct{} // closed and replaced when a node's state changes
	nodes       []*node
	leader      *node
	clusterName string
	clusterID   string
	position    uint64 // the highest that this client has seen in that cluster
	revoked     bool   // a node has ended the session of a renewable token, and none has accepted a new one
}

func newPool(cfg *config) *pool {
	p := &pool{config: cfg, changed: make(chan struct{})}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	for _, address := range cfg.addresses {
		p.nodes = append(p.nodes, &node{address: address, listed: true})
	}
	return p
}

func (p *pool) close() {
	p.mu.Lock()
	p.cancel()
	p.mu.Unlock()
	p.goroutines.Wait()
}

// A route says which nodes a call prefers.
type route struct {
	toLeader bool
	avoid    map[*node]time.Time // the nodes that have failed this caller, and when
}

// pick waits for a connection. It returns a nil error with a nil connection if ctx ends or expired fires first.
func (p *pool) pick(ctx context.Context, expired <-chan time.Time, r route) (*node, *conn, *Error) {
	for {
		p.mu.Lock()
		n, err := p.choose(r, time.Now())
		changed := p.changed
		if n != nil {
			defer p.mu.Unlock()
			return n, n.conn, nil
		}
		p.mu.Unlock()
		if err != nil {
			return nil, nil, err
		}
		select {
		case <-ctx.Done():
			return nil, nil, nil
		case <-expired:
			return nil, nil, nil
		case <-changed:
		case <-time.After(pollInterval):
		}
	}
}

// choose returns the best connected node, or nil if the caller should wait. It connects to the nodes it passes over.
func (p *pool) choose(r route, now time.Time) (*node, *Error) {
	if p.ctx.Err() != nil {
		return nil, closed()
	}
	var fallback *node
	var fallbackFailedAt time.Time
	for _, n := range p.byPreference(r) {
		if !n.isConnected() {
			p.connect(n, now)
			if n.failures == 0 && !n.isTwin && now.Sub(n.dialingAt) < dialPatience {
				return nil, nil
			}
			continue
		}
		failedAt, avoided := r.avoid[n]
		if n.failedAt.After(failedAt) {
			failedAt = n.failedAt
		}
		if n.isWorking() && !avoided && now.Sub(failedAt) > avoidDuration {
			return n, nil
		}
		// A stalled node may still serve local reads. Equally bad nodes take turns.
		if fallback == nil || (n.isWorking() && !fallback.isWorking()) ||
			(n.isWorking() == fallback.isWorking() && failedAt.Before(fallbackFailedAt)) {
			fallback, fallbackFailedAt = n, failedAt
		}
	}
	if fallback != nil {
		return fallback, nil
	}
	return nil, p.hopeless()
}

func (p *pool) byPreference(r route) []*node {
	wantsLeader := r.toLeader || p.config.readFrom == "leader"
	if !wantsLeader && p.config.readFrom == "any" {
		return p.nodes
	}
	ordered := make([]*node, 0, len(p.nodes))
	for _, preferred := range [...]bool{true, false} {
		for _, n := range p.nodes {
			leads := n == p.leader || (!wantsLeader && n.conn != nil && n.conn.status.Load().leads)
			if (leads == wantsLeader) == preferred {
				ordered = append(ordered, n)
			}
		}
	}
	return ordered
}

// hopeless returns an error if waiting cannot help: the credentials are rejected, no certificate is trusted, or the only
// reachable nodes are too old.
func (p *pool) hopeless() *Error {
	// One failure can be just a lost connection.
	mayServe := slices.ContainsFunc(p.nodes, func(n *node) bool { return !n.isTooOld() && n.failures <= 1 })
	untrusted := 0
	for _, n := range p.nodes {
		if n.problem == nil || !n.dialingAt.IsZero() {
			continue
		}
		if (!n.isTwin && p.isRejection(n.problem)) || (n.isTooOld() && !mayServe) {
			return n.problem.clone()
		}
		if _, isUntrusted := errors.AsType[*tls.CertificateVerificationError](n.problem); isUntrusted {
			untrusted++
		}
	}
	if untrusted == len(p.nodes) {
		return newError(ErrUnreachable, "no node could be verified: %s", p.describeLocked())
	}
	return nil
}

// isRejection reports whether every node would fail a handshake with this error, now and later.
func (p *pool) isRejection(err *Error) bool {
	if reason := err.text("reason"); p.config.renewsToken() {
		if reason == "unknown_key" || reason == "expired" || reason == "not_yet_valid" || (reason == "no_account" && !p.revoked) {
			return false
		}
	}
	return err.Code == ErrUnauthenticated || err.Code == ErrAccessDenied || err.Code == ErrInvalidArgument
}

// tooOld returns the error of a node whose release is too old for this client, or nil if there is no such node.
func (p *pool) tooOld() *Error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if i := slices.IndexFunc(p.nodes, (*node).isTooOld); i >= 0 {
		return p.nodes[i].problem.clone()
	}
	return nil
}

// describe lists the nodes and their problems, for an error message.
func (p *pool) describe() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.describeLocked()
}

func (p *pool) describeLocked() string {
	var parts []string
	for _, n := range p.nodes {
		problem := errSilent.Error()
		if n.problem != nil {
			problem = n.problem.Message
		}
		if !n.isTwin {
			parts = append(parts, fmt.Sprintf("%s (%s)", n.address, problem))
		}
	}
	return strings.Join(parts, ", ")
}

// connect starts a connection, unless the node has one or is backing off.
func (p *pool) connect(n *node, now time.Time) {
	if n.conn != nil || !n.dialingAt.IsZero() || now.Before(n.retryAt) || p.ctx.Err() != nil {
		return
	}
	n.dialingAt = now
	prove, timeout := n.wasSilent, handshakeTimeout
	// A sole address may be a load balancer, which can choose the silent node again. Every other attempt is patient.
	if n.wasSilent && len(p.nodes) == 1 && n.failures%2 == 1 {
		timeout = briefTimeout
	}
	p.goroutines.Go(func() {
		c, err := dial(p.ctx, p.config, n.address, prove, timeout, nil)
		if err == nil {
			err = p.serve(n, c)
		}
		p.disconnected(n, err)
	})
}

// serve offers a connection to calls until it ends, and returns the cause.
func (p *pool) serve(n *node, c *conn) *Error {
	p.mu.Lock()
	err := p.checkCluster(n, c)
	if err == nil {
		n.conn, n.dialingAt, n.failures, n.wasSilent, n.problem, p.revoked = c, time.Time{}, 0, false, nil, false
		p.observe(n, c)
	}
	p.mu.Unlock()
	if err != nil {
		c.shutdown()
		return err
	}
	c.monitor(func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if err := p.checkCluster(n, c); err != nil {
			c.close(reply{err: err, lost: true})
		} else {
			p.observe(n, c)
		}
	})
	select {
	case <-c.done:
	case <-p.ctx.Done():
		c.close(reply{err: closed(), lost: true})
	}
	return c.shutdown()
}

func (p *pool) disconnected(n *node, cause *Error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delay := 25 * time.Millisecond << min(n.failures, 5)
	if n.failures >= 8 && (cause.Code == ErrNoLeader || cause.Code == ErrNotReady || cause.Code == ErrOverloaded) {
		delay = 1500*time.Millisecond + rand.N(2*time.Second) // handshakes must not burden a struggling cluster
	}
	n.conn, n.dialingAt, n.retryAt, n.problem = nil, time.Time{}, time.Now().Add(delay), cause
	n.failures++
	n.wasSilent = n.wasSilent || errors.Is(cause, errSilent)
	if p.leader == n {
		p.leader = nil
	}
	p.broadcast()
}

func (p *pool) broadcast() {
	close(p.changed)
	p.changed = make(chan struct{})
}

// checkCluster rejects a node of another cluster. Only an address of the URL can bring a new ID, as after a restore.
func (p *pool) checkCluster(n *node, c *conn) *Error {
	if p.clusterName == "" {
		p.clusterName = c.clusterName
	} else if c.clusterName != p.clusterName {
		return newError(ErrUnreachable, "the node belongs to the cluster %q, not to %q", c.clusterName, p.clusterName)
	}
	id := c.status.Load().clusterID
	if id == "" || id == p.clusterID {
		return nil
	}
	if p.clusterID != "" && !n.listed {
		return newError(ErrUnreachable, "the node has the cluster ID %s, not %s; "+
			"check the members' client-advertise setting", id, p.clusterID)
	}
	for _, other := range p.nodes {
		if other.conn != nil && other != n && p.clusterID != "" && other.conn.status.Load().clusterID == p.clusterID {
			other.conn.close(lost(errors.New("the store was restored or recreated")))
		}
	}
	p.clusterID, p.position = id, 0
	return nil
}

// observe learns from a node's status.
func (p *pool) observe(n *node, c *conn) {
	defer p.broadcast()
	s := c.status.Load()
	for _, address := range s.members {
		p.learn(address, s.members)
	}
	if s.leads && !s.stalled {
		p.leader = n
	} else if leader := p.learn(s.leader, s.members); leader != nil && !s.stalled {
		p.leader = leader
	} else if p.leader == n {
		p.leader = nil
	}
	if !s.stalled {
		return
	}
	if p.findWorking() {
		c.evict()
	} else if n.isTwin && p.nodes[0].isConnected() {
		c.close(lost(errors.New("the node is stalled"))) // the next connection may lead elsewhere
	}
}

// findWorking reports whether any node works. If none does, it connects to all others.
func (p *pool) findWorking() bool {
	if slices.ContainsFunc(p.nodes, (*node).isWorking) {
		return true
	}
	isPinned := !p.config.follow && p.config.readFrom == "any"
	if len(p.config.addresses) == 1 && !isPinned && !slices.ContainsFunc(p.nodes, func(n *node) bool { return n.isTwin }) {
		p.nodes = append(p.nodes, &node{address: p.config.addresses[0], isTwin: true})
	}
	for _, n := range p.nodes {
		p.connect(n, time.Now())
	}
	return false
}

// learn returns the node at an address that the cluster has named, or nil if the client must not use it.
func (p *pool) learn(address string, members []string) *node {
	if i := slices.IndexFunc(p.nodes, func(n *node) bool { return n.address == address }); i >= 0 {
		return p.nodes[i]
	}
	cfg := p.config
	if !cfg.follow || !isAddress(address) || cfg.exposesSecret(address) {
		return nil
	}
	if len(p.nodes) >= maxNodes {
		p.nodes = slices.DeleteFunc(p.nodes, func(n *node) bool {
			return !n.listed && n.conn == nil && n.dialingAt.IsZero() && !slices.Contains(members, n.address)
		})
	}
	if len(p.nodes) >= maxNodes {
		return nil
	}
	p.nodes = append(p.nodes, &node{address: address})
	return p.nodes[len(p.nodes)-1]
}

// hasWorking is findWorking for callers that do not hold the lock.
func (p *pool) hasWorking() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.findWorking()
}

// failed makes calls prefer other nodes for a moment.
func (p *pool) failed(n *node) {
	p.mu.Lock()
	defer p.mu.Unlock()
	n.failedAt = time.Now()
}

// redirect takes note that a node does not lead. It names the leader, if it knows one.
func (p *pool) redirect(n *node, c *conn, leader string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := *c.status.Load()
	s.leads, s.leader = false, leader
	c.status.Store(&s)
	n.failedAt = time.Now()
	p.observe(n, c)
}

// reauthenticate replaces a connection whose session has ended, so that the client gets a new token.
func (p *pool) reauthenticate(c *conn, cause *Error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.revoked = true
	c.close(lost(errors.New(cause.Message)))
}

// advance makes later reads include a position.
func (p *pool) advance(clusterID string, position uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if clusterID == p.clusterID {
		p.position = max(p.position, position)
	}
}

// sessionPosition returns the position that a read must include, or 0.
func (p *pool) sessionPosition() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.config.session {
		return 0
	}
	return p.position
}
