package annal

// A consumer runs in sessions. A session waits for the claim, subscribes after the checkpoint, and handles events. An
// output is appended together with the checkpoint, on the condition that the checkpoint has not moved. The claim only
// prevents wasted work: safety comes from that condition and from the claim's epoch.
//
// A session ends, and the next one starts from the stored checkpoint, when the claim is lost, the checkpoint is moved,
// the store is restored, or a failed event is retried.

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"
)

const (
	claimDuration = 10 * time.Second
	storeInterval = time.Second // between checkpoints while a consumer catches up

	// A consumer combines appends only from this many waiting notifications. That saves checkpoints, but makes a wait for
	// one append include the handling of later ones.
	consumerBacklog = 16
)

var errRestart = errors.New("the consumer has lost its claim, or its checkpoint was moved")

// A Consumer configures [Client.RunConsumer].
type Consumer struct {
	// Name identifies the consumer's checkpoint in the store.
	Name  string
	Query Query
	// FromEnd makes a consumer without a checkpoint skip the events that exist when it first runs.
	FromEnd bool
	// Widen lets Query be wider than the one that the consumer has run with. "deliver" or "skip" says what happens to the
	// earlier events that only the new query matches.
	Widen string
	// Narrow lets Query lack a part of the one that the consumer has run with.
	Narrow bool
	// Retry repeats a failed event until it succeeds, while later events wait. By default, a failure stops the consumer.
	// To skip an event, return nil from the handler.
	Retry bool
	// OnLifecycle, if set, is called for deletions and erasures, in log order among the events. It can be called again
	// for the same notification, and its errors count as the handler's.
	OnLifecycle func(ctx context.Context, change Lifecycle) error
}

// RunConsumer calls handle for each event that matches the consumer's query, in log order, and stores the progress as a
// checkpoint. Any number of processes can run the same consumer: one works, and another takes over if it stops or dies.
//
// RunConsumer waits out failovers and outages, also if the handler returns an error that matches [ErrUnavailable]. When
// ctx ends, it stores its progress and returns nil. Otherwise, it returns a [*HandlerError], or a permanent error such
// as [ErrAccessDenied] or [ErrUnknownType].
func (c *Client) RunConsumer(ctx context.Context, consumer Consumer, handle Handler) error {
	return c.monitored("consumer", consumer.Name, func(m *monitor) error {
		if handle == nil {
			return invalid("the handler is nil")
		}
		return (&consumerRun{Consumer: consumer, client: c, handle: handle, log: m}).runAndRelease(ctx)
	})
}

func (r *consumerRun) runAndRelease(ctx context.Context) (err error) {
	if r.Query, err = r.client.resolveSome(r.Query); err != nil {
		return err // before the claim creates a checkpoint
	}
	r.holder = processName() + ":" + NewID().String()
	err = r.run(ctx)
	if r.epoch != 0 {
		r.store(context.Background(), farewellWait)
		if err != nil {
			r.report(err) // after the last checkpoint, which would discard the report
		}
	}
	if r.mayHold {
		r.client.tell(MethodRelease, Params{"consumer": r.Name, "holder": r.holder})
	}
	return err
}

type consumerRun struct {
	Consumer
	client *Client
	handle Handler
	model  *modelRun // takes the place of the handler
	log    *monitor
	holder string

	mayHold    bool // the claim may be this run's
	clusterID  string
	epoch      uint64
	stored     uint64 // the checkpoint
	done       uint64 // the handled position, which can be ahead of the checkpoint
	storeAt    time.Time
	verifyAt   time.Time
	restsUntil time.Time // see isUrgent
	failedAt   uint64    // the position of the latest failure
	failures   int       // at that position

	passed []formerQuery
	hidden hiddenStreams
}

// A formerQuery is one that the consumer had before it was widened. Its events are done up to a position.
type formerQuery struct {
	query Query
	until uint64
}

