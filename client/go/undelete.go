package annal

// A subscription leaves out the events of a stream that is already deleted. So a consumer remembers the deletions that
// it meets while it catches up, and handles the events that it may have missed if one of them is undone. A run knows the
// affected streams. For later runs, it stores only a range of positions with the checkpoint.

import (
	"context"
	"maps"
	"slices"
)

// A span is the range of positions in which events may have been left out. Its end is 0 until a deletion was met.
type span struct{ after, to uint64 }

type hiddenStreams struct {
	streams   map[string]*hiddenStream
	stored    []uint64 // the span that the checkpoint has, if any
	current   span
	inherited span   // of earlier sessions, whose streams can be unknown
	beganAt   uint64 // the current subscription has started after this position
	liveAt    uint64 // no event up to this position was left out of the current subscription
	knownAt   uint64 // the current subscription sees every change up to this position
}

type hiddenStream struct {
	after  uint64 // events after this position may have been left out
	owedTo uint64 // the stream was undeleted, and a later session must finish its events up to this position
}

// resume prepares for a subscription that starts after the position done.
func (h *hiddenStreams) resume(done, knownAt uint64) {
	if h.streams == nil {
		h.streams = map[string]*hiddenStream{}
	}
	maps.DeleteFunc(h.streams, func(_ string, s *hiddenStream) bool { return s.after >= done })
	h.current = span{done, 0}
	if len(h.stored) == 2 {
		h.current = span{min(h.stored[0], done), h.stored[1]}
	}
	h.inherited, h.beganAt, h.liveAt, h.knownAt = h.current, done, h.current.after, knownAt
}

// trackHidden takes note of a batch before its events are handled, so that the checkpoint never passes an event outside
// of the stored span.
func (r *consumerRun) trackHidden(ctx context.Context, batch Batch) error {
	h := &r.hidden
	if change := batch.Lifecycle; change != nil {
		var err error
		switch change.Kind {
		case Deleted:
			err = r.noteDeletion(ctx, change.Stream, batch)
		case Undeleted:
			err = r.handleUndeleted(ctx, change.Stream, batch.Position)
		case Tombstoned:
			delete(h.streams, change.Stream)
		}
		if err != nil {
			return err
		}
	}
	if batch.Live {
		h.liveAt = batch.Position
	}
	if batch.Live && h.current.to == 0 {
		h.current.after = batch.Position
		return r.storeHidden(ctx, []uint64{})
	}
	return r.storeHidden(ctx, []uint64{h.current.after, h.current.to})
}

func (r *consumerRun) noteDeletion(ctx context.Context, stream string, batch Batch) error {
	h := &r.hidden
	if h.streams[stream] == nil && !batch.Live {
		h.streams[stream] = &hiddenStream{after: h.liveAt}
	} else if h.streams[stream] == nil && h.inherited.to > 0 {
		h.streams[stream] = &hiddenStream{after: batch.Position}
	}
	if batch.Live || batch.Position <= h.current.to {
		return nil
	}
	var page struct{ Head uint64 } // the head also covers the next deletions
	err := r.client.doInto(ctx, call{method: MethodReadAll, params: Params{"query": r.Query, "limit": 1, "consistency": "linearizable"}}, &page)
	if err == nil {
		h.current.to = max(batch.Position, page.Head)
	}
	return err
}

func (r *consumerRun) handleUndeleted(ctx context.Context, stream string, position uint64) error {
	h := &r.hidden
	s := h.streams[stream]
	if s == nil && h.inherited.to == 0 {
		return nil
	}
	query := r.Query.Streams(stream)
	if s == nil {
		for _, err := range r.client.readBetween(ctx, query, h.inherited.to, position) {
			return err // the stream was deleted after the span, while an earlier run was live
		}
		s = &hiddenStream{after: h.inherited.after}
		h.streams[stream] = s
	}
	// After an undelete that precedes the subscription, the subscription has delivered its own part of the events.
	if s.owedTo == 0 && position > h.knownAt {
		s.owedTo = position
	} else if s.owedTo == 0 {
		s.owedTo = h.beganAt
	}
	for event, err := range r.client.readBetween(ctx, query, s.after, s.owedTo) {
		if err == nil {
			err = r.tend(ctx, false)
		}
		if err == nil {
			err = r.handleEvent(ctx, event, r.done)
		}
		if err != nil {
			return err
		}
		s.after = event.Position
	}
	delete(h.streams, stream)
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
