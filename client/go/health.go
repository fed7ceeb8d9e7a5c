package annal

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
)

// A ConsumerState says what a consumer, group or read model is doing in this process.
type ConsumerState string

// The states of a consumer.
const (
	Starting ConsumerState = "starting"
	Running  ConsumerState = "running"
	Standby  ConsumerState = "standby"  // another instance does the work
	Retrying ConsumerState = "retrying" // it waits out an outage, or repeats an event that holds up all later ones
	Failed   ConsumerState = "failed"   // it has returned an error
)

// A ConsumerStatus describes one consumer, group or read model of a client.
type ConsumerStatus struct {
	Name  string
	State ConsumerState
	Err   error // for [Retrying] and [Failed]
}

// Consumers describes the consumers, groups and read models that run on this client, and those that have failed and
// were not started again. It sends no request.
func (c *Client) Consumers() []ConsumerStatus {
	c.monitors.mu.Lock()
	defer c.monitors.mu.Unlock()
	statuses := make([]ConsumerStatus, len(c.monitors.all))
	for i, m := range c.monitors.all {
		statuses[i] = *m.status.Load()
	}
	return statuses
}

// Health returns the errors of the [Client.Consumers] that are retrying or have failed, or nil if there are none.
func (c *Client) Health() error {
	var problems []error
	for _, s := range c.Consumers() {
		if s.Err != nil {
			problems = append(problems, fmt.Errorf("%s (%s): %w", s.Name, s.State, s.Err))
		}
	}
	return errors.Join(problems...)
}

type monitors struct {
	mu  sync.Mutex
	all []*monitor
}

// A monitor holds the log and the status of one run of a consumer.
type monitor struct {
	*slog.Logger
	status atomic.Pointer[ConsumerStatus]
}

// monitored calls run, and lists it among the consumers meanwhile. After an error, it stays listed.
func (c *Client) monitored(kind, name string, run func(*monitor) error) error {
	m := &monitor{Logger: c.log().With(kind, name)}
	m.status.Store(&ConsumerStatus{Name: name, State: Starting})
	c.monitors.mu.Lock()
	c.monitors.all = append(slices.DeleteFunc(c.monitors.all, func(other *monitor) bool {
		s := other.status.Load()
		return s.Name == name && s.State == Failed
	}), m)
	c.monitors.mu.Unlock()

	err := run(m)
	if err != nil {
		m.set(Failed, err)
		return err
	}
	c.monitors.mu.Lock()
	defer c.monitors.mu.Unlock()
	c.monitors.all = slices.DeleteFunc(c.monitors.all, func(other *monitor) bool { return other == m })
	return nil
}

func (m *monitor) set(state ConsumerState, err error) {
	if old := m.status.Load(); old.State != state || err != nil {
		m.status.Store(&ConsumerStatus{old.Name, state, err})
	}
}
