/*
 * What each member says of itself, for `cluster_status` with `figures`: its version, its disk, its last backup. A member of the
 * first release says its version alone. Loop thread.
 */
#ifndef NODE_CLUSTER_SELF_REPORT_H
#define NODE_CLUSTER_SELF_REPORT_H

#include "base/limits.h"
#include "node/request/request.h"

#define REPORT_VERSION_BYTES 64u
#define REPORT_UNKNOWN       UINT64_MAX

struct self_report {
	uint64_t id;                        /* of the member */
	char version[REPORT_VERSION_BYTES]; /* "": it has not answered */
	uint64_t disk_free_bytes, disk_size_bytes;
	uint64_t last_backup_ms; /* since 1970; 0: it has made none */
};

struct self_reports {
	uint32_t count;
	struct self_report of[LIMIT_MEMBERS];
};

/* Asks all members, for a second at most, and then calls done(), which answers and releases the request. */
void self_reports_get(struct request *request,
		      void (*done)(struct request *request, const struct self_reports *reports));

#endif
