/*
 * When a node is started again at another address, the other members look for it where the log says, and do
 * not find it. So the node says at its start what to do. A node that is alone has nobody who could change the
 * log for it, and does so itself.
 */
#include "raft/replica_inside.h"

#include "base/log.h"

#include <arpa/inet.h>
#include <inttypes.h>
#include <string.h>

static bool is_number(const char *host)
{
	uint8_t bytes[sizeof(struct in6_addr)];

	return inet_pton(AF_INET, host, bytes) == 1 || inet_pton(AF_INET6, host, bytes) == 1;
}

/* A name and a number may mean the same machine. With the same port they are taken for that. */
static bool is_elsewhere(const char *known, const char *here)
{
	struct address one, other;
	struct error error;

	if (address_parse(known, &one, &error) != 0 || address_parse(here, &other, &error) != 0)
		return false;
	return one.port != other.port ||
	       (strcmp(one.host, other.host) != 0 && is_number(one.host) == is_number(other.host));
}

void replica_compare_address(struct replica *replica)
{
	const struct replica_options *options = &replica->options;
	const struct raft_configuration *configuration = &replica->instance->raft.configuration;
	struct endpoint known;

	if (!founding_find_member(configuration, options->node_id, &known) ||
	    (!is_elsewhere(known.peer, options->peer_advertise) &&
	     !is_elsewhere(known.client, options->client_advertise)))
		return;
	replica->moves_itself = configuration->n == 1 && options->initial_members[0] == '\0';
	log_warn(
		"replica",
		"this node's configured address differs from its address in the cluster membership",
		"known=%s/%s here=%s/%s do=\"%s%" PRIu64 " %s %s\"", known.peer, known.client,
		options->peer_advertise, options->client_advertise,
		replica->moves_itself ? "no action is required; a single node automatically runs: "
					"annal cluster move "
				      : "annal cluster move ",
		options->node_id, options->peer_advertise, options->client_advertise);
}

static void on_moved(void *arg, int status, const struct error *error)
{
	struct replica *replica = arg;

	if (status == 0)
		log_info("replica", "updated this node's address in the cluster membership",
			 "client=%s", replica->options.client_advertise);
	else
		log_warn("replica", "cannot change this node's address in the cluster membership",
			 "reason=\"%s\"", error->message);
}

void replica_step_move(struct replica *replica)
{
	if (!replica->moves_itself || !replica_is_ready(replica) || replica->stop != STOP_NOT ||
	    replica->members.kind != MEMBERS_NONE)
		return;
	replica->moves_itself = false;
	members_move(&replica->members, replica->instance, replica->options.node_id,
		     replica->options.peer_advertise, replica->options.client_advertise, on_moved,
		     replica);
}
