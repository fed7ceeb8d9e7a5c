package annal

// Payloads are encoded as encoding/json does, except that nothing is dropped silently. That package replaces invalid
// UTF-8, and omits unexported fields, fields whose names collide, and all fields beside an embedded marshaler.

import (
	"bytes"
	"cmp"
	"encoding"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
)

var (
	// HTML is not escaped, because a text search must find "R&D".
	marshalOptions = jsonv2.JoinOptions(json.DefaultOptionsV1(), jsontext.AllowInvalidUTF8(false), jsontext.EscapeForHTML(false))
	strictOptions  = jsonv2.JoinOptions(json.DefaultOptionsV1(), jsonv2.RejectUnknownMembers(true),
		json.UnmarshalArrayFromAnyLength(false), json.ReportErrorsWithLegacySemantics(false))
)

// exactIntegers gives an interface a [json.Number] for an integer that a float64 could round.
var exactIntegers = jsonv2.UnmarshalFromFunc(func(d *jsontext.Decoder, target *any) error {
	if d.PeekKind() != '0' || reflect.ValueOf(*target).Kind() == reflect.Pointer {
		return errors.ErrUnsupported
	}
	text, err := d.ReadValue()
	number, rangeErr := strconv.ParseFloat(string(text), 64)
	if *target = number; math.Abs(number) >= 1<<53 && !bytes.ContainsAny(text, ".eE") {
		*target, rangeErr = json.Number(text), nil
	}
	return cmp.Or(err, rangeErr)
})

// exactValues also rejects null, the usual placeholder of a mask, where JSON would read it as 0 or false.
var exactValues = jsonv2.JoinUnmarshalers(exactIntegers, jsonv2.UnmarshalFromFunc(func(d *jsontext.Decoder, target any) error {
	t := reflect.TypeOf(target).Elem()
	if d.PeekKind() == 'n' && t.Kind() <= reflect.Float64 && !hasUnmarshalJSON(t) {
		return fmt.Errorf("null does not fit into %s, which is not a pointer", t)
	}
	return errors.ErrUnsupported
}))

// unmarshal decodes JSON. The unmarshalers are slow, so it uses them only if the data may have a null or a large integer.
func unmarshal(data []byte, target any, options jsonv2.Options, exact *jsonv2.Unmarshalers) error {
	const safeDigits = 15
	digits := 0
	for i := 0; i < len(data) && digits <= safeDigits; i++ {
		if digits++; data[i] < '0' || data[i] > '9' {
			digits = 0
		}
	}
	if digits > safeDigits || (exact == exactValues && bytes.Contains(data, []byte("null"))) {
		return jsonv2.Unmarshal(data, target, options, jsonv2.WithUnmarshalers(exact))
	}
	return jsonv2.Unmarshal(data, target, options)
}

// A payloadEncoder encodes data and metadata with one reused buffer. Each result is valid until the next call.
type payloadEncoder struct{ buffer bytes.Buffer }

// encode returns the bytes to store.
func (p *payloadEncoder) encode(value any) ([]byte, error) {
	switch v := value.(type) {
	case nil:
		return nil, nil
	case []byte:
		return v, nil
	case json.RawMessage:
		return v, nil
	}
	return p.marshal(value)
}

// marshal returns the value's JSON, or an error if that lacks a part of the value.
func (p *payloadEncoder) marshal(value any) ([]byte, error) {
	p.buffer.Reset()
	if err := jsonv2.MarshalWrite(&p.buffer, value, marshalOptions); err != nil {
		return nil, err
	}
	return p.buffer.Bytes(), findLoss(reflect.ValueOf(value)) // the encoder has rejected cycles
}

