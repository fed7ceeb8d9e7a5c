package annal

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"
)

// partialMark ends the snapshot of a state that lacks truncated or erased events. It is JSON white space, so any parser accepts it.
const partialMark = "\t \t "

// A Fold computes the state of a stream from its events, starting with the zero State:
//
//	var accounts = annal.Fold[Account]{Apply: (*Account).Apply, Snapshots: annal.SnapshotEvery(100, "account-v1")}
type Fold[State any] struct {
	// Apply changes the state by one event. Its error ends the call.
	Apply     func(state *State, event Event) error
	Snapshots SnapshotPolicy
}

// A SnapshotPolicy comes from [SnapshotEvery]. With the zero value, a [Fold] neither loads nor stores snapshots.
type SnapshotPolicy struct {
	every uint64
	kind  string
}

// SnapshotEvery makes a [Fold] store its state as JSON after this many events, and start from the latest snapshot of the
// given type. Give each fold its own type, and change the type with any code that affects the state. If JSON would
// change the state, an update fails before it appends. A stream can have only one fold with snapshots.
func SnapshotEvery(events uint64, snapshotType string) SnapshotPolicy {
	return SnapshotPolicy{max(events, 1), snapshotType}
}

// Update is like [Client.Update], but passes decide the stream's state instead of its events. A truncated stream gives
// [ErrStreamTruncated] unless a snapshot covers the missing events. A failure to store a snapshot is only logged.
func (f Fold[State]) Update(ctx context.Context, client *Client, stream string, decide func(State) ([]NewEvent, error), options ...UpdateOption) (AppendResult, error) {
	o := newDecisionOptions(options)
	if o.request != nil && *o.request == "" {
		return AppendResult{}, invalid("the request ID is empty")
	}
	var l *loaded[State]
	var snapshot []byte
	var isRefused bool
	result, err := client.retryConflicts(ctx, Streams(stream), func() (p proposal, err error) {
		if l, err = f.load(ctx, client, stream, o); err != nil {
			return p, err
		}
		snapshot = nil
		// A short stream's state is encoded too, so that a program's tests notice a state that JSON would change.
		if isDue := l.folded-l.restored >= f.Snapshots.every; f.Snapshots.every > 0 && l.mayStore && (isDue || l.restored == 0) {
			data, err := l.encode(stream) // before the decision, which can change the state
			if err != nil {
				return p, err
			} else if isDue {
				snapshot = data
			}
		}
		events, err := decide(l.state)
		isRefused = err != nil || len(events) == 0
		if isRefused {
			return p, err
		}
		events = slices.Clone(events)
		counts := map[bool]int{}
		for i := range events {
			events[i].Stream = cmp.Or(events[i].Stream, stream)
			if o.request != nil && events[i].ID != (ID{}) {
				return p, invalid("the event at index %d has an ID, but RequestID assigns the IDs", i)
			} else if o.request != nil {
				isOwn := events[i].Stream == stream
				events[i].ID = requestEventID(stream, *o.request, isOwn, counts[isOwn])
				counts[isOwn]++
			}
		}
		return proposal{events, l.unchanged(stream), l.clusterID}, nil
	})
	// A repeated request sees its own events, and so can decide differently.
	if o.request != nil && (isRefused || result.Duplicate || errors.Is(err, ErrEventIDConflict)) {
		earlier, findErr := client.findRequest(ctx, stream, *o.request)
		if earlier.Duplicate {
			return earlier, nil
		} else if findErr != nil && isRefused {
			return AppendResult{}, findErr
		}
	}
	if snapshot != nil && (result.Position > 0 || isRefused) {
		// These codes mean that the stream was deleted, or that data was erased. The next update stores a newer state.
		err := f.store(ctx, client, stream, l, snapshot)
		if err != nil && !slices.Contains([]Code{ErrStreamDeleted, ErrWrongExpectedVersion, ErrConditionFailed}, asError(err).Code) {
			client.log().Warn("annal: cannot store a snapshot; the update is not affected", "stream", stream, "error", err)
		}
	}
	return result, err
}

