package annal

// SessionPosition shows tests the position that the client's reads wait for.
func (c *Client) SessionPosition() uint64 { return c.pool.sessionPosition() }
