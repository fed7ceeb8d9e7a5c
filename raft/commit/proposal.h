/* One proposal: the struct that its owner embeds, and what can become of it. */
#ifndef RAFT_PROPOSAL_H
#define RAFT_PROPOSAL_H

#include "base/span.h"
#include "storage/format/outcome.h"

/* What became of a proposal, told on the loop. */
enum proposal_result {
	PROPOSAL_DECIDED,     /* applied here; decided() was called before */
	PROPOSAL_UNKNOWN,     /* leadership lost or stopping: it may still happen */
	PROPOSAL_NOT_PROPOSED /* dropped before it reached the log: safe to retry */
};

/* One append; embedded in the request that it belongs to, which must live until done(). */
struct proposal {
	struct span item;  /* a command item (storage/format/command.h), borrowed until done() */
	bool uses_reserve; /* a small write that may use the space below the disk's floor */
	/*
	 * On the apply thread or the loop (raft/commit/apply.h). The outcome is valid during the call: encode
	 * the answer here.
	 */
	void (*decided)(struct proposal *proposal, const struct outcome *outcome);
	void (*done)(struct proposal *proposal, enum proposal_result result); /* loop */
	struct proposal *next;                                                /* private */
};

enum propose_refusal {
	PROPOSE_ACCEPTED = 0,
	PROPOSE_NOT_LEADER,
	PROPOSE_OVERLOADED_QUEUE, /* too many bytes wait */
	PROPOSE_OVERLOADED_STORE, /* the tail is full: the disk does not keep up */
	PROPOSE_OVERLOADED_DISK,  /* this node, or a majority, is short of disk space */
	PROPOSE_STOPPING,
};

/* Instead of a position to read at: this node does not lead, or does not any more. */
#define REPLICA_NOT_LEADER UINT64_MAX

#endif
