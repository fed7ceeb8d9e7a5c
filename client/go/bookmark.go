package annal

// A read model's bookmark is CLUSTER_ID:EPOCH:POSITION:SCOPE, as in the Python and TypeScript clients. The scope says
// what the model has kept current. It is the query as JSON, whose first item also lists the tables, and counts the
// taggings that the model has checked.

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// unfinished replaces the bookmark during a transaction, so it remains if only a part of that is committed.
const unfinished = "unfinished"

const partialCommit = "has a transaction that was committed in part; Apply must neither commit nor roll back"

type bookmark struct {
	clusterID string
	epoch     uint64
	position  uint64
	query     Query // matches nothing if the bookmark has no scope
	tables    []string
	taggings  *uint64
}

type scopeItem struct {
	filter
	Tables   []string `json:"tables,omitempty"`
	Taggings *uint64  `json:"taggings,omitempty"`
}

func (b bookmark) String() string {
	items := make([]scopeItem, len(b.query.filters))
	for i, f := range b.query.filters {
		items[i].filter = f
	}
	items[0].Tables, items[0].Taggings = b.tables, b.taggings
	scope, _ := json.Marshal(items)
	return fmt.Sprintf("%s:%d:%d:%s", b.clusterID, b.epoch, b.position, scope)
}

var bookmarkFormat = regexp.MustCompile(`^(\w*):(\d{1,19}):(\d{1,19})(?::(\[.*\]))?$`)

// parseBookmark accepts the empty text of a new model.
func parseBookmark(text string) (b bookmark, ok bool) {
	parts := bookmarkFormat.FindStringSubmatch(text)
	var items []scopeItem
	if parts == nil || (parts[4] != "" && json.Unmarshal([]byte(parts[4]), &items) != nil) {
		return b, text == ""
	}
	b.clusterID = parts[1]
	b.epoch, _ = strconv.ParseUint(parts[2], 10, 64)
	b.position, _ = strconv.ParseUint(parts[3], 10, 64)
	for _, item := range items {
		b.query.filters = append(b.query.filters, item.filter)
	}
	if len(items) > 0 {
		b.tables, b.taggings = items[0].Tables, items[0].Taggings
	}
	return b, true
}

func (q Query) key() string { return fmt.Sprintf("%q", q.filters) }

func needsRebuild(name, format string, args ...any) *Error {
	return newError(ErrNeedsRebuild, "the read model %q must be rebuilt, because it %s", name, fmt.Sprintf(format, args...))
}

// load returns the stored bookmark, as text and parsed. It fails unless the model can continue from there in this cluster.
func (m *ReadModel) load(ctx context.Context, clusterID string) (string, bookmark, error) {
	text, err := m.Database.Bookmark(ctx)
	b, ok := parseBookmark(text)
	hasNewTable := b.tables != nil && slices.ContainsFunc(m.Tables, func(table string) bool { return !slices.Contains(b.tables, table) })
	switch {
	case err != nil:
	case text == unfinished:
		err = needsRebuild(m.Name, partialCommit)
	case !ok:
		err = needsRebuild(m.Name, "has the invalid bookmark %q", text)
	case b.position > 0 && b.clusterID != clusterID:
		err = needsRebuild(m.Name, "was built from another store, or the store was restored; check the URL first")
	case b.position > 0 && hasNewTable:
		err = needsRebuild(m.Name, "has run with only the tables %q", b.tables)
	case b.position == 0 && !b.query.isNothing() && (b.query.key() != m.Query.key() || !slices.Equal(b.tables, m.Tables)):
		err = needsRebuild(m.Name, "was reset for another query or other tables; or leave it to the release that has reset it")
	}
	return text, b, err
}

// checkCovers fails if an event between the positions matches the query `part`, but not the query `whole`. It advances
// `after` as it goes.
func (c *Client) checkCovers(ctx context.Context, name string, whole, part Query, after *uint64, to uint64) error {
	if whole.isNothing() || whole.includes(part) {
		return nil
	}
	for event, err := range c.readBetween(ctx, part, *after, to) {
		if err != nil {
			return err
		} else if !whole.matches(event) {
			return needsRebuild(name, "has run with another query, and only one of the two matches the event at position %d", event.Position)
		}
		*after = event.Position
	}
	*after = max(*after, to)
	return nil
}

