package annal

import (
	"context"
	"errors"
	"maps"
	"math"
	"regexp"
	"slices"
	"strings"
	"time"
)

const erasureTimeout = 10 * time.Minute // a query can select millions of events

// An EraseOption adjusts [Client.Erase].
type EraseOption interface{ applyToErase(*erasure) }

// A MaskOption adjusts [Client.Mask].
type MaskOption interface{ applyToMask(*erasure) }

// An ErasureOption is both an [EraseOption] and a [MaskOption].
type ErasureOption func(*erasure)

type (
	eraseOnly func(*erasure)
	maskOnly  func(*erasure)
)

func (f ErasureOption) applyToErase(e *erasure) { f(e) }
func (f ErasureOption) applyToMask(e *erasure)  { f(e) }
func (f eraseOnly) applyToErase(e *erasure)     { f(e) }
func (f maskOnly) applyToMask(e *erasure)       { f(e) }

type erasure struct {
	params Params
	fields []string
	data   any // the replacement, or the mask
}

func setting(name string, value any) func(*erasure) {
	return func(e *erasure) { e.params[name] = value }
}

func keeping(field string) eraseOnly {
	return func(e *erasure) { e.fields = slices.DeleteFunc(e.fields, func(f string) bool { return f == field }) }
}

// Reason is stored with the erasure permanently, so it must not contain personal data.
func Reason(text string) ErasureOption { return setting("reason", text) }

// DryRun only reports what would be erased.
func DryRun() ErasureOption { return setting("dry_run", true) }

// Until spares the events after a position, such as a dry run's [Erasure.Until].
func Until(position uint64) ErasureOption { return setting("until", position) }

// KeepSnapshots declares that the streams' snapshots hold nothing that must be erased.
func KeepSnapshots() ErasureOption { return setting("keep_snapshots", true) }

// AllowStateLoss erases snapshots even if they are a truncated stream's only state.
func AllowStateLoss() ErasureOption { return setting("allow_state_loss", true) }

// AllowUnverified accepts that snapshots stay which may include selected events that were garbage-collected.
func AllowUnverified() ErasureOption { return setting("allow_unverified", true) }

// AllowTagCopies accepts tags that keep an erased value.
func AllowTagCopies() ErasureOption { return setting("allow_tag_copies", true) }

// AllowAbsent accepts events that lack a path of the mask.
func AllowAbsent() MaskOption { return maskOnly(setting("allow_absent", true)) }

// EraseTags also removes all tags of the masked events, so that conditions no longer match them.
func EraseTags() MaskOption {
	return maskOnly(func(e *erasure) { e.fields = append(e.fields, "tags") })
}

// Versions selects only these events of the query's single stream. It needs the grant erase only for that stream.
func Versions(versions ...uint64) ErasureOption {
	return setting("versions", append([]uint64{}, versions...))
}

// KeepData leaves the events' data as it is.
func KeepData() EraseOption { return keeping("data") }

// KeepMetadata leaves the events' metadata as it is.
func KeepMetadata() EraseOption { return keeping("metadata") }

// KeepTags leaves the events' tags as they are, so that conditions still match them.
func KeepTags() EraseOption { return keeping("tags") }

// ReplaceData gives the events this data, which is encoded like [NewEvent.Data], instead of none.
func ReplaceData(data any) EraseOption { return eraseOnly(func(e *erasure) { e.data = data }) }

// An Erasure describes what was erased, or what a dry run would erase.
type Erasure struct {
	Number    uint64 // for `annal erasures NUMBER`, or 0 if nothing was recorded; a large erasure has several, and this is the last
	Events    uint64
	Snapshots uint64            // the number of streams whose snapshots were erased too
	Position  uint64            // from which reads omit the data
	Until     uint64            // the last position that was considered
	Streams   []string          // up to 100 names, which are not erased, so check them for personal data
	Masked    map[string]uint64 // for each path of a mask, the number of events that contain it
	Rejection string            // in a dry run, why the erasure would be rejected
}