// Load returns the stream's current state and version. In a [Handler], pass that version to [ExpectVersion].
// Load stores no snapshot.
func (f Fold[State]) Load(ctx context.Context, client *Client, stream string, options ...HistoryOption) (state State, version uint64, err error) {
	l, err := f.load(ctx, client, stream, newDecisionOptions(options))
	if err != nil {
		return state, 0, err
	}
	return l.state, l.version, nil
}

// StoreSnapshot stores the stream's current state now, and returns its version. The events up to that version can then
// be truncated.
func (f Fold[State]) StoreSnapshot(ctx context.Context, client *Client, stream string) (version uint64, err error) {
	if f.Snapshots.every == 0 {
		return 0, invalid("the fold would not load its snapshot; set Snapshots")
	}
	l, err := f.load(ctx, client, stream, decisionOptions{})
	if err != nil {
		return 0, err
	} else if l.folded == l.restored {
		return l.folded, nil
	}
	data, err := l.encode(stream)
	if err == nil {
		err = f.store(ctx, client, stream, l, data)
	}
	if err != nil {
		return 0, err
	}
	return l.folded, nil
}

// loaded is a stream's state, and what it was computed from.
type loaded[State any] struct {
	state     State
	version   uint64 // of the stream
	folded    uint64 // the version of the last event in the state
	restored  uint64 // the version of the snapshot that the state started from
	head      uint64 // of the first read
	clusterID string
	isLive    bool
	isPartial bool
	mayStore  bool
}

// unchanged returns the expectations of an append. A deletion and an undelete keep the version.
func (l *loaded[State]) unchanged(stream string) []Condition {
	if l.isLive {
		return []Condition{ExpectVersion(stream, l.version), ExpectStream(stream)}
	} else if l.version > 0 {
		return []Condition{ExpectVersion(stream, l.version), ExpectNoStream(stream)}
	}
	return []Condition{ExpectVersion(stream, 0)}
}

var errRemovedMeanwhile = errors.New("events were removed between two pages")

func (f Fold[State]) load(ctx context.Context, c *Client, stream string, o decisionOptions) (*loaded[State], error) {
	if f.Apply == nil {
		return nil, invalid("the fold has no Apply")
	} else if f.Snapshots.every > 0 {
		if err := checkStateType(reflect.TypeFor[State]()); err != nil {
			return nil, err
		}
	}
	for {
		l := &loaded[State]{mayStore: true}
		if err := f.loadInto(ctx, c, stream, o, l); err != errRemovedMeanwhile {
			return l, err
		}
	}
}

func (f Fold[State]) loadInto(ctx context.Context, c *Client, stream string, o decisionOptions, l *loaded[State]) error {
	params := Params{"stream": stream, "marks": true, "consistency": "linearizable"}
	request := call{method: MethodReadStream, params: params, events: []Event{}}
	if f.Snapshots.every > 0 {
		request.method = MethodLoad
	}
	page, err := c.do(ctx, request)
	if errors.Is(err, ErrStreamNotFound) {
		return nil
	} else if err != nil {
		return err
	}
	l.isLive, l.head, l.clusterID = page.text("state") == "live", page.uint("head"), page.clusterID
	next := page.uint("first_version")
	var snapshot *Snapshot
	page.require(assignTo(&snapshot, page.fields["snapshot"]) == nil, "snapshot")
	if err := page.check(); err != nil {
		return err
	} else if err := f.start(ctx, c, stream, o, l, snapshot, next); err != nil {
		return err
	}
	// The events of the first page follow the snapshot, so they are useless without it.
	for usesPage := snapshot == nil || l.restored > 0; ; usesPage = true {
		if usesPage {
			if err := c.types.decodeAll(page.events); err != nil {
				return err
			} else if err := c.types.checkErased(page.events); err != nil && !o.partial {
				return err
			} else if err != nil {
				l.isPartial = true
			}
			for _, event := range page.events {
				if f.Snapshots.every > 0 { // JSON would not keep a local zone
					event.Created = event.Created.UTC()
				}
				if err := f.Apply(&l.state, event); err != nil {
					return err
				}
				l.folded = event.Version
			}
			if page.flag("end") {
				l.version = page.uint("version")
				return page.check()
			}
			next = page.uint("next")
		}
		page.require(next != 0, "next") // 0 would start the read again
		if err := page.check(); err != nil {
			return err
		}
		params["from"] = next
		page, err = c.do(ctx, call{method: MethodReadStream, params: params, events: page.events[:0], clusterID: l.clusterID})
		if err != nil {
			return err
		} else if page.uint("first_version") > next {
			return errRemovedMeanwhile
		}
	}
}

