/* Detects that an erasure would destroy a stream's only state: the snapshots that stand in for its truncated events. */
#ifndef NODE_LIFECYCLE_STATE_LOSS_H
#define NODE_LIFECYCLE_STATE_LOSS_H

#include "node/lifecycle/erasure_plan.h"

/* Runs one step of the plan's last stage, which fills plan->losing_state. Returns 0, or a negative errno. Worker. */
int state_loss_step(struct erasure_plan *plan, struct store *store, struct error *error);

#endif
