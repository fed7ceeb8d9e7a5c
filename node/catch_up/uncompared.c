#include "node/catch_up/uncompared.h"

#include "base/file.h"
#include "node/core/core.h"
#include "node/core/data_dir.h"
#include "storage/format/hole.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define PATH_BYTES (SETTING_TEXT_BYTES + 16)
#define TEXT_BYTES 160

struct range {
	uint64_t first, last; /* first is 0 if there is no range */
	uint64_t horizon;     /* the records up to here hide or supersede all of the range */
};

static int load(const struct node *node, char path[PATH_BYTES], struct range *range,
		struct error *error)
{
	char text[TEXT_BYTES], *at = text;

	snprintf(path, PATH_BYTES, "%s/uncompared", node->settings.data_dir);
	int rc = file_read_text(path, text, sizeof text, error);

	range->first = strtoull(at, &at, 10);
	range->last = strtoull(at, &at, 10);
	range->horizon = strtoull(at, &at, 10);
	return rc == -ENOENT ? 0 : rc;
}

int uncompared_note(struct node *node, struct span items, uint64_t horizon, struct error *error)
{
	char path[PATH_BYTES], text[TEXT_BYTES];
	uint64_t head = store_head(node->store);
	struct range noted;
	struct hole hole;

	/* Without a horizon, a record may be superseded only after the catch-up. */
	if (hole_parse(items, &hole) != 0 || hole.first > head || horizon == 0)
		return 0;
	int rc = load(node, path, &noted, error);

	/* A later hole of the same catch-up adds only records that came from a peer, unless it begins earlier. */
	if (rc != 0 || (noted.first != 0 && noted.first < hole.first))
		return rc;
	snprintf(text, sizeof text, "%" PRIu64 " %" PRIu64 " %" PRIu64 "\n", hole.first, head,
		 horizon);
	return file_replace(path, span_of_string(text), error);
}

static int report_diverged(const struct node *node, uint64_t position, struct error *error)
{
	char evidence[TEXT_BYTES];

	snprintf(evidence, sizeof evidence,
		 "its record at position %" PRIu64 " is not the one that the cluster has collected",
		 position);
	int rc = data_dir_mark_diverged(node->settings.data_dir, evidence, error);

	return rc != 0 ? rc : error_set(error, -EBADMSG, DATA_DIR_DIVERGED_FORMAT, evidence);
}

int uncompared_check(struct node *node, struct error *error)
{
	char path[PATH_BYTES];
	struct range range;
	uint64_t position = 0;
	int rc = load(node, path, &range, error);

	if (rc != 0 || range.first == 0)
		return rc;
	/* A catch-up ends before the horizon only if the node stopped before it took the hole. */
	if (range.horizon <= store_head(node->store)) {
		rc = store_flush(node->store, error);
		if (rc == 0)
			rc = store_find_in_effect(node->store, range.first, range.last, &position,
						  error);
	}
	if (rc != 0)
		return rc;
	if (position != 0)
		return report_diverged(node, position, error);
	if (unlink(path) != 0)
		return error_set_errno(error, errno, "cannot remove %s", path);
	return file_sync_parent(path, error);
}
