package annal_test

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	annal "annal.example/annal.git/client/go"
	"annal.example/annal.git/client/go/annaltest"
)

// issue returns a certificate for 127.0.0.1, which signs itself unless it has an issuer.
func issue(name string, issuer *tls.Certificate) *tls.Certificate {
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	template := &x509.Certificate{Subject: pkix.Name{CommonName: name}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour), BasicConstraintsValid: true, IsCA: name != "node"}
	if issuer == nil {
		issuer = &tls.Certificate{Leaf: template, PrivateKey: key}
	}
	encoded := must(x509.CreateCertificate(rand.Reader, template, issuer.Leaf, key.Public(), issuer.PrivateKey))
	return &tls.Certificate{Leaf: must(x509.ParseCertificate(encoded)), PrivateKey: key}
}

func TestTrustComesFromABundleOrATLSConfig(t *testing.T) {
	save := func(content string) string {
		path := filepath.Join(t.TempDir(), "file")
		wantEqual(t, os.WriteFile(path, []byte(content), 0o600), nil)
		return path
	}
	encode := func(kind string, data []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: data}))
	}
	certificate := func(c *tls.Certificate) string { return encode("CERTIFICATE", c.Leaf.Raw) }
	root := issue("root", nil)
	middle := issue("middle", root)
	leaf := issue("node", middle)
	key := encode("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(leaf.PrivateKey)))
	pinned := secureNode(t, "--tls-cert-file", save(certificate(leaf)), "--tls-key-file", save(key))
	url, _, _ := strings.Cut(pinned, "?")
	url += "?timeout_ms=120000"

	wantEqual(t, connect(t, url+"&ca="+save("\ufeff"+certificate(middle)+"\ufeff"+certificate(root))).Ping(ctx), nil)
	for _, incomplete := range []*tls.Certificate{root, middle} {
		wantError(t, connect(t, url+"&ca="+save(certificate(incomplete))).Ping(ctx), annal.ErrUnreachable)
	}
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	wantError(t, typedClient(t, url, annal.WithTLSConfig(config)).Ping(ctx), annal.ErrUnreachable)
	config = &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AddCert(middle.Leaf)
	wantEqual(t, typedClient(t, url, annal.WithTLSConfig(config)).Ping(ctx), nil)
	for _, contradicting := range []string{"annal://127.0.0.1:1", url + "&ca=" + save(certificate(root))} {
		_, err := annal.Open(contradicting, annal.WithTLSConfig(config))
		wantError(t, err, annal.ErrInvalidArgument)
	}
}

func TestTheTokenFunctionAndTheDialerServeEachConnection(t *testing.T) {
	url := secureNode(t)
	admin := connect(t, url)
	var tokens, dials atomic.Int32
	token := annal.WithToken(func(ctx context.Context) (string, error) {
		var made struct{ Token string }
		err := admin.Call(ctx, annal.MethodTokenMake, annal.Params{"token": fmt.Sprint("t", tokens.Add(1)), "grants": []string{"writer:*"}}, &made)
		return made.Token, err
	})
	address, options, _ := strings.Cut(url[strings.Index(url, "@")+1:], "?")
	client := typedClient(t, "annals://127.0.0.1:1?follow=off&"+options, token, annal.WithDialer(func(ctx context.Context, network, _ string) (net.Conn, error) {
		dials.Add(1)
		return new(net.Dialer).DialContext(ctx, network, address)
	}))
	must(client.Append(ctx, one("Token-1", "A")))
	used := tokens.Load()
	for i := range used { // the client may have begun a second connection
		admin.Call(ctx, annal.MethodTokenRevoke, annal.Params{"token": fmt.Sprint("t", i+1)}, nil)
	}
	must(client.Append(ctx, one("Token-1", "A")))
	wantEqual(t, tokens.Load() > used && dials.Load() > 1, true)
	for _, contradicting := range []string{url, "annal://db:1"} {
		_, err := annal.Open(contradicting, token)
		wantError(t, err, annal.ErrInvalidArgument)
	}
}

type spanKey struct{}

// A spanTracer records each span as the path from its outermost parent.
type spanTracer struct {
	mu    sync.Mutex
	spans []string
}

func (*spanTracer) TraceCallStart(ctx context.Context, name string) context.Context {
	parent, _ := ctx.Value(spanKey{}).(string)
	return context.WithValue(ctx, spanKey{}, parent+"/"+name)
}

func (s *spanTracer) TraceCallEnd(ctx context.Context, _ string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.spans = append(s.spans, fmt.Sprint(ctx.Value(spanKey{}), " ", err != nil))
}

func (s *spanTracer) TraceHandlerStart(ctx context.Context, consumer string, e annal.Event) context.Context {
	return s.TraceCallStart(ctx, consumer+":"+e.Stream)
}

func (s *spanTracer) TraceHandlerEnd(ctx context.Context, consumer string, err error) {
	s.TraceCallEnd(ctx, consumer, err)
}

func TestTheTracerSurroundsCallsAndHandlers(t *testing.T) {
	var tracer spanTracer
	client := typedClient(t, "", annal.WithTracer(&tracer))
	must(client.Append(ctx, one("Traced-1", "A")))
	wantError(t, client.RunConsumer(ctx, annal.Consumer{Name: "traced", Query: category("Traced")}, func(ctx context.Context, _ annal.Event, _ *annal.Output) error {
		_, err := client.Checkpoint(ctx, "absent")
		return err
	}), annal.ErrNotFound)
	for _, span := range []string{"/append false", "/traced:Traced-1/checkpoint_get true", "/traced:Traced-1 true"} {
		if !slices.Contains(tracer.spans, span) {
			t.Errorf("%q lacks %q", tracer.spans, span)
		}
	}
}

