// The driver of the Go client for the shared cases. ../../README.md describes its requests.
package main

import (
	"bufio"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"iter"
	"log"
	"log/slog"
	"maps"
	"os"
	"strings"
	"time"
	"unicode/utf8"

	annal "annal.example/annal.git/client/go"
)

type object = map[string]any

type newEvent struct {
	Stream, Type string
	Data         json.RawMessage
	Tags         []string
	ID           annal.ID
}

type query []struct {
	Types, Tags, Categories, Streams []string
	StreamPrefix                     string `json:"stream_prefix"`
}

type request struct {
	Do, Stream, Tag, Name, Consumer, Method, Category, Type string
	Events                                                  []newEvent
	Event                                                   newEvent
	Query                                                   query
	Expect                                                  any
	Condition                                               *struct {
		Query query
		After uint64
	}
	Checkpoint *struct {
		Consumer string
		annal.Checkpoint
	}
	Ack *struct {
		Group, Lease string
		Positions    []uint64
	}
	Meanwhile                       []json.RawMessage
	After                           any
	To                              *uint64
	Limit                           *int
	Position                        uint64
	Count, Concurrency              int
	Backward, Life, Narrow, Partial bool
	Widen                           string
	SnapshotEvery                   uint64 `json:"snapshot_every"`
	SnapshotType                    string `json:"snapshot_type"`
	Faults                          []string
	SkipErased                      bool            `json:"skip_erased"`
	FromEnd                         bool            `json:"from_end"`
	OnError                         string          `json:"on_error"`
	TimeoutMS                       int             `json:"timeout_ms"`
	SleepMS                         int             `json:"sleep_ms"`
	LeaseMS                         int             `json:"lease_ms"`
	RetryMS                         *int            `json:"retry_ms"`
	MaxAttempts                     *int            `json:"max_attempts"`
	FailTimes                       *int            `json:"fail_times"`
	FailAt                          json.RawMessage `json:"fail_at"`
	ParkAt                          json.RawMessage `json:"park_at"`
	StopAt                          json.RawMessage `json:"stop_at"`

	fields object // the whole request, with the protocol's types
}

type driver struct {
	url       string
	client    *annal.Client
	pull      func() (annal.Batch, error, bool)
	wantsLife bool
	pending   []object
	consumers map[string]*consumer
}

func main() {
	client, err := annal.Open(os.Args[1], annal.WithLogger(slog.New(slog.NewTextHandler(handlerLog{}, nil))))
	if err != nil {
		log.Fatal(err)
	}
	d := &driver{url: os.Args[1], client: client, consumers: map[string]*consumer{}}
	lines := bufio.NewScanner(os.Stdin)
	lines.Buffer(nil, 64<<20)
	for lines.Scan() {
		result, err := d.serve(lines.Bytes())
		response := object{"result": result}
		if err != nil {
			response = object{"error": showError(err)}
		}
		if err := json.NewEncoder(os.Stdout).Encode(response); err != nil {
			log.Fatal(err)
		}
	}
}

func milliseconds(n int) time.Duration { return time.Duration(n) * time.Millisecond }

func (d *driver) serve(line []byte) (any, error) {
	var r request
	decoder := json.NewDecoder(strings.NewReader(string(line)))
	decoder.UseNumber()
	if err := errors.Join(json.Unmarshal(line, &r), decoder.Decode(&r.fields)); err != nil {
		log.Fatal(err)
	}
	toWire(r.fields)
	ctx := context.Background()
	if r.TimeoutMS > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, milliseconds(r.TimeoutMS))
		defer cancel()
	}
	switch r.Do {
	case "append":
		return showAppend(d.client.Append(ctx, convert(r.Events...), r.appendOptions()...))
	case "unique":
		events := convert(r.Events...)
		events[0].Tags = append(events[0].Tags, r.Tag)
		return showAppend(d.client.Append(ctx, events, annal.FailIfMatch(annal.Tags(r.Tag), 0)))
	case "add_up":
		return showAppend(d.client.Decide(ctx, r.Query.convert(), func(history []annal.Event) ([]annal.NewEvent, error) {
			if len(history) >= *r.Limit {
				return nil, nil
			}
			return convert(r.Event), nil
		}))
	case "decide":
		return d.decide(ctx, &r)
	case "read":
		events := d.client.Read(ctx, r.Query.convert(), r.readOptions()...)
		if r.Stream != "" {
			events = d.client.ReadStream(ctx, r.Stream, r.readOptions()...)
		}
		all, err := annal.Collect(events)
		return showEvents(all), err
	case "count":
		return d.client.Count(ctx, r.Query.convert())
	case "follow":
		batches := d.client.Subscribe(ctx, r.Query.convert(), r.subscribeOptions()...)
		if r.Stream != "" {
			batches = d.client.SubscribeStream(ctx, r.Stream, r.subscribeOptions()...)
		}
		d.pull, _ = iter.Pull2(batches)
		d.wantsLife, d.pending = r.Life, nil
		return nil, nil
	case "next":
		return d.next(r.Count)
	case "follow_problem":
		return d.followProblem(ctx)
	case "process", "group":
		d.consumers[r.Name] = d.start(&r)
		return nil, nil
	case "handled":
		return d.consumers[r.Name].show(), nil
	case "stop":
		for _, c := range d.consumers {
			c.stop()
			<-c.stopped
		}
		return nil, nil
	case "checkpoint_get":
		checkpoint, err := d.client.Checkpoint(ctx, r.Consumer)
		if errors.Is(err, annal.ErrNotFound) {
			return nil, nil
		}
		return object{"position": checkpoint.Position, "epoch": checkpoint.Epoch}, err
	case "checkpoint_advance", "checkpoint_wait":
		method := d.client.AdvanceCheckpoint
		if r.Do == "checkpoint_wait" {
			method = d.client.WaitCheckpoint
		}
		if err := method(ctx, r.Consumer, r.Position); err != nil {
			return nil, err
		}
		checkpoint, err := d.client.Checkpoint(ctx, r.Consumer)
		return object{"position": checkpoint.Position}, err
	}
	return d.throughCall(ctx, &r)
}

