package annal

import (
	"bytes"
	"context"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"errors"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// An EventType connects the name of a type with the Go type of its data. See [WithTypes].
type EventType struct {
	name    string
	goType  reflect.Type
	former  []string
	written string
	upcast  func(stored Event, data map[string]any) error
	options jsonv2.Options
	parse   func(data []byte, options jsonv2.Options) (any, error)
	isPlain bool // it has no interface and no encoding of its own, so whatever is encoded can be decoded
}

// Type declares that the events of a type have a T as their data. T is usually a struct, and must not be a pointer.
func Type[T any](name string) EventType {
	return EventType{name: name, goType: reflect.TypeFor[T](), options: strictOptions,
		parse: func(data []byte, options jsonv2.Options) (any, error) {
			var value T
			err := unmarshal(data, &value, options, exactValues)
			return value, err
		}}
}

// Formerly gives the type its former names. Their events are read under the current name, and a query for that name
// matches them too. It requires [EventType.WrittenAs].
func (t EventType) Formerly(names ...string) EventType {
	t.former = slices.Concat(t.former, names)
	return t
}

// WrittenAs says under which of its names a renamed type is stored. Write the former name until every reader knows the
// new one.
func (t EventType) WrittenAs(name string) EventType {
	t.written = name
	return t
}

// Upcast converts stored data to its current form on each read. The function gets the event as it is stored, and changes
// its JSON object, whose numbers are [json.Number]. It also gets new events, and must leave those as they are.
func (t EventType) Upcast(convert func(stored Event, data map[string]any) error) EventType {
	t.upcast = convert
	return t
}

// AllowUnknownFields accepts stored fields that T lacks, for a reader that needs only a part of the data. A struct with
// the method UnmarshalJSON requires it, because that method hides such fields.
func (t EventType) AllowUnknownFields() EventType {
	t.options = jsonv2.JoinOptions(t.options, jsonv2.RejectUnknownMembers(false))
	return t
}

func (t *EventType) names() []string { return append([]string{t.name}, t.former...) }

// WithTypes registers the application's event types:
//
//	annal.Open(url, annal.WithTypes(annal.Type[OrderPlaced]("OrderPlaced"), annal.Type[OrderPaid]("OrderPaid")))
//
// An appended event then gets its Type from its Data, and each event that is read has its data in [Event.Value].
// Reading, appending or querying any other type fails with [ErrUnknownType]. Data that does not fit its Go type, or has
// a field that the Go type would lose, fails with [ErrEventData].
func WithTypes(types ...EventType) Option {
	return func(c *Client) { c.types.declared = append(c.types.declared, types...) }
}

// AllowUnknownTypes accepts the types that [WithTypes] does not list. Their events have no [Event.Value].
func AllowUnknownTypes() Option { return func(c *Client) { c.types.allowsUnknown = true } }

// A registry holds a client's event types. Without any, it changes and rejects nothing.
type registry struct {
	declared      []EventType
	allowsUnknown bool
	byName        map[string]*EventType // former names too
	byGoType      map[reflect.Type]*EventType
	rules         atomic.Pointer[keptRules]
}

func (r *registry) index() error {
	r.byName, r.byGoType = map[string]*EventType{}, map[reflect.Type]*EventType{}
	for i := range r.declared {
		t := &r.declared[i]
		if t.written == "" && len(t.former) == 0 {
			t.written = t.name
		}
		switch {
		case t.name == "":
			return invalid("an event type has no name")
		case t.goType.Kind() == reflect.Pointer || t.goType.Kind() == reflect.Interface:
			return invalid("the event type %s needs a struct or another concrete type, not %s", t.name, t.goType)
		case r.byGoType[t.goType] != nil:
			return invalid("%s is registered twice; give each event type its own Go type", t.goType)
		case !slices.Contains(t.names(), t.written):
			return invalid("the event type %s needs WrittenAs with one of its names, %q", t.name, t.names())
		}
		if err := t.inspect(); err != nil {
			return err
		}
		r.byGoType[t.goType] = t
		for _, name := range t.names() {
			if r.byName[name] != nil {
				return invalid("the event type %s is registered twice", name)
			}
			r.byName[name] = t
		}
	}
	return nil
}

// inspect sets isPlain, and fails if a struct could drop stored fields unnoticed.
func (t *EventType) inspect() error {
	isStrict, _ := jsonv2.GetOption(t.options, jsonv2.RejectUnknownMembers)
	t.isPlain = true
	for _, part := range typesIn(t.goType, true) {
		marshals := isMarshaler(reflect.PointerTo(part))
		if part != reflect.TypeFor[time.Time]() && (marshals || part.Kind() == reflect.Interface || isUnmarshaler(reflect.New(part).Interface())) {
			t.isPlain = false
		}
		// Within an event, a struct with a marshaler and no tags is a single value, such as a decimal or a nullable string.
		isStored := func(f jsonField) bool { return !f.isOmitted && (f.isTagged || !marshals || part == t.goType) }
		if isStrict && hasUnmarshalJSON(part) && slices.ContainsFunc(jsonFields(part), isStored) {
			return invalid("the method UnmarshalJSON of %s would hide stored fields that the event type %s lacks; "+
				"replace the method with Upcast, or declare AllowUnknownFields", part, t.name)
		}
	}
	return nil
}

// find returns a registered type, or nil for a name that needs no registration, such as that of a timer's event.
func (r *registry) find(name string) (*EventType, error) {
	t := r.byName[name]
	if t != nil || len(r.declared) == 0 || r.allowsUnknown || strings.HasPrefix(name, "annal.") || strings.HasPrefix(name, "$") {
		return t, nil
	}
	return nil, newError(ErrUnknownType, "the event type %q is not registered; add it to WithTypes, or pass AllowUnknownTypes", name)
}

// expand adds the other names of each type in the query.
func (r *registry) expand(q Query) (_ Query, err error) {
	if len(r.declared) == 0 {
		return q, nil
	}
	q = q.narrow(func(f *filter) bool {
		f.Types = slices.Clone(f.Types)
		for _, name := range f.Types {
			t, findErr := r.find(name)
			if findErr != nil {
				err = findErr
			} else if t != nil {
				f.Types = append(f.Types, slices.DeleteFunc(t.names(), func(n string) bool { return slices.Contains(f.Types, n) })...)
			}
		}
		return true
	})
	return q, err
}

// decode gives a stored event its current type and data, and its value.
func (r *registry) decode(e *Event) error {
	if len(r.declared) == 0 {
		return nil
	}
	t, err := r.find(e.Type)
	if t == nil {
		return err
	}
	if err := t.decode(e); err != nil {
		return newError(ErrEventData, "the %s event at position %d does not fit into %s: %w; "+
			"correct the Go type, or convert the data with Upcast", e.Type, e.Position, t.goType, err)
	}
	return nil
}

// decoded takes a copy, so that the events of a client without types need not move to the heap.
func (r *registry) decoded(e Event) (Event, error) {
	err := r.decode(&e)
	return e, err
}

func (r *registry) decodeAll(events []Event) error {
	for i := 0; i < len(events) && len(r.declared) > 0; i++ {
		if err := r.decode(&events[i]); err != nil {
			return err
		}
	}
	return nil
}

// checkErased fails for an event whose data was erased, because a type switch would pass over it.
func (r *registry) checkErased(events []Event) error {
	for _, e := range events {
		if e.Erased && e.Value == nil && r.byName[e.Type] != nil {
			return newError(ErrEventData, "the data of the %s event at position %d of %s was erased; if the decision does not "+
				"need it, pass annal.Partial(), or else give the event data with ReplaceData", e.Type, e.Position, e.Stream)
		}
	}
	return nil
}

var errNullData = errors.New("the data is null")

func (t *EventType) decode(e *Event) (err error) {
	data := e.Data
	if len(data) == 0 && e.Erased {
		if e.Type = t.name; t.goType.Size() == 0 {
			e.Value = reflect.Zero(t.goType).Interface()
		}
		return nil
	} else if len(data) == 0 && (t.goType.Size() == 0 || t.upcast != nil) {
		data = []byte("{}")
	} else if string(data) == "null" && t.goType.Kind() == reflect.Struct && t.goType.Size() > 0 {
		return errNullData // JSON would give the zero struct
	}
	if t.upcast != nil {
		var fields map[string]any
		if err := unmarshalExactly(data, &fields); err != nil {
			return err
		} else if fields == nil {
			return errNullData
		} else if err := t.upcast(*e, fields); err != nil {
			return err
		}
		if data, err = new(payloadEncoder).marshal(fields); err != nil {
			return err
		}
		e.Data = data
	}
	if e.Value, err = t.parse(data, t.options); err == nil {
		e.Type = t.name
	}
	return err
}

// unmarshalExactly decodes numbers as [json.Number], which loses no digits.
func unmarshalExactly(data []byte, target any) error {
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	return decoder.Decode(target)
}

// prepare gives a new event the type to store, and checks that the client could read the event again.
func (r *registry) prepare(e *NewEvent) error {
	if len(r.declared) == 0 {
		return nil
	}
	goType := reflect.TypeOf(e.Data)
	if goType != nil && goType.Kind() == reflect.Pointer && reflect.ValueOf(e.Data).IsNil() {
		return invalid("the event's data is a nil %s", goType)
	} else if goType != nil && goType.Kind() == reflect.Pointer {
		goType = goType.Elem()
	}
	t := r.byGoType[goType]
	if t == nil && e.Type == "" {
		return newError(ErrUnknownType, "the event has no Type, and its data's %T is not registered; add it to WithTypes", e.Data)
	} else if t != nil && e.Type != "" && r.byName[e.Type] != t {
		return invalid("the event's Type is %q, but its data is that of %s; leave Type out", e.Type, t.name)
	}
	isTyped, isCurrent := t != nil, t != nil
	if !isTyped {
		var err error
		if t, err = r.find(e.Type); t == nil {
			return err
		}
		isCurrent = e.Type == t.name // other data can have a former name's form
	}
	if isCurrent {
		e.Type = t.written
	}
	if isTyped && t.isPlain && t.upcast == nil {
		return nil
	}
	data, err := new(payloadEncoder).encode(e.Data)
	metadata, metadataErr := new(payloadEncoder).encode(e.Metadata)
	if err != nil || metadataErr != nil {
		return invalid("%w", errors.Join(err, metadataErr))
	}
	stored := Event{ID: e.ID, Created: time.Now(), Stream: e.Stream, Type: e.Type, Data: data, Metadata: metadata, Tags: e.Tags}
	if err := t.decode(&stored); err != nil {
		return newError(ErrEventData, "the data of a new %s event does not fit into %s: %w", t.name, t.goType, err)
	} else if isCurrent && len(data) > 0 && !isSameJSON(stored.Data, data) {
		return newError(ErrEventData, "the upcaster of %s would change a new event that is stored as %s; "+
			"make it leave current data as it is, or append the former form under the former name", t.name, e.Type)
	}
	return nil
}

const rulesRefresh = 5 * time.Second

type keptRules struct {
	Rules   []struct{ Rule tagRule }
	expires time.Time
}

type tagRule struct {
	Field, Prefix     string
	Types, Categories []string
}

// checkTagRules rejects an event that a kept tag rule covers only under another name of its type. The rules know only
// stored names, so the event would lack its tag, and conditions would overlook it.
func (c *Client) checkTagRules(ctx context.Context, e NewEvent) error {
	t := c.types.byName[e.Type]
	if t == nil || len(t.former) == 0 {
		return nil
	}
	if kept := c.types.rules.Load(); kept != nil && time.Now().Before(kept.expires) && kept.check(t, e) == nil {
		return nil
	}
	kept := &keptRules{expires: time.Now().Add(rulesRefresh)}
	err := c.Call(ctx, MethodTagList, Params{"consistency": "linearizable"}, kept)
	if err != nil && !errors.Is(err, ErrAccessDenied) { // a node of release 1.3 shows the rules only to readers
		return err
	}
	c.types.rules.Store(kept)
	return kept.check(t, e)
}

func (k *keptRules) check(t *EventType, e NewEvent) error {
	category := Event{Stream: e.Stream}.Category()
	applies := func(r tagRule, name string) bool { return allows(r.Types, name) && allows(r.Categories, category) }
	for _, other := range t.names() {
		for _, kept := range k.Rules {
			rule := kept.Rule
			isReplaced := slices.ContainsFunc(e.Tags, func(tag string) bool { return rule.Prefix != "" && strings.HasPrefix(tag, rule.Prefix) })
			for _, own := range k.Rules {
				isReplaced = isReplaced || (applies(own.Rule, e.Type) && own.Rule.Prefix == rule.Prefix)
			}
			if applies(rule, other) && !isReplaced {
				return invalid("the kept tag rule for %s covers %s but not %s, so conditions would overlook this event; "+
					"keep the same rule for %[3]s with `annal tag add --keep --allow-unseen`", rule.Field, other, e.Type)
			}
		}
	}
	return nil
}