func TestHealthFollowsTheConsumers(t *testing.T) {
	client, other, errBug := connect(t, ""), connect(t, ""), errors.New("a bug")
	var isBroken atomic.Bool
	run := func(client *annal.Client, retry bool) func(context.Context) error {
		return func(ctx context.Context) error {
			return client.RunConsumer(ctx, annal.Consumer{Name: "health", Query: category("Health"), Retry: retry}, func(context.Context, annal.Event, *annal.Output) error {
				if isBroken.Load() {
					return errBug
				}
				return nil
			})
		}
	}
	waitForState := func(client *annal.Client, state annal.ConsumerState) {
		waitFor(t, string(state), func() bool { all := client.Consumers(); return len(all) == 1 && all[0].State == state })
	}
	isBroken.Store(true)
	must(client.Append(ctx, one("Health-1", "A")))
	wantError(t, run(client, false)(ctx), errBug)
	waitForState(client, annal.Failed)
	wantError(t, client.Health(), errBug)

	background(t, run(client, true))
	waitForState(client, annal.Retrying)
	wantError(t, client.Health(), errBug)
	isBroken.Store(false)
	waitForState(client, annal.Running)
	stop := background(t, run(other, true))
	waitForState(other, annal.Standby)
	wantEqual(t, other.Health(), nil)
	stop()
	wantEqual(t, len(other.Consumers()), 0)
}

func TestAConsumerThatMayNotSubscribeIsUnhealthyAndGivesUpItsClaim(t *testing.T) {
	url := secureNode(t)
	admin := connect(t, url)
	var made struct{ Token string }
	wantEqual(t, admin.Call(ctx, annal.MethodTokenMake, annal.Params{"token": "limited", "grants": []string{"writer:*"}}, &made), nil)
	wantEqual(t, admin.Call(ctx, annal.MethodLimitPut, annal.Params{"token": "limited", "subscriptions": 1}, nil), nil)
	must(admin.Append(ctx, one("Limited-1", "A")))
	client := connect(t, "annals://"+made.Token+url[strings.Index(url, "@"):])
	for _, err := range client.Subscribe(ctx, category("Limited")) { // takes the only subscription
		wantEqual(t, err, nil)
		var handled atomic.Bool
		run := func(client *annal.Client) func(context.Context) error {
			return func(ctx context.Context) error {
				return client.RunConsumer(ctx, annal.Consumer{Name: "limited", Query: category("Limited")}, func(context.Context, annal.Event, *annal.Output) error {
					handled.Store(true)
					return nil
				})
			}
		}
		defer background(t, run(client))()
		waitFor(t, "the failed health check", func() bool { return errors.Is(client.Health(), annal.ErrOverloaded) })
		defer background(t, run(admin))()
		waitFor(t, "the takeover", handled.Load)
		break
	}
}

// A silentDatabase never responds.
type silentDatabase struct{ annal.ModelDatabase }

func (silentDatabase) Prepare(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestAReadModelWithASilentDatabaseIsUnhealthyAndGivesUpItsClaim(t *testing.T) {
	defer annal.SetStallLimit(annal.SetStallLimit(0))
	client := connect(t, "")
	model := annal.ReadModel{Name: "silent", Query: category("Silent"), Tables: []string{"t"}, OnRemoval: annal.Refill, Database: silentDatabase{}}
	defer background(t, func(ctx context.Context) error { return model.Run(ctx, client) })()
	waitFor(t, "the failed health check", func() bool { return errors.Is(client.Health(), annal.ErrTimeout) })
	waitFor(t, "the free claim", func() bool {
		return client.Call(ctx, annal.MethodClaim, annal.Params{"consumer": "silent", "holder": "standby", "ttl_ms": 1000}, nil) == nil
	})
}

func TestHandleTimersFailsIfTheLeaderFiresNone(t *testing.T) {
	p := newProxy(t)
	p.setFilter(func(sent []byte) []byte { return bytes.ReplaceAll(sent, []byte("\xa6timers"), []byte("\xa6absent")) })
	limited, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	handle := func(context.Context, annal.Event, *annal.Output) error { return nil }
	wantError(t, connect(t, p.url()).HandleTimers(limited, annal.Timers{Category: "Unfired"}, handle), annal.ErrUnknownMethod)
}

func TestFireTimersFiresOnlyWhatIsDueAndWaitsForItsHandler(t *testing.T) {
	client, tomorrow := typedClient(t, "", chargeTypes), time.Now().Add(24*time.Hour)
	must(client.Append(ctx, []annal.NewEvent{annal.SetTimer("Bell-due", tomorrow), annal.SetTimer("Bell-later", tomorrow.Add(time.Hour)),
		annal.SetTimer("Bell-canceled", tomorrow), annal.CancelTimer("Bell-canceled")}))
	background(t, func(ctx context.Context) error {
		return client.HandleTimers(ctx, annal.Timers{Category: "Bell"}, func(_ context.Context, due annal.Event, out *annal.Output) error {
			out.Append([]annal.NewEvent{{Stream: "Rung-" + due.Stream, Data: settled{}}, annal.SetTimer(due.Stream, tomorrow)})
			return nil
		})
	})
	annaltest.FireTimers(t, client, "Bell", tomorrow)
	wantEqual(t, streamsOf(t, client, category("Rung")), "Rung-Bell-due")
}
