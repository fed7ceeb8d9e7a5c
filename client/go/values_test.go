package annal_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"sync"
	"testing"
	"time"
	"uuid"

	annal "annal.example/annal.git/client/go"
)

type (
	left  struct{ Name string }
	right struct{ Name string }
	mixed struct {
		Name  string
		total int
	}
)

// A message has the form that protobuf generates.
type message struct {
	state, sizeCache, hidden int
	Seconds                  int
}

func (*message) ProtoReflect() {}

func TestAnAppendStoresAllOfItsDataOrFails(t *testing.T) {
	client := connect(t, "")
	for _, value := range []any{
		struct{ total int }{1}, mixed{"a", 1}, &mixed{"a", 1}, []mixed{{}, {"a", 1}}, annal.Params{"in": []any{mixed{"a", 1}}},
		&message{hidden: 1}, errors.New("a"), bytes.NewBufferString("a"), "\xff", annal.Params{"\xff": 1}, struct{ Sum big.Int }{*big.NewInt(1)},
		struct {
			left
			right
		}{left{"a"}, right{"b"}},
		struct {
			left
			Name string
		}{left{"a"}, "b"},
		struct {
			time.Time
			Total int
		}{time.Now(), 1},
	} {
		for _, event := range []annal.NewEvent{{Stream: "Lossy-1", Type: "A", Data: value}, {Stream: "Lossy-1", Type: "A", Metadata: value}} {
			if _, err := client.Append(ctx, []annal.NewEvent{event}); !errors.Is(err, annal.ErrInvalidArgument) {
				t.Errorf("%#v gives %v", value, err)
			}
		}
	}
	wantEqual(t, must(client.Count(ctx, category("Lossy"))), 0)
	_, err := annal.TagOf("name:", "\xff")
	wantError(t, err, annal.ErrInvalidArgument)

	type ordinary struct {
		sync.Mutex
		left
		*mixed `json:"mixed"`
		At     time.Time
		Sum    *big.Int
		Wait   time.Duration
		None   []int
		cache  int `json:"-"`
	}
	for _, value := range []any{struct{}{}, mixed{Name: "a"}, annal.Params{"b": 1, "a": nil}, &message{state: 1, sizeCache: 1, Seconds: 1},
		&ordinary{left: left{"a"}, mixed: &mixed{Name: "b"}, At: time.Now(), Sum: big.NewInt(7), Wait: 1, cache: 1}} {
		must(client.Append(ctx, []annal.NewEvent{{Stream: "Whole-1", Type: "A", Data: value}}))
		stored := must(annal.Collect(client.ReadStream(ctx, "Whole-1", annal.Backward(), annal.Limit(1))))[0]
		wantEqual(t, string(stored.Data), string(must(json.Marshal(value))))
	}
}

func TestCallConvertsExactlyOrFails(t *testing.T) {
	type name string
	client, id := connect(t, ""), uuid.NewV7()
	events := []annal.Params{{"type": name("A"), "id": id, "data": json.RawMessage(`{"a":1}`), "tags": []name{"call:1"}}}
	wantEqual(t, client.Call(ctx, annal.MethodAppend, annal.Params{"stream": new(name("Call-1")), "events": events}, nil), nil)
	var found struct{ Event annal.Event }
	wantEqual(t, client.Call(ctx, annal.MethodReadEvent, annal.Params{"id": id}, &found), nil)
	wantEqual(t, fmt.Sprint(found.Event.ID, found.Event.Tags, string(found.Event.Data)), fmt.Sprint(id, []string{"call:1"}, `{"a":1}`))

	for _, age := range []any{5 * time.Second, new(time.Second), []time.Duration{1}, time.Time{}, struct{}{}} {
		wantError(t, client.Call(ctx, annal.MethodRetentionPut, annal.Params{"stream": "Call-1", "max_age_s": age}, nil), annal.ErrInvalidArgument)
	}

	stream := annal.Params{"stream": "Call-1"}
	wantEqual(t, client.PutSnapshot(ctx, "Call-1", annal.Snapshot{Version: 1, Type: "v1", Data: []byte(`{"a":1}`)}), nil)
	var raw struct {
		Data    json.RawMessage
		Created time.Time
		Version any
	}
	var text struct{ Data string }
	wantEqual(t, errors.Join(client.Call(ctx, annal.MethodSnapshotGet, stream, &raw), client.Call(ctx, annal.MethodSnapshotGet, stream, &text)), nil)
	wantEqual(t, string(raw.Data)+text.Data, `{"a":1}{"a":1}`)
	wantEqual(t, raw.Created.Before(found.Event.Created), false)
	wantEqual(t, raw.Version, any(int64(1)))
	for _, result := range []any{new(struct{ Version time.Duration }), new(struct{ Created int8 }), new(struct{ Data int }), new(struct{ Type []byte }), text} {
		wantError(t, client.Call(ctx, annal.MethodSnapshotGet, stream, result), annal.ErrInvalidArgument)
	}

	wantEqual(t, client.Call(ctx, annal.MethodErase, annal.Params{"ids": []uuid.UUID{id}}, nil), nil)
	var page struct{ Events []annal.Event }
	wantEqual(t, client.Call(ctx, annal.MethodReadStream, annal.Params{"stream": "Call-1", "marks": true}, &page), nil)
	wantEqual(t, client.Call(ctx, annal.MethodReadEvent, annal.Params{"id": id}, &found), nil)
	wantEqual(t, page.Events[0].Erased && found.Event.Erased, true)
}