func convert(events ...newEvent) (converted []annal.NewEvent) {
	for _, e := range events {
		converted = append(converted, annal.NewEvent{Stream: e.Stream, Type: e.Type, Data: e.Data, Tags: e.Tags, ID: e.ID})
	}
	return converted
}

func (q query) convert() (converted annal.Query) {
	if q == nil {
		return annal.All()
	}
	for _, filter := range q {
		item := annal.All()
		if filter.Types != nil {
			item = item.Types(filter.Types...)
		}
		if filter.Tags != nil {
			item = item.Tags(filter.Tags...)
		}
		if filter.Categories != nil {
			item = item.Categories(filter.Categories...)
		}
		if filter.Streams != nil {
			item = item.Streams(filter.Streams...)
		}
		if filter.StreamPrefix != "" {
			item = item.StreamPrefix(filter.StreamPrefix)
		}
		converted = converted.Or(item)
	}
	return converted
}

func expectation(stream string, value any) annal.Condition {
	switch value {
	case "no_stream":
		return annal.ExpectNoStream(stream)
	case "stream_exists":
		return annal.ExpectStream(stream)
	}
	return annal.ExpectVersion(stream, uint64(value.(float64)))
}

func (r *request) appendOptions() (options []annal.AppendOption) {
	if byStream, ok := r.Expect.(object); ok {
		for stream, value := range byStream {
			options = append(options, expectation(stream, value))
		}
	} else if r.Expect != nil {
		options = append(options, expectation(r.Events[0].Stream, r.Expect))
	}
	if r.Condition != nil {
		options = append(options, annal.FailIfMatch(r.Condition.Query.convert(), r.Condition.After))
	}
	if r.Checkpoint != nil {
		options = append(options, annal.WithCheckpoint(r.Checkpoint.Consumer, r.Checkpoint.Checkpoint))
	}
	if r.Ack != nil {
		options = append(options, annal.WithAck(r.Ack.Group, r.Ack.Lease, r.Ack.Positions...))
	}
	return options
}

func (r *request) subscribeOptions() (options []annal.SubscribeOption) {
	for _, option := range r.readOptions() {
		options = append(options, option.(annal.SubscribeOption))
	}
	return options
}

func (r *request) readOptions() (options []annal.ReadOption) {
	if r.After != nil {
		options = append(options, annal.After(uint64(r.After.(float64))))
	}
	if r.To != nil {
		options = append(options, annal.To(*r.To))
	}
	if r.Limit != nil {
		options = append(options, annal.Limit(*r.Limit))
	}
	if r.Backward {
		options = append(options, annal.Backward())
	}
	if r.SkipErased {
		options = append(options, annal.SkipErased())
	}
	return options
}

