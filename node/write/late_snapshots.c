#include "node/write/late_snapshots.h"

void late_snapshots_begin_put(struct node *node, struct proposed_snapshot *put, struct span stream)
{
	put->stream = stream;
	LIST_INSERT_HEAD(&node->proposed_snapshots, put, link);
}

void late_snapshots_end_put(struct node *node, struct proposed_snapshot *put)
{
	LIST_REMOVE(put, link);
	for (struct late_snapshots *late = LIST_FIRST(&node->snapshot_watchers); late != NULL;
	     late = LIST_NEXT(late, link))
		(void)map_put(&late->streams, put->stream, 0);
}

void late_snapshots_watch(struct node *node, struct late_snapshots *late)
{
	if (!late->is_watching)
		LIST_INSERT_HEAD(&node->snapshot_watchers, late, link);
	late->is_watching = true;
}

void late_snapshots_update(struct node *node, struct late_snapshots *late)
{
	for (const struct proposed_snapshot *put = LIST_FIRST(&node->proposed_snapshots);
	     put != NULL; put = LIST_NEXT(put, link))
		(void)map_put(&late->streams, put->stream, 0);
}

void late_snapshots_close(struct late_snapshots *late)
{
	if (late->is_watching)
		LIST_REMOVE(late, link);
	map_close(&late->streams);
	*late = (struct late_snapshots){0};
}
