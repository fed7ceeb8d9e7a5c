#include "node/metrics/sampler.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/container_of.h"
#include "base/directory.h"
#include "base/format/import_checkpoint.h"
#include "base/memory.h"
#include "base/memory_limit.h"
#include "base/text.h"
#include "node/client_state/checkpoint.h"
#include "node/core/core.h"
#include "node/metrics/next_events.h"
#include "node/request/request.h"
#include "storage/format/erasure.h"
#include "storage/format/record.h"
#include "storage/format/system_record.h"
#include "storage/timers.h"
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

struct sampler_waiter {
	struct request *request;
	void (*respond)(struct request *request);
	uint64_t round; /* the sample that it waits for */
	LIST_ENTRY(sampler_waiter) entry;
};

struct sampler {
	struct node *node;
	struct work work;
	struct node_post post;
	bool working, with_consumers;
	uint64_t round; /* samples started so far */
	LIST_HEAD(, sampler_waiter) waiters;
	struct sample found;
	struct sample next;             /* the worker's, while it works */
	struct next_events next_events; /* the worker's */
};

/* ---- on a worker ---- */

static void count_inodes(const char *data_dir, struct sample *found)
{
	struct statvfs disk;
	bool is_known = statvfs(data_dir, &disk) == 0;

	found->inodes = is_known ? disk.f_files : 0;
	found->free_inodes = is_known ? disk.f_favail : 0;
}

/* Sums the regular files directly in DATA_DIR/NAME. */
static uint64_t folder_bytes(const char *data_dir, const char *name, bool *has_failed)
{
	char path[SETTING_TEXT_BYTES + 300];
	struct directory listed;
	struct error error;
	struct stat found;
	uint64_t bytes = 0;

	snprintf(path, sizeof path, "%s/%s", data_dir, name);
	*has_failed |= error_may_pass(directory_list(&listed, path, &error));
	for (size_t i = 0; i < listed.count; i++) {
		snprintf(path, sizeof path, "%s/%s/%s", data_dir, name, listed.names[i]);
		if (stat(path, &found) != 0)
			*has_failed |= errno != ENOENT;
		else if (S_ISREG(found.st_mode))
			bytes += (uint64_t)found.st_blocks * 512;
	}
	directory_close(&listed);
	return bytes;
}

static void look_at_disk(const struct node_settings *settings, struct sample *found)
{
	count_inodes(settings->data_dir, found);
	found->table_bytes = folder_bytes(settings->data_dir, "store", &found->has_failed);
	found->log_bytes = folder_bytes(settings->data_dir, "raft", &found->has_failed);
}

static uint64_t count_open_files(void)
{
	struct directory listed;
	struct rlimit limit;
	struct error error;

	if (directory_list(&listed, "/proc/self/fd", &error) == -EMFILE &&
	    getrlimit(RLIMIT_NOFILE, &limit) == 0)
		return limit.rlim_cur;
	uint64_t count = listed.count > 0 ? listed.count - 1 : 0; /* without the listing's own */

	directory_close(&listed);
	return count;
}

static void look_at_process(struct sample *found)
{
	FILE *file = fopen("/proc/self/statm", "re");
	unsigned long long all = 0, resident = 0, shared = 0;

	if (file != NULL) {
		if (fscanf(file, "%llu %llu %llu", &all, &resident, &shared) != 3)
			all = resident = shared = 0;
		fclose(file);
	}
	found->address_bytes = all * (uint64_t)sysconf(_SC_PAGESIZE);
	found->memory_bytes = resident * (uint64_t)sysconf(_SC_PAGESIZE);
	found->private_bytes = (resident - shared) * (uint64_t)sysconf(_SC_PAGESIZE);
	found->memory_limit_bytes = memory_limit_find("");
	found->open_files = count_open_files();
}

/* Finds when the oldest erasure was stored that this node has not scrubbed. */
static void look_at_erasures(struct store *store, struct sample *found)
{
	struct store_status status;
	struct buffer record = {0};
	struct error error;

	store_get_status(store, &status);
	int rc = store_read_version(store, span_of_string(ERASURE_STREAM), status.scrubbed + 1,
				    &record, &error);

	if (rc == 0)
		found->unscrubbed_ns = record_created(record.data);
	found->has_failed |= rc != 0 && rc != -ENOENT;
	buffer_close(&record);
}

/* A consumer that may be among those with the most lag. */
struct candidate {
	uint64_t position;
	uint32_t
		number; /* in the order of names, so that ties select the same consumers each time */
	uint32_t size;
	uint8_t name[LIMIT_STREAM_NAME_BYTES];
};

