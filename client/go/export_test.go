package annal

import "time"

// SessionPosition shows tests the position that the client's reads wait for.
func (c *Client) SessionPosition() uint64 { return c.pool.sessionPosition() }

// SetStallLimit shortens the time after which a read model gives up its claim, and returns the former one.
func SetStallLimit(limit time.Duration) time.Duration {
	limit, stallLimit = stallLimit, limit
	return limit
}
