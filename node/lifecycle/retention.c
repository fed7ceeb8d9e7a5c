/*
 * retention_put, retention_get: how many events of a stream, or of each stream of a category, are kept, and for how long
 * (docs/reference/protocol.md; storage/format/retention_record.h). They are written as pending_write.h says, and read
 * as node/read/read_job.h says.
 */
#include "base/assert.h"
#include "base/text.h"
#include "node/group/groups.h"
#include "node/lifecycle/document.h"
#include "node/lifecycle/stream_lifecycle.h"
#include "node/net/error_answer.h"
#include "node/read/read_job.h"
#include "node/read/system_read.h"
#include "node/request/methods.h"
#include "node/write/append_answer.h"
#include "node/write/write_line.h"
#include "storage/format/retention_record.h"
#include "storage/timers.h"

#include <errno.h>
#include <stdio.h>

#define RESULT_BYTES_MAX 192u

static_assert(LIMIT_STREAM_NAME_BYTES + 32u <= RECORD_STREAM_BYTES_MAX, "a prefix fits before it");

struct whose {
	enum retention_kind kind;
	struct span name;
};

struct policy_write {
	struct pending_write write;
	bool is_stored; /* by this retention_put, and not by an earlier attempt */
};

/* ---- the arguments ---- */

static bool get_category(struct request *request, struct span category)
{
	const char *wrong = text_stream_name_problem(category);

	if (wrong == NULL && memchr(category.data, '-', category.size) != NULL)
		wrong = TEXT_NO_CATEGORY;
	return request_arg_check(request, "category", wrong);
}

/* One of the two arguments `stream` and `category`. */
static bool get_whose(struct request *request, struct whose *whose)
{
	struct span stream = {0}, category = {0};

	if (!request_arg_str(request, "stream", &stream) ||
	    !request_arg_str(request, "category", &category))
		return false;
	if ((stream.data == NULL) == (category.data == NULL)) {
		request_answer_invalid(
			request, "stream",
			"exactly one of the parameters 'stream' and 'category' is required");
		return false;
	}
	if (category.data != NULL) {
		*whose = (struct whose){RETENTION_CATEGORY, category};
		return get_category(request, category);
	}
	*whose = (struct whose){RETENTION_STREAM, stream};
	return request_arg_check(request, "stream", text_stream_name_problem(stream));
}

/* ---- retention_put ---- */

bool retention_check(struct request *request, enum retention_kind kind, struct span name,
		     const struct retention *retention)
{
	struct store *store = request->node->store;
	struct retention added = *retention;
	bool has_timers = false;
	struct error error;
	int rc = 0;

	/* A program may set the same policy at every start. */
	if (added.max_count == store_own_count(store, kind, name))
		added.max_count = 0;
	const char *argument = added.max_count > 0 ? "max_count" : "max_age_s";

	if (added.max_count == 0 && added.max_age_s == 0)
		return true;
	if (groups_are_loading(request->node->groups)) {
		if (!request_answer_if_unsure(request))
			request_answer_retry(request, STATUS_OVERLOADED, "catching_up",
					     "the consumer groups are being loaded");
		return false;
	}
	/* Age limits spare timers. This reads more than the index of types only in a store that has timers. */
	if (added.max_count > 0)
		rc = timers_are_in(store,
				   kind == RETENTION_STREAM ? QUERY_STREAMS : QUERY_CATEGORIES,
				   name, &has_timers, &error);
	if (rc == 0 && !has_timers &&
	    !groups_need_longer(request->node->groups, kind, name, &added))
		return true;
	if (request_answer_if_unsure(request)) /* an earlier leader may have stored the policy */
		return false;
	if (rc != 0)
		request_answer_error(request, STATUS_INTERNAL, "%s", error.message);
	else if (has_timers)
		request_answer_invalid(request, argument,
				       "timers cannot have a count limit: it could delete "
				       "pending ones, and let a replay fire the others again");
	else /* the client may not be allowed to see the group */
		request_answer_invalid(
			request, argument,
			"the policy could delete events before a consumer group with a delay "
			"delivers them; set no count limit and an age above the delay, or find the "
			"group with `annal group list`, and reset it after its floor with a "
			"narrower query");
	return false;
}

