package annal

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"
	"uuid"
)

// An Event is a stored event.
type Event struct {
	Position uint64 // in the whole log; positions increase, with gaps
	Version  uint64 // in the stream, from 1
	Created  time.Time
	ID       ID
	Stream   string
	Type     string
	Data     []byte
	Metadata []byte
	Tags     []string

	// Value holds the data as the Go type that [WithTypes] has registered, for a type switch. It is nil if the event's
	// type is not registered, or if an erasure has removed the data of a type that has fields.
	Value any
	// Erased is true if an erasure has removed or overwritten any of the data, metadata or tags.
	Erased bool
	// Attempt counts the deliveries of this event to a [Handler], from 1. It is 0 in reads and subscriptions.
	Attempt int
}

// Decode parses the event's data as JSON. It fails if the data is empty, as it is after most erasures, so that an
// erased amount is never taken for zero. An interface gets a [json.Number] for an integer of 2^53 or more.
func (e Event) Decode(v any) error {
	if len(e.Data) == 0 && e.Erased {
		return fmt.Errorf("annal: the data of the event at position %d was erased; check Event.Erased first", e.Position)
	}
	if err := unmarshal(e.Data, v, json.DefaultOptionsV1(), exactIntegers); err != nil {
		return fmt.Errorf("annal: cannot decode the event at position %d: %w", e.Position, err)
	}
	return nil
}

// Category returns the part of the stream's name before the first hyphen.
func (e Event) Category() string {
	category, _, _ := strings.Cut(e.Stream, "-")
	return category
}

// A NewEvent is an event to append.
type NewEvent struct {
	// Stream defaults to the first tag, with "-" in place of its first ":", or else to "event-" and the ID. In
	// [Client.Update], it defaults to the updated stream.
	Stream string
	// Type can be left out if Data has a type that [WithTypes] has registered.
	Type string
	// Data and Metadata are encoded as JSON, and the append fails if that would omit a field that is set, such as an
	// unexported one. A []byte or [json.RawMessage] is stored as it is, and nil as no bytes.
	Data     any
	Metadata any
	// Tags let a query find the event in any stream. See [TagOf].
	Tags []string
	// ID makes an append idempotent: an event with a stored ID is not stored again. If the ID is zero, each append
	// draws a new one.
	ID ID

	err error // set by a constructor that was given a bad argument, and returned by the append
}

// An ID is a UUID. It converts to and from the UUID types of other packages, as in annal.ID(uuid.New()).
type ID [16]byte

// NewID returns a UUID of version 7, which begins with the current time.
func NewID() ID { return newIDAt(time.Now()) }

func newIDAt(now time.Time) (id ID) {
	// The runtime's generator is ChaCha8, seeded by the operating system.
	binary.BigEndian.PutUint64(id[:8], uint64(now.UnixMilli())<<16|0x7000|rand.Uint64N(1<<12))
	binary.BigEndian.PutUint64(id[8:], 1<<63|rand.Uint64N(1<<62))
	return id
}

// ParseID parses a UUID such as "0192f0a0-b1c2-7def-8123-456789abcdef". It accepts the forms of [uuid.Parse], and 32
// hexadecimal digits with hyphens anywhere.
func ParseID(text string) (ID, error) {
	id, err := uuid.Parse(text)
	if err != nil {
		id, err = uuid.Parse(strings.ReplaceAll(text, "-", ""))
	}
	if err != nil {
		return ID{}, invalid("%q is not a UUID", text)
	}
	return ID(id), nil
}

func (id ID) String() string { return uuid.UUID(id).String() }

// MarshalText implements [encoding.TextMarshaler].
func (id ID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText implements [encoding.TextUnmarshaler].
func (id *ID) UnmarshalText(text []byte) (err error) {
	*id, err = ParseID(string(text))
	return err
}
