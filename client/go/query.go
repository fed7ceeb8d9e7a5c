package annal

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

// A Query selects the events that match any of its filters. It needs at least one.
//
//	annal.Query{{Categories: []string{"Order"}}, {Types: []string{"Refunded"}, Tags: []string{"customer:7"}}}
type Query []Filter

// A Filter matches the events that satisfy all of its fields. A nil slice is ignored, and an empty one is an error.
type Filter struct {
	Types        []string // the event has one of these types
	Tags         []string // the event has all of these tags
	Categories   []string // the stream is in one of these categories
	Streams      []string // the stream is one of these
	StreamPrefix string   // the stream's name starts with this
}

// All returns the query that matches every event.
func All() Query { return Query{{}} }

func (q Query) check() error {
	if len(q) == 0 {
		return invalid("the query has no filter; use annal.All() to match every event")
	}
	return nil
}

func (q Query) wire() any {
	items := make([]any, len(q))
	for i, f := range q {
		item := Params{}
		for name, list := range map[string][]string{"types": f.Types, "tags": f.Tags, "categories": f.Categories, "streams": f.Streams} {
			if list != nil {
				item[name] = list
			}
		}
		if f.StreamPrefix != "" {
			item["stream_prefix"] = f.StreamPrefix
		}
		if len(item) == 0 {
			return "all"
		}
		items[i] = item
	}
	return items
}

// matches reports whether the filter matches the event, or may have matched it before an erasure removed its tags.
func (f Filter) matches(e Event) bool {
	allows := func(list []string, name string) bool { return list == nil || slices.Contains(list, name) }
	lacksTag := slices.ContainsFunc(f.Tags, func(tag string) bool { return !slices.Contains(e.Tags, tag) })
	return allows(f.Types, e.Type) && allows(f.Categories, e.Category()) && allows(f.Streams, e.Stream) &&
		strings.HasPrefix(e.Stream, f.StreamPrefix) && (e.Erased || !lacksTag)
}

var integerPattern = regexp.MustCompile(`^-?[0-9]+$`)

// TagOf returns the tag that a tag rule with this prefix gives an event that has this value in its JSON, such as
// "customer:7" for TagOf("customer:", 7). Unlike formatting with fmt, it follows a type's MarshalJSON or MarshalText.
// It fails unless the value is encoded as a non-empty string, an integer or a boolean, and the tag is valid.
func TagOf(prefix string, value any) (string, error) {
	encoded, err := json.Marshal(value)
	if err != nil {
		return "", invalid("cannot form a tag: %w", err)
	}
	text := string(encoded)
	if text != "true" && text != "false" && !integerPattern.MatchString(text) {
		if text = ""; json.Unmarshal(encoded, &text) != nil || text == "" {
			return "", invalid("cannot form a tag of this %T: expected a non-empty string, an integer or a boolean", value)
		}
	}
	tag := prefix + text
	if len(tag) > 255 || tag[0] == '$' || strings.Contains(tag, "\x00") || !utf8.ValidString(tag) {
		return "", invalid("a tag must be UTF-8 of at most 255 bytes, without a zero byte or a leading $")
	}
	return tag, nil
}
