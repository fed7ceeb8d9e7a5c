// Package annaltest starts a temporary annal node for tests, and fires timers ahead of their time.
//
// It runs the program annald, which it looks for in the directory ANNAL_BIN_DIR, or else in the build of the checkout
// that this module is in, and then in the PATH.
package annaltest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	annal "annal.example/annal.git/client/go"
)

const startTimeout = time.Minute

// A Node is a cluster of one node with an empty store, which listens on 127.0.0.1.
type Node struct {
	// URL is the node's connection URL, for [annal.Open]. With --cluster-key-file, it has the bootstrap token.
	URL string

	directory string
	process   *exec.Cmd
	exited    chan struct{}
}

// NewClient starts a node, and returns a client for it. Both are closed when the test ends.
func NewClient(t testing.TB, flags ...string) *annal.Client {
	t.Helper()
	client, err := annal.Open(NewNode(t, flags...).URL)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return client
}

// NewNode starts a node that is closed when the test ends. The flags are passed to annald.
func NewNode(t testing.TB, flags ...string) *Node {
	t.Helper()
	node, err := StartNode(flags...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(node.Close)
	return node
}

// StartNode is like [NewNode] for TestMain and examples. The caller must close the node.
func StartNode(flags ...string) (*Node, error) {
	program, err := findProgram("annald")
	if err != nil {
		return nil, err
	}
	client, clientErr := reserveAddress()
	peer, peerErr := reserveAddress()
	if err := errors.Join(clientErr, peerErr); err != nil {
		return nil, err
	}
	n := &Node{URL: "annal://" + client, exited: make(chan struct{})}
	if n.directory, err = os.MkdirTemp("", "annal-test-"); err != nil {
		return nil, err
	}
	n.process = exec.Command(program, append([]string{
		"--node-id", "1", "--cluster-name", "testing", "--data-dir", filepath.Join(n.directory, "data"),
		"--client-listen", client, "--client-advertise", client, "--peer-listen", peer, "--peer-advertise", peer,
		"--initial-members", "1=" + peer + "/" + client,
	}, flags...)...)
	if err := n.start(); err != nil {
		log, _ := os.ReadFile(filepath.Join(n.directory, "annald.log"))
		n.Close()
		return nil, fmt.Errorf("annaltest: annald did not start: %w\n%s", err, log[max(0, len(log)-2000):])
	}
	return n, nil
}

// Close stops the node and removes its data.
func (n *Node) Close() {
	if n.process.Process != nil {
		n.process.Process.Kill()
		<-n.exited
	}
	os.RemoveAll(n.directory)
}

func (n *Node) start() error {
	log, err := os.Create(filepath.Join(n.directory, "annald.log"))
	if err != nil {
		return err
	}
	defer log.Close()
	if slices.Contains(n.process.Args, "--cluster-key-file") {
		printing := exec.Command(n.process.Path, append(n.process.Args[1:], "--print-connection")...)
		printing.Stderr = log
		url, err := printing.Output()
		if err != nil {
			return err
		}
		n.URL = strings.TrimSpace(string(url))
	}
	n.process.Stdout, n.process.Stderr = log, log
	endWithParent(n.process)
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	started := make(chan error)
	go func() {
		runtime.LockOSThread() // on Linux, the node ends with the thread that has started it
		defer runtime.UnlockOSThread()
		started <- n.process.Start()
		n.process.Wait()
		cancel()
		close(n.exited)
	}()
	if err := <-started; err != nil {
		return err
	}
	if err = n.waitUntilReady(ctx); errors.Is(err, context.Canceled) {
		return errors.New("it has exited")
	}
	return err
}

// waitUntilReady waits until the node has elected itself, so that it accepts writes.
func (n *Node) waitUntilReady(ctx context.Context) error {
	client, err := annal.Open(n.URL)
	if err != nil {
		return err
	}
	defer client.Close()
	return client.Call(ctx, annal.MethodReadAll, annal.Params{"limit": 1, "consistency": "linearizable"}, nil)
}

func findProgram(name string) (string, error) {
	if directory := os.Getenv("ANNAL_BIN_DIR"); directory != "" {
		return exec.LookPath(filepath.Join(directory, name))
	}
	if _, source, _, ok := runtime.Caller(0); ok && filepath.IsAbs(source) {
		if path, err := exec.LookPath(filepath.Join(filepath.Dir(source), "../../../build/release", name)); err == nil {
			return path, nil
		}
	}
	path, err := exec.LookPath(name)
	if err != nil {
		return "", fmt.Errorf("annaltest: cannot find %s; add its directory to the PATH, or set ANNAL_BIN_DIR", name)
	}
	return path, nil
}

// reserveAddress leaves a free port in TIME_WAIT. For a minute, the system assigns it to nobody else, but annald can
// bind it.
func reserveAddress() (string, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	defer listener.Close()
	client, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		return "", err
	}
	defer client.Close()
	server, err := listener.Accept()
	if err != nil {
		return "", err
	}
	return listener.Addr().String(), server.Close() // the side that closes first enters TIME_WAIT
}
