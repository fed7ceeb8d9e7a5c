/*
 * The nodes that a continuous backup reads from: those in the URL, and the members that they name. A source stays with one node
 * until that node fails. Each source belongs to one thread.
 */
#ifndef CLIENT_TOOL_BACKUP_SOURCE_H
#define CLIENT_TOOL_BACKUP_SOURCE_H

#include "base/format/backup_file.h"
#include "client/tool/shared/tool.h"

#define BACKUP_SOURCE_NODES         32
#define BACKUP_SOURCE_ADDRESS_BYTES 272

enum backup_outcome {
	BACKUP_DONE,
	BACKUP_UNAVAILABLE,  /* another node, or a later attempt, may succeed */
	BACKUP_CANNOT_WRITE, /* the destination failed, so another node would not help */
	BACKUP_REJECTED,     /* the credentials are invalid, or the node has another log */
};

struct backup_source {
	const struct tool *tool;
	char addresses[BACKUP_SOURCE_NODES][BACKUP_SOURCE_ADDRESS_BYTES];
	uint32_t count, in_url, current;
	struct annal_client *client; /* of the current node, or NULL */
	uint32_t timeout_ms;         /* grows while no node responds in time */
	bool has_cluster_id;         /* otherwise the first node that responds sets it */
	uint8_t cluster_id[BACKUP_CLUSTER_ID_BYTES];
	/* Whether the leader confirmed that the current node had every acknowledged write when the attempt began. */
	bool is_current;
	uint64_t
		node_reserve_bytes; /* disk-free-bytes of a node that shares the destination's disk; 0: none is known */
	struct error error; /* why the last call failed */
};

void backup_source_init(struct backup_source *source, const struct tool *tool);
void backup_source_disconnect(struct backup_source *source);

/*
 * Call attempt() with one node after another until it succeeds on a node that is current. A node that cannot reach a leader
 * gets its attempt too, because its records may be the last that survive. Returns
 * BACKUP_REJECTED if a node in the URL rejected the backup and no other node succeeded.
 */
enum backup_outcome backup_source_try(struct backup_source *source,
				      enum backup_outcome (*attempt)(void *arg,
								     struct backup_source *source),
				      void *arg);

/* A download from the current node. */
struct backup_download {
	const char *path; /* created or replaced; removed after a failure */
	bool is_increment;
	uint64_t after, after_hash;
	const char *directory; /* that contains `path` */
	/* Results. The file is synced and checked. There is none if the log has not grown. */
	bool is_empty;
	struct backup_header header;
	uint64_t bytes;
};

/* Fails before it takes the disk space that increments or a node on the same disk need. */
enum backup_outcome backup_source_download(struct backup_source *source,
					   struct backup_download *download);
/* Tell the current node that the backup is stored up to this position, for its metrics. `name` can be NULL. */
enum backup_outcome backup_source_confirm(struct backup_source *source, uint64_t position,
					  const char *name);

#endif
