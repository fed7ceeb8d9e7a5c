/*
 * The order in which the intake serves its waiting requests.
 *
 * Each account has a share, and so does each anonymous connection. Shares get equal time: the one that has used the least virtual
 * time is due first. A share has a line for each connection with waiting requests, and its lines alternate.
 *
 * This module has no clock or I/O, and does not own the requests. Loop thread.
 */
#ifndef NODE_LEADER_WRITE_TURNS_H
#define NODE_LEADER_WRITE_TURNS_H

#include "base/hash_table.h"
#include "node/leader/write_budget.h"
#include "node/request/request.h"

#define WRITE_TURN_NS_MIN 2000u /* about what the loop spends on any request */

/* The start of a share or line. The numbers are those of an account, a session, and a forwarding node's session. */
struct write_source {
	struct hash_table_link link;
	struct write_key {
		uint64_t account, session, origin;
	} key;
};

struct write_turn {
	struct request *request;
	struct turn_line *line; /* NULL: it has left */
	TAILQ_ENTRY(write_turn) in_line;
};

/* The waiting requests of one client connection. It exists while there are any. */
struct turn_line {
	struct write_source source;
	struct write_share *share;
	TAILQ_HEAD(, write_turn) turns;
	TAILQ_ENTRY(turn_line) in_share;
	int64_t served_ms, sheds_until_ms; /* for the intake; they start at 0 */
};

/* Exists while it has requests waiting or in flight, and for some seconds afterward. */
struct write_share {
	struct write_source source;
	struct condition_costs costs;
	uint64_t due_ns; /* in virtual time */
	uint64_t used_ms;
	uint32_t waiting, in_flight;
	TAILQ_HEAD(, turn_line) lines;
	TAILQ_ENTRY(write_share) in_due, in_all;
};

struct write_turns {
	struct hash_table shares, lines;
	TAILQ_HEAD(share_list, write_share) due; /* those that have lines, by due_ns */
	struct share_list all;                   /* the last used comes last */
	uint32_t due_count;
	uint64_t virtual_ns; /* the time that a share has got if it has always been waiting */
};

void write_turns_init(struct write_turns *turns);
/* No request may be waiting or in flight. */
void write_turns_close(struct write_turns *turns);

/* Returns the request's share, and creates it if necessary. */
struct write_share *write_turns_share(struct write_turns *turns, const struct request *request,
				      uint64_t now_ms);
/* Returns whether requests of this request's connection are waiting. */
bool write_turns_has_line(const struct write_turns *turns, const struct request *request);
/* Puts the turn in front of `before`, or if that is NULL, at the end of its connection's line. */
void write_turns_add(struct write_turns *turns, struct write_turn *turn, struct write_turn *before,
		     uint64_t now_ms);
/* Removes a turn that will not be served. */
void write_turns_remove(struct write_turns *turns, struct write_turn *turn);

/* Returns whether the budget and the request's connection have room for it. */
bool write_turns_may_start(const struct write_budget *budget, const struct request *request);
/* Returns the first turn that may start, or NULL. Without a budget, every turn may. */
struct write_turn *write_turns_next(struct write_turns *turns, const struct write_budget *budget);
/* Removes a turn that is being served, and charges WRITE_TURN_NS_MIN. */
void write_turns_take(struct write_turns *turns, struct write_turn *turn);
void write_turns_charge(struct write_turns *turns, struct write_share *share, uint64_t ns);

#endif