func (r *consumerRun) run(ctx context.Context) error {
	for ctx.Err() == nil {
		err := r.session(ctx)
		switch failure, handlerFailed := errors.AsType[*HandlerError](err); {
		case handlerFailed:
			if !r.Retry && !errors.Is(err, ErrUnavailable) {
				return err
			}
			if failure.Position != r.failedAt {
				r.failedAt, r.failures = failure.Position, 0
			}
			delay := min(100*time.Millisecond<<min(r.failures, 6), claimDuration/2)
			r.failures++
			r.log.set(Retrying, err)
			r.log.Warn("annal: the handler failed; retrying", "position", failure.Position, "attempt", r.failures, "error", failure.Err)
			r.store(ctx, farewellWait)
			r.report(err)
			if r.model != nil && errors.Is(err, ErrUnavailable) && delay > claimDuration/10 {
				// Another instance may be able to reach the database.
				r.client.tell(MethodRelease, Params{"consumer": r.Name, "holder": r.holder})
			}
			// The retry reads the event again in a new session, because the event may be erased during the delay.
			r.client.sleep(ctx, delay)
		case ctx.Err() != nil || err == errResume:
		case errors.Is(err, ErrClaimHeld):
			r.log.set(Standby, nil)
			r.client.sleep(ctx, claimDuration/10)
		case errors.Is(err, errRestart) || errors.Is(err, ErrOtherStore):
			r.log.Warn("annal: resuming from the stored checkpoint", "cause", err)
		case errors.Is(err, ErrUnavailable):
			if errors.Is(err, ErrOverloaded) { // the limit may not apply to another instance
				r.client.tell(MethodRelease, Params{"consumer": r.Name, "holder": r.holder})
			}
			r.client.waitOut(ctx, r.log, err)
		default:
			return err
		}
	}
	return nil
}

// report tells operators why the consumer is stuck.
func (r *consumerRun) report(err error) {
	params := Params{"consumer": r.Name, "holder": r.holder, "reason": reasonOf(err)}
	if failure, ok := errors.AsType[*HandlerError](err); ok && failure.Position > 0 {
		params["position"] = failure.Position
	}
	r.client.tell(MethodClaimFail, params)
}

// claim acquires or renews the claim, and returns the stored checkpoint.
func (r *consumerRun) claim(ctx context.Context, clusterID string, params Params) (Checkpoint, response, error) {
	params["consumer"], params["holder"], params["ttl_ms"] = r.Name, r.holder, claimDuration.Milliseconds()
	if r.FromEnd {
		params["at_end"] = true
	}
	request := call{method: MethodClaim, params: params, idempotent: true, clusterID: clusterID, timeout: r.client.pool.config.timeout}
	result, err := r.client.do(ctx, request)
	if err != nil {
		return Checkpoint{}, result, err
	}
	checkpoint := Checkpoint{result.uint("position"), result.uint("epoch")}
	return checkpoint, result, result.check()
}

// acquire claims the consumer with its query, so that the leader can reject an undeclared change. It also returns the
// cluster's ID.
func (r *consumerRun) acquire(ctx context.Context) (Checkpoint, string, error) {
	params := Params{}
	if r.model == nil { // a read model's bookmark has its query
		params["query"] = r.Query
	}
	if r.Widen != "" {
		params["widen"] = r.Widen
	}
	if r.Narrow {
		params["narrow"] = true
	}
	checkpoint, result, err := r.claim(ctx, "", params)
	argument := asError(err).text("argument")
	if r.Widen == "" && (argument == "query" || (argument == "narrow" && r.Narrow)) {
		checkpoint, result, err = r.claim(ctx, "", Params{}) // below feature level 22, the cluster stores no query
	}
	if err == nil || errors.Is(err, ErrClaimHeld) {
		r.Widen, r.Narrow = "", false // otherwise, two releases could take the claim from each other forever
	}
	if err != nil {
		return Checkpoint{}, "", err
	}
	r.passed, r.hidden.stored = nil, nil
	if err := assignTo(&r.hidden.stored, result.fields["hidden"]); err != nil {
		return Checkpoint{}, "", corrupt(err)
	}
	if latest, ok := result.fields["passed"].(map[string]any); ok {
		older, _ := latest["older"].([]any)
		for _, entry := range append(older, latest) {
			fields, _ := entry.(map[string]any)
			until, _ := toUint(fields["until"])
			query, err := queryOf(fields["query"])
			if err != nil {
				return Checkpoint{}, "", corrupt(err)
			}
			r.passed = append(r.passed, formerQuery{query, until})
		}
	}
	return checkpoint, result.clusterID, nil
}

