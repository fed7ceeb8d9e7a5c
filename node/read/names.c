/* stream_list, category_list, type_list: which names there are, a page at a time. See read_job.h. */
#include "node/read/read_job.h"
#include "node/request/methods.h"
#include "node/request/unset.h"

#include "base/assert.h"
#include "base/text.h"

#include <errno.h>

#define LIST_STREAMS_DEFAULT 1000u
#define LIST_OTHERS_DEFAULT  LIMIT_NAMES
/* What a name takes in a result besides its bytes: an array of 2, a header, a number. */
#define ENTRY_BYTES_MAX 16u

static const char *result_key(enum name_kind kind)
{
	static const char *const keys[] = {
		[NAMES_STREAMS] = "streams",
		[NAMES_CATEGORIES] = "categories",
		[NAMES_TYPES] = "types",
	};

	ASSERT((size_t)kind < sizeof keys / sizeof keys[0]);
	return keys[kind];
}

/* How many of the names fit. At least one does: a name is small beside the smallest message. */
static uint32_t count_that_fits(const struct name_page *page, size_t bytes_max)
{
	size_t bytes = 0;

	for (uint32_t i = 0; i < page->count; i++) {
		bytes += name_page_name(page, i).size + ENTRY_BYTES_MAX;
		if (bytes > bytes_max && i > 0)
			return i;
	}
	return page->count;
}

static void write_names(struct read_job *job, const struct name_page *page)
{
	struct buffer *result = &job->result;
	uint32_t count = count_that_fits(page, job->range.bytes_max);
	bool end = page->end && count == page->count;

	ASSERT(end || count > 0);
	mp_write_map(result, 4);
	mp_write_string(result, result_key(job->names.kind));
	mp_write_array(result, count);
	for (uint32_t i = 0; i < count; i++) {
		mp_write_array(result, 2);
		mp_write_str(result, name_page_name(page, i));
		mp_write_u64(result, name_page_entry(page, i)->count);
	}
	mp_write_string(result, "next");
	if (end)
		mp_write_nil(result);
	else
		mp_write_str(result, name_page_name(page, count - 1));
	mp_write_string(result, "end");
	mp_write_bool(result, end);
	mp_put_u64(result, "head", page->head);
}

static int run_names(struct read_job *job, struct store *store)
{
	struct name_page page = {0};

	buffer_init(&page.entries);
	buffer_init(&page.text);
	job->names.now = cluster_clock_ns(&job->request->node->clock);
	int rc = store_list_names(store, &job->names, &page, &job->error);

	if (rc == 0)
		write_names(job, &page);
	buffer_close(&page.entries);
	buffer_close(&page.text);
	return rc == -ENOENT ? -EBADMSG : rc; /* an empty list is a list */
}

static const struct read_job_kind names_kind = {run_names, NULL, false, NULL};

static bool get_names(struct read_job *job, uint64_t limit)
{
	struct request *request = job->request;
	struct name_range *range = &job->names;
	uint64_t bytes_max = read_page_bytes_max(request->node);

	if (!request_arg_name(request, "prefix", RECORD_STREAM_BYTES_MAX, &range->prefix) ||
	    !request_arg_name(request, "after", RECORD_STREAM_BYTES_MAX, &range->after) ||
	    !request_arg_u64(request, "limit", 1, LIMIT_NAMES, &limit))
		return false;
	range->limit = (uint32_t)limit;
	if (bytes_max > limit * (RECORD_STREAM_BYTES_MAX + ENTRY_BYTES_MAX))
		bytes_max = limit * (RECORD_STREAM_BYTES_MAX + ENTRY_BYTES_MAX);
	job->range.bytes_max = bytes_max;
	return true;
}

static bool get_category(struct request *request, struct span *category)
{
	if (!request_arg_name(request, "category", RECORD_STREAM_BYTES_MAX, category))
		return false;
	if (!request_arg_check(request, "category",
			       category->size == 0 &&
					       arguments_given(&request->arguments, "category")
				       ? "is empty; specify a category, or omit it"
				       : NULL))
		return false;
	if (!request->arguments.strict || text_category(*category).size == category->size)
		return true;
	request_answer_invalid(request, "category", "category " TEXT_NO_CATEGORY);
	return false;
}

static void list(struct request *request, enum name_kind kind, uint64_t limit_default)
{
	struct read_job *job = read_job_new(request, &names_kind);

	job->names.kind = kind;
	read_job_begin(job, (kind != NAMES_STREAMS ||
			     (!unset_rejects_list(request) &&
			      get_category(request, &job->names.category) &&
			      request_arg_bool(request, "deleted", &job->names.with_deleted))) &&
				    get_names(job, limit_default));
}

void method_stream_list(struct request *request)
{
	list(request, NAMES_STREAMS, LIST_STREAMS_DEFAULT);
}

void method_category_list(struct request *request)
{
	list(request, NAMES_CATEGORIES, LIST_OTHERS_DEFAULT);
}

void method_type_list(struct request *request)
{
	list(request, NAMES_TYPES, LIST_OTHERS_DEFAULT);
}
