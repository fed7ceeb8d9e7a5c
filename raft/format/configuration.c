#include "raft/format/configuration.h"

#include "base/bytes.h"
#include "base/limits.h"
#include "raft/format/endpoint.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

#define CONFIGURATION_FORMAT 1

bool configuration_is_whole(struct span bytes)
{
	if (bytes.size < 9 || bytes.data[0] != CONFIGURATION_FORMAT)
		return false;
	struct span rest = span_of(bytes.data + 9, bytes.size - 9);

	for (uint64_t left = bytes_le64(bytes.data + 1); left > 0; left--) {
		const uint8_t *end =
			rest.size > 8 ? memchr(rest.data + 8, '\0', rest.size - 8) : NULL;

		if (end == NULL || end + 1 == rest.data + rest.size)
			return false;
		rest = span_of(end + 2, rest.size - (size_t)(end + 2 - rest.data));
	}
	return true;
}

/* Read one server of a configuration. */
static int decode_server(struct span *rest, struct raft_configuration *configuration,
			 struct error *error)
{
	const uint8_t *end = rest->size > 8 ? memchr(rest->data + 8, '\0', rest->size - 8) : NULL;

	if (end == NULL || end + 1 == rest->data + rest->size)
		return error_set(error, -EBADMSG, "the cluster membership record is truncated");
	uint64_t id = bytes_le64(rest->data);
	const char *address = (const char *)rest->data + 8;
	int role = end[1];

	if (id == 0 || role > RAFT_SPARE)
		return error_set(
			error, -EBADMSG,
			"the cluster membership record contains an invalid member (ID %" PRIu64
			", role %d)",
			id, role);
	if (raft_configuration_add(configuration, id, address, role) != 0)
		return error_set(error, -EBADMSG,
				 "invalid cluster membership record: duplicate node ID %" PRIu64
				 " or address %s",
				 id, address);
	*rest = span_of(end + 2, rest->size - (size_t)(end + 2 - rest->data));
	return 0;
}

int configuration_load(struct span bytes, struct raft_configuration *configuration,
		       struct error *error)
{
	int status = 0;

	raft_configuration_init(configuration);
	if (bytes.size < 9 || bytes.data[0] != CONFIGURATION_FORMAT)
		return error_set(error, -EBADMSG,
				 "invalid cluster membership record: unrecognized format");
	uint64_t count = bytes_le64(bytes.data + 1);
	struct span rest = span_of(bytes.data + 9, bytes.size - 9);

	if (count == 0 || count > LIMIT_MEMBERS)
		return error_set(
			error, -EBADMSG,
			"the cluster membership record has an invalid member count of %" PRIu64,
			count);
	for (uint64_t i = 0; i < count && status == 0; i++)
		status = decode_server(&rest, configuration, error);
	/* libraft fills up with zeros to a multiple of 8. */
	if (status == 0 && (rest.size >= 8 || bytes.size % 8 != 0))
		status = error_set(error, -EBADMSG,
				   "the cluster membership record has an invalid size");
	if (status < 0)
		raft_configuration_close(configuration);
	return status;
}

int configuration_decode(struct span bytes, struct raft_configuration *configuration,
			 struct error *error)
{
	struct endpoint endpoint;
	int status = configuration_load(bytes, configuration, error);

	if (status < 0)
		return status;
	for (unsigned i = 0; i < configuration->n; i++) {
		if (endpoint_parse(configuration->servers[i].address, &endpoint, error) == 0)
			continue;
		raft_configuration_close(configuration);
		return -EBADMSG;
	}
	return 0;
}

const struct raft_server *configuration_find(const struct raft_configuration *configuration,
					     uint64_t id)
{
	for (unsigned i = 0; configuration != NULL && i < configuration->n; i++)
		if (configuration->servers[i].id == id)
			return &configuration->servers[i];
	return NULL;
}
