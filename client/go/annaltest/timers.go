package annaltest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	annal "annal.example/annal.git/client/go"
)

const timersTimeout = 2 * time.Minute

// FireTimers fires a category's pending timers that are due by until, without waiting for their time, and returns once
// [annal.Client.HandleTimers] has handled them. That call must be running or starting. Timers that the handler sets
// keep their time. The test fails if the handler parks an event.
func FireTimers(t testing.TB, client *annal.Client, category string, until time.Time) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), timersTimeout)
	defer cancel()
	position, err := fire(ctx, client, category, until)
	if err == nil {
		err = waitForGroup(ctx, client, category+"-handler", position)
	}
	if err != nil {
		t.Fatalf("annaltest: the timers of %s did not fire: %v", category, err)
	}
}

// fire returns the position of the category's last annal.TimerDue.
func fire(ctx context.Context, client *annal.Client, category string, until time.Time) (position uint64, err error) {
	timers := annal.Categories(category)
	events, err := annal.Collect(client.Read(ctx, timers, annal.Linearizable()))
	if err != nil {
		return 0, err
	}
	versions := map[string]uint64{}
	for _, event := range events {
		versions[event.Stream] = event.Version
	}
	const prefix = "annal.due:"
	limit := prefix + until.UTC().Add(time.Second-1).Format(time.RFC3339) // rounded up, as the timers' own times are
	for _, set := range events {
		for _, tag := range set.Tags {
			if set.Type != "annal.TimerSet" || set.Version != versions[set.Stream] || !strings.HasPrefix(tag, prefix) || tag > limit {
				continue
			}
			due := annal.NewEvent{Stream: set.Stream, Type: "annal.TimerDue", Data: map[string]string{"due": tag[len(prefix):]}}
			_, err := client.Append(ctx, []annal.NewEvent{due}, annal.ExpectVersion(set.Stream, set.Version), annal.ExpectStream(set.Stream))
			if err != nil && !errors.Is(err, annal.ErrWrongExpectedVersion) { // otherwise, it has fired or changed meanwhile
				return 0, err
			}
		}
	}
	for last, err := range client.Read(ctx, timers.Types("annal.TimerDue"), annal.Linearizable(), annal.Backward(), annal.Limit(1)) {
		return last.Position, err
	}
	return 0, nil
}

func waitForGroup(ctx context.Context, client *annal.Client, group string, position uint64) error {
	for ; ; time.Sleep(10 * time.Millisecond) {
		status, err := client.GroupStatus(ctx, group)
		switch {
		case ctx.Err() != nil:
			return fmt.Errorf("the group %s has not handled them; check that HandleTimers is running", group)
		case errors.Is(err, annal.ErrNotFound):
			continue
		case err != nil || status.Floor >= position:
			return err
		}
		for parked, err := range client.ParkedEvents(ctx, group) {
			if err != nil {
				return err
			} else if replaced, err := isReplaced(ctx, client, parked.Position); err != nil {
				return err
			} else if !replaced {
				return fmt.Errorf("the group %s has parked the event at position %d: %s", group, parked.Position, parked.Reason)
			}
		}
	}
}

// isReplaced reports whether a parked timer was set again or canceled, so that the leader is about to skip it.
func isReplaced(ctx context.Context, client *annal.Client, position uint64) (bool, error) {
	var found struct{ Event annal.Event }
	if err := client.Call(ctx, annal.MethodReadEvent, annal.Params{"position": position}, &found); err != nil {
		return false, err
	}
	later, err := annal.Collect(client.ReadStream(ctx, found.Event.Stream, annal.After(found.Event.Version), annal.Limit(1)))
	return len(later) > 0, err
}