// start restores the snapshot if it is usable, and fails if the state would lack truncated events.
func (f Fold[State]) start(ctx context.Context, c *Client, stream string, o decisionOptions, l *loaded[State], snapshot *Snapshot, first uint64) error {
	isOwn := snapshot != nil && snapshot.Type == f.Snapshots.kind
	isPartial := isOwn && bytes.HasSuffix(snapshot.Data, []byte(partialMark))
	if isOwn && (o.partial || !isPartial) {
		state, err := decodeState[State](snapshot.Data)
		if err == nil {
			l.state, l.folded, l.restored, l.isPartial = state, snapshot.Version, snapshot.Version, isPartial
			return nil
		}
		c.log().Warn("annal: ignoring a snapshot that does not fit the state", "stream", stream, "error", err)
	}
	if !l.isLive || first <= 1 || (o.partial && f.Snapshots.every == 0) {
		return nil
	}
	start, err := c.streamStart(ctx, stream, l.head)
	switch {
	case err != nil || start.Recreated >= first:
		return err
	case o.partial:
		l.isPartial, l.mayStore = true, snapshot == nil // a snapshot is all that is left of the events
		return nil
	case isPartial:
		return truncated(stream, first, ", and its snapshot lacks events; store the correct state with PutSnapshot")
	case snapshot == nil:
		return truncated(stream, first, ", and no snapshot was loaded; store the state with PutSnapshot, and use a Fold with Snapshots")
	}
	fix := ", and its snapshot does not fit the state; store a converted snapshot with PutSnapshot"
	if snapshot.Type != f.Snapshots.kind {
		fix = fmt.Sprintf(", and its snapshot has the type %q; pass that type to SnapshotEvery if it still fits, "+
			"or store a converted snapshot with PutSnapshot", snapshot.Type)
	}
	failure := truncated(stream, first, fix)
	failure.Fields["snapshot_type"] = snapshot.Type
	return failure
}

var checkedStates sync.Map // the types that checkStateType has accepted

// checkStateType fails for a type that JSON changes as soon as one of its fields is used.
func checkStateType(state reflect.Type) error {
	if _, isChecked := checkedStates.Load(state); isChecked {
		return nil
	}
	for _, t := range typesIn(state, true) {
		for _, f := range jsonFields(t) {
			switch {
			case shapeOf(t).pointerMarshals || f.Type.Size() == 0:
			case f.isOmitted:
				return invalid(`a snapshot would omit the field %s of %s; export it under a name of its own, or tag an unused one json:"-"`, f.Name, t)
			case f.Type.Kind() == reflect.Map && strings.Contains(f.Tag.Get("json"), ",omitempty"):
				return invalid("a snapshot would turn the empty map %s of %s into nil; replace omitempty with omitzero", f.Name, t)
			}
		}
	}
	checkedStates.Store(state, true)
	return nil
}

// decodeState fails if the snapshot has other fields than the state.
func decodeState[State any](data []byte) (state State, err error) {
	if err := unmarshal(data, &state, strictOptions, exactValues); err != nil {
		return state, err
	}
	again, err := new(payloadEncoder).marshal(&state)
	if err == nil && !isSameJSON(again, data) {
		err = errors.New("the snapshot lacks a part of the state; change the snapshot type with the state")
	}
	return state, err
}

func isSameJSON(a, b jsontext.Value) bool {
	if bytes.Equal(a, b) {
		return true
	}
	a, b = a.Clone(), b.Clone()
	return a.Canonicalize() == nil && b.Canonicalize() == nil && bytes.Equal(a, b)
}