func (d *driver) decide(ctx context.Context, r *request) (any, error) {
	var seen []object
	calls := 0
	decision := func(history []object) ([]annal.NewEvent, error) {
		if calls++; calls == 1 {
			for _, other := range r.Meanwhile {
				if _, err := d.serve(other); err != nil {
					return nil, err
				}
			}
		}
		seen = append([]object{}, history...)
		if r.Event.Type == "" {
			return nil, nil
		}
		return convert(r.Event), nil
	}
	var result annal.AppendResult
	var err error
	var historyOptions []annal.HistoryOption
	var options []annal.UpdateOption
	if r.Partial {
		historyOptions, options = append(historyOptions, annal.Partial()), append(options, annal.Partial())
	}
	onEvents := func(history []annal.Event) ([]annal.NewEvent, error) { return decision(showEvents(history)) }
	if r.SnapshotEvery > 0 {
		fold := annal.Fold[[]object]{Apply: collectData, Snapshots: annal.SnapshotEvery(r.SnapshotEvery, r.SnapshotType)}
		result, err = fold.Update(ctx, d.client, r.Stream, decision, options...)
	} else if r.Stream != "" {
		result, err = d.client.Update(ctx, r.Stream, onEvents, options...)
	} else {
		result, err = d.client.Decide(ctx, r.Query.convert(), onEvents, historyOptions...)
	}
	return object{"seen": seen, "calls": calls, "versions": result.Versions}, err
}

func collectData(state *[]object, e annal.Event) error {
	var data any
	err := json.Unmarshal(showData(e.Data), &data)
	*state = append(*state, object{"data": data, "erased": e.Erased})
	return err
}

func (d *driver) next(count int) (any, error) {
	for len(d.pending) < count {
		batch, err, _ := d.pull()
		if err != nil {
			return nil, err
		}
		d.pending = append(d.pending, showEvents(batch.Events)...)
		if l := batch.Lifecycle; l != nil && d.wantsLife {
			d.pending = append(d.pending, object{"life": l.Kind, "stream": l.Stream, "version": l.Version})
		}
	}
	taken := d.pending[:count]
	d.pending = d.pending[count:]
	return taken, nil
}

func (d *driver) followProblem(ctx context.Context) (any, error) {
	logged, writer := io.Pipe()
	client, err := annal.Open(d.url, annal.WithLogger(slog.New(slog.NewTextHandler(writer, nil))))
	if err != nil {
		return nil, err
	}
	go func() {
		for _, err := range client.Subscribe(ctx, annal.All()) {
			if err != nil && ctx.Err() == nil {
				io.WriteString(writer, err.Error()+"\n")
			}
		}
		writer.Close()
	}()
	if line, err := bufio.NewReader(logged).ReadString('\n'); err == nil {
		return line, nil
	}
	return nil, nil
}

func showAppend(r annal.AppendResult, err error) (any, error) {
	if r.Position == 0 {
		return nil, err
	}
	return object{"first_position": r.FirstPosition, "position": r.Position, "versions": r.Versions, "duplicate": r.Duplicate}, err
}

func showData(data []byte) json.RawMessage {
	if len(data) == 0 {
		return json.RawMessage("null")
	}
	return data
}

func showEvents(events []annal.Event) []object {
	shown := []object{}
	for _, e := range events {
		shown = append(shown, object{"position": e.Position, "version": e.Version, "stream": e.Stream, "type": e.Type,
			"data": showData(e.Data), "tags": append([]string{}, e.Tags...), "erased": e.Erased})
	}
	return shown
}

func showError(err error) object {
	failure, ok := errors.AsType[*annal.Error](err)
	if !ok {
		log.Fatal(err)
	}
	shown := object{}
	maps.Copy(shown, failure.Fields)
	fromWire(shown)
	if failure.Conflicts != nil {
		shown["events"] = showEvents(failure.Conflicts)
	}
	shown["code"], shown["message"] = string(failure.Code), failure.Error()
	shown["outcome_unknown"] = errors.Is(err, annal.ErrOutcomeUnknown)
	return shown
}

// mapLeaves replaces, in place, every value that is not a list or a map.
func mapLeaves(value any, change func(any) any) any {
	switch v := value.(type) {
	case object:
		for key := range v {
			v[key] = mapLeaves(v[key], change)
		}
	case []any:
		for i := range v {
			v[i] = mapLeaves(v[i], change)
		}
	default:
		return change(value)
	}
	return value
}

func toWire(value any) any {
	return mapLeaves(value, func(leaf any) any {
		if text, ok := leaf.(string); ok && strings.HasPrefix(text, "hex:") {
			data, _ := hex.DecodeString(text[4:])
			return data
		}
		return leaf
	})
}

func fromWire(value any) any {
	return mapLeaves(value, func(leaf any) any {
		if data, ok := leaf.([]byte); ok && (len(data) == 16 || !utf8.Valid(data)) {
			return "hex:" + hex.EncodeToString(data)
		} else if ok {
			return string(data)
		}
		return leaf
	})
}
