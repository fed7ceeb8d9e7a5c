package annal

// A subscription leaves out the events of a stream that is already deleted, which happens only while it catches up. So for
// each catch-up that meets a deletion, the checkpoint keeps a span: from the start of the catch-up to its last deletion.
// When a deletion in such a span is undone, the stream's events after the start of the span are owed.

import (
	"context"
	"errors"
	"maps"
	"slices"
)

const spansMax = 16

type span struct{ after, to uint64 }

type hiddenStreams struct {
	// By undeleted stream, until its events are handled. That takes another undelete if it was deleted again.
	owed    map[string]*owedEvents
	stored  []uint64 // the spans that the checkpoint has; that of an unfinished catch-up ends with 0
	spans   []span
	current span   // of the current or the next catch-up; its end is 0 until it has met a deletion
	beganAt uint64 // the current subscription has started after this position
	knownAt uint64 // the current subscription sees every change up to this position
}

type owedEvents struct {
	span
	undeletedAt uint64
}

// resume prepares for a subscription that starts after the position done.
func (h *hiddenStreams) resume(done, knownAt uint64) {
	if h.owed == nil {
		h.owed = map[string]*owedEvents{}
	}
	maps.DeleteFunc(h.owed, func(_ string, owed *owedEvents) bool { return owed.after >= done })
	h.spans, h.current, h.beganAt, h.knownAt = nil, span{done, 0}, done, knownAt
	for i := 0; i+1 < len(h.stored) && h.stored[i] < done; i += 2 {
		if after, to := h.stored[i], h.stored[i+1]; to == 0 || to > done {
			h.current = span{after, done}
		} else {
			h.spans = append(h.spans, span{after, to})
		}
	}
}

// noteBatch returns what the checkpoint must have before it passes the batch.
func (h *hiddenStreams) noteBatch(batch Batch) []uint64 {
	if batch.Live {
		if h.current.to > 0 {
			h.spans = append(h.spans, h.current)
		}
		if len(h.spans) >= spansMax {
			h.spans = slices.Replace(h.spans, 0, 2, span{h.spans[0].after, h.spans[1].to})
		}
		h.current = span{batch.Position, 0}
	} else if batch.Lifecycle != nil && batch.Lifecycle.Kind == Deleted {
		h.current.to = batch.Position
	}
	wanted := []uint64{}
	for _, s := range h.spans {
		wanted = append(wanted, s.after, s.to)
	}
	if !batch.Live {
		wanted = append(wanted, h.current.after, 0)
	}
	return wanted
}

// trackHidden takes note of a batch before its events are handled.
func (r *consumerRun) trackHidden(ctx context.Context, batch Batch) error {
	if change := batch.Lifecycle; change != nil && change.Kind == Undeleted {
		if err := r.noteUndelete(ctx, change.Stream, batch.Position); err != nil {
			return err
		}
		if err := r.handleOwed(ctx, change.Stream); err != nil {
			return err
		}
	}
	return r.storeHidden(ctx, r.hidden.noteBatch(batch))
}

// findDeletion returns the position of the deletion that was undone, or 0 if a node of release 1.3 does not show it.
func (c *Client) findDeletion(ctx context.Context, stream string, undeletedAt uint64) (uint64, error) {
	params := Params{"stream": "$stream-" + stream, "direction": "backward", "consistency": Params{"at_least": undeletedAt}}
	for page, err := range c.pages(ctx, MethodReadStream, params, "") {
		if errors.Is(err, ErrAccessDenied) {
			break
		} else if err != nil {
			return 0, err
		}
		for _, record := range page.events {
			if record.Type == "$deleted" && record.Position < undeletedAt {
				return record.Position, nil
			}
		}
	}
	return 0, nil
}

func (r *consumerRun) noteUndelete(ctx context.Context, stream string, position uint64) error {
	h := &r.hidden
	earlier := h.owed[stream]
	if (earlier != nil && earlier.undeletedAt == position) || (len(h.spans) == 0 && h.current.to == 0) {
		return nil
	}
	deletedAt, err := r.client.findDeletion(ctx, stream, position)
	spans := append(slices.Clip(h.spans), h.current)
	i := slices.IndexFunc(spans, func(s span) bool { return deletedAt == 0 || (s.after < deletedAt && deletedAt <= s.to) })
	if err != nil || i < 0 {
		return err
	}
	owed := &owedEvents{span{spans[i].after, position}, position}
	if earlier != nil {
		owed.after = min(owed.after, earlier.after)
	}
	if position <= h.knownAt { // the subscription has delivered its own part of the events
		owed.to = h.beganAt
	}
	h.owed[stream] = owed
	return nil
}

func (r *consumerRun) handleOwed(ctx context.Context, stream string) error {
	owed := r.hidden.owed[stream]
	if owed == nil {
		return nil
	}
	before := owed.after
	for event, err := range r.client.readBetween(ctx, r.Query.Streams(stream), owed.after, owed.undeletedAt) {
		if err == nil {
			err = r.tend(ctx, false)
		}
		if err == nil && (event.Position <= owed.to || r.wasPassed(event, owed.undeletedAt)) {
			err = r.handleEvent(ctx, event, r.done)
		}
		if err != nil {
			return err
		}
		owed.after = event.Position
	}
	if owed.after > before {
		delete(r.hidden.owed, stream)
	}
	return nil
}

func (r *consumerRun) storeHidden(ctx context.Context, wanted []uint64) error {
	for !slices.Equal(wanted, r.hidden.stored) {
		before, params := r.stored, r.checkpointAt(r.stored)
		params["hidden"] = wanted
		_, err := r.client.do(ctx, call{method: MethodCheckpointPut, params: params, idempotent: true,
			clusterID: r.clusterID, timeout: r.client.pool.config.timeout})
		if failure := asError(err); err == nil || failure.text("argument") == "hidden" { // below feature level 22, the cluster stores none
			r.hidden.stored = wanted
		} else if failure.Code != ErrCheckpointConflict {
			return err
		} else if r.learn(checkpointOf(failure)) != nil || r.stored == before {
			return errRestart
		}
	}
	return nil
}
