package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	annal "annal.example/annal.git/client/go"
)

var logsToStderr atomic.Bool

// handlerLog discards the log, unless a handler has faults.
type handlerLog struct{}

func (handlerLog) Write(line []byte) (int, error) {
	if logsToStderr.Load() {
		return os.Stderr.Write(line)
	}
	return len(line), nil
}

// A consumer has a handler that behaves as its request says, and records the calls.
type consumer struct {
	*request
	stop    context.CancelFunc
	stopped chan struct{}
	err     error

	mu       sync.Mutex
	calls    []json.RawMessage
	erased   []bool
	attempts []int
}

func (d *driver) start(r *request) *consumer {
	ctx, stop := context.WithCancel(context.Background())
	c := &consumer{request: r, stop: stop, stopped: make(chan struct{}), calls: []json.RawMessage{}}
	logsToStderr.Store(len(r.Faults) > 0)
	go func() {
		defer close(c.stopped)
		if r.Do == "process" {
			options := annal.Consumer{Name: r.Name, Query: r.Query.convert(), FromEnd: r.FromEnd, Retry: r.OnError == "retry", Widen: r.Widen, Narrow: r.Narrow}
			c.err = d.client.RunConsumer(ctx, options, c.handle)
			return
		}
		group := annal.Group{Name: r.Name, Query: r.Query.convert(), FromEnd: r.FromEnd, Concurrency: r.Concurrency, Lease: milliseconds(r.LeaseMS)}
		if r.RetryMS != nil {
			group.RetryDelay = max(milliseconds(*r.RetryMS), time.Nanosecond)
		}
		if r.MaxAttempts != nil {
			if group.MaxAttempts = *r.MaxAttempts; group.MaxAttempts == 0 {
				group.MaxAttempts = annal.NeverPark
			}
		}
		c.err = d.client.RunGroup(ctx, group, c.handle)
	}()
	return c
}

func (c *consumer) record(e annal.Event) (times int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.calls, c.erased, c.attempts = append(c.calls, showData(e.Data)), append(c.erased, e.Erased), append(c.attempts, e.Attempt)
	for _, data := range c.calls {
		if bytes.Equal(data, e.Data) {
			times++
		}
	}
	return times
}

func (c *consumer) handle(_ context.Context, e annal.Event, out *annal.Output) error {
	times := c.record(e)
	time.Sleep(milliseconds(c.SleepMS))
	var script struct {
		Fault     string
		Times, MS int
	}
	if e.Decode(&script) == nil && slices.Contains(c.Faults, script.Fault) && (script.Times == 0 || e.Attempt <= script.Times) {
		switch script.Fault {
		case "crash":
			syscall.Kill(os.Getpid(), syscall.SIGKILL)
			select {}
		case "hang":
			select {}
		case "slow":
			time.Sleep(milliseconds(script.MS))
		case "fail":
			return errors.New(e.Type)
		case "garbage":
			out.Append([]annal.NewEvent{{Stream: "Garbage-1", Type: "T"}, {Stream: "Garbage-1", Type: "T", Data: func() {}}})
			return nil
		}
	}
	data := showData(e.Data)
	if bytes.Equal(data, c.FailAt) && (c.FailTimes == nil || times <= *c.FailTimes) {
		if c.OnError == "skip" {
			return nil
		}
		return errors.New("failed by the test")
	}
	if bytes.Equal(data, c.ParkAt) {
		return annal.Park("parked by the test")
	}
	if bytes.Equal(data, c.StopAt) {
		c.stop()
	}
	if c.Category != "" {
		stream := c.Category + e.Stream[len(e.Category()):]
		var options []annal.Condition
		if c.Expect != nil {
			options = append(options, expectation(stream, c.Expect))
		}
		out.Append([]annal.NewEvent{{Stream: stream, Type: c.Type, Data: e.Data}}, options...)
	}
	return nil
}

func (c *consumer) show() object {
	shown := object{"running": true, "error": nil}
	select {
	case <-c.stopped:
		shown["running"] = false
		if failure, ok := errors.AsType[*annal.HandlerError](c.err); ok {
			shown["error"] = object{"code": "HANDLER", "position": failure.Position}
		} else if c.err != nil {
			shown["error"] = showError(c.err)
		}
	default:
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	shown["calls"], shown["erased"], shown["attempts"] = slices.Clone(c.calls), slices.Clone(c.erased), slices.Clone(c.attempts)
	return shown
}
