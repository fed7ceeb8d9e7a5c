package annal_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	annal "annal.example/annal.git/client/go"
)

func streamsOf(t *testing.T, client *annal.Client, query annal.Query) string {
	t.Helper()
	var streams []string
	for _, event := range must(annal.Collect(client.Read(ctx, query))) {
		streams = append(streams, event.Stream)
	}
	wantEqual(t, must(client.Count(ctx, query)), uint64(len(streams)))
	return strings.Join(streams, " ")
}

func TestAnEmptyListMatchesNothingInAnyPartOfAnyCall(t *testing.T) {
	client, people := connect(t, ""), category("Owner")
	head := must(client.Append(ctx, []annal.NewEvent{{Stream: "Owner-1", Type: "A", Data: "Ada", Tags: []string{"owner:1"}}})).Position
	queries := []annal.Query{{}}
	for _, none := range [][]string{nil, {}} {
		queries = append(queries, annal.Types(none...), annal.Tags(none...), annal.Categories(none...), annal.Streams(none...),
			people.Types(none...), people.Tags(none...), people.Categories(none...), people.Streams(none...),
			annal.Streams(none...).Categories("Owner").Streams("Owner-1"), annal.Tags("owner:1").Tags(none...))
	}
	for _, query := range queries {
		wantEqual(t, streamsOf(t, client, query), "")
		wantEqual(t, streamsOf(t, client, query.Or(people).Or(query)), "Owner-1")
		must(client.Append(ctx, one("Unowned-1", "A"), annal.FailIfMatch(query, 0)))
		must(client.Decide(ctx, query, func(history []annal.Event) ([]annal.NewEvent, error) {
			wantEqual(t, len(history), 0)
			return one("Unowned-1", "A"), nil
		}))
		following, stop := context.WithCancel(ctx)
		var seen []string
		for batch, err := range client.Subscribe(following, query) {
			seen = append(seen, fmt.Sprint(len(batch.Events), batch.Live, err != nil))
			stop()
		}
		stop()
		wantEqual(t, strings.Join(seen, ", "), "0 true false, 0 false true")

		handle := func(context.Context, annal.Event, *annal.Output) error { return nil }
		wantError(t, client.RunConsumer(ctx, annal.Consumer{Name: "none", Query: query}, handle), annal.ErrInvalidArgument)
		wantError(t, client.RunGroup(ctx, annal.Group{Name: "none", Query: query}, handle), annal.ErrInvalidArgument)
		wantError(t, client.Call(ctx, annal.MethodErase, annal.Params{"query": query, "until": head}, nil), annal.ErrInvalidArgument)
		nested := annal.Params{"stream": "Unowned-1", "events": []annal.Params{{"type": "A", "data": ""}}, "condition": annal.Params{"fail_if": query}}
		wantError(t, client.Call(ctx, annal.MethodAppend, nested, nil), annal.ErrInvalidArgument)
	}
	wantEqual(t, string(must(annal.Collect(client.Read(ctx, people)))[0].Data), `"Ada"`)
	_, err := client.Count(ctx, people.Or(annal.StreamPrefix("")))
	wantError(t, err, annal.ErrInvalidArgument)
}

func TestNarrowingAQueryNeverWidensItOrChangesTheOriginal(t *testing.T) {
	client := connect(t, "")
	must(client.Append(ctx, []annal.NewEvent{
		{Stream: "Part-11", Type: "A", Tags: []string{"x:1", "y:1"}}, {Stream: "Part-12", Type: "B", Tags: []string{"x:1"}}, {Stream: "Part-2", Type: "C"},
	}))
	names := []string{"Part-11", "Part-12"}
	both := annal.Streams(names...)
	names[0] = "Part-2"
	for _, test := range []struct {
		query annal.Query
		want  string
	}{
		{both.Streams("Part-12", "Part-2"), "Part-12"},
		{both.Streams("Part-2"), ""},
		{both.Tags("x:1").Tags("y:1"), "Part-11"},
		{both.Or(annal.Streams("Part-2")).Types("A", "C"), "Part-11 Part-2"},
		{annal.StreamPrefix("Part-1").StreamPrefix("Part-"), "Part-11 Part-12"},
		{annal.StreamPrefix("Part-").StreamPrefix("Part-2"), "Part-2"},
		{annal.StreamPrefix("Part-1").StreamPrefix("Part-2"), ""},
		{both, "Part-11 Part-12"},
	} {
		wantEqual(t, streamsOf(t, client, test.query), test.want)
	}
}
