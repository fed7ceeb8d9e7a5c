// Does a job of tests/bench/jobs with the Go client. meter.py there describes the exchange.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"os"
	"sync/atomic"

	annal "annal.example/annal.git/client/go"
)

type job struct {
	URL, Kind, Category, Consumer   string
	Repeat, Batch, Events, Expected int
	Output                          bool
	Data                            json.RawMessage
	Query                           []struct { // each item has one part
		Types, Tags, Categories []string
		Prefix                  string `json:"stream_prefix"`
	}

	client  *annal.Client
	streams int
}

var ctx = context.Background()

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func (j *job) query() annal.Query {
	if len(j.Query) == 0 {
		return annal.All()
	}
	var query annal.Query
	for _, item := range j.Query {
		query = query.Or(annal.Types(item.Types...), annal.Tags(item.Tags...), annal.Categories(item.Categories...))
		if item.Prefix != "" {
			query = query.Or(annal.StreamPrefix(item.Prefix))
		}
	}
	return query
}

func add(total *int, event annal.Event) error {
	var data struct{ Amount int }
	err := json.Unmarshal(event.Data, &data)
	*total += data.Amount
	return err
}

func (j *job) read(options ...annal.ReadOption) (events int) {
	total := 0
	for event, err := range j.client.Read(ctx, j.query(), options...) {
		check(add(&total, must(event, err)))
		events++
	}
	return events
}

func (j *job) append() int {
	j.streams++
	stream := fmt.Sprintf("%s-%d", j.Category, j.streams)
	events := make([]annal.NewEvent, j.Batch)
	for i := range events {
		events[i] = annal.NewEvent{Stream: stream, Type: "Sold", Data: j.Data}
	}
	must(j.client.Append(ctx, events, annal.ExpectNoStream(stream)))
	return j.Batch
}

func (j *job) sale(int) ([]annal.NewEvent, error) {
	return []annal.NewEvent{{Stream: j.Category + "-0", Type: "Sold", Data: j.Data, Tags: []string{j.Category}}}, nil
}

func (j *job) decide(events []annal.Event) ([]annal.NewEvent, error) {
	total := 0
	for _, event := range events {
		check(add(&total, event))
	}
	return j.sale(total)
}

func (j *job) consume() int {
	var handled atomic.Int64
	hasAll := make(chan struct{})
	handle := func(_ context.Context, event annal.Event, out *annal.Output) error {
		if handled.Add(1) == int64(j.Events) {
			close(hasAll)
		}
		if j.Output {
			data := map[string]uint64{"of": event.Position}
			out.Append([]annal.NewEvent{{Stream: "Out" + event.Stream, Type: "Done", Data: data}})
		}
		return nil
	}
	go func() {
		if j.Consumer == "group" {
			check(j.client.RunGroup(ctx, annal.Group{Name: j.Category, Query: j.query(), Concurrency: 4}, handle))
		} else {
			check(j.client.RunConsumer(ctx, annal.Consumer{Name: j.Category, Query: j.query()}, handle))
		}
	}()
	<-hasAll
	return j.Events
}

func (j *job) run() int {
	switch j.Kind {
	case "read":
		return j.read()
	case "last":
		return j.read(annal.Backward(), annal.Limit(1))
	case "append":
		return j.append()
	case "consume":
		return j.consume()
	case "count":
		if must(j.client.Count(ctx, j.query())) != uint64(j.Expected) {
			return 0
		}
	case "decide":
		must(j.client.Decide(ctx, j.query(), j.decide))
	case "update":
		totals := annal.Fold[int]{Apply: add, Snapshots: annal.SnapshotEvery(100, "total")}
		must(totals.Update(ctx, j.client, j.Category+"-0", j.sale))
	default:
		log.Fatalf("unknown kind of job: %s", j.Kind)
	}
	return 1
}

func main() {
	var j job
	check(json.Unmarshal([]byte(os.Args[1]), &j))
	j.client = must(annal.Open(j.URL))
	check(j.client.Ping(ctx))
	fmt.Println(0)
	input := bufio.NewReader(os.Stdin)
	must(input.ReadString('\n'))
	units := 0
	for range j.Repeat {
		units += j.run()
	}
	fmt.Println(units)
	must(io.Copy(io.Discard, input))
}