static void add_consumer(struct store *store, struct next_events *next, int64_t now_ns,
			 struct sample *found, const struct candidate *candidate)
{
	struct span name = span_of(candidate->name, candidate->size);
	uint64_t last = store_last_event(store);
	struct sample_consumer consumer = {.offset = (uint32_t)found->names.size,
					   .size = (uint32_t)name.size};
	int64_t since_ns = 0;

	if (last > candidate->position &&
	    next_events_find(next, candidate->position, &since_ns) != 0) {
		found->has_failed = true;
		return;
	}
	/* Later events that were deleted or have expired are no lag. */
	if (since_ns != 0) {
		consumer.positions = last - candidate->position;
		consumer.lag_ns = now_ns > since_ns ? now_ns - since_ns : 0;
	}
	buffer_append_span(&found->names, name);
	buffer_append(&found->consumers, &consumer, sizeof consumer);
	found->count++;
}

static int by_position(const void *left, const void *right)
{
	const struct candidate *a = left, *b = right;

	if (a->position != b->position)
		return a->position < b->position ? -1 : 1;
	return a->number < b->number ? -1 : a->number > b->number;
}

/* Keeps the SAMPLER_CONSUMERS candidates with the lowest positions, in that order, and returns how many remain. */
static size_t keep_slowest(struct buffer *candidates)
{
	size_t count = candidates->size / sizeof(struct candidate);

	if (count > 1)
		qsort(candidates->data, count, sizeof(struct candidate), by_position);
	if (count <= SAMPLER_CONSUMERS)
		return count;
	candidates->size = SAMPLER_CONSUMERS * sizeof(struct candidate);
	return SAMPLER_CONSUMERS;
}

static bool has_query(struct store *store, struct span consumer)
{
	struct stream_status status = {0};
	struct buffer stream = {0};
	struct error ignored;

	system_stream_name(SYSTEM_QUERY_PREFIX, consumer, &stream);
	(void)store_stream_status(store, buffer_span(&stream), &status, &ignored);
	buffer_close(&stream);
	return status.version > 0;
}

/* Returns false for the node's own checkpoints, those of imports, and those that the schedulers of release 1.3 have left. */
static bool follows_log(struct store *store, struct span consumer)
{
	bool is_scheduler = false;
	struct error ignored;

	if (checkpoint_has_suffix(consumer, "-scheduler") && consumer.data[0] != '-' &&
	    !has_query(store, consumer))
		(void)timers_are_in(store, QUERY_CATEGORIES, text_category(consumer), &is_scheduler,
				    &ignored);
	return !is_scheduler && consumer.data[0] != '$' &&
	       !span_extends(consumer, IMPORT_CHECKPOINT_PREFIX) &&
	       !checkpoint_has_suffix(consumer, TIMER_HOLD_SUFFIX);
}

/* Adds the consumers among a page of checkpoint streams, and counts them in *total. */
static void add_candidates(struct store *store, const struct name_page *page,
			   struct buffer *candidates, uint32_t *total, struct sample *found)
{
	for (uint32_t i = 0; i < page->count; i++) {
		struct span stream = name_page_name(page, i);
		struct span name = system_name(stream, SYSTEM_CHECKPOINT_PREFIX);
		struct checkpoint_found checkpoint;
		struct error error;

		if (!follows_log(store, name) || name.size > LIMIT_STREAM_NAME_BYTES)
			continue;
		int rc = checkpoint_find(store, name, &checkpoint, &error);

		found->has_failed |= rc != 0;
		if (rc != 0 || !checkpoint.stored)
			continue;
		struct candidate candidate = {.position = checkpoint.position,
					      .number = (*total)++,
					      .size = (uint32_t)name.size};

		memcpy(candidate.name, name.data, name.size);
		buffer_append(candidates, &candidate, sizeof candidate);
	}
}

static void look_at_consumers(struct store *store, struct next_events *next, int64_t now_ns,
			      struct sample *found)
{
	struct name_range range = {.kind = NAMES_STREAMS,
				   .prefix = span_of_string(SYSTEM_CHECKPOINT_PREFIX),
				   .limit = SAMPLER_CONSUMERS};
	struct buffer candidates = {0}, after = {0};
	struct name_page page = {0};
	struct error error;
	uint32_t total = 0;
	size_t kept = 0;

