#include "raft/members/founding.h"

#include "base/assert.h"
#include "base/bytes.h"
#include "base/checksum.h"
#include "raft/format/configuration.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

static const uint8_t no_cluster[CLUSTER_ID_BYTES];

static bool knows_cluster(const uint8_t cluster_id[CLUSTER_ID_BYTES])
{
	return memcmp(cluster_id, no_cluster, CLUSTER_ID_BYTES) != 0;
}

void founding_init(struct founding *founding, uint64_t node_id, const char *cluster_name,
		   const struct roster *roster, struct peers *peers)
{
	*founding =
		(struct founding){.node_id = node_id, .cluster_name = cluster_name, .peers = peers};
	founding->roster = *roster;
	ASSERT(peers->instance != 0 && peers->node_id == node_id);
	founding_forget(founding);
}

void founding_forget(struct founding *founding)
{
	for (uint32_t i = 0; i < founding->roster.count; i++) {
		uint64_t id = founding->roster.members[i].id;
		bool is_own = id == founding->node_id;

		founding->found[i] =
			(struct handshake_instance){id, is_own ? founding->peers->instance : 0};
		founding->confirmations[i] = is_own ? FOUNDING_CONFIRMED : FOUNDING_UNASKED;
	}
}

bool founding_is_joining(const struct founding *founding)
{
	return roster_find(&founding->roster, founding->node_id) == NULL;
}

static bool has_found_all(const struct founding *founding)
{
	for (uint32_t i = 0; i < founding->roster.count; i++)
		if (founding->found[i].instance == 0)
			return false;
	return true;
}

bool founding_must_ask(const struct founding *founding, uint32_t place)
{
	return founding->found[place].instance == 0 ||
	       (has_found_all(founding) && founding->confirmations[place] != FOUNDING_CONFIRMED);
}

bool founding_is_complete(const struct founding *founding)
{
	for (uint32_t i = 0; i < founding->roster.count; i++)
		if (founding->confirmations[i] != FOUNDING_CONFIRMED)
			return false;
	return !founding_is_joining(founding);
}

uint16_t founding_level(const struct founding *founding)
{
	uint16_t level = founding_is_joining(founding) ? 0 : founding->level;

	for (uint32_t i = 0; i < founding->roster.count; i++)
		if (founding->found[i].id != founding->node_id && founding->levels[i] < level)
			level = founding->levels[i];
	return level;
}

static uint64_t initial_nonce(const struct founding *founding, uint64_t id)
{
	uint64_t nonce = checksum64_seeded(founding->peers->cluster_id, CLUSTER_ID_BYTES, id);

	return nonce != 0 ? nonce : 1;
}

void founding_finish(struct founding *founding)
{
	struct peers *peers = founding->peers;
	uint64_t half[2] = {1, 2};

	ASSERT(founding_is_complete(founding) && peers->stage == PEERS_NEW);
	for (uint32_t i = 0; i < 2; i++) {
		half[i] = checksum64_seeded(founding->cluster_name, strlen(founding->cluster_name),
					    half[i]);
		for (uint32_t j = 0; j < founding->roster.count; j++) {
			uint8_t pair[16];

			bytes_set_le64(pair, founding->found[j].id);
			bytes_set_le64(pair + 8, founding->found[j].instance);
			half[i] = checksum64_seeded(pair, sizeof pair, half[i]);
		}
		bytes_set_le64(peers->cluster_id + 8 * i, half[i]);
	}
	peers->initial_count = founding->roster.count;
	memcpy(peers->initial, founding->found, sizeof peers->initial);
	for (uint32_t i = 0; i < founding->roster.count; i++)
		peers_record(peers, founding->found[i].id,
			     initial_nonce(founding, founding->found[i].id),
			     founding->found[i].instance);
	peers->stage = PEERS_FORMED;
}

