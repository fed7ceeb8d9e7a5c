package annal_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	annal "annal.example/annal.git/client/go"
	"annal.example/annal.git/client/go/annaltest"
)

func TestInvalidURLsAreRejectedWithoutShowingSecrets(t *testing.T) {
	for _, url := range []string{
		"http://SECRET@db:1", "annal://", "annal://db", "annal://db:0", "annal://db:65536", "annals://SECRET",
		"annal://SECRET@db:1", "annals://u:SE/CRET?SECRET@db:1", "annals://u:SECRET%@db:1", "annal://db:1?SECRET",
		"annal://db:1?timeout_ms=0", "annal://db:1?read_from=token=SECRET", "annal://db:1?follow=no", "annal://db:1?ca=x",
		"annals://db:1?ca=sha256:SECRET", "annals://db:1?ca=/missing/SECRET", "annals://SECRET@db:1?token_file=f",
		"annal://db:1?token_file=f", "annal://127.0.0.1.example.com:1?token_file=f", "annals://db:1?token_file=eyJSECRET",
	} {
		if _, err := annal.Open(url); !errors.Is(err, annal.ErrInvalidArgument) || strings.Contains(err.Error(), "SECRET") {
			t.Errorf("%s gives %v", url, err)
		}
	}
	for _, url := range []string{"annal://t@[::1]:1,localhost:2/", `"annals://u:p%40@db:1?session=off&client=a"`} {
		connect(t, url)
	}
}

func TestAMisspelledVariableDoesNotSelectTheLocalCluster(t *testing.T) {
	t.Setenv("ANNAL_URL", "")
	t.Setenv("ANNAL_URI", "annal://db:1")
	_, err := annal.Open("")
	wantError(t, err, annal.ErrInvalidArgument)
}

func TestReadsAndSubscriptionsCrossPages(t *testing.T) {
	client := connect(t, "")
	const count = 20_000 // more than two windows of a subscription
	for range 4 {
		must(client.Append(ctx, slices.Repeat(one("Long-1", "A"), count/4)))
	}
	backward := must(annal.Collect(client.ReadStream(ctx, "Long-1", annal.Backward(), annal.After(10), annal.To(2510))))
	wantEqual(t, fmt.Sprint(len(backward), backward[0].Version, backward[2499].Version), "2500 2510 11")
	wantEqual(t, len(must(annal.Collect(client.Read(ctx, category("Long"), annal.Limit(1001))))), 1001)
	var version uint64
	for batch, err := range client.Subscribe(ctx, category("Long")) {
		for _, event := range must(batch, err).Events {
			version++
			wantEqual(t, event.Version, version)
		}
		if batch.Live {
			break
		}
	}
	wantEqual(t, version, count)
}

func TestABusySubscriberGetsTheWaitingAppendsTogetherAndInOrder(t *testing.T) {
	client, proxy := connect(t, ""), newProxy(t)
	hasPassed := proxy.watchFor("Last")
	var batches int
	var seen strings.Builder
	for batch, err := range connect(t, proxy.url()).Subscribe(ctx, category("Busy"), annal.FromEnd()) {
		if batch = must(batch, err); batches == 0 {
			for range 100 {
				must(client.Append(ctx, one("Busy-1", "a")))
			}
			must(client.Append(ctx, one("Busy-2", "b")))
			if err := client.Call(ctx, annal.MethodStreamDelete, annal.Params{"stream": "Busy-2"}, nil); err != nil {
				t.Fatal(err)
			}
			must(client.Append(ctx, one("Busy-1", "Last")))
			waitFor(t, "the last event", hasPassed)
		}
		batches++
		for _, event := range batch.Events {
			seen.WriteString(event.Type)
			wantEqual(t, event.Position <= batch.Position, true)
		}
		if batch.Lifecycle != nil {
			seen.WriteString(fmt.Sprint("-", len(batch.Events), "-"))
		}
		if strings.HasSuffix(seen.String(), "Last") {
			break
		}
	}
	// The node omits an event that is deleted before its turn.
	wantEqual(t, strings.Replace(seen.String(), "b-", "-", 1), strings.Repeat("a", 100)+"-0-Last")
	if batches > 50 {
		t.Fatalf("got %d batches for 102 appends", batches)
	}
}

