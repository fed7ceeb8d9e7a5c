package annal_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	annal "annal.example/annal.git/client/go"
)

func TestEraseCoversExactlyItsQuery(t *testing.T) {
	const count = 5000 // more than one erasure record holds
	client := connect(t, "")
	event := annal.NewEvent{Stream: "Erased-1", Type: "A", Data: "Ada", Tags: []string{"seat:1"}}
	must(client.Append(ctx, slices.Repeat([]annal.NewEvent{event}, count)))
	var due []string
	wantEqual(t, must(client.Erase(ctx, category("Erased").Streams(due...))).Events, 0)
	_, err := client.Mask(ctx, category("Erased"), nil)
	wantError(t, err, annal.ErrInvalidArgument)

	preview := must(client.Erase(ctx, category("Erased"), annal.DryRun()))
	wantEqual(t, fmt.Sprint(preview.Events, preview.Streams, preview.Position), "5000 [Erased-1] 0")
	must(client.Append(ctx, []annal.NewEvent{event}))
	wantEqual(t, must(client.Erase(ctx, category("Erased"), annal.Until(preview.Until), annal.KeepTags(), annal.Reason("test"))).Events, count)
	wantEqual(t, len(must(annal.Collect(client.ReadStream(ctx, "Erased-1", annal.SkipErased())))), 1)
	wantEqual(t, must(client.Count(ctx, category("Erased").Tags("seat:1"))), count+1)
	all := must(client.Erase(ctx, category("Erased")))
	wantEqual(t, all.Until < all.Position, true)
	wantEqual(t, len(must(annal.Collect(client.Read(ctx, category("Erased"), annal.SkipErased())))), 0)
}

func TestAMaskThatMissesOrBreaksAnEventChangesNothing(t *testing.T) {
	client, query := typedClient(t, "", chargeTypes), category("Masked")
	must(client.Append(ctx, []annal.NewEvent{{Stream: "Masked-1", Data: charged{12, "Ada"}}}))
	_, err := client.Mask(ctx, query, map[string]any{"data.Payer": "erased"})
	wantError(t, err, annal.ErrInvalidArgument)
	wantEqual(t, strings.Contains(err.Error(), "annal.AllowAbsent()"), true)
	_, err = client.Mask(ctx, query, map[string]any{"data.cents": "erased"})
	wantError(t, err, annal.ErrEventData)
	wantEqual(t, must(client.Mask(ctx, query, map[string]any{"data.cents": "erased"}, annal.DryRun())).Rejection != "", true)
	_, err = client.Erase(ctx, query, annal.ReplaceData("erased"))
	wantError(t, err, annal.ErrEventData)
	wantEqual(t, fmt.Sprint(must(valuesOf(client, query))), "[Charged {12 Ada}]")

	wantEqual(t, must(client.Mask(ctx, query, map[string]any{"data.payer": "erased"})).Masked["data.payer"], 1)
	wantEqual(t, fmt.Sprint(must(valuesOf(client, query))), "[Charged {12 erased}]")
	must(client.Mask(ctx, annal.Streams("Masked-1"), map[string]any{"data.payer": "gone"}, annal.Versions(1)))
	wantEqual(t, fmt.Sprint(must(valuesOf(client, query))), "[Charged {12 gone}]")
	must(client.Erase(ctx, query))
	wantEqual(t, fmt.Sprint(must(valuesOf(client, query))), "[Charged <nil>]")
}

