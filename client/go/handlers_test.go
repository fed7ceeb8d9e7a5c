package annal_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	annal "annal.example/annal.git/client/go"
)

func waitUntilIdle(t *testing.T, client *annal.Client, group string, position uint64) {
	t.Helper()
	waitFor(t, "the group "+group, func() bool {
		var status struct{ Floor uint64 }
		return client.Call(ctx, annal.MethodGroupGet, annal.Params{"group": group}, &status) == nil && status.Floor >= position
	})
}

func TestALostFetchCountsNoAttempt(t *testing.T) {
	p := newProxy(t)
	var hasLost atomic.Bool
	p.setFilter(func(data []byte) []byte {
		if bytes.Contains(data, []byte("Fetch-1")) && !hasLost.Swap(true) {
			return nil
		}
		return data
	})
	must(connect(t, "").Append(ctx, one("Fetch-1", "A")))
	client, attempts := connect(t, p.url()), make(chan int, 10)
	background(t, func(ctx context.Context) error {
		group := annal.Group{Name: "fetch", Query: category("Fetch"), Lease: time.Hour}
		return client.RunGroup(ctx, group, func(_ context.Context, e annal.Event, _ *annal.Output) error {
			attempts <- e.Attempt
			return nil
		})
	})
	wantEqual(t, <-attempts, 1)
	wantEqual(t, hasLost.Load(), true)
}

func TestTheSessionOfAGroupHandlerIncludesItsEvent(t *testing.T) {
	writer, worker, sessions := connect(t, ""), connect(t, ""), make(chan uint64, 2)
	background(t, func(ctx context.Context) error {
		group := annal.Group{Name: "session", Query: category("Session"), Lease: time.Hour}
		return worker.RunGroup(ctx, group, func(context.Context, annal.Event, *annal.Output) error {
			sessions <- worker.SessionPosition()
			return nil
		})
	})
	// Creating the group can already bring the session up to the first event.
	for range 2 {
		position := must(writer.Append(ctx, one("Session-1", "A"))).Position
		if session := <-sessions; session < position {
			t.Fatalf("the handler of position %d reads at position %d", position, session)
		}
		waitUntilIdle(t, writer, "session", position)
	}
}

func TestAHandlerThatIsInterruptedHasNotFailed(t *testing.T) {
	client := connect(t, "")
	must(client.Append(ctx, one("Stop-1", "A")))
	for range 2 {
		attempts := make(chan int, 2)
		handle := func(ctx context.Context, e annal.Event, out *annal.Output) error {
			out.Append(one("StopOut-1", "A"))
			attempts <- e.Attempt
			<-ctx.Done()
			return ctx.Err()
		}
		stopGroup := background(t, func(ctx context.Context) error {
			return client.RunGroup(ctx, annal.Group{Name: "stop", Query: category("Stop"), Lease: time.Hour}, handle)
		})
		stopConsumer := background(t, func(ctx context.Context) error {
			return client.RunConsumer(ctx, annal.Consumer{Name: "stop-2", Query: category("Stop")}, handle)
		})
		wantEqual(t, [2]int{<-attempts, <-attempts}, [2]int{1, 1})
		stopGroup()
		stopConsumer()
	}
	wantEqual(t, must(client.Count(ctx, category("StopOut"))), 0)
}

func TestOutputsInheritTheCorrelationAndConsumersSeeErasures(t *testing.T) {
	client := connect(t, "")
	cause := annal.NewEvent{Stream: "Cause-1", Type: "A", ID: annal.NewID(), Metadata: annal.Params{"correlation_id": "request-7"}}
	position := must(client.Append(ctx, []annal.NewEvent{cause})).Position
	var erased atomic.Uint64
	consumer := annal.Consumer{Name: "cause", Query: category("Cause"), OnLifecycle: func(_ context.Context, l annal.Lifecycle) error {
		if l.Kind == annal.Erased {
			erased.Store(l.Positions[0])
		}
		return nil
	}}
	background(t, func(ctx context.Context) error {
		return client.RunConsumer(ctx, consumer, func(_ context.Context, _ annal.Event, out *annal.Output) error {
			out.Append([]annal.NewEvent{{Stream: "Effect-1", Type: "B", Metadata: json.RawMessage(`{"own": 12345678901234567890}`)}})
			return nil
		})
	})
	wantEqual(t, client.WaitCheckpoint(ctx, "cause", position), nil)
	effect := must(annal.Collect(client.ReadStream(ctx, "Effect-1")))[0]
	wantEqual(t, string(effect.Metadata), fmt.Sprintf(`{"causation_id":"%s","correlation_id":"request-7","own":12345678901234567890}`, cause.ID))

	wantEqual(t, client.Call(ctx, annal.MethodErase, annal.Params{"ids": []annal.ID{cause.ID}}, nil), nil)
	waitFor(t, "the erasure", func() bool { return erased.Load() == position })
	event := must(annal.Collect(client.ReadStream(ctx, "Cause-1")))[0]
	wantEqual(t, event.Erased && event.Decode(new(any)) != nil, true)
}