void founding_first_configuration(const struct founding *founding,
				  struct raft_configuration *configuration)
{
	raft_configuration_init(configuration);
	for (uint32_t i = 0; i < founding->roster.count; i++) {
		struct endpoint endpoint = founding->roster.members[i].endpoint;
		char text[ENDPOINT_TEXT_BYTES];

		endpoint.nonce = initial_nonce(founding, founding->roster.members[i].id);
		endpoint_format(&endpoint, text);
		int status = raft_configuration_add(configuration, founding->roster.members[i].id,
						    text, RAFT_VOTER);

		ASSERT(status == 0);
	}
}

bool founding_find_member(const struct raft_configuration *configuration, uint64_t id,
			  struct endpoint *endpoint)
{
	const struct raft_server *server = configuration_find(configuration, id);
	struct error error;

	return server != NULL && endpoint_parse(server->address, endpoint, &error) == 0;
}

/* ---- what every handshake of this node says ---- */

static void introduce(const struct founding *founding, uint64_t peer, struct handshake *handshake)
{
	struct endpoint endpoint;

	handshake->version = HANDSHAKE_VERSION;
	handshake->from = founding->node_id;
	handshake->to = peer;
	handshake->instance = founding->peers->instance;
	handshake->level = founding->level;
	handshake->leads = founding->leads;
	handshake->members_hash =
		peer == founding->node_id ? founding->run : roster_hash(&founding->roster);
	memcpy(handshake->cluster_id, founding->peers->cluster_id, CLUSTER_ID_BYTES);
	snprintf(handshake->cluster_name, sizeof handshake->cluster_name, "%s",
		 founding->cluster_name);
	snprintf(handshake->endpoint, sizeof handshake->endpoint, "%s", founding->endpoint);
	if (founding_find_member(founding->configuration, founding->node_id, &endpoint)) {
		handshake->from_nonce = endpoint.nonce;
		handshake->configuration_index = founding->configuration_index;
		endpoint_format(&endpoint, handshake->endpoint);
	}
	if (founding_find_member(founding->configuration, peer, &endpoint)) {
		handshake->to_nonce = endpoint.nonce;
		handshake->to_instance = peers_instance_of(founding->peers, peer, endpoint.nonce);
	}
}

void founding_hello(struct founding *founding, uint64_t peer, struct handshake *hello)
{
	for (uint32_t i = 0; i < founding->roster.count; i++)
		if (founding->found[i].id == peer &&
		    founding->confirmations[i] == FOUNDING_UNASKED && has_found_all(founding))
			founding->confirmations[i] = FOUNDING_ASKED;
	introduce(founding, peer, hello);
}

/* ---- judging a hello ---- */

static unsigned verdict(struct handshake *welcome, enum handshake_verdict given, unsigned effect,
			const char *format, ...) __attribute__((format(printf, 4, 5)));

static unsigned verdict(struct handshake *welcome, enum handshake_verdict given, unsigned effect,
			const char *format, ...)
{
	va_list arguments;

	va_start(arguments, format);
	vsnprintf(welcome->reason, sizeof welcome->reason, format, arguments);
	va_end(arguments);
	welcome->verdict = given;
	return effect;
}

static unsigned verdict_data_lost(const struct founding *founding, struct handshake *welcome,
				  uint64_t id, unsigned effect)
{
	return verdict(welcome, HANDSHAKE_DATA_LOST, effect,
		       "node %" PRIu64
		       " of cluster %s previously had another data directory. Its data is lost: "
		       "remove the node (annal cluster remove %" PRIu64
		       "), empty its data directory, start it under a new ID, and add it again "
		       "(annal cluster add)",
		       id, founding->cluster_name, id);
}

/*
 * Whether other nodes count on this one. If they do, the claim of a single peer must not make this node give
 * itself up.
 */
static bool serves(const struct founding *founding)
{
	return founding->running || founding->peers->stage == PEERS_STARTED;
}

/*
 * A peer has recorded another instance for this node. That does not mean that the peer's own data is lost, so
 * it hears no DATA_LOST.
 */
