package annal

import (
	"bytes"
	"context"
	"crypto/sha1"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"time"
)

const (
	outageRest     = 500 * time.Millisecond // between a consumer's calls during an outage
	farewellWait   = 2 * time.Second        // for each call of a consumer that is stopping
	slowestUpload  = 64 << 10               // bytes per second, for which an output's first attempt has enough time
	maxReasonBytes = 200
)

// A Handler handles one event of a consumer or group. What it appends to out is stored exactly once, atomically with
// the fact that the event is done, and only if the handler returns nil.
//
// The handler itself can run again for the same event, as after a crash, so pass event.ID to other systems as an
// idempotency key. Its context ends when the consumer stops. An error that it returns after that is not a failure.
// A panic is not recovered.
type Handler func(ctx context.Context, event Event, out *Output) error

// An Output collects the events that a [Handler] produces.
type Output struct {
	events     []NewEvent
	conditions []Condition
}

// Append adds events to the output, with expectations and conditions as in [Client.Append]. They are encoded and stored
// after the handler has returned. If the node rejects them, the handler has failed.
//
// Events without an ID get one that is derived from the handled event, so even a replay stores them only once. Their
// metadata gets a causation_id and a correlation_id.
func (o *Output) Append(events []NewEvent, conditions ...Condition) {
	o.events = append(o.events, events...)
	o.conditions = append(o.conditions, conditions...)
}

// A HandlerError is the failure that has stopped a consumer: the handler's error, or the rejection of its output.
type HandlerError struct {
	Position uint64 // of the event or lifecycle notification
	Err      error
}

func (e *HandlerError) Error() string {
	return fmt.Sprintf("annal: the handler failed at position %d: %v", e.Position, e.Err)
}

func (e *HandlerError) Unwrap() error { return e.Err }

// callHandler decodes a stored event, and passes it to handle.
func (c *Client) callHandler(ctx context.Context, consumer string, event Event, handle func(context.Context, Event) error) error {
	if err := c.types.decode(&event); err != nil {
		return err
	} else if c.tracer == nil {
		return handle(ctx, event)
	}
	ctx = c.tracer.TraceHandlerStart(ctx, consumer, event)
	err := handle(ctx, event)
	c.tracer.TraceHandlerEnd(ctx, consumer, err)
	return err
}

// encode returns the append that stores the output of a consumer's handler for the event cause.
func (o *Output) encode(ctx context.Context, c *Client, consumer string, cause Event, options appendOptions) (call, error) {
	var inherited map[string]json.RawMessage
	json.Unmarshal(cause.Metadata, &inherited) // metadata that is not a JSON object has no correlation ID
	causeID := json.RawMessage(`"` + cause.ID.String() + `"`)
	links := map[string]json.RawMessage{"causation_id": causeID, "correlation_id": causeID}
	if id := inherited["correlation_id"]; id != nil && string(id) != "null" && string(id) != `""` {
		links["correlation_id"] = id
	}
	events := make([]NewEvent, len(o.events))
	var payloads payloadEncoder
	for i, e := range o.events {
		if e.ID == (ID{}) {
			e.ID = derivedID(cause.ID, fmt.Sprintf("%s/%d", consumer, i))
		}
		var own map[string]json.RawMessage
		if encoded, err := payloads.encode(e.Metadata); e.Metadata == nil || (err == nil && bytes.Equal(encoded, []byte("null"))) {
			e.Metadata = links
		} else if err == nil && json.Unmarshal(encoded, &own) == nil && own != nil {
			for name, value := range links {
				if own[name] == nil {
					own[name] = value
				}
			}
			e.Metadata = own
		}
		events[i] = e
	}
	return c.encodeAppend(context.WithoutCancel(ctx), withDefaults(events), options, nil)
}

// derivedID returns a UUID of version 5.
func derivedID(namespace ID, name string) ID {
	sum := sha1.Sum(append(namespace[:], name...))
	sum[6], sum[8] = sum[6]&0x0f|0x50, sum[8]&0x3f|0x80
	return ID(sum[:16])
}

// wasHandledBefore reports whether err shows that an earlier run has stored another output under the derived IDs.
func (o *Output) wasHandledBefore(err error) bool {
	for _, e := range o.events {
		if e.ID != (ID{}) {
			return false
		}
	}
	return errors.Is(err, ErrEventIDConflict)
}

// blamesWorker reports whether an output was rejected for a cause that is not the fault of its event.
func blamesWorker(err error) bool {
	failure := asError(err)
	switch failure.Code {
	case ErrAccessDenied, ErrUnauthenticated, ErrUnknownMethod, ErrClosed, ErrOtherStore, ErrProtocol:
		return true
	}
	return failure.isTransient()
}

// persist repeats an idempotent call while the cluster is unavailable. The end of ctx does not interrupt an attempt, so
// that finished work is stored, but it prevents the next one.
func (c *Client) persist(ctx context.Context, log *monitor, request call) (response, error) {
	request.idempotent = true
	upload := time.Duration(len(request.encoded.data)) * time.Second / slowestUpload
	for attempt := 0; ; attempt++ {
		request.timeout = c.pool.config.timeout + upload<<min(attempt, 6)
		r, err := c.do(context.WithoutCancel(ctx), request)
		if err == nil && attempt > 0 {
			log.set(Running, nil)
		}
		if err == nil || !errors.Is(err, ErrUnavailable) || !c.waitOut(ctx, log, err) {
			return r, err
		}
	}
}

// waitOut logs an outage and pauses. It returns false if ctx has ended.
func (c *Client) waitOut(ctx context.Context, log *monitor, err error) bool {
	if ctx.Err() == nil {
		log.set(Retrying, err)
		log.Warn("annal: the cluster is unavailable; retrying", "error", err)
		c.sleep(ctx, outageRest)
	}
	return ctx.Err() == nil
}

// tell sends a request of a consumer that is stopping. If that fails, a lease or claim expires by itself.
func (c *Client) tell(method string, params Params) {
	c.do(context.Background(), call{method: method, params: params, idempotent: true, timeout: farewellWait})
}

// reasonOf names an error for operators. Reasons are stored, so they omit the message, which may hold personal data.
func reasonOf(err error) string {
	switch code := asError(err).Code; code {
	case "":
		return "the handler returned an error; see the application's log"
	case ErrAccessDenied:
		return string(code) + " (a grant is missing)"
	default:
		return string(code)
	}
}

func shorten(text string, size int) string {
	return strings.ToValidUTF8(text[:min(len(text), size)], "")
}

var notInName = regexp.MustCompile(`[^\w.-]`)

// processName tells an operator where an instance runs.
func processName() string {
	host, _ := os.Hostname()
	return fmt.Sprintf("%s:%d", shorten(notInName.ReplaceAllString(host, "_"), 48), os.Getpid())
}
