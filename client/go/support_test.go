package annal_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"os"
	"reflect"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	annal "annal.example/annal.git/client/go"
	"annal.example/annal.git/client/go/annaltest"
)

const patience = 2 * time.Minute

var packagePath = reflect.TypeFor[annal.Client]().PkgPath()

var ctx = context.Background()

// TestMain starts the node that all tests share, and fails if any of them has left a goroutine of the client behind.
func TestMain(m *testing.M) {
	node, err := annaltest.StartNode()
	if err != nil {
		log.Fatal(err)
	}
	os.Setenv("ANNAL_URL", node.URL+"?timeout_ms=120000")
	slog.SetDefault(slog.New(slog.NewTextHandler(io.Discard, nil)))
	log.SetOutput(os.Stderr)
	status := m.Run()
	// The node must still run, because its end would also end leaked connections.
	if !eventually(func() bool { return !strings.Contains(stacks(), "\n"+packagePath+".") }) {
		fmt.Printf("FAIL: goroutines have leaked:\n%s\n", stacks())
		status = 1
	}
	node.Close()
	os.Exit(status)
}

func stacks() string {
	buf := make([]byte, 1<<20)
	return string(buf[:runtime.Stack(buf, true)])
}

func eventually(condition func() bool) bool {
	for deadline := time.Now().Add(patience); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		if condition() {
			return true
		}
	}
	return false
}

func waitFor(t *testing.T, what string, condition func() bool) {
	t.Helper()
	if !eventually(condition) {
		t.Fatal("timed out waiting for ", what)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func wantError(t *testing.T, err error, targets ...error) {
	t.Helper()
	for _, target := range targets {
		if !errors.Is(err, target) {
			t.Fatalf("got the error %v, want %v", err, target)
		}
	}
}

func wantEqual[T comparable](t *testing.T, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func connect(t *testing.T, url string) *annal.Client {
	client := must(annal.Open(url))
	t.Cleanup(client.Close)
	return client
}

func one(stream, eventType string) []annal.NewEvent {
	return []annal.NewEvent{{Stream: stream, Type: eventType}}
}

func category(name string) annal.Query { return annal.Categories(name) }

// background runs a consumer, and returns the function that stops it and checks that it has ended cleanly.
func background(t *testing.T, run func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan error, 1)
	go func() { done <- run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(stop)
	return stop
}

// A proxy stands between a client and the shared node.
type proxy struct {
	address string
	down    atomic.Bool                         // connections are closed instead of getting a response
	filter  atomic.Pointer[func([]byte) []byte] // changes what the node sends; nil from it closes the connection
}

func newProxy(t *testing.T) *proxy {
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	t.Cleanup(func() { listener.Close() })
	target, _, _ := strings.Cut(strings.TrimPrefix(os.Getenv("ANNAL_URL"), "annal://"), "?")
	p := &proxy{address: listener.Addr().String()}
	go func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			go p.relay(client, target)
		}
	}()
	return p
}

func (p *proxy) url() string { return "annal://" + p.address + "?follow=off&timeout_ms=120000" }

func (p *proxy) setFilter(filter func([]byte) []byte) { p.filter.Store(&filter) }

// watchFor returns a function that reports whether the node has sent the text since this call.
func (p *proxy) watchFor(text string) func() bool {
	var hasPassed atomic.Bool
	p.setFilter(func(sent []byte) []byte {
		if bytes.Contains(sent, []byte(text)) {
			hasPassed.Store(true)
		}
		return sent
	})
	return hasPassed.Load
}

func (p *proxy) relay(client net.Conn, target string) {
	defer client.Close()
	node, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer node.Close()
	go func() {
		io.Copy(node, client)
		node.Close()
	}()
	buf := make([]byte, 1<<20)
	for n, err := node.Read(buf); err == nil && !p.down.Load(); n, err = node.Read(buf) {
		data := buf[:n]
		if filter := p.filter.Load(); filter != nil {
			if data = (*filter)(data); data == nil {
				return
			}
		}
		client.Write(data)
	}
}