static unsigned judge_other_instance(const struct founding *founding, const struct handshake *hello,
				     struct handshake *welcome)
{
	if (serves(founding))
		return verdict(welcome, HANDSHAKE_MISMATCH, 0,
			       "node %" PRIu64 " reports that node %" PRIu64
			       " previously had a different data directory",
			       hello->from, founding->node_id);
	verdict_data_lost(founding, welcome, founding->node_id, 0);
	welcome->verdict = HANDSHAKE_MISMATCH;
	return FOUNDING_DATA_LOST;
}

/* Returns whether a member of another cluster with this name has sent the hello. */
static bool is_from_namesake(const struct founding *founding, const struct handshake *hello)
{
	return strcmp(hello->cluster_name, founding->cluster_name) == 0 &&
	       knows_cluster(founding->peers->cluster_id) && knows_cluster(hello->cluster_id) &&
	       memcmp(founding->peers->cluster_id, hello->cluster_id, CLUSTER_ID_BYTES) != 0;
}

/* The checks that hold for every purpose. True: the verdict is given. */
static bool judge_basics(const struct founding *founding, const struct handshake *hello,
			 struct handshake *welcome)
{
	if (hello->verdict != HANDSHAKE_NONE || hello->instance == 0)
		verdict(welcome, HANDSHAKE_MISMATCH, 0, "invalid handshake");
	else if (strcmp(hello->cluster_name, founding->cluster_name) != 0)
		verdict(welcome, HANDSHAKE_MISMATCH, 0,
			"node %" PRIu64
			" belongs to another cluster: its cluster-name is '%s', not '%s'",
			hello->from, hello->cluster_name, founding->cluster_name);
	else if (hello->from == founding->node_id && hello->purpose == HANDSHAKE_FORMING &&
		 hello->members_hash == founding->run)
		verdict(welcome, HANDSHAKE_LATER, 0, "this node has reached itself");
	else if (hello->from == founding->node_id)
		verdict(welcome, HANDSHAKE_MISMATCH, 0, "two nodes have the ID %" PRIu64,
			founding->node_id);
	else if (hello->to != founding->node_id)
		verdict(welcome, HANDSHAKE_MISMATCH, 0,
			"node %" PRIu64 " expected node %" PRIu64 ", but node %" PRIu64
			" is at this address",
			hello->from, hello->to, founding->node_id);
	else if (is_from_namesake(founding, hello))
		verdict(welcome, HANDSHAKE_MISMATCH, 0,
			"node %" PRIu64 " belongs to another cluster with the same name '%s' as "
			"the cluster of node %" PRIu64
			"; to join a cluster, start the node with an empty directory and omit it "
			"from initial-members",
			hello->from, founding->cluster_name, founding->node_id);
	else
		return false;
	return true;
}

static void set_confirmations(struct founding *founding, enum founding_confirmation confirmation)
{
	for (uint32_t i = 0; i < founding->roster.count; i++)
		if (founding->found[i].id != founding->node_id)
			founding->confirmations[i] = confirmation;
}

/* Notes that a member is empty. Only a response can confirm that, because the member's own question may be old. */
static unsigned note_found(struct founding *founding, uint64_t id, uint64_t instance,
			   uint16_t level, bool is_response)
{
	for (uint32_t i = 0; i < founding->roster.count; i++) {
		if (founding->found[i].id != id || id == founding->node_id)
			continue;
		if (founding->found[i].instance != instance)
			set_confirmations(founding, FOUNDING_UNASKED);
		founding->found[i].instance = instance;
		founding->levels[i] = level;
		if (is_response && founding->confirmations[i] == FOUNDING_ASKED)
			founding->confirmations[i] = FOUNDING_CONFIRMED;
	}
	if (founding_is_complete(founding))
		return FOUNDING_COMPLETE;
	return has_found_all(founding) ? FOUNDING_CONFIRM : FOUNDING_NOTHING;
}

/*
 * This node's cluster is formed. Its list is given only to nodes that are in it, and have the same data as
 * then.
 */
static unsigned judge_late_forming(const struct founding *founding, const struct handshake *hello,
				   struct handshake *welcome)
{
	const struct peers *peers = founding->peers;
	uint64_t known = 0;