// Erase permanently removes the data, metadata and tags of the events that match the query, and the snapshots that may
// include them. If the erasure could be incomplete, or destroy a stream's only state, it fails with
// [ErrInvalidArgument] before it changes anything, and the error names the option that lets it proceed.
// Without a deadline, it can take ten minutes.
func (c *Client) Erase(ctx context.Context, query Query, options ...EraseOption) (Erasure, error) {
	e := newErasure([]string{"data", "metadata", "tags"}, nil)
	for _, option := range options {
		option.applyToErase(e)
	}
	return c.erase(ctx, query, e, nil)
}

// Mask is like [Client.Erase], but only overwrites the values at some JSON paths with placeholders:
//
//	client.Mask(ctx, annal.Tags("sender:7"), map[string]any{"data.sender.name": "erased"})
//
// It also fails if a path is absent, or if a placeholder does not fit a registered type.
func (c *Client) Mask(ctx context.Context, query Query, placeholders map[string]any, options ...MaskOption) (Erasure, error) {
	if len(placeholders) == 0 {
		return Erasure{}, invalid("the mask has no path; to erase whole events, call Erase")
	}
	e := newErasure([]string{"mask"}, placeholders)
	for _, option := range options {
		option.applyToMask(e)
	}
	return c.erase(ctx, query, e, placeholders)
}

// newErasure sets allow_absent, because a leader that lacks the checks rejects that parameter even if it is false.
func newErasure(fields []string, data any) *erasure {
	return &erasure{Params{"until": uint64(math.MaxInt64), "allow_absent": false}, fields, data}
}

type erasureResponse struct {
	Erasure, Events, Snapshots, Position, Until uint64
	Masked                                      map[string]uint64
	Remains                                     struct {
		Streams, Types []string
		Samples        []uint64
		Rejection      string
	}
}

var optionNames = strings.NewReplacer(`add "tags" to the fields to erase`, "erase the tags too, which for a mask takes annal.EraseTags()",
	"allow_absent", "annal.AllowAbsent()", "allow_tag_copies", "annal.AllowTagCopies()",
	"allow_state_loss", "annal.AllowStateLoss()", "allow_unverified", "annal.AllowUnverified()", "keep_snapshots", "annal.KeepSnapshots()")

func (c *Client) erase(ctx context.Context, query Query, e *erasure, mask map[string]any) (Erasure, error) {
	query, err := c.resolve(query)
	if err != nil || query.isNothing() {
		return Erasure{}, err
	}
	e.params["fields"] = e.fields
	if versions, ok := e.params["versions"].([]uint64); !ok {
		e.params["query"] = query
	} else if f := query.filters[0]; len(f.Streams) != 1 || query.key() != Streams(f.Streams[0]).key() {
		return Erasure{}, invalid("Versions needs a query of one stream, such as annal.Streams(name)")
	} else if len(versions) == 0 {
		return Erasure{}, nil
	} else {
		e.params["stream"] = f.Streams[0]
	}
	data, err := new(payloadEncoder).encode(e.data)
	if err != nil {
		return Erasure{}, invalid("cannot encode the replacement or mask: %w", err)
	} else if len(data) > 0 {
		e.params["replacement"] = data
	}
	isDryRun, mustFit := e.params["dry_run"] == true, len(data) > 0 && len(c.types.declared) > 0
	r, err := c.sendErasure(ctx, e.params, isDryRun || mustFit)
	if err == nil && mustFit && r.Remains.Rejection == "" {
		err = c.checkFit(ctx, r, data, mask)
		if isDryRun && errors.Is(err, ErrEventData) {
			r.Remains.Rejection, err = asError(err).Message, nil
		}
	}
	if err == nil && mustFit && !isDryRun {
		e.params["until"] = r.Until
		if r.Until == 0 && e.params["query"] != nil { // the store is empty
			return Erasure{}, nil
		}
		r, err = c.sendErasure(ctx, e.params, false)
	}
	return Erasure{r.Erasure, r.Events, r.Snapshots, r.Position, r.Until, r.Remains.Streams, r.Masked,
		optionNames.Replace(r.Remains.Rejection)}, err
}

