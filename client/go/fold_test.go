package annal_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"
	_ "time/tzdata"

	annal "annal.example/annal.git/client/go"
)

type tally struct {
	Count int
	Last  time.Time
}

func countEvents(calls *int) annal.Fold[tally] {
	return annal.Fold[tally]{Snapshots: annal.SnapshotEvery(100, "tally-v1"), Apply: func(state *tally, e annal.Event) error {
		*calls++
		state.Count, state.Last = state.Count+1, e.Created.UTC()
		return nil
	}}
}

func addOne[State any](State) ([]annal.NewEvent, error) { return one("", "A"), nil }

func TestAFoldOfALongStreamReadsOnlyTheEventsAfterItsSnapshot(t *testing.T) {
	const count = 10_500 // more than one page
	client, calls := connect(t, ""), 0
	for range 3 {
		must(client.Append(ctx, slices.Repeat(one("Tally-1", "A"), count/3)))
	}
	fold := countEvents(&calls)
	must(fold.Update(ctx, client, "Tally-1", addOne))
	wantEqual(t, calls, count)
	must(fold.Update(ctx, client, "Tally-1", addOne))
	wantEqual(t, calls, count+1)

	version := must(fold.StoreSnapshot(ctx, client, "Tally-1"))
	must(client.TruncateStream(ctx, "Tally-1", version+1))
	state, version, err := fold.Load(ctx, client, "Tally-1")
	wantEqual(t, fmt.Sprint(state.Count, version, err), "10502 10502 <nil>")
	_, err = client.Update(ctx, "Tally-1", addOne)
	wantError(t, err, annal.ErrStreamTruncated)
}

func BenchmarkFoldUpdate(b *testing.B) {
	client, fold := must(annal.Open("")), countEvents(new(int))
	defer client.Close()
	for _, length := range []int{100, 40_000} {
		b.Run(fmt.Sprint(length), func(b *testing.B) {
			stream := "Timed-" + annal.NewID().String()
			for range length / 100 {
				must(client.Append(ctx, slices.Repeat(one(stream, "A"), 100)))
			}
			must(fold.Update(ctx, client, stream, addOne))
			for b.Loop() {
				must(fold.Update(ctx, client, stream, addOne))
			}
		})
	}
}

func TestASnapshotWithOtherFieldsIsNotLoaded(t *testing.T) {
	client, fold := connect(t, ""), countEvents(new(int))
	must(client.Append(ctx, one("Shape-1", "A")))
	for _, data := range []string{`{"Count": 7}`, `{"Count": 7, "Last": "2020-01-01T00:00:00Z", "More": 1}`, `null`} {
		wantEqual(t, client.PutSnapshot(ctx, "Shape-1", annal.Snapshot{Version: 1, Type: "tally-v1", Data: []byte(data)}), nil)
		state, _, err := fold.Load(ctx, client, "Shape-1")
		wantEqual(t, fmt.Sprint(state.Count, err), "1 <nil>")
	}
	wantEqual(t, must(client.Snapshot(ctx, "Shape-1")).Type, "tally-v1")
	wantEqual(t, client.DeleteSnapshots(ctx, "Shape-1"), nil)
	_, err := client.Snapshot(ctx, "Shape-1")
	wantError(t, err, annal.ErrNotFound)
}

// updateWith updates a stream whose events give the state, long before a snapshot is due.
func updateWith[State any](client *annal.Client, stream string, state State) error {
	fold := annal.Fold[State]{Snapshots: annal.SnapshotEvery(100, "v1"), Apply: func(s *State, _ annal.Event) error {
		*s = state
		return nil
	}}
	_, err := fold.Update(ctx, client, stream, addOne)
	return err
}

func TestAStateThatJSONWouldChangeFailsBeforeTheAppend(t *testing.T) {
	type state struct {
		Any         any
		Skipped     int `json:"-"`
		At          time.Time
		Open        *charged
		All         []charged
		Seats, Same map[string]int `json:",omitzero"`
	}
	client, all, seats := connect(t, ""), []charged{{}}, map[string]int{}
	wantError(t, updateWith(client, "Unsaved-1", struct{ Inner []mixed }{}), annal.ErrInvalidArgument)
	wantError(t, updateWith(client, "Unsaved-1", struct {
		Seats map[string]int `json:"seats,omitempty"`
	}{}), annal.ErrInvalidArgument)
	must(client.Append(ctx, one("Unsaved-1", "A")))
	at := time.Date(2026, 10, 1, 0, 0, 0, 0, time.UTC)
	for _, value := range []state{{Any: 1}, {Skipped: 1}, {At: at.In(must(time.LoadLocation("America/St_Johns")))},
		{Open: &all[0], All: all}, {Seats: seats, Same: seats}} {
		wantError(t, updateWith(client, "Unsaved-1", value), annal.ErrInvalidArgument)
	}
	wantEqual(t, must(client.Count(ctx, category("Unsaved"))), 1)
	sound := state{Any: json.Number("1234567890123456789"), At: at.In(time.FixedZone("", 60)), Open: &charged{}, All: all, Seats: seats}
	wantEqual(t, updateWith(client, "Unsaved-1", sound), nil)
}