// session returns why it has ended.
func (r *consumerRun) session(parent context.Context) error {
	checkpoint, clusterID, err := r.acquire(parent)
	if err != nil {
		r.mayHold = (r.mayHold || errors.Is(err, ErrOutcomeUnknown)) && !errors.Is(err, ErrClaimHeld)
		if r.model != nil && errors.Is(err, ErrClaimHeld) {
			return cmp.Or(r.model.standBy(parent), err)
		}
		return err
	}
	// Progress that is not stored yet survives, unless somebody has moved the checkpoint.
	if r.model != nil || clusterID != r.clusterID || checkpoint.Position < r.stored || checkpoint.Position > r.done {
		r.done = checkpoint.Position
	}
	if clusterID != r.clusterID && r.clusterID != "" {
		r.failedAt = 0
	}
	r.mayHold, r.clusterID, r.epoch, r.stored = true, clusterID, checkpoint.Epoch, checkpoint.Position
	r.storeAt, r.verifyAt = time.Now().Add(storeInterval), time.Now().Add(claimDuration/3)

	ctx, cancel := context.WithCancelCause(parent)
	renewing := make(chan struct{})
	go func() {
		defer close(renewing)
		cancel(r.renew(ctx, clusterID, checkpoint.Epoch))
	}()
	defer func() {
		cancel(nil)
		<-renewing
	}()
	if r.model != nil {
		err = r.model.follow(ctx, clusterID, checkpoint.Epoch)
	} else {
		err = r.follow(ctx)
	}
	switch _, handlerFailed := errors.AsType[*HandlerError](err); {
	case handlerFailed || ctx.Err() == nil:
		return err
	case parent.Err() != nil:
		return parent.Err() // its cause can be the failure of another consumer
	}
	return context.Cause(ctx)
}

// renew keeps the claim while a slow handler runs. It returns when ctx ends, or the claim is lost or may have expired.
func (r *consumerRun) renew(ctx context.Context, clusterID string, epoch uint64) error {
	heldUntil, steppedAt, steps := time.Now().Add(claimDuration), time.Now(), uint64(0)
	for delay := claimDuration / 3; r.client.sleep(ctx, delay); {
		askedAt := time.Now()
		if r.model != nil && r.model.steps.Load() != steps {
			steppedAt, steps = askedAt, r.model.steps.Load()
		} else if r.model != nil && askedAt.Sub(steppedAt) > stallLimit {
			// The statement may only be slow, so it goes on. The bookmark keeps two instances apart.
			r.log.set(Retrying, newError(ErrTimeout, "the database or Apply has not responded for %v", stallLimit))
			r.log.Warn("annal: the database or Apply does not respond; another instance may take over")
			r.client.tell(MethodRelease, Params{"consumer": r.Name, "holder": r.holder})
			<-ctx.Done()
			break
		}
		checkpoint, _, err := r.claim(ctx, clusterID, Params{})
		switch {
		case err == nil && checkpoint.Epoch == epoch:
			heldUntil, delay = askedAt.Add(claimDuration), claimDuration/3
		case errors.Is(err, ErrUnavailable) && time.Now().Before(heldUntil):
			delay = claimDuration / 10
		default:
			return errRestart // the next session meets any lasting error
		}
	}
	return closed()
}

func (r *consumerRun) follow(ctx context.Context) error {
	s := r.client.newSubscription("query", r.Query, readOptions{after: r.done, clusterID: r.clusterID})
	s.combinesFrom, s.holdsClaim = consumerBacklog, true
	defer s.disconnect()
	r.hidden.resume(r.done, max(r.epoch, r.client.pool.sessionPosition()))
	for {
		batch, err := s.next(ctx, time.After(storeInterval))
		if err != nil {
			return err
		}
		if err := r.trackHidden(ctx, batch); err != nil {
			return err
		}
		for i, event := range batch.Events {
			if err := r.tend(ctx, false); err != nil {
				return err
			}
			reached := event.Position
			if i == len(batch.Events)-1 && batch.Lifecycle == nil {
				reached = batch.Position // saves a second write for the records after the last event
			}
			if !r.wasPassed(event, math.MaxUint64) {
				if err := r.handleEvent(ctx, event, reached); err != nil {
					return err
				}
			}
			r.done = reached
		}
		if batch.Lifecycle != nil && r.OnLifecycle != nil {
			if err := r.OnLifecycle(ctx, *batch.Lifecycle); err != nil {
				return handlerFailure(ctx, batch.Position, err)
			}
		}
		r.done = max(r.done, batch.Position)
		if err := r.tend(ctx, r.isUrgent(s)); err != nil {
			return err
		}
	}
}

// isUrgent reports whether to store the progress now. While a backlog waits that cannot be combined, checkpoints
// take at most a third of the time.
func (r *consumerRun) isUrgent(s *subscription) bool {
	return s.live && (len(s.conn.notifications) <= s.combinesFrom || time.Now().After(r.restsUntil))
}