// findLoss returns an error if the JSON of v omits a field that is not zero.
func findLoss(v reflect.Value) error {
	if !v.IsValid() {
		return nil
	}
	s := shapeOf(v.Type())
	if !s.canLose {
		return nil
	}
	if v.Kind() == reflect.Pointer || v.Kind() == reflect.Interface {
		return findLoss(v.Elem())
	}
	if s.marshals || (s.pointerMarshals && v.CanAddr()) {
		return findLossBesideMarshaler(v)
	}
	switch v.Kind() {
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			if err := findLoss(v.Index(i)); err != nil {
				return err
			}
		}
	case reflect.Map:
		for entries := v.MapRange(); entries.Next(); {
			if err := findLoss(entries.Value()); err != nil {
				return err
			}
		}
	case reflect.Struct:
		for _, f := range s.fields {
			value, err := v.FieldByIndexErr(f.Index)
			if err != nil {
				continue // an embedded pointer is nil
			} else if f.isOmitted && !value.IsZero() {
				return fmt.Errorf(`JSON would omit the field %s of %s; export it under a name of its own, tag it json:"-", `+
					"or pass your own encoding as a json.RawMessage", f.Name, v.Type())
			} else if !f.isOmitted {
				if err := findLoss(value); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// findLossBesideMarshaler detects a struct that has inherited its marshaler from an embedded field, such as a time.Time.
func findLossBesideMarshaler(v reflect.Value) error {
	if v.Kind() != reflect.Struct || v.NumField() < 2 {
		return nil
	}
	for embedded, value := range v.Fields() {
		if !embedded.Anonymous || !value.CanInterface() || !hasSameJSON(v, value) {
			continue
		}
		for f, other := range v.Fields() {
			if f.Name != embedded.Name && f.Tag.Get("json") != "-" && !other.IsZero() {
				return fmt.Errorf("JSON would omit the field %s of %s, and have only the embedded %s; give that field a name",
					f.Name, v.Type(), embedded.Name)
			}
		}
	}
	return nil
}

func hasSameJSON(a, b reflect.Value) bool {
	encode := func(v reflect.Value) []byte {
		if v.CanAddr() {
			v = v.Addr()
		}
		encoded, _ := json.Marshal(v.Interface())
		return encoded
	}
	return bytes.Equal(encode(a), encode(b))
}

// A shape says how JSON treats a type.
type shape struct {
	canLose         bool // false spares most events the search
	marshals        bool
	pointerMarshals bool
	fields          []jsonField
}

// A jsonField is a field of a struct, or of a struct that it embeds.
type jsonField struct {
	reflect.StructField
	key       string
	isTagged  bool
	isOmitted bool
}

var shapes sync.Map

func shapeOf(t reflect.Type) *shape {
	if known, ok := shapes.Load(t); ok {
		return known.(*shape)
	}
	s := &shape{canLose(t), isMarshaler(t), isMarshaler(reflect.PointerTo(t)), jsonFields(t)}
	shapes.Store(t, s)
	return s
}

func isMarshaler(t reflect.Type) bool {
	return t.Implements(reflect.TypeFor[json.Marshaler]()) || t.Implements(reflect.TypeFor[jsonv2.MarshalerTo]()) ||
		t.Implements(reflect.TypeFor[encoding.TextMarshaler]()) || t.Implements(reflect.TypeFor[encoding.TextAppender]())
}

func hasUnmarshalJSON(t reflect.Type) bool {
	return reflect.PointerTo(t).Implements(reflect.TypeFor[json.Unmarshaler]())
}

// typesIn returns t and the types that it contains. It does not look into a type whose marshaler JSON would call,
// which includes that of its pointer if the value is addressable.
func typesIn(t reflect.Type, isAddressable bool) []reflect.Type {
	found := []reflect.Type{t}
	for i := 0; i < len(found); i++ {
		var parts []reflect.Type
		switch t := found[i]; {
		case t.Kind() != reflect.Pointer && (isMarshaler(t) || (isAddressable && isMarshaler(reflect.PointerTo(t)))):
		case t.Kind() == reflect.Map:
			parts = append(parts, t.Key(), t.Elem())
		case t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice || t.Kind() == reflect.Array:
			parts = append(parts, t.Elem())
		default:
			for _, f := range jsonFields(t) {
				if !f.isOmitted {
					parts = append(parts, f.Type)
				}
			}
		}
		found = append(found, slices.DeleteFunc(parts, func(part reflect.Type) bool { return slices.Contains(found, part) })...)
	}
	return found
}

func canLose(t reflect.Type) bool {
	return slices.ContainsFunc(typesIn(t, false), func(t reflect.Type) bool {
		for i := 0; t.Kind() == reflect.Struct && i < t.NumField(); i++ {
			if t.Field(i).Anonymous {
				return true
			}
		}
		return t.Kind() == reflect.Interface || (!isMarshaler(t) && slices.ContainsFunc(jsonFields(t), func(f jsonField) bool { return f.isOmitted }))
	})
}

// jsonFields returns the fields of a struct type, except for those with the tag json:"-".
func jsonFields(t reflect.Type) []jsonField {
	if t.Kind() != reflect.Struct {
		return nil
	}
	fields := flatten(t, nil, nil)
	// Among fields with one key, JSON takes the shallowest, and then the tagged one. After a tie, it takes none.
	for i := range fields {
		f := &fields[i]
		f.isOmitted = !f.IsExported() && !(f.Anonymous && f.isTagged)
		for j, rival := range fields {
			isTie := len(rival.Index) == len(f.Index) && (rival.isTagged || !f.isTagged)
			if j != i && rival.key == f.key && rival.IsExported() && (len(rival.Index) < len(f.Index) || isTie) {
				f.isOmitted = true
			}
		}
	}
	return fields
}

func flatten(t reflect.Type, index []int, outer []reflect.Type) (fields []jsonField) {
	outer = append(slices.Clip(outer), t)
	_, isMessage := reflect.PointerTo(t).MethodByName("ProtoReflect")
	for f := range t.Fields() {
		f.Index = slices.Concat(index, f.Index)
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		inner := f.Type
		if inner.Kind() == reflect.Pointer {
			inner = inner.Elem()
		}
		switch {
		case f.Tag.Get("json") == "-":
		case isMessage && (f.Name == "state" || f.Name == "sizeCache" || f.Name == "unknownFields"): // internals of protobuf
		case f.Anonymous && name == "" && inner.Kind() == reflect.Struct && !slices.Contains(outer, inner):
			fields = append(fields, flatten(inner, f.Index, outer)...)
		default:
			fields = append(fields, jsonField{StructField: f, key: cmp.Or(name, f.Name), isTagged: name != ""})
		}
	}
	return fields
}
