/*
 * Changes of membership and of leadership: one at a time, on the leader. Each waits until the log is at
 * rest (guard_is_quiet), with intake held meanwhile: what libraft 0.15 does with a change while entries
 * are in flight is not safe to roll back, and a transfer under load never ends.
 *
 *   add       REACH (the new node answers) ─► SETTLE ─► spare in the log ─► SETTLE ─► standby in the log ─► promotion, if wished
 *   assign    SETTLE ─► role in the log;  to voter: CATCH_UP first, then a promotion
 *   promotion CATCH_UP (intake goes on) ─► SETTLE (with the member's log equal to ours) ─► voter in the log
 *   move      REACH (it answers at its new address) ─► SETTLE ─► its address in the log
 *   remove    SETTLE ─► gone in the log;  the leader itself: a transfer instead, and -EAGAIN:
 *             the next leader is to be asked
 *   nothing to do: the member has that role, is one already, or is none
 *             CONFIRM (an entry behind those members is committed) ─► that answer: they may have been
 *             agreed upon by nobody yet, or this node may lead no more
 *   transfer  SETTLE (likewise) ─► asked to take over ─► it leads; else asked again, a few times
 *             a successor that is not heard: refused
 *
 * Loop thread only.
 */
#ifndef RAFT_MEMBERS_H
#define RAFT_MEMBERS_H

#include "raft/engine/instance.h"
#include "raft/members/member.h"

#define MEMBERS_REACH_MS       3000
#define MEMBERS_SETTLE_MS      5000
#define MEMBERS_CATCH_UP_MS    30000
#define MEMBERS_HAND_OVERS_MAX 4
/* A voter not heard for so long does not count when another is to go, and is not handed leadership. */
#define MEMBERS_SILENT_ELECTIONS 3
#define MEMBERS_GREET_MS         1000 /* for a member to connect, when this node was just started */
/* A member that lacks no more gets the rest while intake is held. */
#define MEMBERS_CATCH_UP_ENTRIES 64u
/* A standby is promoted only if its store lags behind the leader's by at most this time. */
#define MEMBERS_LAG_MS 2000

enum members_kind {
	MEMBERS_NONE,
	MEMBERS_ADD,
	MEMBERS_MOVE,
	MEMBERS_ASSIGN,
	MEMBERS_REMOVE,
	MEMBERS_TRANSFER
};
enum members_phase {
	PHASE_REACH,
	PHASE_SETTLE,
	PHASE_IN_LOG,
	PHASE_CATCH_UP,
	PHASE_TAKING_OVER,
	PHASE_CONFIRM,
	PHASE_OVER
};

struct members {
	enum members_kind kind; /* NONE: free */
	enum members_phase phase;
	enum member_role role; /* the role that was asked for */
	uint64_t id;
	struct endpoint endpoint; /* of a new member, or one that has moved */
	int64_t deadline_ms;      /* of the phase */
	uint64_t recent_head;     /* CATCH_UP: the position that the member's store must reach */
	int64_t recent_until_ms;  /* when `recent_head` is renewed */
	uint64_t term;            /* when it began */
	bool removing_self;       /* a transfer that a removal asked for */
	bool any_successor;       /* of a transfer that names none */
	uint32_t hand_overs;      /* how often a successor was asked */
	bool proposed;            /* a step reached the log, or a successor was asked */
	bool confirmed;           /* CONFIRM: that entry is committed */
	int status;               /* once OVER, or to be confirmed */
	struct error error;
	member_done done;
	void *arg;
};

/* Each begins a change. If it is refused, it ends in the next members_step. */
void members_add(struct members *members, struct instance *instance, uint64_t id, const char *peer,
		 const char *client, enum member_role role, member_done done, void *arg);
void members_move(struct members *members, struct instance *instance, uint64_t id, const char *peer,
		  const char *client, member_done done, void *arg);
void members_assign(struct members *members, struct instance *instance, uint64_t id,
		    enum member_role role, member_done done, void *arg);
void members_remove(struct members *members, struct instance *instance, uint64_t id,
		    member_done done, void *arg);
void members_transfer(struct members *members, struct instance *instance, uint64_t id,
		      member_done done, void *arg);

/* Whether a change has begun that was not refused and is not over. */
bool members_goes_on(const struct members *members);
/* Refuse the change that has just begun: it ends in the next members_step. */
void members_refuse(struct members *members, int status, const struct error *error);
/* In REACH: the endpoint that has to answer. NULL in other phases. */
const struct endpoint *members_reaching(const struct members *members);
/* In REACH: the new node has answered. `problem` says why it cannot be added; "": it can. */
void members_reached(struct members *members, uint64_t id, const char *problem);

/* Whether proposals and barriers must wait. */
bool members_hold(const struct members *members);
/*
 * Call this in each turn of the loop and every few ms while members->kind is not NONE. `idle`: nothing that
 * this node has proposed is in flight. instance NULL: raft does not run. `head`: the position of its last record.
 */
void members_step(struct members *members, struct instance *instance, bool idle, uint64_t head);

/* Whether the cluster has another voter than this node. */
bool members_has_other_voter(const struct instance *instance);

#endif