// heldConsumer runs a consumer of a category, and returns once it is live and busy with an event. It stays busy until
// release is called, and passes the later events to handle.
func heldConsumer(t *testing.T, name string, handle func(annal.Event)) (proxy *proxy, release func()) {
	client, proxy := connect(t, ""), newProxy(t)
	held, released := make(chan struct{}), make(chan struct{})
	isLive, proxied := proxy.watchFor("caught_up"), connect(t, proxy.url())
	background(t, func(ctx context.Context) error {
		consumer := annal.Consumer{Name: name, Query: category(name)}
		return proxied.RunConsumer(ctx, consumer, func(ctx context.Context, event annal.Event, _ *annal.Output) error {
			if event.Type != "Hold" {
				handle(event)
				return nil
			}
			close(held)
			select {
			case <-released:
			case <-ctx.Done():
			}
			return nil
		})
	})
	waitFor(t, "the subscription", isLive)
	must(client.Append(ctx, one(name+"-1", "Hold")))
	<-held
	return proxy, func() { close(released) }
}

// checkpointsSeen appends events one by one while a consumer is busy. It returns their positions, and the stored
// checkpoint that the handler saw at each.
func checkpointsSeen(t *testing.T, name string, count int) (positions, checkpoints []uint64) {
	client, seen := connect(t, ""), make(chan uint64, count)
	proxy, release := heldConsumer(t, name, func(annal.Event) { seen <- must(client.Checkpoint(ctx, name)).Position })
	for i := range count {
		kind := fmt.Sprintf("Waiting%03d", i)
		hasPassed := proxy.watchFor(kind)
		positions = append(positions, must(client.Append(ctx, one(name+"-1", kind))).Position)
		waitFor(t, kind, hasPassed)
	}
	release()
	for range count {
		checkpoints = append(checkpoints, <-seen)
	}
	return positions, checkpoints
}

// Otherwise, a request that waits for its append would also wait for the handler of a later one.
func TestAConsumerStoresEachOfAFewWaitingAppendsBeforeTheNext(t *testing.T) {
	positions, checkpoints := checkpointsSeen(t, "Prompt", 5)
	for i, position := range positions[:len(positions)-1] {
		if checkpoints[i+1] < position {
			t.Fatalf("the handler saw the checkpoints %v at the positions %v", checkpoints, positions)
		}
	}
}

func TestAConsumerWithABacklogStoresFewCheckpoints(t *testing.T) {
	_, checkpoints := checkpointsSeen(t, "Backlog", 100)
	if stored := len(slices.Compact(checkpoints)); stored > 50 {
		t.Fatalf("stored %d checkpoints for 100 waiting appends", stored)
	}
}

func TestSetTimerSpellsTheDueTimeAsTheNodeRequires(t *testing.T) {
	at := time.Date(2100, 3, 1, 13, 0, 0, 0, time.FixedZone("", 3600))
	wantEqual(t, annal.SetTimer("T-1", at).Tags[0], "annal.due:2100-03-01T12:00:00Z")
	wantEqual(t, annal.SetTimer("T-1", at.Add(1)).Tags[0], "annal.due:2100-03-01T12:00:01Z")
	for _, event := range []annal.NewEvent{annal.SetTimer("T-1", time.Time{}), annal.SetTimer("", at), annal.CancelTimer("")} {
		_, err := connect(t, "").Append(ctx, []annal.NewEvent{event})
		wantError(t, err, annal.ErrInvalidArgument)
	}
}

// The test appends annal.TimerDue itself, so that it decides when each timer fires.
func TestOnlyATimerThatIsStillDueStoresItsOutput(t *testing.T) {
	client := connect(t, "")
	var last uint64
	for _, name := range []string{"plain", "canceledBefore", "canceledDuring", "movedDuring", "deletedDuring", "renewed"} {
		last = must(client.Append(ctx, []annal.NewEvent{
			annal.SetTimer("Alarm-"+name, time.Now()),
			{Stream: "Alarm-" + name, Type: "annal.TimerDue", Data: annal.Params{"due": "2020-01-01T00:00:00Z"}},
		})).Position
	}
	must(client.Append(ctx, []annal.NewEvent{annal.CancelTimer("Alarm-canceledBefore")}))
	var calls atomic.Int32
	background(t, func(ctx context.Context) error {
		return client.HandleTimers(ctx, annal.Timers{Category: "Alarm", Lease: time.Hour}, func(ctx context.Context, due annal.Event, out *annal.Output) (err error) {
			calls.Add(1)
			out.Append(one("Rang-1", due.Stream))
			again := []annal.NewEvent{annal.SetTimer(due.Stream, time.Now().Add(time.Hour))}
			switch due.Stream {
			case "Alarm-canceledDuring":
				_, err = client.Append(ctx, []annal.NewEvent{annal.CancelTimer(due.Stream)})
			case "Alarm-movedDuring":
				_, err = client.Append(ctx, again)
			case "Alarm-deletedDuring":
				err = client.Call(ctx, annal.MethodStreamDelete, annal.Params{"stream": due.Stream}, nil)
			case "Alarm-renewed":
				out.Append(again)
			}
			return err
		})
	})
	waitUntilIdle(t, client, "Alarm-handler", last)
	var rang []string
	for event, err := range client.ReadStream(ctx, "Rang-1") {
		rang = append(rang, must(event, err).Type)
	}
	wantEqual(t, fmt.Sprint(rang, calls.Load()), "[Alarm-plain Alarm-renewed] 5")
}