	for (uint32_t i = 0; i < peers->initial_count; i++)
		if (peers->initial[i].id == hello->from)
			known = peers->initial[i].instance;
	/* A node that knows the cluster is not bootstrapping: it is the leader, which is about to add this node. */
	if (known == 0 && knows_cluster(hello->cluster_id))
		return verdict(welcome, HANDSHAKE_LATER, 0,
			       "node %" PRIu64 " is waiting to be added", founding->node_id);
	if (known == 0)
		return verdict(welcome, HANDSHAKE_MISMATCH, 0,
			       "cluster %s was bootstrapped with different initial members than "
			       "those of node %" PRIu64
			       ": to join, restart that node with an initial-members list that "
			       "omits it, and then add it",
			       founding->cluster_name, hello->from);
	if (known != hello->instance)
		return verdict_data_lost(founding, welcome, hello->from, 0);
	welcome->level = founding_level(founding);
	welcome->instance_count = peers->initial_count;
	memcpy(welcome->instances, peers->initial, sizeof welcome->instances);
	return verdict(welcome, HANDSHAKE_ACCEPTED, 0, "%s", "");
}

static unsigned judge_forming(struct founding *founding, const struct handshake *hello,
			      struct handshake *welcome)
{
	if (founding->peers->stage != PEERS_NEW)
		return judge_late_forming(founding, hello, welcome);
	if (founding_is_joining(founding))
		return verdict(welcome, HANDSHAKE_LATER, 0,
			       "node %" PRIu64 " is waiting to be added", founding->node_id);
	if (knows_cluster(hello->cluster_id) &&
	    hello->members_hash != roster_hash(&founding->roster))
		return verdict(welcome, HANDSHAKE_MISMATCH, 0,
			       "node %" PRIu64
			       " lists itself in its initial-members, so it is waiting to "
			       "bootstrap a new cluster; restart it with only existing members of "
			       "cluster %s in initial-members, then add it",
			       founding->node_id, founding->cluster_name);
	if (hello->members_hash != roster_hash(&founding->roster))
		return verdict(welcome, HANDSHAKE_MISMATCH, 0,
			       "nodes %" PRIu64 " and %" PRIu64
			       " were given different initial members",
			       hello->from, founding->node_id);
	/* The node that asks has told its own instance, too. */
	return verdict(welcome, HANDSHAKE_ACCEPTED,
		       note_found(founding, hello->from, hello->instance, hello->level, false),
		       "%s", "");
}

static unsigned judge_joining(struct founding *founding, const struct handshake *hello,
			      struct handshake *welcome)
{
	if (!founding_is_joining(founding) || !knows_cluster(hello->cluster_id) ||
	    hello->to_nonce == 0)
		return verdict(welcome, HANDSHAKE_LATER, 0,
			       "node %" PRIu64 " is still bootstrapping", founding->node_id);
	if (hello->to_instance != 0 && hello->to_instance != founding->peers->instance)
		return judge_other_instance(founding, hello, welcome);
	memcpy(founding->peers->cluster_id, hello->cluster_id, CLUSTER_ID_BYTES);
	founding->peers->stage = PEERS_FORMED;
	return verdict(welcome, HANDSHAKE_LATER, FOUNDING_ADOPTED, "node %" PRIu64 " is joining",
		       founding->node_id);
}

/* Returns whether the record is new. A member is always added as a spare, and gets its role after that is committed. */
static bool record_member(struct founding *founding, uint64_t id, uint64_t nonce, uint64_t instance)
{
	struct peers *peers = founding->peers;

	if (!peers_record(peers, id, nonce, instance))
		return false;
	peers->records[peers->record_count - 1].is_tentative =
		!founding->configuration_agreed &&
		configuration_find(founding->configuration, id)->role == RAFT_SPARE;
	return true;
}