func TestAnErasureWithoutALeaderEndsWithinTheUsualTimeout(t *testing.T) {
	p := newProxy(t)
	p.setFilter(func(sent []byte) []byte { // like a node without a leader, it completes only handshakes and pings
		if !bytes.Contains(sent, []byte("cluster_id")) {
			return nil
		}
		return sent
	})
	canceled, cancel := context.WithCancel(ctx) // a deadline would replace the timeout
	defer cancel()
	defer time.AfterFunc(patience, cancel).Stop()
	client := connect(t, "annal://"+p.address+"?follow=off&timeout_ms=300")
	_, eraseErr := client.Erase(canceled, category("Leaderless"))
	_, maskErr := client.Mask(canceled, category("Leaderless"), map[string]any{"data.name": ""})
	for _, err := range []error{eraseErr, maskErr} {
		wantError(t, err, annal.ErrUnavailable)
		wantEqual(t, errors.Is(err, annal.ErrOutcomeUnknown), false)
	}
}

func TestTheLifecycleMethodsChangeTheirStream(t *testing.T) {
	client := connect(t, "")
	countAfter := func(position uint64, err error) int {
		return len(must(annal.Collect(client.ReadStream(ctx, "Life-1", annal.AtLeast(must(position, err))))))
	}
	must(client.Append(ctx, slices.Repeat(one("Life-1", "A"), 5)))
	_, err := client.DeleteStream(ctx, "Life-1", annal.IfVersion(4))
	wantError(t, err, annal.ErrWrongExpectedVersion)
	wantEqual(t, countAfter(client.DeleteStream(ctx, "Life-1", annal.IfVersion(5))), 0)
	wantEqual(t, countAfter(client.UndeleteStream(ctx, "Life-1")), 5)
	wantEqual(t, countAfter(client.TruncateStream(ctx, "Life-1", 2)), 4)

	wantError(t, client.SetStreamRetention(ctx, "Life-1", annal.Retention{MaxAge: 3600}), annal.ErrInvalidArgument)
	wantEqual(t, client.SetCategoryRetention(ctx, "Life", annal.Retention{MaxAge: 24 * time.Hour}), nil)
	wantEqual(t, client.SetStreamRetention(ctx, "Life-1", annal.Retention{MaxCount: 2}), nil)
	wantEqual(t, must(client.CategoryRetention(ctx, "Life")), annal.Retention{MaxAge: 24 * time.Hour})
	wantEqual(t, must(client.StreamRetention(ctx, "Life-1")), annal.Retention{MaxAge: 24 * time.Hour, MaxCount: 2})

	wantEqual(t, countAfter(client.TombstoneStream(ctx, "Life-1")), 0)
	_, err = client.Append(ctx, one("Life-1", "A"))
	wantError(t, err, annal.ErrStreamTombstoned)
}

func TestParkedEventsAreListedRetriedAndSkipped(t *testing.T) {
	client, handled := connect(t, ""), make(chan uint64, 4)
	stored := must(client.Append(ctx, slices.Concat(one("Parked-1", "A"), one("Parked-2", "A"))))
	run := func(failure error) (stop func()) {
		return background(t, func(ctx context.Context) error {
			return client.RunGroup(ctx, annal.Group{Name: "parking", Query: category("Parked")}, func(_ context.Context, e annal.Event, _ *annal.Output) error {
				if failure == nil {
					handled <- e.Position
				}
				return failure
			})
		})
	}
	stop := run(annal.Park("on purpose"))
	waitFor(t, "two parked events", func() bool {
		status, _ := client.GroupStatus(ctx, "parking")
		return status.Parked == 2
	})
	stop()
	wantEqual(t, must(client.RetryParked(ctx, "parking"))+must(client.SkipParked(ctx, "parking")), 0)
	var parked []annal.ParkedEvent
	for event, err := range client.ParkedEvents(ctx, "parking") {
		parked = append(parked, must(event, err))
	}
	wantEqual(t, fmt.Sprint(parked), fmt.Sprintf("[{%d 1 on purpose} {%d 1 on purpose}]", stored.FirstPosition, stored.Position))
	wantEqual(t, must(client.SkipParked(ctx, "parking", stored.FirstPosition)), 1)
	wantEqual(t, must(client.RetryParked(ctx, "parking", stored.Position)), 1)
	run(nil)
	wantEqual(t, <-handled, stored.Position)
}
