package annal

// A subscription leaves out the events of a stream that is already deleted. So a consumer remembers the deletions that
// it meets while it catches up, and handles the events that it may have missed if one of them is undone.

import (
	"context"
	"maps"
)

type hiddenStreams struct {
	streams map[string]*hiddenStream
	liveAt  uint64 // no event up to this position was left out of the current subscription
	knownAt uint64 // the current subscription sees every change up to this position
}

type hiddenStream struct {
	after  uint64 // events after this position may have been left out
	isOwed bool   // the stream was undeleted, and a later session must finish its events
}

// resume prepares for a subscription that starts after the position done.
func (h *hiddenStreams) resume(done, knownAt uint64) {
	if h.streams == nil {
		h.streams = map[string]*hiddenStream{}
	}
	maps.DeleteFunc(h.streams, func(_ string, s *hiddenStream) bool { return s.after >= done })
	h.liveAt, h.knownAt = done, knownAt
}

// handleUndeleted takes note of a batch, and handles the missed events of a stream that it undeletes.
func (r *consumerRun) handleUndeleted(ctx context.Context, batch Batch) error {
	h, change := &r.hidden, batch.Lifecycle
	if batch.Live {
		h.liveAt = batch.Position
	}
	if change == nil {
		return nil
	}
	s := h.streams[change.Stream]
	if change.Kind == Deleted && !batch.Live && s == nil {
		h.streams[change.Stream] = &hiddenStream{after: h.liveAt}
	}
	if s == nil || (change.Kind != Undeleted && change.Kind != Tombstoned) {
		return nil
	}
	// After an undelete that precedes the subscription, the subscription has delivered the events itself.
	if change.Kind == Undeleted && (s.isOwed || batch.Position > h.knownAt) {
		s.isOwed = true
		for event, err := range r.client.readBetween(ctx, r.Query.Streams(change.Stream), s.after, batch.Position) {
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
	}
	delete(h.streams, change.Stream)
	return nil
}