bool founding_settle_records(struct founding *founding)
{
	struct peers *peers = founding->peers;
	uint32_t count = peers->record_count;
	struct endpoint endpoint;

	if (!founding->running || !founding->configuration_agreed ||
	    peers_count_tentative(peers) == 0)
		return false;
	peers->record_count = 0;
	for (uint32_t i = 0; i < count; i++) {
		struct peer_record record = peers->records[i];

		if (record.is_tentative &&
		    (!founding_find_member(founding->configuration, record.id, &endpoint) ||
		     endpoint.nonce != record.nonce))
			continue;
		record.is_tentative = false;
		peers->records[peers->record_count++] = record;
	}
	return true;
}

static bool is_member(const struct founding *founding, const struct handshake *hello)
{
	struct endpoint endpoint;

	/* A node that has just been added does not know its nonce yet. */
	return founding_find_member(founding->configuration, hello->from, &endpoint) &&
	       (hello->from_nonce == 0 || hello->from_nonce == endpoint.nonce);
}

bool founding_was_removed(const struct founding *founding, const struct handshake *hello)
{
	/*
	 * A removal that is not agreed upon may be taken back, and after a start it only looks settled. A node
	 * whose log is gone, or has not come yet, knows no members, so it cannot tell which nodes are none.
	 */
	if (!founding->running || !founding->configuration_settled ||
	    !founding->configuration_agreed || founding->configuration->n == 0 ||
	    is_member(founding, hello))
		return false;
	/* That node was in an earlier configuration than the one here. */
	if (hello->configuration_index != 0 &&
	    hello->configuration_index <= founding->configuration_index)
		return true;
	/*
	 * A record does not say when the member was added, and it outlasts log entries that were lost in a power cut or are not
	 * replayed yet. Only a leader has every committed addition in its log.
	 */
	if (!founding->leads)
		return false;
	return hello->from_nonce != 0
		       ? peers_instance_of(founding->peers, hello->from, hello->from_nonce) != 0
		       : peers_has(founding->peers, hello->from, hello->instance);
}

/*
 * Whether to refuse a peer that the configuration here lacks. A new leader may be unknown to a member that
 * lags, but has that member in its own configuration, and so knows its nonce. A node that is being added does
 * not know itself as a member yet, and accepts every peer.
 */
static bool is_out_of_place(const struct founding *founding, const struct handshake *hello)
{
	struct endpoint own;

	return founding->configuration_settled &&
	       founding_find_member(founding->configuration, founding->node_id, &own) &&
	       hello->to_nonce != own.nonce;
}

static unsigned judge_member(struct founding *founding, const struct handshake *hello,
			     struct handshake *welcome)
{
	struct endpoint endpoint = {0};
	bool member = founding_find_member(founding->configuration, hello->from, &endpoint);
	/* A node that has just been added does not know its nonce yet. */
	uint64_t nonce = hello->from_nonce != 0 ? hello->from_nonce : endpoint.nonce;
	uint64_t recorded = peers_instance_of(founding->peers, hello->from, nonce);

	if (!knows_cluster(hello->cluster_id))
		return verdict(welcome, HANDSHAKE_LATER, 0, "the cluster ID is missing");
	if (hello->to_instance != 0 && hello->to_instance != founding->peers->instance)
		return judge_other_instance(founding, hello, welcome);
	if (recorded != 0 && recorded != hello->instance)
		return verdict_data_lost(founding, welcome, hello->from, 0);
	if (founding_was_removed(founding, hello))
		return verdict(welcome, HANDSHAKE_REMOVED, 0,
			       "node %" PRIu64 " was removed from cluster %s", hello->from,
			       founding->cluster_name);
	if (!founding->running)
		return verdict(welcome, HANDSHAKE_LATER, 0, "node %" PRIu64 " is catching up",
			       founding->node_id);
	bool known = member && nonce == endpoint.nonce;

	if (!known && is_out_of_place(founding, hello))
		return verdict(welcome, HANDSHAKE_LATER, 0,
			       "node %" PRIu64 " does not recognize node %" PRIu64 " as a member",
			       founding->node_id, hello->from);
	bool added = known && record_member(founding, hello->from, nonce, hello->instance);

	return verdict(welcome, HANDSHAKE_ACCEPTED, added ? FOUNDING_RECORDED : 0, "%s", "");
}

