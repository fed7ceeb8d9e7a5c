/*
 * Says in the log which peers are not reached, or not heard, and why: after some seconds, and then each minute. Between
 * two nodes there is a connection in either direction, so that a path that works one way can be told.
 */
#include "raft/peer/transport_inside.h"

#include "base/clock.h"
#include "base/log.h"

#include <inttypes.h>
#include <stdio.h>

#define SILENCE_MS 5000
#define AGAIN_MS   60000
#define HEARD_MS   2000 /* a peer that runs sends news four times a second */
#define ABSENCE_MS 2000 /* so long between two looks means that this process did not run */

void transport_link_problem(struct link *link, const char *problem)
{
	snprintf(link->problem, sizeof link->problem, "%s", problem);
}

static const char *what_is_wrong(bool up, bool heard)
{
	if (up)
		return "this node can connect to the peer, but receives no response";
	return heard ? "the peer can reach this node, but this node cannot reach the peer"
		     : "a peer is unreachable";
}

static void look_at(struct link *link, int64_t now)
{
	const struct transport *transport = link->transport;
	int64_t heard_ms = transport_contact_of(link->transport, link->peer)->heard_ms;
	bool up = link->state == LINK_UP, heard = heard_ms > 0 && now - heard_ms < HEARD_MS;
	int64_t since = link->turned_ms;

	if (up && heard) {
		link->warned_ms = 0;
		return;
	}
	if (up && heard_ms > since)
		since = heard_ms;
	if (transport->listens_since_ms > since)
		since = transport->listens_since_ms;
	if (now - since < SILENCE_MS || (link->warned_ms > 0 && now - link->warned_ms < AGAIN_MS))
		return;
	link->warned_ms = now;
	log_warn("transport", "cannot communicate with a peer",
		 "peer=%" PRIu64 " address=%s seconds=%" PRId64 " what=\"%s\" reason=\"%s\"",
		 link->peer, link->endpoint, (now - since) / 1000, what_is_wrong(up, heard),
		 up ? "the peer is frozen, or its responses do not reach this node"
		    : link->problem);
}

void transport_note_failed_ask(const struct link *link)
{
	struct contact *contact = transport_contact_of(link->transport, link->peer);
	int64_t now = clock_monotonic_ms();

	if (contact->warn_ms == 0)
		contact->warn_ms = now + SILENCE_MS;
	if (now < contact->warn_ms)
		return;
	contact->warn_ms = now + AGAIN_MS;
	log_warn("transport",
		 "cannot connect to a new member; check that it is running, and that its "
		 "peer-listen setting covers this address",
		 "peer=%" PRIu64 " address=%s reason=\"%s\"", link->peer, link->endpoint,
		 link->problem);
}

void transport_look_for_silence(struct transport *transport)
{
	int64_t now = clock_monotonic_ms();

	if (now - transport->looked_ms > ABSENCE_MS)
		transport->listens_since_ms = now;
	transport->looked_ms = now;
	for (struct link *link = transport->links; link != NULL; link = link->next)
		if (!link->closing && link->purpose == HANDSHAKE_RAFT &&
		    now - link->wanted_ms < HEARD_MS)
			look_at(link, now);
}
