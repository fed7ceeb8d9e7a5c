/* user_list, token_list: who may log in, a page at a time (docs/operations/authentication.md). See
 * node/read/read_job.h. */
#include "base/assert.h"
#include "node/access/accounts.h"
#include "node/read/read_job.h"
#include "node/request/methods.h"

#include <errno.h>

#define LIST_DEFAULT 100u
#define LIST_MAX     1000u
/* What an entry takes besides the grants. */
#define ENTRY_BYTES_MAX 512u
#define PAGE_BYTES      (2 * MIB)
static_assert(LIMIT_GRANTS_BYTES + ENTRY_BYTES_MAX < PAGE_BYTES, "each page has an entry");

struct list {
	struct name_page names;
	struct buffer entries; /* one map each */
	uint32_t count;
	uint32_t looked_at; /* how many of the names */
};

static enum account_kind account_of(const struct read_job *job)
{
	return job->request->method->handle == method_user_list ? ACCOUNT_USER : ACCOUNT_TOKEN;
}

static struct span name_at(const struct list *list, uint32_t index, enum account_kind kind)
{
	const struct name_entry *entry =
		(const struct name_entry *)(const void *)list->names.entries.data + index;

	ASSERT(index < list->names.count);
	return system_name(span_of(list->names.text.data + entry->offset, entry->size),
			   account_stream_prefix(kind));
}

static void write_entry(struct buffer *into, enum account_kind kind, struct span name,
			const struct account_found *found)
{
	mp_write_map(into, kind == ACCOUNT_USER ? 4 : 5);
	mp_write_string(into, kind == ACCOUNT_USER ? "user" : "token");
	mp_write_str(into, name);
	mp_write_string(into, "grants");
	buffer_append_span(into, found->account.grants);
	mp_write_string(into, "made_by");
	mp_write_str(into, found->account.made_by);
	mp_write_string(into, "updated");
	mp_write_i64(into, found->updated);
	if (kind == ACCOUNT_USER)
		return;
	mp_write_string(into, "expires");
	if (found->account.expires != 0)
		mp_write_i64(into, found->account.expires);
	else
		mp_write_nil(into);
}

/* Goes through the names, as long as their entries fit. */
static int fill_list(struct read_job *job, struct store *store, struct list *list)
{
	enum account_kind kind = account_of(job);
	struct account_found found;
	int rc = 0;

	buffer_init(&found.record);
	for (; rc == 0 && list->looked_at < list->names.count; list->looked_at++) {
		struct span name = name_at(list, list->looked_at, kind);

		if (list->entries.size + LIMIT_GRANTS_BYTES + ENTRY_BYTES_MAX > PAGE_BYTES)
			break;
		rc = account_find(store, kind, name, &found, &job->error);
		if (rc != 0 || found.account.deleted)
			continue;
		write_entry(&list->entries, kind, name, &found);
		list->count++;
	}
	buffer_close(&found.record);
	return rc;
}

static void write_list(struct read_job *job, const struct list *list)
{
	enum account_kind kind = account_of(job);
	struct buffer *into = &job->result;
	bool end = list->names.end && list->looked_at == list->names.count;

	ASSERT(end || list->looked_at > 0);
	mp_write_map(into, 4);
	mp_write_string(into, kind == ACCOUNT_USER ? "users" : "tokens");
	mp_write_array(into, list->count);
	buffer_append_span(into, buffer_span(&list->entries));
	mp_write_string(into, "next");
	if (end)
		mp_write_nil(into);
	else
		mp_write_str(into, name_at(list, list->looked_at - 1, kind));
	mp_write_string(into, "end");
	mp_write_bool(into, end);
	result_u64(into, "head", list->names.head);
}

static int list_names(struct read_job *job, struct store *store, struct name_page *page)
{
	const char *prefix = account_stream_prefix(account_of(job));
	struct name_range range = {
		.kind = NAMES_STREAMS, .prefix = span_of_string(prefix), .limit = job->names.limit};
	struct buffer after;

	buffer_init(&after);
	if (job->names.after.size > 0) {
		system_stream_name(prefix, job->names.after, &after);
		range.after = buffer_span(&after);
	}
	int rc = store_list_names(store, &range, page, &job->error);

	buffer_close(&after);
	return rc;
}

static int run_list(struct read_job *job, struct store *store)
{
	struct list list = {0};
	int rc = list_names(job, store, &list.names);

	if (rc == 0)
		rc = fill_list(job, store, &list);
	if (rc == 0)
		write_list(job, &list);
	buffer_close(&list.names.entries);
	buffer_close(&list.names.text);
	buffer_close(&list.entries);
	return rc == -ENOENT ? -EBADMSG : rc; /* an empty list is a list */
}

static const struct read_job_kind list_kind = {run_list, NULL, false, NULL};

static void list(struct request *request)
{
	struct read_job *job = read_job_new(request, &list_kind);
	uint64_t limit = LIST_DEFAULT;
	bool right =
		request_arg_name(request, "after", LIMIT_ACCOUNT_NAME_BYTES, &job->names.after) &&
		request_arg_u64(request, "limit", 1, LIST_MAX, &limit);

	job->names.limit = (uint32_t)limit;
	job->range.bytes_max = PAGE_BYTES;
	read_job_begin(job, right);
}

void method_user_list(struct request *request)
{
	list(request);
}

void method_token_list(struct request *request)
{
	list(request);
}