static unsigned judge(struct founding *founding, const struct handshake *hello,
		      struct handshake *welcome)
{
	if (judge_basics(founding, hello, welcome))
		return hello->purpose == HANDSHAKE_RAFT && is_from_namesake(founding, hello) &&
				       peers_is_alone(founding->peers)
			       ? FOUNDING_RIVAL
			       : FOUNDING_NOTHING;
	if (hello->purpose == HANDSHAKE_FORMING)
		return judge_forming(founding, hello, welcome);
	if (founding->peers->stage == PEERS_NEW)
		return judge_joining(founding, hello, welcome);
	return judge_member(founding, hello, welcome);
}

/* A refused peer must not learn anything that would let it in the next time. */
static void conceal(const struct founding *founding, const struct handshake *hello,
		    struct handshake *welcome)
{
	ASSERT(welcome->verdict > HANDSHAKE_ACCEPTED && welcome->instance_count == 0);
	welcome->instance = welcome->to_instance = welcome->members_hash = 0;
	welcome->from_nonce = welcome->to_nonce = welcome->configuration_index = 0;
	snprintf(welcome->endpoint, sizeof welcome->endpoint, "%s", founding->endpoint);
	if (memcmp(welcome->cluster_id, hello->cluster_id, CLUSTER_ID_BYTES) != 0)
		memset(welcome->cluster_id, 0, CLUSTER_ID_BYTES);
}

unsigned founding_judge(struct founding *founding, const struct handshake *hello,
			struct handshake *welcome)
{
	introduce(founding, hello->from, welcome);
	welcome->purpose = hello->purpose;
	unsigned effects = judge(founding, hello, welcome);

	if (welcome->verdict != HANDSHAKE_ACCEPTED)
		conceal(founding, hello, welcome);
	return effects;
}

/* ---- judging a welcome ---- */

static unsigned problem_set(char problem[HANDSHAKE_REASON_BYTES], unsigned effect,
			    const char *format, ...) __attribute__((format(printf, 3, 4)));

static unsigned problem_set(char problem[HANDSHAKE_REASON_BYTES], unsigned effect,
			    const char *format, ...)
{
	va_list arguments;

	va_start(arguments, format);
	vsnprintf(problem, HANDSHAKE_REASON_BYTES, format, arguments);
	va_end(arguments);
	return effect;
}

/* This is the list of a formed cluster: may this node form, too? */
static unsigned take_list(struct founding *founding, const struct handshake *welcome,
			  char problem[HANDSHAKE_REASON_BYTES])
{
	struct handshake lost = {0};
	uint64_t own = 0;

	for (uint32_t i = 0; i < welcome->instance_count; i++)
		if (welcome->instances[i].id == founding->node_id)
			own = welcome->instances[i].instance;
	if (own != 0 && own != founding->peers->instance) {
		verdict_data_lost(founding, &lost, founding->node_id, 0);
		return problem_set(problem, FOUNDING_DATA_LOST, "%s", lost.reason);
	}
	if (own == 0 || welcome->instance_count != founding->roster.count)
		return problem_set(problem, FOUNDING_NOTHING,
				   "cluster %s was bootstrapped with different initial members "
				   "than those of node %" PRIu64,
				   founding->cluster_name, founding->node_id);
	for (uint32_t i = 0; i < welcome->instance_count; i++)
		note_found(founding, welcome->instances[i].id, welcome->instances[i].instance,
			   welcome->level, false);
	/* The node that formed has confirmed this list. */
	if (has_found_all(founding))
		set_confirmations(founding, FOUNDING_CONFIRMED);
	return founding_is_complete(founding) ? FOUNDING_COMPLETE : FOUNDING_NOTHING;
}

static unsigned welcomed_forming(struct founding *founding, uint64_t peer,
				 const struct handshake *welcome,
				 char problem[HANDSHAKE_REASON_BYTES])
{
	if (founding->peers->stage != PEERS_NEW || welcome->verdict != HANDSHAKE_ACCEPTED)
		return FOUNDING_NOTHING;
	if (welcome->instance_count > 0)
		return take_list(founding, welcome, problem);
	return note_found(founding, peer, welcome->instance, welcome->level, true);
}

