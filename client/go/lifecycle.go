package annal

import (
	"context"
	"time"
)

// A StreamOption adds a requirement to a deletion or a truncation.
type StreamOption func(Params)

// IfVersion fails the call with [ErrWrongExpectedVersion] unless the stream is at this version.
func IfVersion(version uint64) StreamOption {
	return func(params Params) { params["expected_version"] = version }
}

// DeleteStream soft-deletes a stream's events and snapshots. An append creates the stream again. Like the other
// lifecycle methods, it returns the position of the change, for [AtLeast] or for a read model's wait.
func (c *Client) DeleteStream(ctx context.Context, stream string, options ...StreamOption) (position uint64, err error) {
	return c.changeStream(ctx, MethodStreamDelete, Params{"stream": stream}, options)
}

// UndeleteStream restores a soft-deleted stream. If that is no longer possible, it fails with [ErrNotFound].
func (c *Client) UndeleteStream(ctx context.Context, stream string) (position uint64, err error) {
	return c.changeStream(ctx, MethodStreamUndelete, Params{"stream": stream}, nil)
}

// TombstoneStream permanently deletes a stream. Every later append to it fails with [ErrStreamTombstoned].
func (c *Client) TombstoneStream(ctx context.Context, stream string, options ...StreamOption) (position uint64, err error) {
	return c.changeStream(ctx, MethodStreamTombstone, Params{"stream": stream}, options)
}

// TruncateStream permanently deletes a stream's events before a version. See [Fold.StoreSnapshot].
func (c *Client) TruncateStream(ctx context.Context, stream string, before uint64, options ...StreamOption) (position uint64, err error) {
	return c.changeStream(ctx, MethodStreamTruncate, Params{"stream": stream, "before": before}, options)
}

func (c *Client) changeStream(ctx context.Context, method string, params Params, options []StreamOption) (uint64, error) {
	for _, option := range options {
		option(params)
	}
	var result struct {
		Position uint64
		Warning  string
	}
	err := c.Call(ctx, method, params, &result)
	if result.Warning != "" {
		c.log().Warn("annal: " + result.Warning)
	}
	return result.Position, err
}

// A Retention is a policy that permanently deletes a stream's old events. A zero field sets no limit of its own: a
// stream then inherits that of its category.
type Retention struct {
	MaxAge   time.Duration // whole seconds
	MaxCount uint64        // per stream
}

// SetStreamRetention replaces a stream's retention policy. The stream does not have to exist yet.
func (c *Client) SetStreamRetention(ctx context.Context, stream string, policy Retention) error {
	return c.setRetention(ctx, Params{"stream": stream}, policy)
}

// SetCategoryRetention replaces the retention policy of a category's streams.
func (c *Client) SetCategoryRetention(ctx context.Context, category string, policy Retention) error {
	return c.setRetention(ctx, Params{"category": category}, policy)
}

// StreamRetention returns the limits that apply to a stream, including those that it inherits.
func (c *Client) StreamRetention(ctx context.Context, stream string) (Retention, error) {
	return c.retention(ctx, Params{"stream": stream})
}

// CategoryRetention returns a category's retention policy.
func (c *Client) CategoryRetention(ctx context.Context, category string) (Retention, error) {
	return c.retention(ctx, Params{"category": category})
}

func (c *Client) setRetention(ctx context.Context, params Params, policy Retention) error {
	if policy.MaxAge%time.Second != 0 {
		return invalid("MaxAge must be whole seconds, such as 30 * 24 * time.Hour, but is %v", policy.MaxAge)
	} else if policy.MaxAge != 0 {
		params["max_age_s"] = int64(policy.MaxAge / time.Second)
	}
	if policy.MaxCount != 0 {
		params["max_count"] = policy.MaxCount
	}
	_, err := c.changeStream(ctx, MethodRetentionPut, params, nil)
	return err
}

func (c *Client) retention(ctx context.Context, params Params) (Retention, error) {
	var result struct {
		Seconds int64  `json:"max_age_s"`
		Count   uint64 `json:"max_count"`
	}
	err := c.Call(ctx, MethodRetentionGet, params, &result)
	return Retention{time.Duration(result.Seconds) * time.Second, result.Count}, err
}