	while (!page.end && store_list_names(store, &range, &page, &error) == 0 && page.count > 0) {
		add_candidates(store, &page, &candidates, &total, found);
		kept = keep_slowest(&candidates);
		buffer_clear(&after);
		buffer_append_span(&after, name_page_name(&page, page.count - 1));
		range.after = buffer_span(&after);
		buffer_clear(&page.entries);
		buffer_clear(&page.text);
	}
	found->has_failed |= !page.end;
	next_events_begin(next, store);
	for (size_t i = 0; i < kept; i++)
		add_consumer(store, next, now_ns, found,
			     (const struct candidate *)(const void *)candidates.data + i);
	found->left_out = total - found->count;
	buffer_close(&candidates);
	buffer_close(&after);
	buffer_close(&page.entries);
	buffer_close(&page.text);
}

static void run(struct work *work)
{
	struct sampler *sampler = CONTAINER_OF(work, struct sampler, work);

	look_at_disk(&sampler->node->settings, &sampler->next);
	sampler->next.reclaimable_bytes = store_reclaimable_bytes(sampler->node->store);
	sampler->next.id_bytes = store_id_bytes(sampler->node->store);
	sampler->next.stream_bytes = store_stream_bytes(sampler->node->store);
	sampler->next.tag_bytes = store_tag_bytes(sampler->node->store);
	look_at_process(&sampler->next);
	look_at_erasures(sampler->node->store, &sampler->next);
	if (sampler->with_consumers)
		look_at_consumers(sampler->node->store, &sampler->next_events,
				  cluster_clock_ns(&sampler->node->clock), &sampler->next);
	sampler->next.known = true;
	node_post(sampler->node, &sampler->post);
}

/* ---- on the loop ---- */

static void clear(struct sample *found)
{
	buffer_close(&found->names);
	buffer_close(&found->consumers);
	*found = (struct sample){0};
}

static void start(struct sampler *sampler)
{
	struct node *node = sampler->node;

	sampler->working = true;
	sampler->round++;
	sampler->next.begun_ms = clock_monotonic_ms();
	sampler->with_consumers = node_replica_status(node)->role == REPLICA_LEADER;
	workers_submit_shared(node->workers, &sampler->work);
}

static void end_wait(struct request *request)
{
	struct sampler_waiter *waiter = request->handler;
	void (*respond)(struct request *request) = waiter->respond;

	LIST_REMOVE(waiter, entry);
	memory_free(waiter);
	request->handler = NULL;
	request->ended = NULL;
	if (request->answered)
		request_release(request);
	else
		respond(request);
}

/* Returns a waiter that the last sample satisfies, or NULL. A stopping node starts no further sample. */
static struct sampler_waiter *find_satisfied(const struct sampler *sampler)
{
	struct sampler_waiter *waiter = LIST_FIRST(&sampler->waiters);

	while (waiter != NULL && waiter->round > sampler->round && !sampler->node->stopping)
		waiter = LIST_NEXT(waiter, entry);
	return waiter;
}

static void on_found(struct node_post *post)
{
	struct sampler *sampler = CONTAINER_OF(post, struct sampler, post);
	struct sampler_waiter *waiter;

	clear(&sampler->found);
	sampler->found = sampler->next;
	sampler->next = (struct sample){0};
	while ((waiter = find_satisfied(sampler)) != NULL)
		end_wait(waiter->request);
	sampler->working = false;
	if (!LIST_EMPTY(&sampler->waiters))
		start(sampler);
}

const struct sample *sampler_get(struct sampler *sampler)
{
	const struct sample *found = &sampler->found;
	bool due = !found->known || clock_monotonic_ms() - found->begun_ms >= SAMPLER_MS;

	if (due && !sampler->working && !sampler->node->stopping)
		start(sampler);
	return found;
}

void sampler_await(struct sampler *sampler, struct request *request,
		   void (*respond)(struct request *request))
{
	if (sampler->node->stopping) {
		respond(request);
		return;
	}
	struct sampler_waiter *waiter = memory_zeroed(1, sizeof *waiter);

	*waiter = (struct sampler_waiter){
		.request = request, .respond = respond, .round = sampler->round + 1};
	LIST_INSERT_HEAD(&sampler->waiters, waiter, entry);
	request->handler = waiter;
	request->ended = end_wait;
	if (!sampler->working)
		start(sampler);
}

struct sampler *sampler_new(struct node *node)
{
	struct sampler *sampler = memory_zeroed(1, sizeof *sampler);

	sampler->node = node;
	sampler->work.run = run;
	sampler->post.run = on_found;
	return sampler;
}

void sampler_free(struct sampler *sampler)
{
	ASSERT(!sampler->working && LIST_EMPTY(&sampler->waiters));
	clear(&sampler->found);
	next_events_close(&sampler->next_events);
	memory_free(sampler);
}