static bool make_put(struct pending_write *write)
{
	struct request *request = write->request;
	struct expectation expectation = {.written = true};
	struct retention retention = {0};
	struct record_fields fields;
	uint8_t id[UUID_BYTES];
	struct whose whose;
	struct buffer text;

	if (!get_whose(request, &whose) || !request_arg_id(request, id) ||
	    !request_arg_u64(request, "max_age_s", 1, LIMIT_RETENTION_AGE_S,
			     &retention.max_age_s) ||
	    !request_arg_u64(request, "max_count", 1, LIMIT_FIRST_VERSION, &retention.max_count) ||
	    !request_arg_u64(request, "if_revision", 0, UINT64_MAX, &expectation.version) ||
	    !retention_check(request, whose.kind, whose.name, &retention))
		return false;
	if (arguments_given(&request->arguments, "if_revision"))
		expectation.kind = EXPECTATION_VERSION;
	overlong_note_policy(write_lines_overlong(request->node), whose.kind, whose.name,
			     retention.max_count);
	if (retention.max_count > 0 && whose.kind == RETENTION_STREAM)
		write->deletion = (struct write_deletion){DELETION_OF_STREAM, whose.name,
							  UINT64_MAX, retention.max_count};
	buffer_init(&text);
	retention_fields(whose.kind, whose.name, &retention, id, &text, &fields);
	expectation.stream = fields.stream;
	size_t offset = command_item_begin(&write->item);

	command_item_add_expectation(&write->item, &expectation);
	command_item_add_record(&write->item, &fields);
	command_item_end(&write->item, offset);
	buffer_close(&text);
	return true;
}

/* People know the revision of a retention, and not the stream that keeps it. */
static void write_other_revision(struct buffer *into, const struct outcome *outcome)
{
	const struct violation *violation = &outcome->violations[0];
	struct outcome told = *outcome;

	snprintf(told.message, sizeof told.message,
		 "the retention policy is at revision %llu: revision %llu was expected",
		 (unsigned long long)violation->actual,
		 (unsigned long long)violation->expected.version);
	append_answer_error(into, &told, 0);
}

static void put_decided(struct proposal *proposal, const struct outcome *outcome)
{
	struct pending_write *write = (struct pending_write *)proposal;

	write->code = outcome->code;
	if (outcome->code == STATUS_WRONG_EXPECTED_VERSION && outcome->violation_count == 1) {
		write_other_revision(&write->answer, outcome);
		return;
	}
	if (outcome->code != STATUS_OK) {
		append_answer_error(&write->answer, outcome, 0);
		return;
	}
	ASSERT(outcome->stream_count == 1);
	((struct policy_write *)proposal)->is_stored = !outcome->duplicate;
	mp_write_map(&write->answer, 2);
	mp_put_u64(&write->answer, "revision", outcome->streams[0].version);
	mp_put_u64(&write->answer, "position", outcome->position);
}

/* Replaces the count limit that make_put() has announced by the one that is in force. */
static void note_stored_limit(struct pending_write *write)
{
	struct node *node = write->request->node;
	struct span category = {0};

	if (!node->stopping && request_arg_str(write->request, "category", &category) &&
	    category.data != NULL)
		overlong_note_policy(write_lines_overlong(node), RETENTION_CATEGORY, category,
				     store_own_count(node->store, RETENTION_CATEGORY, category));
}

static void put_done(struct proposal *proposal, enum proposal_result result)
{
	if (!((struct policy_write *)proposal)->is_stored)
		note_stored_limit((struct pending_write *)proposal);
	write_done(proposal, result);
}

void method_retention_put(struct request *request)
{
	static const struct write_kind kind = {.bytes = sizeof(struct policy_write),
					       .make = make_put,
					       .refused = note_stored_limit,
					       .decided = put_decided,
					       .done = put_done};

	write_route(request, &kind);
}

/* ---- retention_get ---- */

struct stored {
	struct retention retention;
	uint64_t revision, head;
	uint8_t id[UUID_BYTES];
};

/* The last record, which holds. */
static int find_stored(struct store *store, const struct whose *whose, struct stored *stored,
		       struct error *error)
{
	struct stream_status status;
	struct page page = {0};
	struct record record;
	int rc = system_read_last(store, retention_prefix(whose->kind), whose->name, &page, &status,
				  error);

	*stored = (struct stored){.revision = status.version, .head = page.head};
	if (rc == 0 && page.count > 0 &&
	    (record_parse(buffer_span(&page.records), &record) != 0 ||
	     retention_parse(&record, &stored->retention) != 0))
		rc = error_set(error, -EBADMSG,
			       "cannot read the retention policy: the stored record is corrupt");
	else if (rc == 0 && page.count > 0)
		memcpy(stored->id, record.id, UUID_BYTES);
	buffer_close(&page.records);
	return rc == -ENOENT ? -EBADMSG : rc;
}

