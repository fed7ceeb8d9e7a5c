package annal

import "context"

// A Snapshot is the state that an application has computed from a stream. A [Fold] stores and loads its own.
type Snapshot struct {
	Version uint64 // of the last event in the state
	Type    string
	Data    []byte
}

// Snapshot returns the stream's latest snapshot, or [ErrNotFound].
func (c *Client) Snapshot(ctx context.Context, stream string) (snapshot Snapshot, err error) {
	err = c.Call(ctx, MethodSnapshotGet, Params{"stream": stream}, &snapshot)
	return snapshot, err
}

// PutSnapshot stores a snapshot that you have converted or cleaned. To store a stream's current state, use
// [Fold.StoreSnapshot], which also detects a concurrent erasure.
func (c *Client) PutSnapshot(ctx context.Context, stream string, snapshot Snapshot) error {
	params := Params{"stream": stream, "version": snapshot.Version, "type": snapshot.Type, "data": snapshot.Data}
	return c.Call(ctx, MethodSnapshotPut, params, nil)
}

// DeleteSnapshots deletes all snapshots of the stream, or fails with [ErrNotFound].
func (c *Client) DeleteSnapshots(ctx context.Context, stream string) error {
	return c.Call(ctx, MethodSnapshotDelete, Params{"stream": stream}, nil)
}
