package annal

import (
	"context"
	"iter"
	"time"
)

// A GroupStatus describes the progress of a consumer group, as its leader knows it.
type GroupStatus struct {
	Floor   uint64        // every event up to this position is done
	Lag     time.Duration // the age of the oldest event that is due and not done, apart from parked events and those behind them
	Waiting uint64        // a lower bound on the backlog
	Leased  uint64
	Parked  uint64
	Halted  bool // the group delivers nothing, because too many events are parked
}

// A ParkedEvent blocks its stream, or other key, until it is retried or skipped.
type ParkedEvent struct {
	Position uint64
	Attempts int
	Reason   string
}

// GroupStatus returns a group's status, or [ErrNotFound].
func (c *Client) GroupStatus(ctx context.Context, group string) (GroupStatus, error) {
	var r struct {
		Floor, Waiting, Leased, Parked uint64
		Halted                         bool
		LagMS                          int64 `json:"lag_ms"`
	}
	err := c.Call(ctx, MethodGroupGet, Params{"group": group, "limit": 1}, &r)
	return GroupStatus{r.Floor, time.Duration(r.LagMS) * time.Millisecond, r.Waiting, r.Leased, r.Parked, r.Halted}, err
}

// ParkedEvents returns a group's parked events, in log order.
func (c *Client) ParkedEvents(ctx context.Context, group string) iter.Seq2[ParkedEvent, error] {
	return func(yield func(ParkedEvent, error) bool) {
		for params := (Params{"group": group, "limit": pageEvents}); ; {
			var page struct {
				Events []ParkedEvent `json:"parked_events"`
			}
			if err := c.Call(ctx, MethodGroupGet, params, &page); err != nil {
				yield(ParkedEvent{}, err)
				return
			} else if len(page.Events) == 0 {
				return
			}
			for _, event := range page.Events {
				if !yield(event, nil) {
					return
				}
				params["after"] = event.Position
			}
		}
	}
}

// RetryParked delivers the parked events at these positions again, and returns their number.
func (c *Client) RetryParked(ctx context.Context, group string, positions ...uint64) (int, error) {
	return c.unpark(ctx, group, positions, false)
}

// SkipParked marks the parked events at these positions as done, and returns their number.
func (c *Client) SkipParked(ctx context.Context, group string, positions ...uint64) (int, error) {
	return c.unpark(ctx, group, positions, true)
}

func (c *Client) unpark(ctx context.Context, group string, positions []uint64, skip bool) (int, error) {
	if len(positions) == 0 {
		return 0, nil
	}
	var result struct{ Count int }
	err := c.Call(ctx, MethodGroupUnpark, Params{"group": group, "positions": positions, "skip": skip}, &result)
	return result.Count, err
}
