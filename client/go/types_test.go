package annal_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"testing"
	"time"

	annal "annal.example/annal.git/client/go"
	"annal.example/annal.git/client/go/annaltest"
)

type (
	charged struct {
		Cents int64  `json:"cents"`
		Payer string `json:"payer,omitempty"`
	}
	settled struct{}
)

func typedClient(t *testing.T, url string, options ...annal.Option) *annal.Client {
	client := must(annal.Open(url, options...))
	t.Cleanup(client.Close)
	return client
}

func valuesOf(client *annal.Client, query annal.Query) (values []any, err error) {
	events, err := annal.Collect(client.Read(ctx, query))
	for _, event := range events {
		values = append(values, event.Type, event.Value)
	}
	return values, err
}

var chargeTypes = annal.WithTypes(annal.Type[charged]("Charged"), annal.Type[settled]("Settled"))

func TestRegisteredTypesNameAndDecodeEvents(t *testing.T) {
	client := typedClient(t, "", chargeTypes)
	must(client.Append(ctx, []annal.NewEvent{
		{Stream: "Typed-1", Data: charged{Cents: 1<<62 + 1}}, {Stream: "Typed-1", Data: &charged{Cents: 2}},
		{Stream: "Typed-1", Type: "Settled"}, annal.CancelTimer("Typed-2"),
	}))
	wantEqual(t, fmt.Sprint(must(valuesOf(client, category("Typed")))),
		"[Charged {4611686018427387905 } Charged {2 } Settled {} annal.TimerCanceled <nil>]")
	for want, events := range map[annal.Code][]annal.NewEvent{
		annal.ErrUnknownType:     {{Type: "Other"}, {Data: 7}},
		annal.ErrInvalidArgument: {{Type: "Settled", Data: charged{}}, {Data: (*charged)(nil)}},
		annal.ErrEventData:       {{Type: "Charged"}, {Type: "Charged", Data: annal.Params{"amount": 1}}},
	} {
		for _, event := range events {
			_, err := client.Append(ctx, []annal.NewEvent{event})
			wantError(t, err, want)
		}
	}
	_, err := client.Count(ctx, annal.Types("Chraged"))
	wantError(t, err, annal.ErrUnknownType)
}

func TestAnEventThatTheTypesWouldMisreadFailsEveryReader(t *testing.T) {
	plain, client := connect(t, ""), typedClient(t, "", chargeTypes)
	handle := func(context.Context, annal.Event, *annal.Output) error { return errors.New("the handler was called") }
	for i, test := range []struct {
		eventType, data string
		want            annal.Code
	}{
		{"Refunded", `{}`, annal.ErrUnknownType},
		{"Charged", `{"amount": 5}`, annal.ErrEventData}, // a renamed JSON tag
		{"Charged", `{"cents": 1.5}`, annal.ErrEventData},
		{"Charged", ``, annal.ErrEventData},
		{"Charged", `null`, annal.ErrEventData},
		{"Charged", `{"cents": null}`, annal.ErrEventData},
	} {
		stream := fmt.Sprint("Misread-", i)
		query := annal.Streams(stream)
		must(plain.Append(ctx, []annal.NewEvent{{Stream: stream, Type: test.eventType, Data: []byte(test.data)}}))
		_, err := valuesOf(client, query)
		wantError(t, err, test.want)
		_, err = client.Update(ctx, stream, addOne)
		wantError(t, err, test.want)
		_, err = client.Decide(ctx, query, addOne)
		wantError(t, err, test.want)
		for _, err = range client.Subscribe(ctx, query) {
		}
		wantError(t, err, test.want)
		isUnknown := test.want == annal.ErrUnknownType
		wantError(t, client.RunConsumer(ctx, annal.Consumer{Name: stream, Query: query, Retry: isUnknown}, handle), test.want)
		if isUnknown {
			wantError(t, client.RunGroup(ctx, annal.Group{Name: "misread", Query: query}, handle), test.want)
			wantEqual(t, must(client.GroupStatus(ctx, "misread")).Parked, 0)
		}
	}
	lenient := typedClient(t, "", annal.AllowUnknownTypes(), annal.WithTypes(annal.Type[charged]("Charged").AllowUnknownFields()))
	wantEqual(t, fmt.Sprint(must(valuesOf(lenient, annal.Streams("Misread-0", "Misread-1")))), "[Refunded <nil> Charged {0 }]")
}

func eurosToCents(stored annal.Event, data map[string]any) error {
	if stored.Type != "Billed" {
		return nil
	}
	euros, err := data["cents"].(json.Number).Int64()
	data["cents"] = 100 * euros
	return err
}