// A service whose requests wait for its read model never has more appends waiting than requests.
func TestABusySubscriberGetsEvenAFewAppendsTogether(t *testing.T) {
	const count = 12
	client, proxy := connect(t, ""), newProxy(t)
	hasPassed := proxy.watchFor("Last")
	var events, largest int
	for batch, err := range connect(t, proxy.url()).Subscribe(ctx, category("Few"), annal.FromEnd()) {
		if batch = must(batch, err); !hasPassed() {
			for range count - 1 {
				must(client.Append(ctx, one("Few-1", "a")))
			}
			must(client.Append(ctx, one("Few-1", "Last")))
			waitFor(t, "the last event", hasPassed)
		}
		largest = max(largest, len(batch.Events))
		if events += len(batch.Events); events >= count {
			break
		}
	}
	wantEqual(t, events, count)
	if largest < count/3 {
		t.Fatalf("the largest batch had %d of %d waiting appends", largest, count)
	}
}

func TestASubscriptionFromTheEndSkipsHistoryAndReportsItsCluster(t *testing.T) {
	client := connect(t, "")
	must(client.Append(ctx, one("End-1", "Old")))
	appendNew := sync.OnceFunc(func() { must(client.Append(ctx, one("End-1", "New"))) })
	for batch, err := range client.SubscribeStream(ctx, "End-1", annal.FromEnd()) {
		appendNew()
		if events := must(batch, err).Events; len(events) > 0 {
			wantEqual(t, events[0].Type, "New")
			must(annal.Collect(client.ReadStream(ctx, "End-1", annal.InCluster(batch.ClusterID))))
			break
		}
	}
	for _, err := range client.Subscribe(ctx, annal.All(), annal.InCluster("another")) {
		wantError(t, err, annal.ErrOtherStore)
	}
}

func TestLeavingTheLoopClosesASubscriptionsConnection(t *testing.T) {
	client := connect(t, "")
	for batch, err := range client.Subscribe(ctx, annal.All()) {
		must(batch, err)
		break
	}
	waitFor(t, "only the client's own connection", func() bool { return strings.Count(stacks(), packagePath+".(*conn).read(") == 1 })
}

func TestAppendingTheSameSliceTwiceStoresItTwice(t *testing.T) {
	client, events := connect(t, ""), one("Twice-1", "A")
	must(client.Append(ctx, events))
	wantEqual(t, must(client.Append(ctx, events)).Versions["Twice-1"], 2)
}

// loseAppendResult returns a client, and a context that is canceled in place of the result of its first append.
func loseAppendResult(t *testing.T) (*annal.Client, context.Context) {
	p := newProxy(t)
	canceled, cancel := context.WithCancel(ctx)
	t.Cleanup(cancel)
	p.setFilter(func(data []byte) []byte {
		if bytes.Contains(data, []byte("first_position")) && canceled.Err() == nil {
			cancel()
			return nil
		}
		return data
	})
	return connect(t, p.url()), canceled
}

func TestADecisionsEventsAreNotOfferedWithoutTheirCondition(t *testing.T) {
	client, canceled := loseAppendResult(t)
	_, err := client.Update(canceled, "Unknown-2", func([]annal.Event) ([]annal.NewEvent, error) { return one("Unknown-2", "A"), nil })
	wantError(t, err, annal.ErrOutcomeUnknown)
	failure, _ := errors.AsType[*annal.Error](err)
	wantEqual(t, len(failure.Unconfirmed), 0)
}

func TestUpdateAppendsEventsWithoutAStreamToItsOwn(t *testing.T) {
	events := []annal.NewEvent{{Type: "A"}, {Type: "B", Tags: []string{"other:1"}}, {Stream: "Beside-1", Type: "C"}}
	result := must(connect(t, "").Update(ctx, "Own-1", func([]annal.Event) ([]annal.NewEvent, error) { return events, nil }))
	wantEqual(t, fmt.Sprint(result.Versions), "map[Beside-1:1 Own-1:2]")
	wantEqual(t, events[0].Stream, "")
}

