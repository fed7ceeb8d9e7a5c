package annal

import (
	"bytes"
	"testing"

	"github.com/tinylib/msgp/msgp"
)

func sampleMessages() (messages [][]byte) {
	event := []any{7, 1, 1 << 60, make([]byte, 16), "Order-1", "Placed", []byte("{}"), []byte{}, []string{"a:1"}}
	failure := Params{"code": "WRONG_EXPECTED_VERSION", "events": []any{event}, "violations": []any{Params{"expected": 1, "actual": 2}}}
	for _, message := range [][]any{
		{kindResponse, 1, nil, Params{"events": []any{event, event}, "erased": []int{7}, "end": true, "ratio": 0.5}},
		{kindResponse, 1, failure, nil},
		{kindNotification, "events", []any{1, []any{event}, 7, []int{7}}},
		{kindNotification, "life", []any{1, Params{"what": "erased", "positions": []int{7}}, 8}},
		{kindNotification, "dropped", []any{1, failure, 8}},
		{kindNotification, "error", []any{failure}},
	} {
		encoded, _ := msgp.AppendIntf(nil, message)
		messages = append(messages, encoded)
	}
	return messages
}

func TestTheFramerFindsTheEndHoweverTheBytesArrive(t *testing.T) {
	var frames framer
	for _, message := range sampleMessages() {
		for length := range len(message) {
			if size, err := frames.next(message[:length]); size != 0 || err != nil {
				t.Fatalf("%d of %d bytes give %d, %v", length, len(message), size, err)
			}
		}
		if size, err := frames.next(append(message, 0x94)); size != len(message) || err != nil {
			t.Fatalf("%d bytes give %d, %v", len(message), size, err)
		}
	}
}

func TestTheLastPositionIsFoundInDecodedAndUndecodedEvents(t *testing.T) {
	event := func(position int) []any {
		return []any{position, 1, 1 << 60, make([]byte, 16), "Order-1", "Placed", []byte("{}"), []byte{}, []string{}}
	}
	for want, events := range map[uint64][]any{0: {}, 9: {event(7), event(9)}} {
		raw, _ := msgp.AppendIntf(nil, Params{"events": events})
		for caller, into := range map[string][]Event{"Call": nil, "RunGroup": {}} {
			if r := decodeRecord(raw, into); r.err != nil || r.lastPosition() != want {
				t.Errorf("%s: got %d, %v, want %d", caller, r.lastPosition(), r.err, want)
			}
		}
	}
}

// decodeAll passes bytes through every decoder that a connection's input can reach.
func decodeAll(input []byte) {
	size, _ := new(framer).next(input)
	if size == 0 {
		return
	}
	replies := make(chan reply, 1)
	c := &conn{pending: map[uint32]waiter{1: {reply: replies}}, notifications: make(chan notification, 1)}
	c.dispatch(input[:size])
	select {
	case got := <-replies:
		statusOf(decodeRecord(got.result, nil))
		appendResult(response{record: decodeRecord(got.result, []Event{})})
	case n := <-c.notifications:
		(&subscription{client: &Client{pool: &pool{}}, conn: c}).receive(n)
	default:
	}
}

func TestNoChangedByteCausesAPanic(t *testing.T) {
	for _, message := range sampleMessages() {
		for at := range message {
			for value := 0x7f; value <= 0xe0; value++ { // every type's first byte
				changed := bytes.Clone(message)
				changed[at] = byte(value)
				decodeAll(changed)
			}
		}
	}
}

func FuzzMessages(f *testing.F) {
	for _, message := range sampleMessages() {
		f.Add(message)
	}
	f.Fuzz(func(_ *testing.T, input []byte) { decodeAll(input) })
}