func TestARenamedTypeIsReadQueriedAndGuardedUnderBothNames(t *testing.T) {
	url := annaltest.NewNode(t).URL + "?timeout_ms=120000"
	renamed := annal.Type[charged]("Charged").Formerly("Billed").Upcast(eurosToCents)
	first, second := typedClient(t, url, annal.WithTypes(renamed.WrittenAs("Billed"))), typedClient(t, url, annal.WithTypes(renamed.WrittenAs("Charged")))
	current := []annal.NewEvent{{Stream: "Bill-1", Data: charged{Cents: 250, Payer: "p"}}}
	_, err := first.Append(ctx, current)
	wantError(t, err, annal.ErrEventData) // it would be read as 250 euros
	must(first.Append(ctx, []annal.NewEvent{{Stream: "Bill-1", Type: "Billed", Data: annal.Params{"cents": 2}}}))
	_, err = second.Append(ctx, current, annal.FailIfMatch(annal.Types("Charged"), 0))
	wantError(t, err, annal.ErrConditionFailed)
	must(second.Append(ctx, current))
	wantEqual(t, fmt.Sprint(must(valuesOf(first, annal.Types("Charged")))), "[Charged {200 } Charged {250 p}]")

	keep := func(name string) {
		rules := `[{"types": ["` + name + `"], "field": "data.payer", "prefix": "payer:"}]`
		wantEqual(t, first.Call(ctx, annal.MethodTagKeep, annal.Params{"rules": rules}, nil), nil)
	}
	keep("Billed")
	later := typedClient(t, url, annal.WithTypes(renamed.WrittenAs("Charged")))
	_, err = later.Append(ctx, current)
	wantError(t, err, annal.ErrInvalidArgument)
	keep("Charged")
	must(later.Append(ctx, current))
}

func TestAmbiguousTypesAreRejectedAtTheStart(t *testing.T) {
	for _, types := range [][]annal.EventType{
		{{}}, {annal.Type[*charged]("A")}, {annal.Type[any]("A")},
		{annal.Type[charged]("A"), annal.Type[charged]("B")}, {annal.Type[charged]("A"), annal.Type[settled]("A")},
		{annal.Type[charged]("A").Formerly("B")}, {annal.Type[charged]("A").WrittenAs("B")},
		{annal.Type[defaulted]("A")}, {annal.Type[struct{ Lines []*defaulted }]("A")},
	} {
		_, err := annal.Open("", annal.WithTypes(types...))
		wantError(t, err, annal.ErrInvalidArgument)
	}
}

// defaulted has the usual idiom for a default value.
type defaulted struct{ Cents int64 }

func (d *defaulted) UnmarshalJSON(data []byte) error {
	type plain defaulted
	d.Cents = 1
	return json.Unmarshal(data, (*plain)(d))
}

// A grade can be encoded as text, but not decoded from it.
type grade int

func (grade) MarshalText() ([]byte, error) { return []byte("good"), nil }

func TestATypedEventIsStoredOnlyIfItCanBeRead(t *testing.T) {
	type (
		graded struct{ Grade grade }
		named  struct{ Name fmt.Stringer }
		sound  struct {
			At    time.Time
			Sum   *big.Int
			Count *int
		}
	)
	client := typedClient(t, "", annal.WithTypes(annal.Type[graded]("Graded"), annal.Type[named]("Named"), annal.Type[sound]("Sound"),
		annal.Type[defaulted]("Defaulted").AllowUnknownFields()))
	for _, data := range []any{graded{1}, named{time.May}} {
		_, err := client.Append(ctx, []annal.NewEvent{{Stream: "Readable-1", Data: data}})
		wantError(t, err, annal.ErrEventData)
	}
	must(client.Append(ctx, []annal.NewEvent{{Stream: "Readable-1", Data: sound{Sum: big.NewInt(7)}}, {Stream: "Readable-1", Data: defaulted{2}}}))
	wantEqual(t, len(must(valuesOf(client, category("Readable")))), 4)
}

func TestAnInterfaceKeepsALargeInteger(t *testing.T) {
	type loose struct{ Attrs []any }
	client := typedClient(t, "", annal.WithTypes(annal.Type[loose]("Loose")))
	must(client.Append(ctx, []annal.NewEvent{{Stream: "Loose-1", Data: loose{[]any{1<<53 + 1, -1<<53 - 1, 1<<53 - 1, 1e30, nil}}}}))
	event, want := must(annal.Collect(client.ReadStream(ctx, "Loose-1")))[0],
		fmt.Sprintf("%#v", []any{json.Number("9007199254740993"), json.Number("-9007199254740993"), float64(1<<53 - 1), 1e30, nil})
	var decoded map[string]any
	wantEqual(t, event.Decode(&decoded), nil)
	wantEqual(t, fmt.Sprintf("%#v", decoded["Attrs"]), want)
	wantEqual(t, fmt.Sprintf("%#v", event.Value.(loose).Attrs), want)
}