func TestWaitingCallsDoNotBlockTheWriteThatEndsThem(t *testing.T) {
	const waiters = 5000 // more than a connection can have in flight
	client := connect(t, "")
	position := must(client.Append(ctx, one("Awaited-1", "A"))).Position
	if err := client.AdvanceCheckpoint(ctx, "awaited", position-1); err != nil {
		t.Fatal(err)
	}
	results := make(chan error, waiters)
	for range waiters {
		// Without a timeout at the node, only the write can end a wait.
		params := annal.Params{"consumer": "awaited", "position": position, "timeout_ms": 600000}
		go func() { results <- client.Call(ctx, annal.MethodCheckpointWait, params, nil) }()
	}
	// A blocked connection would be replaced after seconds, so the results alone would not show the fault.
	waitFor(t, "the excess calls to wait in the client", func() bool {
		buf := make([]byte, 32<<20)
		return bytes.Count(buf[:runtime.Stack(buf, true)], []byte(".takeSlot(")) > waiters-4096
	})
	if err := client.AdvanceCheckpoint(ctx, "awaited", position); err != nil {
		t.Fatal(err)
	}
	for range waiters {
		wantEqual(t, <-results, nil)
	}
}

func TestUnconfirmedEventsAreStoredOnce(t *testing.T) {
	client, canceled := loseAppendResult(t)
	_, err := client.Append(canceled, one("Unknown-1", "A"))
	wantError(t, err, annal.ErrOutcomeUnknown, annal.ErrCanceled, context.Canceled)
	failure, _ := errors.AsType[*annal.Error](err)
	result := must(client.Append(ctx, failure.Unconfirmed))
	wantEqual(t, fmt.Sprint(result.Duplicate, result.Versions), "true map[Unknown-1:1]")

	_, err = client.Append(canceled, one("Unknown-1", "A"))
	wantEqual(t, errors.Is(err, annal.ErrOutcomeUnknown), false)
}

func TestCallDoesNotRepeatAWriteWithoutAnID(t *testing.T) {
	p := newProxy(t)
	p.setFilter(func(data []byte) []byte {
		if bytes.Contains(data, []byte("first_position")) {
			return nil
		}
		return data
	})
	client := connect(t, p.url())
	params := annal.Params{"stream": "Raw-1", "events": []annal.Params{{"type": "A", "data": ""}}}
	wantError(t, client.Call(ctx, annal.MethodAppend, params, nil), annal.ErrOutcomeUnknown)
	wantEqual(t, must(client.Count(ctx, category("Raw"))), 1)
}

func TestTheClientRecoversFromAnOutage(t *testing.T) {
	p := newProxy(t)
	p.down.Store(true)
	client := connect(t, p.url())
	var handled atomic.Int32
	count := func(context.Context, annal.Event, *annal.Output) error { handled.Add(1); return nil }
	background(t, func(ctx context.Context) error {
		return client.RunGroup(ctx, annal.Group{Name: "outage", Query: category("Outage")}, count)
	})
	background(t, func(ctx context.Context) error {
		return client.RunConsumer(ctx, annal.Consumer{Name: "outage-2", Query: category("Outage")}, count)
	})
	for range 30 {
		short, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
		wantError(t, client.Ping(short), annal.ErrUnavailable, context.DeadlineExceeded)
		cancel()
	}
	p.down.Store(false)
	must(client.Append(ctx, one("Outage-1", "A")))
	waitFor(t, "both consumers", func() bool { return handled.Load() >= 2 })
}

func TestCloseEndsEverythingInProgress(t *testing.T) {
	client := connect(t, "")
	must(client.Append(ctx, one("Close-1", "A")))
	started, ended := make(chan bool, 100), make(chan error)
	handle := func(context.Context, annal.Event, *annal.Output) error { started <- true; return nil }
	go func() { ended <- client.RunGroup(ctx, annal.Group{Name: "close", Query: category("Close")}, handle) }()
	go func() {
		ended <- client.RunConsumer(ctx, annal.Consumer{Name: "close-2", Query: category("Close")}, handle)
	}()
	go func() { ended <- client.WaitCheckpoint(ctx, "nobody", 1) }()
	go func() {
		for batch, err := range client.SubscribeStream(ctx, "Close-1") {
			if err != nil {
				ended <- err
			} else if len(batch.Events) > 0 {
				started <- true
			}
		}
	}()
	for range 3 {
		<-started
	}
	client.Close()
	for range 4 {
		wantError(t, <-ended, annal.ErrClosed)
	}
}

