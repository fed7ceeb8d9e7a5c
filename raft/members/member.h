/* A member of the cluster as the operator and other nodes are told of it. */
#ifndef RAFT_MEMBER_H
#define RAFT_MEMBER_H

#include "base/address.h"
#include "base/error.h"

#include <stdint.h>

enum member_role { MEMBER_VOTER, MEMBER_STANDBY, MEMBER_SPARE };
const char *member_role_name(enum member_role role); /* "voter", "standby", "spare" */

struct member {
	uint64_t id;
	enum member_role role;
	char peer_address[ADDRESS_TEXT_BYTES];
	char client_address[ADDRESS_TEXT_BYTES];
	bool reached; /* this node has a connection to its peer address; false for this node itself */
	/* Known to the leader only; `known` says whether they are set. */
	bool known;
	uint64_t match_index;
	int64_t last_contact_ms; /* since its last message; -1 never */
	/* The position of its last record, as it has told last; `told`: it has. Known on every node. */
	bool told;
	uint64_t head;
};

/* A change of members is over: 0 or -errno (raft/replica.h says which). */
typedef void (*member_done)(void *arg, int status, const struct error *error);

#endif
