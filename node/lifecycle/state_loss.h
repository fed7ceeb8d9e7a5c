/* Detects that an erasure would destroy a stream's only state: the snapshots that stand in for its truncated events. */
#ifndef NODE_LIFECYCLE_STATE_LOSS_H
#define NODE_LIFECYCLE_STATE_LOSS_H

#include "node/lifecycle/erasure_job.h"
#include "storage/backup/backup.h"

/* Runs one step of the job's last stage, which fills job->losing_state. Returns 0, or a negative errno. Worker. */
int state_loss_step(struct erasure_job *job, struct store *store, struct error *error);
/* Adds the streams to `lost` whose only state a restore has erased while it filled the store. Returns 0, or a negative errno. */
int state_loss_find_restored(const struct erased_states *erased, struct store *store,
			     struct map *lost, struct error *error);

#endif
