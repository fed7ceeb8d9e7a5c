package annal

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

// A Query selects events. Start with [Types], [Tags], [Categories], [Streams], [StreamPrefix] or [All], narrow the
// result with the methods of the same names, and add alternatives with [Query.Or]:
//
//	annal.Categories("Order").Or(annal.Types("Refunded").Tags("customer:7"))
//
// An empty or nil list matches no event, and neither does the zero Query. The methods return a new query.
type Query struct {
	filters        []filter // an event must match one of them
	hasEmptyPrefix bool
}

// A filter is a query item of the protocol. A nil list is absent, and no list is empty.
type filter struct {
	Categories   []string `json:"categories,omitempty"`
	StreamPrefix string   `json:"stream_prefix,omitempty"`
	Streams      []string `json:"streams,omitempty"`
	Tags         []string `json:"tags,omitempty"`
	Types        []string `json:"types,omitempty"`
}

// All matches every event.
func All() Query { return Query{filters: []filter{{}}} }

// Types matches the events that have one of these types.
func Types(types ...string) Query { return All().Types(types...) }

// Tags matches the events that have all of these tags.
func Tags(tags ...string) Query { return All().Tags(tags...) }

// Categories matches the events whose stream is in one of these categories.
func Categories(categories ...string) Query { return All().Categories(categories...) }

// Streams matches the events of these streams.
func Streams(streams ...string) Query { return All().Streams(streams...) }

// StreamPrefix matches the events whose stream's name starts with the prefix, which must not be empty.
func StreamPrefix(prefix string) Query { return All().StreamPrefix(prefix) }

// Types narrows the query to the events that have one of these types.
func (q Query) Types(types ...string) Query {
	return q.narrow(func(f *filter) bool { return intersect(&f.Types, types) })
}

// Tags narrows the query to the events that have all of these tags.
func (q Query) Tags(tags ...string) Query {
	return q.narrow(func(f *filter) bool {
		f.Tags = slices.Concat(f.Tags, tags)
		return len(tags) > 0
	})
}

// Categories narrows the query to the streams in these categories.
func (q Query) Categories(categories ...string) Query {
	return q.narrow(func(f *filter) bool { return intersect(&f.Categories, categories) })
}

// Streams narrows the query to these streams.
func (q Query) Streams(streams ...string) Query {
	return q.narrow(func(f *filter) bool { return intersect(&f.Streams, streams) })
}

// StreamPrefix narrows the query to the streams whose names start with the prefix, which must not be empty.
func (q Query) StreamPrefix(prefix string) Query {
	q.hasEmptyPrefix = q.hasEmptyPrefix || prefix == ""
	return q.narrow(func(f *filter) bool {
		if strings.HasPrefix(prefix, f.StreamPrefix) {
			f.StreamPrefix = prefix
		}
		return strings.HasPrefix(f.StreamPrefix, prefix)
	})
}

// Or matches the events that match q or any of the others.
func (q Query) Or(others ...Query) Query {
	for _, other := range others {
		q = Query{slices.Concat(q.filters, other.filters), q.hasEmptyPrefix || other.hasEmptyPrefix}
	}
	return q
}

// narrow changes a copy of each filter, and keeps those that can still match.
func (q Query) narrow(change func(*filter) (canMatch bool)) Query {
	var kept []filter
	for _, f := range q.filters {
		if change(&f) {
			kept = append(kept, f)
		}
	}
	return Query{kept, q.hasEmptyPrefix}
}

// intersect replaces the list with those of the names that it allows, and reports whether there are any.
func intersect(list *[]string, names []string) bool {
	*list = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !allows(*list, name) })
	return len(*list) > 0
}

func allows(list []string, name string) bool { return list == nil || slices.Contains(list, name) }

// isNothing reports whether no event can match. The protocol has no such query, so each call handles it itself.
func (q Query) isNothing() bool { return len(q.filters) == 0 }

// resolve checks an application's query, and returns the query to send.
func (c *Client) resolve(q Query) (Query, error) {
	if q.hasEmptyPrefix {
		return Query{}, invalid("the query's stream prefix is empty; use annal.All() to match every event")
	}
	return c.types.expand(q)
}

// resolveSome is like resolve for the calls that have no meaning without a query that can match.
func (c *Client) resolveSome(q Query) (Query, error) {
	q, err := c.resolve(q)
	if err == nil && q.isNothing() {
		err = invalid("the query is missing or can match no event, as with an empty list; use annal.All() to match every event")
	}
	return q, err
}

func (q Query) wire() any {
	items := make([]any, len(q.filters))
	for i, f := range q.filters {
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

// queryOf converts a query that a node has sent.
func queryOf(wire any) (Query, error) {
	if wire == "all" {
		return All(), nil
	}
	var q Query
	err := assignTo(&q.filters, wire)
	return q, err
}

func (q Query) matches(e Event) bool {
	return slices.ContainsFunc(q.filters, func(f filter) bool { return f.matches(e) })
}

// mayHaveMatched is like matches, but allows for an erasure that has removed the event's tags.
func (q Query) mayHaveMatched(e Event) bool {
	return q.matches(e) || (e.Erased && q.withoutTags().matches(e))
}

func (q Query) withoutTags() Query {
	return q.narrow(func(f *filter) bool {
		f.Tags = nil
		return true
	})
}

func (f filter) matches(e Event) bool {
	lacksTag := slices.ContainsFunc(f.Tags, func(tag string) bool { return !slices.Contains(e.Tags, tag) })
	return allows(f.Types, e.Type) && allows(f.Categories, e.Category()) && allows(f.Streams, e.Stream) &&
		strings.HasPrefix(e.Stream, f.StreamPrefix) && !lacksTag
}

var integerPattern = regexp.MustCompile(`^-?[0-9]+$`)

// TagOf returns the tag that a tag rule with this prefix gives an event that has this value in its JSON, such as
// "customer:7" for TagOf("customer:", 7). Unlike formatting with fmt, it follows a type's MarshalJSON or MarshalText.
// It fails unless the value is encoded as a non-empty string, an integer or a boolean, and the tag is valid.
func TagOf(prefix string, value any) (string, error) {
	encoded, err := new(payloadEncoder).marshal(value)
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