func TestContendingDecisionsAllSucceedOnTheCurrentState(t *testing.T) {
	clients := []*annal.Client{connect(t, ""), connect(t, "")}
	var all sync.WaitGroup
	for i := range 40 {
		all.Go(func() {
			decide := func(history []annal.Event) ([]annal.NewEvent, error) {
				return []annal.NewEvent{{Stream: "Counter-1", Type: "A", Data: len(history) + 1}}, nil
			}
			if i%4 < 2 {
				must(clients[i%2].Update(ctx, "Counter-1", decide))
			} else {
				must(clients[i%2].Decide(ctx, category("Counter"), decide))
			}
		})
	}
	all.Wait()
	events := must(annal.Collect(clients[0].ReadStream(ctx, "Counter-1", annal.Linearizable())))
	wantEqual(t, len(events), 40)
	for _, event := range events {
		wantEqual(t, string(event.Data), fmt.Sprint(event.Version))
	}
}

func TestALongDecisionTakesFewRoundTrips(t *testing.T) {
	for _, count := range []int{10_000, 4000} {
		must(connect(t, "").Append(ctx, slices.Repeat(one("Lengthy-1", "A"), count)))
	}
	proxy := newProxy(t)
	var mutex sync.Mutex
	var responses []byte
	proxy.setFilter(func(sent []byte) []byte {
		mutex.Lock()
		defer mutex.Unlock()
		responses = append(responses, sent...)
		return sent
	})
	must(connect(t, proxy.url()).Decide(ctx, category("Lengthy"), func(history []annal.Event) ([]annal.NewEvent, error) {
		wantEqual(t, len(history), 14_000)
		return nil, nil
	}))
	mutex.Lock()
	defer mutex.Unlock()
	wantEqual(t, strings.Count(string(responses), "\xa4next"), 3) // this key occurs once in each page
}

func TestADecisionThatOutlastsItsContextIsNotSent(t *testing.T) {
	client := connect(t, "")
	ending, cancel := context.WithCancel(ctx)
	_, err := client.Update(ending, "Late-1", func([]annal.Event) ([]annal.NewEvent, error) {
		cancel()
		return one("Late-1", "A"), nil
	})
	wantError(t, err, context.Canceled)
	wantEqual(t, errors.Is(err, annal.ErrOutcomeUnknown), false)
	wantEqual(t, must(client.Count(ctx, category("Late"))), 0)
}

type shade int

func (shade) MarshalText() ([]byte, error) { return []byte("R&D <ü>"), nil }

func TestTagOfAgreesWithTheNodesRules(t *testing.T) {
	client := connect(t, annaltest.NewNode(t).URL+"?timeout_ms=120000")
	wantEqual(t, client.Call(ctx, annal.MethodTagKeep, annal.Params{"rules": `[{"field": "data.v", "prefix": "v:"}]`}, nil), nil)
	for _, value := range []any{"a\"b", -7, uint64(1 << 63), true, 2.0, 2.5, shade(1), annal.NewID(), time.Now(), "", nil,
		[]int{1}, strings.Repeat("x", 254), "\x00"} {
		result, rejection := client.Append(ctx, []annal.NewEvent{{Stream: "Tag-1", Type: "A", Data: annal.Params{"v": value}}})
		tag, err := annal.TagOf("v:", value)
		if rejection != nil {
			wantError(t, rejection, annal.ErrInvalidArgument)
			wantEqual(t, tag, "")
		} else {
			stored := must(annal.Collect(client.Read(ctx, annal.All(), annal.After(result.Position-1))))[0]
			wantEqual(t, tag, strings.Join(stored.Tags, ""))
		}
		wantEqual(t, err == nil, tag != "")
	}
}

// secureNode returns the URL of a node that requires tokens, with an administrator's token.
func secureNode(t *testing.T, flags ...string) string {
	key := filepath.Join(t.TempDir(), "key")
	annald := "annald"
	if bin := os.Getenv("ANNAL_BIN_DIR"); bin != "" {
		annald = filepath.Join(bin, annald)
	}
	must(exec.Command(annald, "--make-cluster-key", key).Output())
	return annaltest.NewNode(t, append(flags, "--cluster-key-file", key)...).URL + "&timeout_ms=120000"
}