func TestAnOrderedWorkerDoesNotJoinAnUnorderedGroup(t *testing.T) {
	client, group := connect(t, ""), annal.Group{Name: "unordered", Query: category("Unordered")}
	must(client.Append(ctx, one("Unordered-1", "A")))
	if err := client.Call(ctx, annal.MethodGroupPut, annal.Params{"group": group.Name, "query": group.Query, "key": "none"}, nil); err != nil {
		t.Fatal(err)
	}
	running, stop := context.WithCancel(ctx)
	defer stop()
	err := client.RunGroup(running, group, func(context.Context, annal.Event, *annal.Output) error {
		stop()
		return nil
	})
	wantError(t, err, annal.ErrInvalidArgument)
}

// movedDeadline is a context whose deadline can pass before it ends, as happens briefly with every deadline.
type movedDeadline struct {
	context.Context
	hasPassed *atomic.Bool
}

func (c movedDeadline) Deadline() (time.Time, bool) { return time.Unix(0, 0), c.hasPassed.Load() }

func TestAHandlerThatFailsAtTheDeadlineOfItsRunHasNotFailed(t *testing.T) {
	client := connect(t, "")
	must(client.Append(ctx, one("Deadline-1", "A")))
	inner, cancel := context.WithCancel(ctx)
	defer cancel()
	run := movedDeadline{inner, new(atomic.Bool)}
	handle := func(context.Context, annal.Event, *annal.Output) error {
		run.hasPassed.Store(true)
		time.AfterFunc(10*time.Millisecond, cancel)
		return context.DeadlineExceeded
	}
	wantEqual(t, client.RunConsumer(run, annal.Consumer{Name: "deadline", Query: category("Deadline")}, handle), nil)
}

func TestAGroupWhoseEventsWouldExpireBeforeItsDelayIsRejected(t *testing.T) {
	client := connect(t, "")
	wantEqual(t, client.SetCategoryRetention(ctx, "Brief", annal.Retention{MaxAge: time.Minute}), nil)
	group := annal.Group{Name: "late", Query: category("Brief"), Delay: time.Hour}
	wantError(t, client.RunGroup(ctx, group, func(context.Context, annal.Event, *annal.Output) error { return nil }), annal.ErrInvalidArgument)
}

func TestAWiderGroupGetsTheEarlierEventsIfItSaysSo(t *testing.T) {
	client, streams := connect(t, ""), make(chan string, 2)
	must(client.Append(ctx, one("Wider-1", "A")))
	must(client.Append(ctx, one("Narrow-1", "A")))
	handle := func(_ context.Context, e annal.Event, _ *annal.Output) error {
		streams <- e.Stream
		return nil
	}
	group := annal.Group{Name: "wider", Query: category("Narrow")}
	run := func(ctx context.Context) error { return client.RunGroup(ctx, group, handle) }
	stop := background(t, run)
	wantEqual(t, <-streams, "Narrow-1")
	stop()
	group.Query = group.Query.Or(category("Wider"))
	wantError(t, run(ctx), annal.ErrInvalidArgument)
	group.Widen = "deliver"
	background(t, run)
	wantEqual(t, <-streams, "Wider-1")
}

// An errgroup ends its context with the first task's error as the cause.
func TestAConsumerDoesNotReportTheCauseOfItsContext(t *testing.T) {
	client := connect(t, "")
	position := must(client.Append(ctx, one("Blame-1", "A"))).Position
	shared, cancel := context.WithCancelCause(ctx)
	go func() {
		client.WaitCheckpoint(ctx, "blame", position)
		cancel(&annal.HandlerError{Position: position, Err: errors.New("another consumer's bug")})
	}()
	handle := func(context.Context, annal.Event, *annal.Output) error { return nil }
	wantEqual(t, client.RunConsumer(shared, annal.Consumer{Name: "blame", Query: category("Blame")}, handle), nil)
}