static bool says_nothing(const struct retention *retention)
{
	return retention->max_age_s == 0 && retention->max_count == 0;
}

static void write_value(struct buffer *into, const char *name, uint64_t value)
{
	mp_write_string(into, name);
	if (value > 0)
		mp_write_u64(into, value);
	else
		mp_write_nil(into);
}

static int run_get(struct read_job *job, struct store *store)
{
	const struct whose category = {RETENTION_CATEGORY, text_category(job->stream)};
	const struct whose whose = {(enum retention_kind)job->version, job->stream};
	struct stored own, shared = {0};
	int rc = find_stored(store, &whose, &own, &job->error);

	if (rc == 0 && whose.kind == RETENTION_STREAM && category.name.size > 0)
		rc = find_stored(store, &category, &shared, &job->error);
	if (rc != 0)
		return rc;
	const struct retention *first = &own.retention, *second = &shared.retention;
	const char *from = whose.kind == RETENTION_STREAM ? "stream" : "category";

	if (says_nothing(first))
		from = says_nothing(second) ? "none" : "category";
	mp_write_map(&job->result, 5);
	write_value(&job->result, "max_age_s",
		    first->max_age_s > 0 ? first->max_age_s : second->max_age_s);
	write_value(&job->result, "max_count",
		    first->max_count > 0 ? first->max_count : second->max_count);
	mp_put_u64(&job->result, "revision", own.revision);
	mp_put_string(&job->result, "from", from);
	mp_put_u64(&job->result, "head", own.head);
	return 0;
}

/* Returns the limits of the document that was stored with a policy, if any. An erased one counts as having set them all. */
static struct retention limits_of_document(struct span bytes, const struct retention *policy)
{
	struct record document;

	if (bytes.size == 0 || record_parse(bytes, &document) != 0)
		return (struct retention){0};
	if (document.data.size == 0)
		return *policy;
	const struct directives directives = document_directives(document.data);

	return (struct retention){directives.max_age_s, directives.max_count};
}

/* Reports a policy without inherited limits, and which of its limits a metadata document has set. */
static int run_get_own(struct read_job *job, struct store *store)
{
	const struct whose whose = {(enum retention_kind)job->version, job->stream};
	struct buffer document = {0};
	struct stored own;
	int rc = find_stored(store, &whose, &own, &job->error);

	own.id[UUID_BYTES - 2] ^= METADATA_POLICY_MASK;
	if (rc == 0 && own.revision > 0)
		rc = store_read_id(store, own.id, &document, &job->error);
	const struct retention given = limits_of_document(
		span_of(document.data, rc == 0 ? document.size : 0), &own.retention);

	buffer_close(&document);
	if (rc != 0 && rc != -ENOENT && rc != -EIDRM)
		return rc;
	mp_write_map(&job->result, 6);
	write_value(&job->result, "max_age_s", own.retention.max_age_s);
	write_value(&job->result, "max_count", own.retention.max_count);
	mp_put_u64(&job->result, "revision", own.revision);
	mp_put_string(&job->result, "from",
		      says_nothing(&own.retention)     ? "none"
		      : whose.kind == RETENTION_STREAM ? "stream"
						       : "category");
	mp_put_u64(&job->result, "head", own.head);
	mp_write_string(&job->result, "by_metadata");
	mp_write_map(&job->result, 2);
	write_value(&job->result, "max_age_s",
		    given.max_age_s == own.retention.max_age_s ? given.max_age_s : 0);
	write_value(&job->result, "max_count",
		    given.max_count == own.retention.max_count ? given.max_count : 0);
	return 0;
}

void method_retention_get(struct request *request)
{
	static const struct read_job_kind effective = {run_get, NULL, true, NULL};
	static const struct read_job_kind own = {run_get_own, NULL, true, NULL};
	struct whose whose = {0};
	bool is_own = false;
	bool right = get_whose(request, &whose) && request_arg_bool(request, "own", &is_own);
	struct read_job *job = read_job_new(request, is_own ? &own : &effective);

	job->stream = whose.name;
	job->version = whose.kind;
	job->range.bytes_max = RESULT_BYTES_MAX;
	read_job_begin(job, right);
}
