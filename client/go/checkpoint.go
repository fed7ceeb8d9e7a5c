package annal

import "context"

// A Checkpoint is a consumer's stored progress.
type Checkpoint struct {
	Position uint64 // the consumer has handled the log up to here
	Epoch    uint64 // the fencing token of the instance that has claimed the consumer, or 0
}

// Checkpoint returns a consumer's checkpoint, or [ErrNotFound].
func (c *Client) Checkpoint(ctx context.Context, consumer string) (Checkpoint, error) {
	r, err := c.do(ctx, call{method: MethodCheckpointGet, params: Params{"consumer": consumer}})
	if err != nil {
		return Checkpoint{}, err
	}
	checkpoint := Checkpoint{r.uint("position"), r.uint("epoch")}
	return checkpoint, r.check()
}

// AdvanceCheckpoint moves a checkpoint forward to a position, unless it is there already. A read model that keeps its
// position in its own database calls it to publish its progress, for [Client.WaitCheckpoint] and for operators.
func (c *Client) AdvanceCheckpoint(ctx context.Context, consumer string, position uint64) error {
	params := Params{"consumer": consumer, "position": position, "advance": true}
	_, err := c.do(ctx, call{method: MethodCheckpointPut, params: params, idempotent: true})
	return err
}

// WaitCheckpoint waits until a consumer has handled the log up to a position, such as [AppendResult.Position]. It fails
// with [ErrTimeout] if that takes too long. For a read model that uses [Client.AdvanceCheckpoint], pass an event's
// position, and not the log's head, which can be the record of that checkpoint itself.
func (c *Client) WaitCheckpoint(ctx context.Context, consumer string, position uint64) error {
	return c.Call(ctx, MethodCheckpointWait, Params{"consumer": consumer, "position": position}, nil)
}
