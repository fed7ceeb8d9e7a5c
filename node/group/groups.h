/* Consumer groups, as the rest of the node sees them. Their methods are declared in node/request/methods.h. Loop thread. */
#ifndef NODE_GROUP_GROUPS_H
#define NODE_GROUP_GROUPS_H

#include "node/write/append.h"
#include "storage/format/retention_record.h"

struct group;
struct groups;
struct node;

/* Counted by the leader since it loaded the group. */
struct group_counters {
	uint64_t delivered, acked, failed, expired;
};

struct group_metrics {
	struct span name;
	int64_t lag_ms;
	uint32_t waiting, leased, parked;
	bool is_halted;
	struct group_counters counters;
};

/* The one worker that leases a group's events for all of its persistent subscribers. The group's status shows those instead. */
#define GROUP_DEALER_NAME "gRPC"

struct group_subscriber {
	const char *name; /* its address; valid until the loop continues */
	uint32_t held;    /* events */
	bool has_room;    /* for another event */
	bool has_event;   /* it holds the event at the position that was asked for */
};

/* Reads the cluster's clock. Returns false while it is unconfirmed. */
typedef bool groups_clock(void *node, int64_t *time_ns);

struct groups *groups_new(struct node *node, groups_clock *read_clock);
/* The replica must have stopped, and the workers' results must have been delivered. The libuv handles close later. */
void groups_free(struct groups *groups);
/* Call when this node's role, term or feature level may have changed, and when it begins to stop. */
void groups_role_changed(struct groups *groups);
/* Call when records up to `last` have been applied, if node->awaited_by.groups is set. */
void groups_applied(struct groups *groups, uint64_t last);
/* Calls visit() for each loaded group. Only the leader has any. */
void groups_visit(struct groups *groups,
		  void (*visit)(void *arg, const struct group_metrics *metrics), void *arg);

/* Returns whether the definition of some group is not known yet. */
bool groups_are_loading(struct groups *groups);
/* Returns whether a policy could delete events before a loaded group's delay has passed. */
bool groups_need_longer(struct groups *groups, enum retention_kind kind, struct span name,
			const struct retention *retention);
/* Returns whether a group selects the annal.TimerDue events of a category, or may do so once it is loaded. */
bool groups_handle_timers(struct groups *groups, struct span category);

/*
 * Finds out whether this node's journals no longer need a record with the failure reason of an erased event.
 * Returns false while that is unknown or not so; call it again later. Any node.
 */
bool groups_allow_scrub(struct groups *groups, uint64_t erasure);

/* Returns 0, -EAGAIN while some definition is unknown, or -EBUSY and a group that selects or orders by a tag with this prefix. */
int groups_check_tagging(struct groups *groups, struct span prefix, struct span *name);
/* No group is created or changed between these two calls. */
void groups_begin_tagging(struct groups *groups);
void groups_end_tagging(struct groups *groups);

/* For node->append_acks. */
extern const struct append_acks groups_append_acks;

#endif
