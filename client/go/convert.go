package annal

// These functions convert between Go's values and the protocol's. A conversion is exact, or it fails.

import (
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/tinylib/msgp/msgp"
)

var errDuration = errors.New("a time.Duration has no unit in the protocol; use an integer in the unit that the name ends with")

// plain converts a parameter to the types that the encoder knows. Unless resolve is nil, it is applied to each query.
func plain(value any, resolve func(Query) (Query, error)) (_ any, err error) {
	switch v := value.(type) {
	case nil, bool, string, int, int64, uint64, []byte, []string, []uint64, json.Number:
		return value, nil
	case time.Duration:
		return nil, errDuration
	case time.Time:
		if !time.Unix(0, v.UnixNano()).Equal(v) {
			return nil, fmt.Errorf("the time %v is not in the years 1678 to 2261", v)
		}
		return v.UnixNano(), nil
	case Query:
		if resolve != nil {
			v, err = resolve(v)
		}
		return v.wire(), err
	}
	v := reflect.ValueOf(value)
	switch kind := v.Kind(); {
	case kind == reflect.Bool:
		return v.Bool(), nil
	case kind == reflect.String:
		return v.String(), nil
	case v.CanInt():
		return v.Int(), nil
	case v.CanUint():
		return v.Uint(), nil
	case v.CanFloat():
		return v.Float(), nil
	case kind == reflect.Pointer && v.IsNil():
		return nil, nil
	case kind == reflect.Pointer:
		return plain(v.Elem().Interface(), resolve)
	case isBytes(v.Type()):
		data := make([]byte, v.Len())
		reflect.Copy(reflect.ValueOf(data), v)
		return data, nil
	case kind == reflect.Slice || kind == reflect.Array:
		list := make([]any, v.Len())
		for i := 0; i < len(list) && err == nil; i++ {
			list[i], err = plain(v.Index(i).Interface(), resolve)
		}
		return list, err
	case kind == reflect.Map && v.Type().Key().Kind() == reflect.String:
		fields := make(Params, v.Len())
		for entries := v.MapRange(); err == nil && entries.Next(); {
			fields[entries.Key().String()], err = plain(entries.Value().Interface(), resolve)
		}
		return fields, err
	}
	return nil, fmt.Errorf("the protocol has no %T; use annal.Params for a map, and []byte for JSON", value)
}

func invalidParameter(name string, err error) error {
	if _, isExplained := errors.AsType[*Error](err); isExplained {
		return err
	}
	return invalid("cannot encode the parameter %q: %w", name, err)
}

func isBytes(t reflect.Type) bool {
	return (t.Kind() == reflect.Slice || t.Kind() == reflect.Array) && t.Elem() == reflect.TypeFor[byte]()
}

// assignTo stores a decoded value in what target points to. A nil value changes nothing.
func assignTo(target, value any) error { return assign(reflect.ValueOf(target).Elem(), value) }

func assign(to reflect.Value, value any) error {
	if value == nil {
		return nil
	}
	switch target := to.Addr().Interface().(type) {
	case *any:
		*target = value
		return nil
	case *time.Duration:
		return errDuration
	case *time.Time:
		if nanoseconds, ok := value.(int64); ok {
			*target = time.Unix(0, nanoseconds)
			return nil
		}
	case *Event:
		encoded, _ := msgp.AppendIntf(nil, []any{value})
		d := decoder{rest: encoded}
		if events := d.events(nil); d.err == nil {
			*target = events[0]
		}
		return d.err
	}
	data, isData := value.([]byte)
	list, isList := value.([]any)
	fields, isMap := value.(map[string]any)
	switch kind := to.Kind(); {
	case kind == reflect.Pointer:
		if to.IsNil() {
			to.Set(reflect.New(to.Type().Elem()))
		}
		return assign(to.Elem(), value)
	case isData && kind == reflect.String:
		to.SetString(string(data))
	case isData && isBytes(to.Type()) && kind == reflect.Slice:
		to.SetBytes(data)
	case isData && isBytes(to.Type()) && to.Len() == len(data):
		reflect.Copy(to, reflect.ValueOf(data))
	case isData:
		return fmt.Errorf("%d bytes do not fit into %s", len(data), to.Type())
	case isUnmarshaler(to.Addr().Interface()):
		return assignAsJSON(to, value)
	case isList && (kind == reflect.Slice || (kind == reflect.Array && to.Len() == len(list))):
		if kind == reflect.Slice {
			to.Set(reflect.MakeSlice(to.Type(), len(list), len(list)))
		}
		for i, item := range list {
			if err := assign(to.Index(i), item); err != nil {
				return err
			}
		}
	case isMap && kind == reflect.Map && to.Type().Key().Kind() == reflect.String:
		to.Set(reflect.MakeMap(to.Type()))
		for name, item := range fields {
			element := reflect.New(to.Type().Elem()).Elem()
			if err := assign(element, item); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			to.SetMapIndex(reflect.ValueOf(name).Convert(to.Type().Key()), element)
		}
	case isMap && kind == reflect.Struct:
		return assignFields(to, fields)
	case isBytes(to.Type()):
		return fmt.Errorf("a %T does not fit into %s", value, to.Type())
	default:
		return assignAsJSON(to, value)
	}
	return nil
}

func isUnmarshaler(target any) bool {
	switch target.(type) {
	case json.Unmarshaler, encoding.TextUnmarshaler:
		return true
	}
	return false
}

func assignAsJSON(to reflect.Value, value any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, to.Addr().Interface())
}

func assignFields(to reflect.Value, fields map[string]any) error {
	for _, f := range shapeOf(to.Type()).fields {
		value := fields[strings.ToLower(f.key)]
		if value == nil {
			value = fields[f.key]
		}
		if f.isOmitted || value == nil {
			continue
		}
		target := to
		for _, i := range f.Index {
			if target.Kind() == reflect.Pointer && target.IsNil() && target.CanSet() {
				target.Set(reflect.New(target.Type().Elem()))
			}
			if target = reflect.Indirect(target); target.IsValid() {
				target = target.Field(i)
			}
		}
		if !target.CanSet() {
			return fmt.Errorf("%s: the field is in an embedded struct that is not exported", f.key)
		} else if err := assign(target, value); err != nil {
			return fmt.Errorf("%s: %w", f.key, err)
		}
		// A result lists its erased events apart from them.
		erased, _ := fields["erased"].([]any)
		mark := func(e *Event) { e.Erased = slices.Contains(erased, any(int64(e.Position))) }
		switch events := target.Addr().Interface().(type) {
		case *Event:
			mark(events)
		case *[]Event:
			for i := range *events {
				mark(&(*events)[i])
			}
		}
	}
	return nil
}
