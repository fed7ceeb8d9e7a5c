package annal

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/tinylib/msgp/msgp"
)

// The kinds of MessagePack-RPC messages.
const (
	kindRequest = iota
	kindResponse
	kindNotification
)

// maxMessage is well above what a node sends. It bounds the memory that a corrupt length can claim.
const maxMessage = 64 << 20

// A buffer holds one message. Releasing it is optional, and spares the garbage collector most of a read's work.
type buffer struct{ data []byte }

var buffers = sync.Pool{New: func() any { return new(buffer) }}

func newBuffer(content []byte) *buffer {
	b := buffers.Get().(*buffer)
	b.data = append(b.data[:0], content...)
	return b
}

func (b *buffer) release() { buffers.Put(b) }

// A framer finds the ends of the messages in a byte stream. It examines each value once, however the bytes arrive.
type framer struct {
	offset  int // of the first value that is not complete
	missing int // how many values the message still needs
}

// next returns the size of the message at the start of buf, or 0 if the message is incomplete.
func (f *framer) next(buf []byte) (int, error) {
	if f.missing == 0 {
		f.offset, f.missing = 0, 1
	}
	for f.missing > 0 {
		rest := buf[f.offset:]
		if len(rest) == 0 {
			return 0, nil
		}
		var count uint32
		var err error
		valuesEach := 1
		switch msgp.NextType(rest) {
		case msgp.ArrayType:
			count, rest, err = msgp.ReadArrayHeaderBytes(rest)
		case msgp.MapType:
			count, rest, err = msgp.ReadMapHeaderBytes(rest)
			valuesEach = 2
		default:
			if f.offset == 0 {
				return 0, errors.New("a message must be an array")
			}
			rest, err = msgp.Skip(rest)
		}
		switch {
		case len(buf) > 2*maxMessage || count > maxMessage || f.missing > maxMessage:
			return 0, errors.New("the message is too large")
		case err == msgp.ErrShortBytes:
			return 0, nil
		case err != nil:
			return 0, err
		}
		f.offset = len(buf) - len(rest)
		f.missing += int(count)*valuesEach - 1
	}
	return f.offset, nil
}

// A decoder reads values in order. After the first error, it returns zero values.
type decoder struct {
	rest []byte
	err  error
}

func decodeNext[T any](d *decoder, read func([]byte) (T, []byte, error)) (value T) {
	if d.err == nil {
		value, d.rest, d.err = read(d.rest)
	}
	return value
}

func (d *decoder) uint() uint64   { return decodeNext(d, msgp.ReadUint64Bytes) }
func (d *decoder) bytes() []byte  { return decodeNext(d, msgp.ReadBytesZC) }
func (d *decoder) string() []byte { return decodeNext(d, msgp.ReadStringZC) }

// array reads the header of an array that must have at least the given length, and returns the length.
func (d *decoder) array(least int) int {
	length := decodeNext(d, msgp.ReadArrayHeaderBytes)
	if d.err == nil && (uint64(length) < uint64(least) || uint64(length) > uint64(len(d.rest))) {
		d.err = fmt.Errorf("an array has the unexpected length %d", length)
	}
	if d.err != nil {
		return 0
	}
	return int(length)
}

// raw returns the next value without decoding it.
func (d *decoder) raw() []byte {
	start := d.rest
	if d.err == nil {
		d.rest, d.err = msgp.Skip(start)
	}
	if d.err != nil {
		return nil
	}
	return start[:len(start)-len(d.rest)]
}

// value decodes anything. Integers become int64 wherever they fit, whichever encoding the node has chosen.
func (d *decoder) value() any { return normalize(decodeNext(d, msgp.ReadIntfBytes)) }

func normalize(value any) any {
	switch v := value.(type) {
	case uint64:
		if v <= math.MaxInt64 {
			return int64(v)
		}
	case []any:
		for i := range v {
			v[i] = normalize(v[i])
		}
	case map[string]any:
		for key := range v {
			v[key] = normalize(v[key])
		}
	}
	return value
}