func (c *Client) sendErasure(ctx context.Context, params Params, isDryRun bool) (r erasureResponse, err error) {
	request := call{method: MethodErase, params: maps.Clone(params)}
	request.params["dry_run"] = isDryRun
	if _, hasDeadline := ctx.Deadline(); params["query"] == nil {
		delete(request.params, "until")
	} else if !hasDeadline {
		// This cheap read needs a quorum and the same grant, so an outage ends the call within the usual timeout.
		probe := Params{"from": uint64(math.MaxUint32), "consistency": "linearizable"}
		if err := c.Call(ctx, MethodErasureList, probe, nil); err != nil {
			return r, err
		}
		request.timeout = erasureTimeout
	}
	err = c.doInto(ctx, request, &r)
	failure := asError(err)
	if failure.text("what") == "erasure" {
		failure.Message = optionNames.Replace(failure.Message)
	} else if strings.HasPrefix(failure.text("argument"), "allow_") {
		err = newError(ErrUnknownMethod, "the leader cannot check that an erasure is complete; upgrade the nodes to release 2.0")
	}
	return r, err
}

// checkFit fails if a replacement or a mask would make events of a registered type unreadable.
func (c *Client) checkFit(ctx context.Context, preview erasureResponse, replacement []byte, mask map[string]any) error {
	var changed []Event
	for _, name := range preview.Remains.Types {
		if mask == nil {
			changed = append(changed, Event{Type: name, Data: replacement, Erased: true})
		}
	}
	for _, position := range preview.Remains.Samples {
		var found struct{ Event Event }
		err := c.Call(ctx, MethodReadEvent, Params{"position": position, "consistency": Params{"at_least": position}}, &found)
		if errors.Is(err, ErrNotFound) || errors.Is(err, ErrAccessDenied) { // erasing requires no read grant
			continue
		} else if err != nil {
			return err
		}
		// An event that is unreadable for another reason must not prevent an erasure.
		e := found.Event
		if t := c.types.byName[e.Type]; t != nil && (e.Erased || t.decode(new(e)) == nil) {
			e.Data, e.Metadata, e.Erased = masked(e.Data, "data", mask), masked(e.Metadata, "metadata", mask), true
			changed = append(changed, e)
		}
	}
	for _, e := range changed {
		if t := c.types.byName[e.Type]; t != nil {
			if err := t.decode(&e); err != nil {
				return newError(ErrEventData, "the erased %s events would not fit into %s: %w; choose another placeholder", e.Type, t.goType, err)
			}
		}
	}
	return nil
}

// pathStep matches a quoted key, [] or a plain key. The node has already validated the path.
var pathStep = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|\[\]|[^.\["]+`)

// masked returns an event's field, "data" or "metadata", as the mask would leave it.
func masked(payload []byte, field string, mask map[string]any) []byte {
	var value any
	if unmarshalExactly(payload, &value) != nil {
		return payload
	}
	for path, placeholder := range mask {
		if steps := pathStep.FindAllString(path, -1); steps[0] == field {
			value = overwrite(value, steps[1:], placeholder)
		}
	}
	payload, _ = new(payloadEncoder).marshal(value) // the mask has been encoded before
	return payload
}

func overwrite(value any, steps []string, placeholder any) any {
	if len(steps) == 0 {
		return placeholder
	}
	switch v := value.(type) {
	case []any:
		for i := range v {
			v[i] = overwrite(v[i], steps[1:], placeholder)
		}
	case map[string]any:
		key := steps[0]
		if key[0] == '"' {
			unmarshalExactly([]byte(steps[0]), &key)
		}
		if inner, ok := v[key]; ok {
			v[key] = overwrite(inner, steps[1:], placeholder)
		}
	}
	return value
}