static unsigned welcomed_member(struct founding *founding, uint64_t peer,
				const struct handshake *welcome,
				char problem[HANDSHAKE_REASON_BYTES])
{
	struct endpoint endpoint;

	if (memcmp(welcome->cluster_id, founding->peers->cluster_id, CLUSTER_ID_BYTES) != 0)
		return problem_set(problem, FOUNDING_NOTHING,
				   "node %" PRIu64 " belongs to another cluster", peer);
	if (!founding_find_member(founding->configuration, peer, &endpoint))
		return FOUNDING_USE; /* the peer is a leader that is not in the configuration here yet, and this is the answer to it */
	uint64_t recorded = peers_instance_of(founding->peers, peer, endpoint.nonce);

	if (recorded != 0 && recorded != welcome->instance)
		return problem_set(problem, FOUNDING_NOTHING,
				   "node %" PRIu64 " restarted with a different data directory",
				   peer);
	return record_member(founding, peer, endpoint.nonce, welcome->instance)
		       ? FOUNDING_USE | FOUNDING_RECORDED
		       : FOUNDING_USE;
}

unsigned founding_welcomed(struct founding *founding, uint64_t peer,
			   const struct handshake *welcome, char problem[HANDSHAKE_REASON_BYTES])
{
	bool same_cluster =
		strcmp(welcome->cluster_name, founding->cluster_name) == 0 &&
		(!knows_cluster(founding->peers->cluster_id) ||
		 memcmp(welcome->cluster_id, founding->peers->cluster_id, CLUSTER_ID_BYTES) == 0);

	problem[0] = '\0';
	if (welcome->from != peer)
		return problem_set(problem, FOUNDING_NOTHING,
				   "node %" PRIu64 " responded instead of node %" PRIu64,
				   welcome->from, peer);
	if (welcome->verdict == HANDSHAKE_DATA_LOST && same_cluster)
		return problem_set(problem, FOUNDING_DATA_LOST, "%s", welcome->reason);
	if (welcome->verdict == HANDSHAKE_REMOVED && same_cluster)
		return problem_set(problem, FOUNDING_REMOVED, "%s", welcome->reason);
	if (welcome->purpose == HANDSHAKE_FORMING)
		return welcomed_forming(founding, peer, welcome, problem);
	if (welcome->verdict != HANDSHAKE_ACCEPTED)
		return FOUNDING_NOTHING;
	return welcomed_member(founding, peer, welcome, problem);
}

bool founding_believes(const struct founding *founding, uint64_t peer, const char *endpoint)
{
	const struct raft_server *server = configuration_find(founding->configuration, peer);

	return !serves(founding) || (server != NULL && strcmp(server->address, endpoint) == 0);
}

void founding_judge_new_member(const struct founding *founding, uint64_t id,
			       const struct handshake *welcome,
			       char problem[HANDSHAKE_REASON_BYTES])
{
	/* A node that was being added, and has the cluster id already, waits for no first configuration. */
	bool ours = memcmp(welcome->cluster_id, founding->peers->cluster_id, CLUSTER_ID_BYTES) == 0;

	problem[0] = '\0';
	if (welcome->from != id)
		problem_set(problem, FOUNDING_NOTHING,
			    "the address belongs to node %" PRIu64 ", not node %" PRIu64,
			    welcome->from, id);
	else if (welcome->verdict == HANDSHAKE_ACCEPTED && !ours)
		problem_set(problem, FOUNDING_NOTHING,
			    "the node is bootstrapping its own cluster; omit the node from its "
			    "initial-members and restart it");
	else if (welcome->verdict > HANDSHAKE_LATER && !ours)
		problem_set(problem, FOUNDING_NOTHING, "%s", welcome->reason);
}

bool founding_knew(const struct founding *founding, uint64_t id)
{
	for (uint32_t i = 0; i < founding->peers->record_count; i++)
		if (founding->peers->records[i].id == id)
			return true;
	return false;
}