// events decodes an array of events, and appends them to events. The result is nil only after an error.
func (d *decoder) events(events []Event) []Event {
	count := d.array(0)
	events = slices.Grow(events, max(1, min(count, 10_000)))
	var e Event
	for range count {
		fields := d.array(9)
		e.Position, e.Version = d.uint(), d.uint()
		e.Created = time.Unix(0, decodeNext(d, msgp.ReadInt64Bytes))
		if id := d.bytes(); copy(e.ID[:], id) != len(e.ID) && d.err == nil {
			d.err = errors.New("an event's ID is too short")
		}
		// Neighbors often have the same names, and can share the strings.
		if stream := d.string(); string(stream) != e.Stream {
			e.Stream = string(stream)
		}
		if name := d.string(); string(name) != e.Type {
			e.Type = string(name)
		}
		// The copies let an application keep one event without keeping its whole page in memory.
		e.Data, e.Metadata, e.Tags = bytes.Clone(d.bytes()), bytes.Clone(d.bytes()), nil
		for range d.array(0) {
			e.Tags = append(e.Tags, string(d.string()))
		}
		for range fields - 9 {
			d.raw()
		}
		if d.err != nil {
			return nil
		}
		events = append(events, e)
	}
	return events
}

// A record is a decoded map. Its accessors are for required fields, and set err if a field is missing.
type record struct {
	fields map[string]any
	events []Event
	err    error
}

// decodeRecord decodes a map, and keeps no reference to raw. Unless events is nil, the field "events" is appended to
// it and becomes record.events, with the erasure flags set.
func decodeRecord(raw []byte, events []Event) *record {
	d, hasEvents := decoder{rest: raw}, events != nil
	r := &record{fields: map[string]any{}}
	for count := decodeNext(&d, msgp.ReadMapHeaderBytes); count > 0 && d.err == nil; count-- {
		if key := string(d.string()); key == "events" && hasEvents {
			r.events = d.events(events)
		} else {
			r.fields[key] = d.value()
		}
	}
	r.err = d.err
	if hasEvents && r.fields["erased"] != nil {
		markErased(r.events, r.uints("erased"))
	}
	return r
}

// lastPosition returns the position of the last event, or 0. For [Client.Call], the events are undecoded rows.
func (r *record) lastPosition() (position uint64) {
	if len(r.events) > 0 {
		return r.events[len(r.events)-1].Position
	}
	if rows, _ := r.fields["events"].([]any); len(rows) > 0 {
		if row, _ := rows[len(rows)-1].([]any); len(row) > 0 {
			position, _ = toUint(row[0])
		}
	}
	return position
}

func markErased(events []Event, positions []uint64) {
	erased := make(map[uint64]bool, len(positions))
	for _, position := range positions {
		erased[position] = true
	}
	for i := range events {
		events[i].Erased = erased[events[i].Position]
	}
}

func (r *record) require(ok bool, name string) {
	if !ok && r.err == nil {
		r.err = fmt.Errorf("the field %q is missing or invalid", name)
	}
}

func field[T any](r *record, name string) T {
	value, ok := r.fields[name].(T)
	r.require(ok, name)
	return value
}

func (r *record) text(name string) string { return field[string](r, name) }
func (r *record) flag(name string) bool   { return field[bool](r, name) }

func (r *record) uint(name string) uint64 {
	number, ok := toUint(r.fields[name])
	r.require(ok, name)
	return number
}

func (r *record) uints(name string) []uint64 {
	var numbers []uint64
	for _, item := range field[[]any](r, name) {
		number, ok := toUint(item)
		r.require(ok, name)
		numbers = append(numbers, number)
	}
	return numbers
}

// check returns an [ErrProtocol] if the record was corrupt, or lacked a field that was asked for.
func (r *record) check() error {
	if r.err != nil {
		return corrupt(r.err)
	}
	return nil
}

func toUint(value any) (uint64, bool) {
	if signed, ok := value.(int64); ok {
		return uint64(max(signed, 0)), signed >= 0
	}
	unsigned, ok := value.(uint64)
	return unsigned, ok
}

// entries holds the encoded keys and values of a map, without its header, so that each attempt can add its own.
type entries struct {
	count int
	data  []byte
}

func (e *entries) add(params Params) error {
	for name, value := range params {
		value, err := plain(value, nil)
		if err == nil {
			e.data, err = msgp.AppendIntf(msgp.AppendString(e.data, name), value)
		}
		if err != nil {
			return invalidParameter(name, err)
		}
		e.count++
	}
	return nil
}
