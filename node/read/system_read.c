#include "node/read/system_read.h"

#include "storage/format/system_record.h"

#include <errno.h>

int system_read_last(struct store *store, const char *prefix, struct span name, struct page *page,
		     struct stream_status *status, struct error *error)
{
	const struct read_range range = {.backward = true, .limit = 1, .bytes_max = 1};
	struct buffer stream = {0};

	system_stream_name(prefix, name, &stream);
	int rc = store_read_stream(store, buffer_span(&stream), &range, page, status, error);

	buffer_close(&stream);
	return rc;
}

struct listing {
	const struct system_list *list;
	struct name_page names;
	struct buffer entries; /* one map each */
	uint32_t count;
	uint32_t visited; /* how many of the names */
};

static int find_names(struct read_job *job, struct store *store, struct listing *listing)
{
	struct name_range range = {.kind = NAMES_STREAMS, .limit = job->names.limit};
	struct buffer prefix = {0}, after = {0};

	system_stream_name(listing->list->prefix, job->names.prefix, &prefix);
	range.prefix = buffer_span(&prefix);
	if (job->names.after.size > 0) {
		system_stream_name(listing->list->prefix, job->names.after, &after);
		range.after = buffer_span(&after);
	}
	int rc = store_list_names(store, &range, &listing->names, &job->error);

	buffer_close(&prefix);
	buffer_close(&after);
	return rc;
}

/* Visits the names as long as their entries fit. */
static int write_entries(struct read_job *job, struct store *store, struct listing *listing)
{
	const struct system_list *list = listing->list;
	int rc = 0;

	for (; rc == 0 && listing->visited < listing->names.count; listing->visited++) {
		struct span stream = name_page_name(&listing->names, listing->visited);
		size_t size = listing->entries.size;

		if (listing->visited > 0 &&
		    size + stream.size + list->entry_bytes_max > job->range.bytes_max)
			break;
		rc = list->write_entry(job, store, system_name(stream, list->prefix),
				       &listing->entries);
		listing->count += listing->entries.size > size;
	}
	return rc;
}

static void write_result(struct buffer *into, const struct listing *listing)
{
	bool end = listing->names.end && listing->visited == listing->names.count;

	ASSERT(end || listing->visited > 0);
	mp_write_map(into, 4);
	mp_write_string(into, listing->list->key);
	mp_write_array(into, listing->count);
	buffer_append_span(into, buffer_span(&listing->entries));
	mp_write_string(into, "next");
	if (end)
		mp_write_nil(into);
	else
		mp_write_str(into,
			     system_name(name_page_name(&listing->names, listing->visited - 1),
					 listing->list->prefix));
	mp_put_bool(into, "end", end);
	mp_put_u64(into, "head", listing->names.head);
}

int system_read_list(struct read_job *job, struct store *store, const struct system_list *list)
{
	struct listing listing = {.list = list};
	int rc = find_names(job, store, &listing);

	if (rc == 0)
		rc = write_entries(job, store, &listing);
	if (rc == 0)
		write_result(&job->result, &listing);
	buffer_close(&listing.names.entries);
	buffer_close(&listing.names.text);
	buffer_close(&listing.entries);
	return rc == -ENOENT ? -EBADMSG : rc; /* -ENOENT would mean that there is no list */
}
