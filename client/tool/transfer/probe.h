/*
 * Finds out whether an event ID is stored, without storing anything and without the read grant. A
 * probe is an append that expects an impossible version: the node checks for duplicates first.
 * Probes count toward the write rate of a user or token, and wait for as long as that limit requires.
 */
#ifndef CLIENT_TOOL_TRANSFER_PROBE_H
#define CLIENT_TOOL_TRANSFER_PROBE_H

#include "client/c/annal.h"

struct probe_round;

struct tool_probe {
	const char *stream;
	const uint8_t *id;
	uint64_t position;    /* of the stored event; 0 if the stream has no event with this ID */
	uint64_t version;     /* of the stored event, or otherwise of the stream */
	enum annal_code code; /* not ANNAL_OK if the probe failed */
	char message[512];
	struct probe_round *round; /* private; NULL once the node has responded */
};

/*
 * Fills in the position and version of each probe. No other request may be in flight. Returns
 * ANNAL_OK, or a failure, whose code and message are also set in `failure`. A failure that a retry can
 * resolve takes precedence.
 */
enum annal_code tool_probe_all(struct annal_client *client, struct tool_probe *probes,
			       uint32_t count, struct annal_error *failure);
/*
 * Fills in only the positions of new probes, with one request. Returns false unless the IDs are all new, or are
 * all stored at consecutive positions.
 */
bool tool_probe_together(struct annal_client *client, struct tool_probe *probes, uint32_t count);

#endif
