/*
 * tag_keep, tag_stop and tag_list: the tag rules that the cluster keeps (storage/tags/kept_rules.h).
 *
 * The leader changes a copy of the stored set, and proposes the result with the version that it copied. If another change comes
 * first, the request is rejected as OVERLOADED, which clients repeat. A request that changes nothing, or that the set does not allow,
 * proposes only that version, because the copy is outdated if the leader has been replaced or has not applied the last change yet.
 */
#include "base/format/feature_level.h"
#include "base/json/scan.h"
#include "base/memory.h"
#include "node/lifecycle/tag_add.h"
#include "node/net/error_answer.h"
#include "node/read/read_job.h"
#include "node/request/methods.h"
#include "node/request/own_strict.h"
#include "node/write/append_answer.h"
#include "node/write/pending_write.h"
#include "storage/store/store_tag.h"

#include <errno.h>

/* A name grows by at most its header when it goes from JSON to MessagePack. */
#define LIST_BYTES_MAX (KEPT_RULES_BYTES_MAX + LIMIT_TAG_RULES * 128u)

struct rules_write {
	struct pending_write write; /* first */
	struct span data;           /* the set after the change; the request keeps it */
	bool is_dry_run;
	uint32_t id_count;
	uint64_t ids[LIMIT_TAG_RULES]; /* of the request's rules */
	const char *refused_argument;  /* NULL if the set allows the change */
	struct error refusal;
};

/* Returns false if it has rejected a malformed request. */
typedef bool rules_change(struct rules_write *write, struct kept_rules *set);

static struct kept_rules *new_set(void)
{
	return memory_zeroed(1, sizeof(struct kept_rules));
}

static void free_set(struct kept_rules *set)
{
	kept_rules_close(set);
	memory_free(set);
}

/* ---- results ---- */

static void put_names(struct buffer *into, const char *key, const struct map *names)
{
	if (names->count == 0)
		return;
	mp_put_array(into, key, names->count);
	for (uint32_t i = 0; i < names->count; i++)
		mp_write_str(into, map_key(names, &names->entries[i]));
}

/* Writes the rule as a rules file has it, without the keys that have their default. */
static void write_rule(struct buffer *into, const struct tag_rule *rule)
{
	const bool has_prefix = rule->source != TAG_SOURCE_KURRENT;
	const bool has_optional = rule->is_optional == has_prefix;

	mp_write_map(into, 1u + has_prefix + has_optional + (rule->types.count > 0) +
				   (rule->categories.count > 0));
	put_names(into, "types", &rule->types);
	put_names(into, "categories", &rule->categories);
	mp_put_str(into, "field", buffer_span(&rule->field));
	if (has_prefix)
		mp_put_str(into, "prefix", buffer_span(&rule->prefix));
	if (has_optional)
		mp_put_bool(into, "optional", rule->is_optional);
}

static void put_rules(struct buffer *into, const struct kept_rules *set)
{
	mp_put_array(into, "rules", set->rules.count);
	for (uint32_t i = 0; i < set->rules.count; i++) {
		mp_write_map(into, 5);
		mp_put_u64(into, "id", set->kept[i].id);
		mp_write_string(into, "rule");
		write_rule(into, &set->rules.all[i]);
		mp_put_u64(into, "since", set->kept[i].since);
		mp_put_bool(into, "strict", set->kept[i].is_strict);
		mp_put_bool(into, "complete", set->kept[i].is_complete);
	}
}

static void put_result(struct rules_write *write, uint64_t position)
{
	struct buffer *answer = &write->write.answer;
	struct kept_rules *set = new_set();
	struct error error;
	const int rc =
		kept_rules_parse(set, write->data, 0, write->is_dry_run ? 0 : position, &error);

	ASSERT(rc == 0);
	mp_write_map(answer, 3);
	mp_put_array(answer, "ids", write->id_count);
	for (uint32_t i = 0; i < write->id_count; i++)
		mp_write_u64(answer, write->ids[i]);
	put_rules(answer, set);
	mp_put_u64(answer, "log_position", position);
	free_set(set);
}

static void put_refusal(struct rules_write *write)
{
	write->write.code = STATUS_INVALID_ARGUMENT;
	error_answer_begin(&write->write.answer, 1, write->write.code, write->refusal.message);
	mp_put_string(&write->write.answer, "argument", write->refused_argument);
}

static void decided(struct proposal *proposal, const struct outcome *outcome)
{
	static const struct outcome overtaken = {
		.code = STATUS_OVERLOADED,
		.message = "another request changed the kept tag rules first; send this one again"};
	struct rules_write *write = (struct rules_write *)proposal;

	if (outcome->code == STATUS_WRONG_EXPECTED_VERSION)
		outcome = &overtaken;
	write->write.code = outcome->code;
	if (outcome->code != STATUS_OK)
		append_answer_error(&write->write.answer, outcome, 0);
	else if (write->refused_argument != NULL)
		put_refusal(write);
	else
		put_result(write, outcome->position);
}

/* ---- the proposal ---- */

static void write_item(struct rules_write *write, uint64_t version, bool has_record)
{
	const struct expectation unchanged = {.kind = EXPECTATION_VERSION,
					      .version = version,
					      .written = has_record,
					      .stream = span_of_string(KEPT_RULES_STREAM)};
	struct buffer *item = &write->write.item;
	uint8_t id[UUID_BYTES];

	uuid7_generate(id);
	const struct record_fields record = {.id = id,
					     .stream = unchanged.stream,
					     .type = span_of_string(KEPT_RULES_TYPE),
					     .data = write->data};
	const size_t offset = command_item_begin(item);

	command_item_add_expectation(item, &unchanged);
	if (has_record)
		command_item_add_record(item, &record);
	command_item_end(item, offset);
}