// wasPassed reports whether a former query has passed the event, before that position, and the subscription skips it.
func (r *consumerRun) wasPassed(event Event, before uint64) bool {
	return slices.ContainsFunc(r.passed, func(p formerQuery) bool {
		return event.Position <= p.until && p.until < before && p.query.matches(event)
	})
}

func handlerFailure(ctx context.Context, position uint64, err error) error {
	if hasEnded(ctx) {
		return ctx.Err()
	}
	return &HandlerError{position, err}
}

// handleEvent appends the event's output together with the checkpoint `reached`.
func (r *consumerRun) handleEvent(ctx context.Context, event Event, reached uint64) error {
	event.Attempt = 1
	if event.Position == r.failedAt {
		event.Attempt += r.failures
	}
	if _, err := r.client.types.find(event.Type); err != nil {
		return err // no retry can help, but a newer release may know the type
	}
	var out Output
	handle := func(ctx context.Context, event Event) error { return r.handle(ctx, event, &out) }
	if err := r.client.callHandler(ctx, r.Name, event, handle); err != nil {
		return handlerFailure(ctx, event.Position, err)
	}
	if len(out.events) == 0 {
		return nil
	}
	request, err := out.encode(ctx, r.client, r.Name, event, collect(out.conditions))
	for request.clusterID = r.clusterID; err == nil; {
		before := r.stored
		request.params["checkpoint"] = r.checkpointAt(reached)
		var result response
		if result, err = r.client.persist(ctx, r.log, request); err == nil {
			// A duplicate stores no checkpoint, and returns the one that is there.
			stored := record{fields: field[map[string]any](result.record, "checkpoint")}
			checkpoint := Checkpoint{stored.uint("position"), stored.uint("epoch")}
			if err := stored.check(); err != nil {
				return err
			}
			r.done = reached
			return r.learn(checkpoint)
		}
		if conflict := asError(err); conflict.Code == ErrCheckpointConflict {
			if err = r.learn(checkpointOf(conflict)); err != nil || r.stored == before {
				return errRestart
			}
		}
	}
	if out.wasHandledBefore(err) {
		return nil
	} else if blamesWorker(err) {
		return err
	}
	return &HandlerError{event.Position, err}
}

func checkpointOf(conflict *Error) Checkpoint {
	return Checkpoint{conflict.number("position"), conflict.number("epoch")}
}

func (r *consumerRun) checkpointAt(position uint64) Params {
	return Params{"consumer": r.Name, "position": position, "epoch": r.epoch, "if_position": r.stored}
}

// learn takes note of the stored checkpoint. A write of this run whose response was lost can have advanced it.
func (r *consumerRun) learn(checkpoint Checkpoint) error {
	if checkpoint.Epoch > r.epoch || checkpoint.Position < r.stored || checkpoint.Position > r.done {
		return errRestart
	}
	r.stored = checkpoint.Position
	return nil
}

// tend runs between events. It stores the progress when that is due, and notices a checkpoint that was moved.
func (r *consumerRun) tend(ctx context.Context, storeNow bool) error {
	if r.model == nil && r.done >= r.failedAt {
		r.log.set(Running, nil)
	}
	err := ctx.Err()
	if err == nil && (storeNow || time.Now().After(r.storeAt)) {
		begun := time.Now()
		err = r.store(ctx, r.client.pool.config.timeout)
		r.restsUntil = begun.Add(3 * time.Since(begun))
		r.storeAt = time.Now().Add(storeInterval)
	}
	if err == nil && time.Now().After(r.verifyAt) {
		var checkpoint Checkpoint
		if checkpoint, _, err = r.claim(ctx, r.clusterID, Params{}); err == nil {
			err = r.learn(checkpoint)
		}
		r.verifyAt = time.Now().Add(claimDuration / 3)
	}
	return err
}

func (r *consumerRun) store(ctx context.Context, timeout time.Duration) error {
	for r.stored != r.done {
		before := r.stored
		_, err := r.client.do(ctx, call{method: MethodCheckpointPut, params: r.checkpointAt(r.done),
			idempotent: true, clusterID: r.clusterID, timeout: timeout})
		if conflict := asError(err); err == nil {
			r.stored = r.done
		} else if conflict.Code != ErrCheckpointConflict {
			return err
		} else if r.learn(checkpointOf(conflict)) != nil || r.stored == before {
			return errRestart
		}
	}
	return nil
}
