/*
 * In every seventh seed, widens two windows that are otherwise too short for a request to fall into: between two pages of a
 * catch-up, and between the two reads of `load`.
 */
#include "base/mp.h"
#include "node/leader/peer_client.h"
#include "node/read/snapshot_find.h"
#include "tests/sim/whole/whole.h"

#include <string.h>

#define PAGE_BYTES_MAX 8192
#define STALL_NS       (40 * OS_MS)

bool whole_is_widened(void)
{
	return whole.options.seed % 7 == 0;
}

static void write_with_small_page(struct buffer *into, struct span params)
{
	struct mp_reader reader = mp_reader_of(params);
	struct span key, value;
	uint32_t pairs = 0;

	(void)mp_read_map(&reader, &pairs);
	mp_write_map(into, pairs);
	while (mp_read_str(&reader, &key) && mp_read_raw(&reader, &value)) {
		mp_write_str(into, key);
		if (span_equal_string(key, "max_bytes"))
			mp_write_u64(into, os_between(1, PAGE_BYTES_MAX));
		else
			buffer_append_span(into, value);
	}
}

WHOLE_WRAP(peer_client_call);

/* At its real size, one page holds almost any catch-up of a run. */
void wrap_peer_client_call(struct peer_client *client, struct peer_call *call, const char *method,
			   struct span params)
{
	struct buffer changed = {0};

	if (whole_is_widened() && nemesis_throttles_catch_up() && strcmp(method, "read_all") == 0) {
		write_with_small_page(&changed, params);
		params = buffer_span(&changed);
	}
	real_peer_client_call(client, call, method, params);
	buffer_close(&changed);
}

WHOLE_WRAP(snapshot_find);

int wrap_snapshot_find(struct store *store, struct span stream, uint64_t max_version,
		       uint64_t *from, struct snapshot_found *found, struct error *error)
{
	int status = real_snapshot_find(store, stream, max_version, from, found, error);

	if (whole_is_widened() && snapshot_is_being_stored(stream))
		os_sleep(os_between(0, STALL_NS));
	return status;
}