func TestASubscriptionRejectsANarrowToken(t *testing.T) {
	url := secureNode(t)
	admin := connect(t, url)
	must(admin.Append(ctx, one("Mine-1", "A")))
	var made struct{ Token string }
	wantEqual(t, admin.Call(ctx, annal.MethodTokenMake, annal.Params{"token": "few", "grants": []string{"reader:Mine-*"}}, &made), nil)
	client := connect(t, "annals://"+made.Token+url[strings.Index(url, "@"):])
	first := func(query annal.Query) error {
		for _, err := range client.Subscribe(ctx, query) {
			return err
		}
		return errors.New("the subscription has ended")
	}
	wantEqual(t, first(category("Mine")), nil)
	wantError(t, first(annal.All()), annal.ErrAccessDenied)
}

func TestCallTakesRawJSON(t *testing.T) {
	client := connect(t, annaltest.NewNode(t).URL+"?timeout_ms=120000")
	event := annal.Params{"type": "A", "data": json.RawMessage(`{"a":1}`)}
	wantEqual(t, client.Call(ctx, annal.MethodAppend, annal.Params{"stream": "Raw-1", "events": []annal.Params{event}}, nil), nil)
	wantEqual(t, string(must(annal.Collect(client.ReadStream(ctx, "Raw-1")))[0].Data), `{"a":1}`)
}

func TestATokenFileIsReadAgainAfterARevocation(t *testing.T) {
	file, url := filepath.Join(t.TempDir(), "token"), secureNode(t)
	admin := connect(t, url)
	renew := func(name string) {
		var made struct{ Token string }
		wantEqual(t, admin.Call(ctx, annal.MethodTokenMake, annal.Params{"token": name, "grants": []string{"writer:*"}}, &made), nil)
		wantEqual(t, os.WriteFile(file, []byte(made.Token+"\n"), 0o600), nil)
	}
	revoke := func(name string) {
		wantEqual(t, admin.Call(ctx, annal.MethodTokenRevoke, annal.Params{"token": name}, nil), nil)
	}
	renew("first")
	client := connect(t, "annals://"+url[strings.Index(url, "@")+1:]+"&token_file="+file)
	must(client.Append(ctx, one("Token-1", "A")))
	for batch, err := range client.SubscribeStream(ctx, "Token-1") {
		if batch.Position == 2 && len(batch.Events) > 0 {
			revoke("second")
		} else if len(batch.Events) > 0 {
			renew("second")
			revoke("first")
			must(client.Append(ctx, one("Token-1", "B")))
		} else if err != nil {
			wantError(t, err, annal.ErrUnauthenticated)
		}
	}
	_, err := client.Append(ctx, one("Token-1", "C"))
	wantError(t, err, annal.ErrUnauthenticated)
	wantEqual(t, must(admin.Count(ctx, category("Token"))), 2)
}

// Each required field of a result loses its name, and then each response gets a byte that MessagePack never uses.
func TestACorruptResponseGivesAnError(t *testing.T) {
	must(connect(t, "").Append(ctx, one("Corrupt-1", "A")))
	nothing := func([]annal.Event) ([]annal.NewEvent, error) { return nil, nil }
	for _, test := range []struct {
		marker string // occurs only in the call's response
		fields []string
		call   func(*annal.Client) error
	}{
		{"versions", []string{"first_position", "position", "versions", "duplicate"}, func(c *annal.Client) error {
			_, err := c.Append(ctx, one("Corrupt-2", "A"))
			wantError(t, err, annal.ErrOutcomeUnknown)
			return err
		}},
		{"Corrupt-1", []string{"events", "end"}, func(c *annal.Client) error {
			_, err := annal.Collect(c.ReadStream(ctx, "Corrupt-1"))
			return err
		}},
		{"Corrupt-1", []string{"version", "state"}, func(c *annal.Client) error {
			_, err := c.Update(ctx, "Corrupt-1", nothing)
			return err
		}},
		{"Corrupt-1", []string{"head"}, func(c *annal.Client) error {
			_, err := c.Decide(ctx, category("Corrupt"), nothing)
			return err
		}},
		{"\xa5count", []string{"count"}, func(c *annal.Client) error {
			_, err := c.Count(ctx, annal.All())
			return err
		}},
		{"Corrupt-1", []string{"Corrupt-1"}, func(c *annal.Client) error {
			for batch, err := range c.SubscribeStream(ctx, "Corrupt-1") {
				if err != nil || len(batch.Events) > 0 {
					return err
				}
			}
			return nil
		}},
	} {
		for _, field := range test.fields {
			name := append([]byte{0xa0 | byte(len(field))}, field...)
			for _, replacement := range [][]byte{{0xc1}, {0xc0}, []byte("\xa1?")} {
				if field == "Corrupt-1" && len(replacement) > 1 {
					continue // another name is a valid stream
				}
				p := newProxy(t)
				p.setFilter(func(data []byte) []byte {
					if bytes.Contains(data, []byte(test.marker)) {
						return bytes.Replace(data, name, replacement, 1)
					}
					return data
				})
				client := connect(t, p.url())
				if err := test.call(client); !errors.Is(err, annal.ErrProtocol) {
					t.Errorf("%q in place of %s gives %v", replacement, field, err)
				}
				client.Close()
			}
		}
	}
}

