package annal

import (
	"context"
	"fmt"
	"sync"
	"time"
)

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

func turnKey(f filter) string { return fmt.Sprintf("%q", f) }

// contended returns the key of a queue for one of the query's filters, or "" if there is none.
func (t *turns) contended(query Query) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := 0; i < len(query.filters) && len(t.queues) > 0; i++ {
		if key := turnKey(query.filters[i]); t.queues[key] != nil {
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
