/*
 * The path that all writes share on the leader, from the request to the response. append.c is an example of its use.
 *
 *   write_route ── another node is the leader ──► forwarded (node/leader/route.h)
 *        │
 *   intake_enter      waits until the log has room (node/leader/intake.h) ── timeout, leadership lost ──► error
 *        │
 *   begin() or make() builds the item, which may first wait for the connection's earlier writes (write_line.h)
 *        │
 *   write_propose ── rejected ──► error, or forwarded to the new leader
 *        │
 *    PROPOSED ── leadership lost ──► write_lost: error
 *        │ applied
 *   decided()         encodes the response while the outcome is valid
 *        │
 *   done() ─► write_answer
 *
 * If the deadline passes after the proposal, the response is TIMEOUT {outcome: "unknown"}, and the write continues to
 * its end. Everything runs on the loop thread, except for decided() (apply thread or loop) and the jobs of workers.
 */
#ifndef NODE_PENDING_WRITE_H
#define NODE_PENDING_WRITE_H

#include "base/hash_table.h"
#include "base/workers.h"
#include "node/core/core.h"
#include "node/leader/intake.h"
#include "node/request/request.h"
#include "node/write/erased_ids.h"

/* The memory of a write up to this size is reused. */
#define PENDING_WRITE_KEPT_BYTES 832u

struct pending_write;

struct write_kind {
	size_t bytes; /* of the struct that begins with a struct pending_write; 0: there is no more to it */
	size_t unset; /* of them, at the end, which are not zeroed */
	/* Starts the write on the leader. NULL: make() builds the item, and write_line.h says when it is proposed. */
	void (*begin)(struct pending_write *write);
	/* Returns what the write changes. If it has begin(), its connection's later writes with that subject wait for its end. May be NULL. */
	struct span (*subject)(const struct request *request);
	/* Builds write->item. Returns false if it rejects the request; the error may be sent later. */
	bool (*make)(struct pending_write *write);
	/* Undoes make() when the item is held back, or the replica does not accept it. May be NULL. */
	void (*refused)(struct pending_write *write);
	/* Sets write->code, and writes the answer: a result for OK, else an error. The outcome is gone after it. */
	void (*decided)(struct proposal *proposal, const struct outcome *outcome);
	/* Ends in write_answer() or write_lost(), now or later. NULL: at once, whatever the result is. */
	void (*done)(struct proposal *proposal, enum proposal_result result);
	/* Frees what the write owns, however it has ended. May be NULL. */
	void (*close)(struct pending_write *write);
};

/* What an item may hide or restore: the versions below `before`, except for the last `keep` ones. */
struct write_deletion {
	enum { DELETION_NONE, DELETION_OF_STREAM, DELETION_BY_APPEND } kind;
	struct span name; /* in the request's params or the item */
	uint64_t before, keep;
};

struct pending_write {
	struct proposal proposal; /* first, so that a proposal is its write */
	const struct write_kind *kind;
	struct request *request; /* one reference; its params live as long as the write */
	struct buffer item; /* storage/format/command.h; does not change while it is proposed */
	struct buffer answer;
	enum status_code code; /* of the answer */
	struct intake_ticket ticket;
	struct work work;
	struct node_post post;
	struct write_deletion deletion; /* make() may set it */
	/* These belong to write_line.c. */
	struct erased_retry retry;
	struct large_write *large; /* its entry in large_writes.h, or NULL */
	bool is_large_deletion, is_holding;
	enum : uint8_t { CONDITIONS_CHEAP, CONDITIONS_COSTLY, CONDITIONS_PREPARED } conditions;
	struct write_line *line;
	TAILQ_ENTRY(pending_write) in_line;
	uint64_t term;
};

/*
 * Starts a write on this node once it leads, or forwards the request. Takes the reference to the request. The write's struct
 * starts zeroed, except for what is declared here.
 */
void write_route(struct request *request, const struct write_kind *kind);
/* Memory is kept for further writes until the node ends. */
void pending_writes_free_kept(struct node *node);

/* Responds with the error for a refusal. The caller keeps its reference. */
void write_answer_refusal(struct request *request, enum propose_refusal refusal);

/*
 * Returns whether a write that has waited must no longer be proposed, because its request has a response, has lost its session,
 * or is stale (request_answer_if_stale). The caller then ends the write.
 */
bool write_is_abandoned(struct pending_write *write);

/* Each of these takes the write. */

/* Proposes write->item, or responds with the reason why it cannot. */
void write_propose(struct pending_write *write);
/* Gives the answer that decided() has written. */
void write_answer(struct pending_write *write);
/* The proposal was not decided, and this is answered. */
void write_lost(struct pending_write *write, enum proposal_result result);
/* Nothing was proposed, and this node may no longer lead: starts again when there is a leader. */
void write_route_again(struct pending_write *write);
/* The request has been answered otherwise, or nobody waits for an answer. */
void write_end(struct pending_write *write);

/* For the end of the kind's own done(): answers at once, whatever the result is. */
void write_done(struct proposal *proposal, enum proposal_result result);
/* A decided() that responds with {log_position} or the error. */
void write_decided(struct proposal *proposal, const struct outcome *outcome);
/* For decided(): the result {log_position}, where later reads find what was written. */
void write_result_position(struct pending_write *write, const struct outcome *outcome);

/* Run on a worker; `run` ends in write_come_back. */
void write_on_worker(struct pending_write *write, void (*run)(struct work *work));
struct pending_write *write_of_work(struct work *work);
/* Called last on the worker: `then` runs on the loop. */
void write_come_back(struct pending_write *write, void (*then)(struct node_post *post));
struct pending_write *write_of_post(struct node_post *post);

#endif