// encode returns the state as a snapshot. It fails unless a later load would give the same state.
func (l *loaded[State]) encode(stream string) ([]byte, error) {
	data, err := new(payloadEncoder).marshal(&l.state)
	var again State
	if err == nil {
		again, err = decodeState[State](data)
	}
	if err == nil && !isSame(reflect.ValueOf(&l.state).Elem(), reflect.ValueOf(&again).Elem(), map[place]bool{}) {
		err = errors.New(`JSON changes its value; keep times in UTC, avoid interfaces, json:"-" and two references to one value, ` +
			"or give it MarshalJSON and UnmarshalJSON")
	}
	if err != nil {
		return nil, invalid("the state of %s cannot be stored as a snapshot: %w", stream, err)
	} else if l.isPartial {
		data = append(data, partialMark...)
	}
	return data, nil
}

// A place identifies a variable or a map.
type place struct {
	address uintptr
	of      reflect.Type
}

// isSame is like [reflect.DeepEqual], but trusts a type that has a marshaler, and equates a nil slice with an empty one.
// It returns false if a reaches one place twice, because JSON makes two copies of it.
func isSame(a, b reflect.Value, seen map[place]bool) bool {
	if !a.IsValid() || !b.IsValid() || a.Type() != b.Type() {
		return !a.IsValid() && !b.IsValid()
	}
	at := place{of: a.Type()}
	if a.Kind() == reflect.Map {
		at.address = a.Pointer()
	} else if a.CanAddr() && a.Type().Size() > 0 {
		at.address = a.UnsafeAddr()
	}
	if seen[at] {
		return false
	}
	seen[at] = at.address != 0
	if shapeOf(a.Type()).pointerMarshals && a.CanInterface() {
		return hasSameJSON(a, b) && hasSameZone(a, b)
	}
	same := true
	switch a.Kind() {
	case reflect.Pointer, reflect.Interface:
		return isSame(a.Elem(), b.Elem(), seen)
	case reflect.Struct:
		for i := 0; same && i < a.NumField(); i++ {
			same = isSame(a.Field(i), b.Field(i), seen)
		}
	case reflect.Slice, reflect.Array:
		same = a.Len() == b.Len()
		for i := 0; same && i < a.Len(); i++ {
			same = isSame(a.Index(i), b.Index(i), seen)
		}
	case reflect.Map:
		same = a.Len() == b.Len() && a.IsNil() == b.IsNil()
		for entries := a.MapRange(); same && entries.Next(); {
			same = isSame(entries.Value(), b.MapIndex(entries.Key()), seen)
		}
	case reflect.Func:
		return a.IsNil() && b.IsNil()
	default:
		return a.Equal(b)
	}
	return same
}

// hasSameZone returns false for times whose zones have different rules. JSON keeps only the offset.
func hasSameZone(a, b reflect.Value) bool {
	type zoned interface{ ZoneBounds() (start, end time.Time) }
	first, isTime := reflect.TypeAssert[zoned](a)
	if !isTime {
		return true
	}
	start, end := first.ZoneBounds()
	otherStart, otherEnd := b.Interface().(zoned).ZoneBounds()
	return start.Equal(otherStart) && end.Equal(otherEnd)
}

// store passes the head of the state's first read, so that the node rejects a state that may hold erased data.
func (f Fold[State]) store(ctx context.Context, c *Client, stream string, l *loaded[State], data []byte) error {
	params := Params{"stream": stream, "version": l.folded, "type": f.Snapshots.kind, "data": data, "head": l.head}
	request := call{method: MethodSnapshotPut, params: params, clusterID: l.clusterID}
	_, err := c.do(ctx, request)
	if failure := asError(err); failure.Code == ErrInvalidArgument && failure.text("argument") == "head" {
		delete(params, "head") // a node of release 1.3 lacks that check, and retention could destroy a state without a snapshot
		_, err = c.do(ctx, request)
	}
	return err
}
