/*
 * Who belongs to the cluster: how a new one is formed, and who is let in afterwards. Pure decisions over
 * handshakes, the peers file and raft's configuration; the replica acts on them.
 *
 * Forming. A new node that is an initial member asks all other initial members for their instances. The cluster id
 * follows from all of them: it is the XXH3 hash over the name and every (id, instance), 2 × 64 bits. So all nodes
 * come to the same id and the same first configuration. A node that has formed answers with the whole list. A
 * node that is in the list with its own instance may form, too. A node that is in it with another instance has lost
 * its data and must not form: its vote and its log are gone, and the other members count on them.
 *
 * A node forms only if there was a moment at which all initial members were empty. It therefore asks twice: once all instances
 * are known, each member must confirm its instance in response to a new question. An instance never becomes empty again, so all
 * of them were empty between the two rounds. Any other instance restarts the second round.
 *
 * The initial members also state the feature level that they allow, so that a new cluster's first entry already has the highest
 * level that is common to all of them.
 *
 * Joining. A new node that is no initial member waits until a member of a cluster of its name, which has
 * it in its configuration, connects; it takes over the cluster id from there.
 *
 * Afterwards. Each (id, nonce) in the configuration has one instance, which is recorded at the first handshake;
 * any other instance is refused.
 *
 * Removal. A node says at which index of its log a configuration has it. If a peer knows a later configuration that is
 * agreed upon and lacks the node, the node was removed, and hears so. A leader also tells a node whose nonce or
 * instance it has recorded, and that is not in the agreed configuration. Any other node might only be behind.
 *
 * A refused node learns neither the cluster id nor an instance or a nonce. Nothing that a hello claims ends a node
 * that serves.
 *
 * Loop thread.
 */
#ifndef RAFT_FORM_H
#define RAFT_FORM_H

#include "raft/peer/peers.h"

enum founding_confirmation { FOUNDING_UNASKED, FOUNDING_ASKED, FOUNDING_CONFIRMED };

struct founding {
	uint64_t node_id;
	const char *cluster_name;
	struct roster roster; /* the initial members; empty: this node waits to be added */
	struct peers *peers;
	char endpoint[ENDPOINT_TEXT_BYTES]; /* of this node while no configuration has it */
	/* In the roster's order; instance 0: not found yet. */
	struct handshake_instance found[LIMIT_MEMBERS];
	enum founding_confirmation confirmations[LIMIT_MEMBERS]; /* of `found` */
	uint16_t levels[LIMIT_MEMBERS];                          /* of `found`; 0: unknown */
	/* Set by the replica. */
	uint16_t level; /* the highest that this node allows */
	uint64_t run;   /* random, to tell this process from one on a copy of its data */
	bool leads;
	bool running;                                   /* raft runs on this node */
	const struct raft_configuration *configuration; /* NULL while raft does not run */
	bool configuration_settled;                     /* no change is pending */
	uint64_t configuration_index;                   /* in the log */
	bool configuration_agreed;                      /* … and committed, as this node knows */
};

/* What a handshake asks of the replica. */
enum founding_effect {
	FOUNDING_NOTHING = 0,
	FOUNDING_RECORDED = 1 << 0, /* peers has a new record: save it */
	FOUNDING_COMPLETE = 1 << 1, /* every initial member has confirmed: founding_finish */
	/* Peers has the cluster id of the cluster to join: save, start raft. */
	FOUNDING_ADOPTED = 1 << 2,
	FOUNDING_DATA_LOST = 1 << 3, /* this node was here with other data: stop, with the reason */
	FOUNDING_REMOVED = 1 << 4,   /* this node was removed */
	FOUNDING_USE = 1 << 5,       /* welcomed: the connection may be used */
	FOUNDING_CONFIRM = 1 << 6,   /* every initial member is found: ask them again now */
	/* This node has always been alone, and another cluster of its name has a member at its address. */
	FOUNDING_RIVAL = 1 << 7,
};

void founding_init(struct founding *founding, uint64_t node_id, const char *cluster_name,
		   const struct roster *roster, struct peers *peers);
bool founding_is_joining(const struct founding *founding); /* not an initial member */
bool founding_is_complete(const struct founding *founding);
/* Returns whether the member at this place of the roster must be asked now. */
bool founding_must_ask(const struct founding *founding, uint32_t place);
/* Forgets the other members' instances, so that old responses do not count. */
void founding_forget(struct founding *founding);
/* Cluster id, initial members, their records and the stage FORMED, into peers. */
void founding_finish(struct founding *founding);
/* Returns the highest feature level that all initial members allow, or 0 if this process has not heard it from all. */
uint16_t founding_level(const struct founding *founding);
/* The first configuration, the same on every initial member; the caller closes it. */
void founding_first_configuration(const struct founding *founding,
				  struct raft_configuration *configuration);

void founding_hello(struct founding *founding, uint64_t peer, struct handshake *hello);
unsigned founding_judge(struct founding *founding, const struct handshake *hello,
			struct handshake *welcome);
/* FOUNDING_DATA_LOST and FOUNDING_REMOVED, with the reason in `problem`, count only when founding_believes. */
unsigned founding_welcomed(struct founding *founding, uint64_t peer,
			   const struct handshake *welcome, char problem[HANDSHAKE_REASON_BYTES]);

/*
 * Whether the answer of this peer, to a connection that this node made to this endpoint, may end this
 * node: a node that serves believes only a member at the address that its configuration has.
 */
bool founding_believes(const struct founding *founding, uint64_t peer, const char *endpoint);

/* Whether the node that gave this answer (HANDSHAKE_FORMING) can be added under this id: why not, or "". */
void founding_judge_new_member(const struct founding *founding, uint64_t id,
			       const struct handshake *welcome,
			       char problem[HANDSHAKE_REASON_BYTES]);
/* Whether a node of this id is a member, or was one. */
bool founding_knew(const struct founding *founding, uint64_t id);
/*
 * Forgets the nodes whose addition was rolled back, which would otherwise look like removed members. Returns whether
 * the peers file must be saved.
 */
bool founding_settle_records(struct founding *founding);
/* Whether the node that said this hello was a member once and is none now. */
bool founding_was_removed(const struct founding *founding, const struct handshake *hello);
/* A member's endpoint in a configuration; false: it is not there. */
bool founding_find_member(const struct raft_configuration *configuration, uint64_t id,
			  struct endpoint *endpoint);

#endif
