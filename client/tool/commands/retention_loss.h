/* Estimates how many events a change of a retention policy would delete, for the confirmation prompt. Only reads. */
#ifndef CLIENT_TOOL_RETENTION_LOSS_H
#define CLIENT_TOOL_RETENTION_LOSS_H

#include "client/c/annal.h"

struct retention_loss {
	uint64_t events, lost;
	uint64_t streams;
};

/*
 * Computes the loss if `policy` became the policy of the stream or of the category; one of the two is NULL. For a category,
 * `lost` is an upper bound: a stream's own limit that equals the category's current limit cannot be told from an inherited
 * one. Returns the client's error if a read fails.
 */
enum annal_code retention_loss_find(struct annal_client *client, const char *stream,
				    const char *category, const struct annal_retention *policy,
				    struct retention_loss *loss);

#endif
