package annal

// A timer is a stream, and only its last event counts. The leader appends annal.TimerDue when an annal.TimerSet is due.
// The handler's output requires that this is still the last event, so a cancellation always wins once it is stored.

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"time"
)

// SetTimer returns the event that sets a timer, or moves it if it is pending. Append it like any other event, usually
// with the event that causes it. Each timer has its own stream, such as "Reminder-7", in a category of timers only.
//
// The time is rounded up to a second, and a time in the past fires at once.
func SetTimer(stream string, at time.Time) NewEvent {
	due := at.UTC().Add(time.Second - 1).Truncate(time.Second)
	event := timerEvent(stream, "annal.TimerSet")
	event.Tags = []string{"annal.due:" + due.Format(time.RFC3339)}
	if due.Year() < 1970 || due.Year() > 9999 {
		event.err = errors.New("a timer's time must be in the years 1970 to 9999")
	}
	return event
}

// CancelTimer returns the event that cancels a timer. Once it is appended, no output of that timer is stored, even if
// its handler is running. It is harmless if no timer is pending.
func CancelTimer(stream string) NewEvent { return timerEvent(stream, "annal.TimerCanceled") }

func timerEvent(stream, eventType string) NewEvent {
	event := NewEvent{Stream: stream, Type: eventType, Data: struct{}{}}
	if stream == "" {
		event.err = errors.New(`a timer needs a stream, such as "Reminder-7"`)
	}
	return event
}

// Timers configures [Client.HandleTimers]. The fields after Category are as in [Group].
type Timers struct {
	// Category is the timers' category, such as "Reminder" for the timer "Reminder-7".
	Category    string
	Concurrency int
	MaxAttempts int
	RetryDelay  time.Duration
	Lease       time.Duration
}

// HandleTimers calls handle for each timer of a category that has become due, unless it was canceled or moved. The
// event's stream names the timer, and its data is {"due": TIME}. To set the timer again, add [SetTimer] to the output.
//
// HandleTimers runs the group CATEGORY-handler as [Client.RunGroup] does. A timer that fires while no handler runs
// waits for one. If the leader is too old to fire timers, the error is [ErrUnknownMethod].
func (c *Client) HandleTimers(ctx context.Context, timers Timers, handle Handler) error {
	if timers.Category == "" || strings.Contains(timers.Category, "-") {
		return invalid(`invalid category %q: expected a name without "-", such as "Reminder" for "Reminder-7"`, timers.Category)
	}
	group := Group{
		Name:        timers.Category + "-handler",
		Query:       Categories(timers.Category).Types("annal.TimerDue"),
		Concurrency: timers.Concurrency, MaxAttempts: timers.MaxAttempts, RetryDelay: timers.RetryDelay, Lease: timers.Lease,
	}
	return (&groupRun{Group: group, client: c, handle: handle, isTimers: true}).run(ctx)
}

// isStillDue spares the handler a call, and its side effects, for a timer that was canceled, moved or deleted.
func (g *groupRun) isStillDue(ctx context.Context, due Event) (bool, error) {
	if due.Erased && !bytes.Contains(due.Data, []byte(`"due"`)) {
		return false, nil
	}
	params := Params{"stream": due.Stream, "consistency": "linearizable"}
	r, err := g.client.persist(ctx, g.log, call{method: MethodStreamInfo, params: params})
	if errors.Is(err, ErrStreamNotFound) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	isDue := r.text("state") == "live" && r.uint("version") == due.Version
	return isDue, r.check()
}

// requireUnchanged replaces the handler's expectations for the timer's stream. A deleted stream keeps its version.
func (o *appendOptions) requireUnchanged(due Event) {
	o.expectations = slices.DeleteFunc(o.expectations, func(e expectation) bool { return e.stream == due.Stream })
	ExpectVersion(due.Stream, due.Version)(o)
	ExpectStream(due.Stream)(o)
}

func timerHasChanged(due Event, err error) bool {
	failure := asError(err)
	if failure.Code == ErrStreamDeleted || failure.Code == ErrStreamTombstoned {
		return failure.text("stream") == due.Stream
	}
	return slices.ContainsFunc(failure.Violations, func(v Violation) bool { return v.Stream == due.Stream })
}
