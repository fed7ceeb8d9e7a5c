/* user_list, token_list: who may log in, a page at a time (docs/operations/authentication.md). See
 * node/read/read_job.h. */
#include "base/assert.h"
#include "node/access/accounts.h"
#include "node/read/read_job.h"
#include "node/read/system_read.h"
#include "node/request/methods.h"

#define LIST_DEFAULT 100u
#define LIST_MAX     1000u
/* What an entry takes besides the grants. */
#define ENTRY_BYTES_MAX 512u
#define PAGE_BYTES      (2 * MIB)
static_assert(LIMIT_GRANTS_BYTES + ENTRY_BYTES_MAX < PAGE_BYTES, "each page has an entry");

static enum account_kind account_of(const struct read_job *job)
{
	return job->request->method->handle == method_user_list ? ACCOUNT_USER : ACCOUNT_TOKEN;
}

static void write_account(struct buffer *into, enum account_kind kind, struct span name,
			  const struct account_found *found)
{
	mp_write_map(into, (kind == ACCOUNT_USER ? 4u : 5u) + account_has_limits(&found->account));
	mp_write_string(into, kind == ACCOUNT_USER ? "user" : "token");
	mp_write_str(into, name);
	mp_write_string(into, "grants");
	buffer_append_span(into, found->account.grants);
	account_put_limits(into, &found->account);
	mp_put_str(into, "made_by", found->account.made_by);
	mp_put_i64(into, "updated", found->updated);
	if (kind == ACCOUNT_USER)
		return;
	mp_write_string(into, "expires");
	if (found->account.expires != 0)
		mp_write_i64(into, found->account.expires);
	else
		mp_write_nil(into);
}

static int write_entry(struct read_job *job, struct store *store, struct span name,
		       struct buffer *into)
{
	struct account_found found = {0};
	int rc = account_find(store, account_of(job), name, &found, &job->error);

	if (rc == 0 && !found.account.deleted)
		write_account(into, account_of(job), name, &found);
	buffer_close(&found.record);
	return rc;
}

static int run_list(struct read_job *job, struct store *store)
{
	enum account_kind kind = account_of(job);
	const struct system_list list = {account_stream_prefix(kind),
					 kind == ACCOUNT_USER ? "users" : "tokens",
					 LIMIT_GRANTS_BYTES + ENTRY_BYTES_MAX, write_entry};

	return system_read_list(job, store, &list);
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