func TestARefusedUpdateStoresADueSnapshot(t *testing.T) {
	client, errRefused := connect(t, ""), errors.New("refused")
	must(client.Append(ctx, slices.Repeat(one("Refusing-1", "A"), 100)))
	_, err := countEvents(new(int)).Update(ctx, client, "Refusing-1", func(tally) ([]annal.NewEvent, error) { return nil, errRefused })
	wantEqual(t, err, errRefused)
	wantEqual(t, must(client.Snapshot(ctx, "Refusing-1")).Version, 100)
}

func TestADecisionFailsOnErasedDataUnlessItIsPartial(t *testing.T) {
	const stream = "Spent-1"
	client, query := typedClient(t, "", chargeTypes), annal.Streams(stream)
	must(client.Append(ctx, []annal.NewEvent{{Stream: stream, Data: settled{}}, {Stream: stream, Data: charged{Cents: 90}}}))
	fold := annal.Fold[string]{Snapshots: annal.SnapshotEvery(1, "v1"), Apply: func(s *string, e annal.Event) error {
		*s += fmt.Sprint(e.Value)
		return nil
	}}
	load := func(options ...annal.HistoryOption) string {
		state, _, err := fold.Load(ctx, client, stream, options...)
		return must(state, err)
	}
	must(client.Erase(ctx, query.Types("Settled")))
	wantEqual(t, load(), "{}{90 }")

	must(client.Erase(ctx, query))
	_, err := client.Decide(ctx, query, addOne)
	wantError(t, err, annal.ErrEventData)
	must(client.Decide(ctx, query, func([]annal.Event) ([]annal.NewEvent, error) { return nil, nil }, annal.Partial()))
	must(fold.Update(ctx, client, stream, func(string) ([]annal.NewEvent, error) { return one("", "Settled"), nil }, annal.Partial()))
	wantEqual(t, load(annal.Partial()), "{}<nil>{}")
	_, err = fold.Update(ctx, client, stream, addOne) // the snapshot of the partial state must not serve it
	wantError(t, err, annal.ErrEventData)

	must(client.Erase(ctx, query.Types("Charged"), annal.ReplaceData(charged{Cents: 90})))
	wantEqual(t, load(), "{}{90 }{}")
}

func TestARepeatedRequestIsStoredOnceWhateverItDecidesThen(t *testing.T) {
	client, canceled := loseAppendResult(t)
	request, errRefused := annal.RequestID("r-1"), errors.New("refused")
	deciding := func(count int, err error) annal.Decision {
		return func([]annal.Event) ([]annal.NewEvent, error) { return slices.Repeat(one("", "A"), count), err }
	}
	_, err := client.Update(canceled, "Request-1", deciding(2, nil), request)
	wantError(t, err, annal.ErrOutcomeUnknown)
	stored := must(annal.Collect(client.ReadStream(ctx, "Request-1")))
	want := fmt.Sprint(annal.AppendResult{FirstPosition: stored[0].Position, Position: stored[1].Position,
		Versions: map[string]uint64{"Request-1": 2}, Duplicate: true})
	for _, decide := range []annal.Decision{deciding(2, nil), deciding(1, nil), deciding(3, nil), deciding(0, nil), deciding(0, errRefused)} {
		wantEqual(t, fmt.Sprint(must(client.Update(ctx, "Request-1", decide, request))), want)
	}
	wantEqual(t, must(client.Update(ctx, "Request-2", deciding(1, nil), request)).Duplicate, false)
	_, err = client.Update(ctx, "Request-1", deciding(0, errRefused), annal.RequestID("r-2"))
	wantEqual(t, err, errRefused)
	_, err = client.Update(ctx, "Request-1", deciding(1, nil), annal.RequestID(""))
	wantError(t, err, annal.ErrInvalidArgument)
	wantEqual(t, must(client.Count(ctx, category("Request"))), 3)
}