static bool make_change(struct rules_write *write, rules_change *change)
{
	struct request *request = write->write.request;
	struct buffer before = {0}, after = {0};
	struct kept_rules *set = new_set();

	(void)store_get_tag_rules(request->node->store, set);
	kept_rules_encode(set, &before);
	write->id_count = 0;
	write->refused_argument = NULL;
	const bool is_valid = change(write, set);

	if (is_valid && write->refused_argument != NULL) {
		write_item(write, set->version, false);
	} else if (is_valid) {
		kept_rules_encode(set, &after);
		memory_free(request->kept);
		write->data.data = request->kept = buffer_take(&after, &write->data.size);
		write_item(write, set->version,
			   !write->is_dry_run && !span_equal(write->data, buffer_span(&before)));
	}
	buffer_close(&before);
	free_set(set);
	return is_valid;
}

/* ---- tag_keep ---- */

struct keep {
	struct span rules;
	bool is_strict, is_complete;
	uint64_t until;
};

static bool get_keep(struct request *request, struct keep *keep, bool *is_dry_run)
{
	struct tag_rules *rules = memory_zeroed(1, sizeof *rules);
	const bool is_valid = tag_get_rules(request, &keep->rules, rules) &&
			      request_arg_bool(request, "complete", &keep->is_complete) &&
			      request_arg_u64(request, "until", 0, INT64_MAX, &keep->until) &&
			      request_arg_bool(request, "dry_run", is_dry_run) &&
			      request_arg_check(request, "strict",
						request_get_own_strict(request, &keep->is_strict)
							? NULL
							: "must be true or false");

	tag_rules_close(rules);
	memory_free(rules);
	return is_valid;
}

static bool keep_rules(struct rules_write *write, struct kept_rules *set)
{
	struct request *request = write->write.request;
	struct keep keep = {.until = INT64_MAX};
	int rc = 0;

	if (!get_keep(request, &keep, &write->is_dry_run))
		return false;
	for (struct span json; scan_element(&keep.rules, &json);) {
		struct kept_rule *rule;

		rc = kept_rules_add(set, json, &rule, &write->refusal);
		if (rc != 0)
			break;
		/* Events may have been stored without the rule's tags since the caller's backfill began. */
		if (keep.is_complete && (rule->since == 0 || rule->since > keep.until)) {
			write->refused_argument = "complete";
			(void)error_set(&write->refusal, -EINVAL,
					"rule %u was stopped, or never kept; keep it, and tag the "
					"earlier events again",
					write->id_count + 1);
			return true;
		}
		const bool is_new = rule->since == 0;

		rule->is_strict |=
			keep.is_strict || (is_new && !set->rules.all[rule - set->kept].is_optional);
		rule->is_complete |= keep.is_complete;
		write->ids[write->id_count++] = rule->id;
	}
	if (rc == 0)
		rc = kept_rules_check(set, &write->refusal);
	if (rc == 0 && store_level(request->node->store) < LEVEL_SAFE_DEFAULTS)
		rc = kept_rules_check_types(set, &write->refusal);
	if (rc != 0)
		write->refused_argument = "rules";
	return true;
}

static bool make_keep(struct pending_write *write)
{
	return make_change((struct rules_write *)write, keep_rules);
}

void method_tag_keep(struct request *request)
{
	static const struct write_kind kind = {
		.bytes = sizeof(struct rules_write), .make = make_keep, .decided = decided};

	write_route(request, &kind);
}

/* ---- tag_stop ---- */

/* Accepts the ID of a rule that has been stopped, so that the request is safe to repeat. */
static bool stop_rules(struct rules_write *write, struct kept_rules *set)
{
	struct request *request = write->write.request;
	struct mp_reader reader = arguments_reader(&request->arguments, "ids");
	uint32_t count = 0;
	bool is_valid = mp_read_array(&reader, &count) && count >= 1 && count <= LIMIT_TAG_RULES;

	for (uint64_t id; is_valid && write->id_count < count;) {
		is_valid = mp_read_whole(&reader, &id) && id >= 1 && id <= set->last_id;
		if (is_valid)
			kept_rules_remove(set, write->ids[write->id_count++] = id);
	}
	if (!is_valid) {
		write->refused_argument = "ids";
		(void)error_set(&write->refusal, -EINVAL,
				"ids must be an array of 1 to %u IDs from `annal tag list`",
				LIMIT_TAG_RULES);
	}
	return true;
}

static bool make_stop(struct pending_write *write)
{
	return make_change((struct rules_write *)write, stop_rules);
}

void method_tag_stop(struct request *request)
{
	static const struct write_kind kind = {
		.bytes = sizeof(struct rules_write), .make = make_stop, .decided = decided};

	write_route(request, &kind);
}

/* ---- tag_list ---- */

static int run_list(struct read_job *job, struct store *store)
{
	struct kept_rules *set = new_set();
	const uint64_t head = store_get_tag_rules(store, set);

	mp_write_map(&job->result, 2);
	put_rules(&job->result, set);
	mp_put_u64(&job->result, "head", head);
	free_set(set);
	return 0;
}

void method_tag_list(struct request *request)
{
	static const struct read_job_kind kind = {.run = run_list};
	struct read_job *job = read_job_new(request, &kind);

	job->range.bytes_max = LIST_BYTES_MAX;
	read_job_begin(job, true);
}