func TestATestNodeOutlivesTheThreadThatAskedForIt(t *testing.T) {
	clients := make(chan *annal.Client)
	go func() {
		runtime.LockOSThread() // the thread ends with this goroutine
		clients <- annaltest.NewClient(t)
	}()
	client := <-clients
	for range 20 {
		if _, err := client.Append(ctx, []annal.NewEvent{{Stream: "A-1", Type: "T"}}); err != nil {
			t.Fatal(err)
		}
	}
}

// newOldNode returns a proxy whose handshakes report the feature level of release 1.2.
func newOldNode(t *testing.T) *proxy {
	p := newProxy(t)
	p.setFilter(func(sent []byte) []byte {
		if _, level, found := bytes.Cut(sent, []byte("max_level")); found {
			level[0] = 20
		}
		return sent
	})
	return p
}

func TestANodeOlderThanTheClientRequiresFailsCallsAtOnce(t *testing.T) {
	var hello struct {
		Version string `json:"version"`
	}
	wantEqual(t, connect(t, newProxy(t).url()).Call(ctx, annal.MethodHello, nil, &hello), nil)
	old, down := newOldNode(t), newProxy(t)
	down.down.Store(true)
	want := "the node at " + old.address + " runs annal " + hello.Version + ", but this client requires 1.3 or later; upgrade the node"
	for _, addresses := range []string{old.address, down.address + "," + old.address} {
		client := connect(t, "annal://"+addresses+"?follow=off&timeout_ms=120000")
		_, err := client.Append(ctx, one("Old-1", "A"))
		wantError(t, err, annal.ErrUnknownMethod)
		failure, _ := errors.AsType[*annal.Error](err)
		wantEqual(t, failure.Message, want)
		wantEqual(t, failure.OutcomeUnknown || errors.Is(err, context.DeadlineExceeded), false)
		for _, err = range client.Subscribe(ctx, category("Old")) {
			break
		}
		wantError(t, err, annal.ErrUnknownMethod)
	}
}

func TestAnOldNodeIsPassedOverUntilItIsUpgraded(t *testing.T) {
	old, newer := newOldNode(t), newProxy(t)
	client := connect(t, "annal://"+old.address+","+newer.address+"?follow=off&timeout_ms=120000")
	wantEqual(t, must(client.Append(ctx, one("Upgraded-1", "A"))).Versions["Upgraded-1"], 1)

	client = connect(t, old.url())
	wantError(t, client.Call(ctx, annal.MethodPing, nil, nil), annal.ErrUnknownMethod)
	old.setFilter(func(sent []byte) []byte { return sent })
	waitFor(t, "the upgraded node", func() bool { return client.Call(ctx, annal.MethodPing, nil, nil) == nil })
}

func TestParseIDAcceptsEverySpellingOfAUUID(t *testing.T) {
	const id = "0192f0a0-b1c2-7def-8123-456789abcdef"
	digits := strings.ReplaceAll(id, "-", "")
	for _, text := range []string{id, strings.ToUpper(id), digits, digits + "----", "-" + id, "{" + id + "}", "urn:uuid:" + id} {
		wantEqual(t, must(annal.ParseID(text)).String(), id)
	}
	for _, text := range []string{"", id[1:], id + "0", "g" + id[1:]} {
		_, err := annal.ParseID(text)
		wantError(t, err, annal.ErrInvalidArgument)
	}
}