// checkRemovals fails if a removal is waiting in a stream that only the bookmark's query selects.
func (c *Client) checkRemovals(ctx context.Context, name string, b bookmark, query Query) error {
	selected := query.wholeStreams()
	if b.position == 0 || selected.includes(b.query.wholeStreams()) {
		return nil
	}
	s := c.newSubscription("query", b.query, readOptions{after: b.position})
	defer s.disconnect()
	for {
		batch, err := s.next(ctx, nil)
		if change := batch.Lifecycle; change != nil && (change.Kind == Erased || !selected.matches(Event{Stream: change.Stream})) {
			return needsRebuild(name, "has run with a wider query, and has not applied the removal at position %d", batch.Position)
		} else if errors.Is(err, ErrAccessDenied) {
			return needsRebuild(name, "has run with a wider query, whose streams this account cannot read")
		} else if err != nil || batch.Live {
			return err
		}
	}
}

// wholeStreams returns the query without its types and tags.
func (q Query) wholeStreams() Query {
	return q.narrow(func(f *filter) bool {
		f.Types, f.Tags = nil, nil
		return true
	})
}

// includes reports whether q has each filter of the other query, as it is or with looser parts.
func (q Query) includes(other Query) bool {
	covers := func(wide, narrow []string) bool { return wide == nil || (narrow != nil && hasAll(wide, narrow)) }
	return !slices.ContainsFunc(other.filters, func(n filter) bool {
		return !slices.ContainsFunc(q.filters, func(w filter) bool {
			return covers(w.Types, n.Types) && covers(w.Streams, n.Streams) && covers(w.Categories, n.Categories) &&
				hasAll(n.Tags, w.Tags) && strings.HasPrefix(n.StreamPrefix, w.StreamPrefix)
		})
	})
}

func hasAll(list, names []string) bool {
	return !slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(list, name) })
}

// checkTaggings fails if an event that the model has passed matches its query only since it has gained a tag. It
// updates the bookmark's count, and reports whether there were new taggings.
func (c *Client) checkTaggings(ctx context.Context, name string, b *bookmark) (found bool, err error) {
	if !slices.ContainsFunc(b.query.filters, func(f filter) bool { return f.Tags != nil }) {
		b.taggings = nil
		return false, nil
	}
	o := readOptions{to: math.MaxUint64, limit: math.MaxInt, asStored: true}
	isNew := b.taggings == nil || b.position == 0
	if isNew {
		o.backward, o.limit, b.taggings = true, 1, new(uint64(0))
	} else {
		o.after = *b.taggings
	}
	for record, err := range c.read(ctx, MethodReadStream, "stream", "$taggings", o) {
		if errors.Is(err, ErrAccessDenied) { // the nodes of release 1.3 show taggings only to administrators
			return false, nil
		} else if err == nil && !isNew {
			err = c.checkTagging(ctx, name, *b, record)
		}
		if err != nil {
			return false, err
		}
		found, b.taggings = true, new(record.Version)
	}
	return found, nil
}

func (c *Client) checkTagging(ctx context.Context, name string, b bookmark, record Event) error {
	tagging := decodeRecord(record.Data, nil)
	from, entries := tagging.uint("from"), field[[]byte](tagging, "had")
	if err := tagging.check(); err != nil {
		return err
	}
	had, last := map[uint64]int{}, uint64(0) // how many tags each event had before
	for ; len(entries) >= 3; entries = entries[3:] {
		position := from + uint64(binary.LittleEndian.Uint16(entries))
		had[position], last = int(entries[2]), max(last, position)
	}
	o := readOptions{after: max(from, 1) - 1, to: min(last, b.position), limit: math.MaxInt, asStored: true}
	AtLeast(record.Position)(&o)
	for event, err := range c.readQuery(ctx, b.query, o) {
		if count, wasTagged := had[event.Position]; wasTagged {
			event.Tags = event.Tags[:min(count, len(event.Tags))]
		}
		if err != nil {
			return err
		} else if !b.query.matches(event) {
			return needsRebuild(name, "has passed events that have gained a tag, such as that at position %d; add all tags first", event.Position)
		}
	}
	return nil
}
