#include "node/kurrent/filter.h"

#include "base/map.h"
#include "base/memory.h"
#include "base/text.h"
#include "node/kurrent/pattern.h"
#include "node/net/translator.h"

#include <errno.h>

#define PCRE2_CODE_UNIT_WIDTH 8
#include <pcre2.h>

#define REGEX_BYTES    (4 * KIB)
#define PREFIXES_BYTES (64 * KIB)
#define VERDICTS_BYTES (32 * KIB)
#define MATCH_HEAP_KIB 1024u
/* A step is one item of the pattern, one prefix, or STEP_BYTES of the name. It takes some tens of nanoseconds. */
#define STEP_BYTES  8u
#define MATCH_STEPS 200000u
/* An unanchored pattern such as `[\w-]*-Done` tries each pair of offsets in the name, so a match also has this many steps for each pair. */
#define PAIR_STEPS 2u
#define TURN_STEPS 50000u

struct kurrent_filter {
	bool by_stream;
	struct buffer prefixes; /* the elements of a proto_list */
	uint32_t prefix_count;
	struct buffer pattern_prefixes; /* the elements of a proto_list */
	pcre2_code *regex;              /* NULL if there are prefixes */
	bool is_translated;             /* from .NET's syntax, so it matches UTF-16 code units */
	pcre2_match_context *context;
	struct map verdicts;                 /* of the regular expression, by name */
	size_t offset;                       /* of the previous step in the name */
	bool skips_wildcards;                /* `.` matches every character of this name */
	size_t wildcards[PATTERN_WILDCARDS]; /* the lowest offset at which each was tried */
	uint64_t match_steps, step_limit, turn_steps;
};

static uint32_t filter_count; /* in this process */

/* PCRE2's own match limit starts again at each offset in the name, and does not tell how much work a match took. */
static int count_step(pcre2_callout_block *step, void *arg)
{
	struct kurrent_filter *filter = arg;
	size_t offset = step->current_position;
	uint32_t wildcard = step->callout_number - 1;
	size_t moved = offset > filter->offset ? offset - filter->offset : filter->offset - offset;

	filter->offset = offset;
	filter->match_steps += 1 + (moved + step->capture_top) / STEP_BYTES;
	if (filter->match_steps > filter->step_limit)
		return PCRE2_ERROR_CALLOUT;
	if (!filter->skips_wildcards || wildcard >= PATTERN_WILDCARDS)
		return 0;
	/* A `.*` that has failed at one offset fails at every later one. Backtracking at once keeps a pattern such as `a.*b` linear. */
	if (offset >= filter->wildcards[wildcard])
		return 1;
	filter->wildcards[wildcard] = offset;
	return 0;
}

static int compile_translated(struct kurrent_filter *filter, struct span pattern,
			      struct error *error)
{
	PCRE2_UCHAR problem[128];
	PCRE2_SIZE offset;
	int code;
	struct buffer translated = {0};
	const char *unsupported = pattern_translate(pattern, &translated);

	if (unsupported != NULL) {
		buffer_close(&translated);
		return error_set(error, -EINVAL,
				 "the filter's regular expression uses %s, which annal does not "
				 "support; rewrite it, or use prefixes",
				 unsupported);
	}
	pcre2_compile_context *options = memory_or_stop(pcre2_compile_context_create(NULL));

	(void)pcre2_set_newline(options, PCRE2_NEWLINE_LF);
	(void)pcre2_set_compile_extra_options(options, PCRE2_EXTRA_ALLOW_SURROGATE_ESCAPES);
	filter->regex = pcre2_compile(translated.size > 0 ? translated.data : (PCRE2_SPTR) "",
				      translated.size, PCRE2_UTF | PCRE2_UCP | PCRE2_AUTO_CALLOUT,
				      &code, &offset, options);
	pcre2_compile_context_free(options);
	buffer_close(&translated);
	if (filter->regex == NULL) {
		(void)pcre2_get_error_message(code, problem, sizeof problem);
		return error_set(error, -EINVAL, "the filter's regular expression is invalid: %s",
				 (const char *)problem);
	}
	return 0;
}

static int compile(struct kurrent_filter *filter, struct span pattern, bool is_stored,
		   struct error *error)
{
	PCRE2_SIZE offset;
	int code;

	if (pattern.size > REGEX_BYTES)
		return error_set(error, -EINVAL,
				 "the filter's regular expression is longer than %u bytes",
				 (unsigned)REGEX_BYTES);
	int rc = compile_translated(filter, pattern, error);

	if (rc != 0 && is_stored)
		filter->regex =
			pcre2_compile(pattern.data, pattern.size,
				      PCRE2_UTF | PCRE2_NEVER_BACKSLASH_C | PCRE2_AUTO_CALLOUT,
				      &code, &offset, NULL);
	if (filter->regex == NULL)
		return rc;
	filter->is_translated = rc == 0;
	if (filter->is_translated && filter->by_stream)
		pattern_prefixes(pattern, &filter->pattern_prefixes);
	filter->context = memory_or_stop(pcre2_match_context_create(NULL));
	(void)pcre2_set_heap_limit(filter->context, MATCH_HEAP_KIB);
	(void)pcre2_set_callout(filter->context, count_step, filter);
	return 0;
}

static int copy_prefixes(struct kurrent_filter *filter, struct proto_list prefixes,
			 struct error *error)
{
	struct span prefix;

	if (prefixes.count > LIMIT_QUERY_NAMES || prefixes.bytes.size > PREFIXES_BYTES)
		return error_set(error, -EINVAL,
				 "a filter can have at most %u prefixes with %u bytes in total",
				 LIMIT_QUERY_NAMES, (unsigned)PREFIXES_BYTES);
	for (; proto_next(&prefixes, &prefix); filter->prefix_count++)
		proto_list_add_bytes(&filter->prefixes, prefix);
	return 0;
}

struct kurrent_filter *kurrent_filter_new(const kurrent_Filter *options, bool is_stored,
					  struct error *error)
{
	if (options->has_stream_identifier == options->has_event_type) {
		(void)error_set(error, -EINVAL,
				"a filter must select either stream names or event types");
		return NULL;
	}
	if (filter_count >= LIMIT_GRPC_FILTERS) {
		(void)error_set(error, -ENOSPC,
				"this node has reached its limit of %u filtered reads and "
				"subscriptions; close some of them, or use another node",
				LIMIT_GRPC_FILTERS);
		return NULL;
	}
	struct kurrent_filter *filter = memory_zeroed(1, sizeof *filter);
	const kurrent_Expression *expression =
		options->has_event_type ? &options->event_type : &options->stream_identifier;

	filter_count++;
	filter->by_stream = options->has_stream_identifier;
	map_init(&filter->verdicts);
	int rc = expression->regex.size == 0 && expression->prefix.bytes.size > 0
			 ? copy_prefixes(filter, expression->prefix, error)
			 : compile(filter, expression->regex, is_stored, error);

	if (rc == 0)
		return filter;
	kurrent_filter_free(filter);
	return NULL;
}

void kurrent_filter_free(struct kurrent_filter *filter)
{
	if (filter == NULL)
		return;
	filter_count--;
	buffer_close(&filter->prefixes);
	buffer_close(&filter->pattern_prefixes);
	pcre2_code_free(filter->regex);
	pcre2_match_context_free(filter->context);
	map_close(&filter->verdicts);
	memory_free(filter);
}

struct proto_list kurrent_filter_stream_prefixes(const struct kurrent_filter *filter)
{
	if (!filter->by_stream)
		return (struct proto_list){0};
	return (struct proto_list){.bytes = buffer_span(&filter->prefixes),
				   .count = filter->prefix_count};
}

struct proto_list kurrent_filter_pattern_prefixes(const struct kurrent_filter *filter)
{
	struct proto_list prefixes = proto_list_of(&filter->pattern_prefixes);
	struct span prefix;
	uint32_t count = 0;

	while (proto_next(&prefixes, &prefix))
		count++;
	return (struct proto_list){.bytes = buffer_span(&filter->pattern_prefixes), .count = count};
}

bool kurrent_filter_is_by_type(const struct kurrent_filter *filter)
{
	return !filter->by_stream;
}

static enum kurrent_verdict match_prefixes(struct kurrent_filter *filter, struct span name)
{
	struct proto_list prefixes = proto_list_of(&filter->prefixes);
	struct span prefix;

	for (; proto_next(&prefixes, &prefix); filter->turn_steps++)
		if (span_begins_with(name, prefix))
			return KURRENT_ACCEPTED;
	return KURRENT_REJECTED;
}

static enum kurrent_verdict match_regex(struct kurrent_filter *filter, struct span name)
{
	/* The match data keeps PCRE2's backtracking memory, so an idle filter must not own it. */
	pcre2_match_data *data = memory_or_stop(pcre2_match_data_create(1, NULL));
	struct buffer subject = {0};

	if (filter->is_translated || !text_is_utf8(name))
		pattern_subject(name, &subject);
	else
		buffer_append_span(&subject, name);
	filter->match_steps = 1;
	filter->step_limit = MATCH_STEPS + PAIR_STEPS * name.size * name.size / 2;
	filter->offset = 0;
	filter->skips_wildcards =
		filter->is_translated && memchr(name.data, '\n', name.size) == NULL;
	memset(filter->wildcards, 0xff, sizeof filter->wildcards);
	int rc = pcre2_match(filter->regex, subject.data, subject.size, 0, PCRE2_NO_UTF_CHECK, data,
			     filter->context);

	buffer_close(&subject);
	pcre2_match_data_free(data);
	filter->turn_steps += filter->match_steps;
	if (rc >= 0)
		return KURRENT_ACCEPTED;
	return rc == PCRE2_ERROR_NOMATCH ? KURRENT_REJECTED : KURRENT_TOO_COSTLY;
}

enum kurrent_verdict kurrent_filter_test(struct kurrent_filter *filter, const struct record *record)
{
	struct span name = filter->by_stream ? record->stream : record->type;

	if (filter->regex == NULL)
		return match_prefixes(filter, name);
	const uint64_t *known = map_get(&filter->verdicts, name);

	if (known != NULL)
		return (enum kurrent_verdict)(*known);
	enum kurrent_verdict verdict = match_regex(filter, name);

	if (map_bytes(&filter->verdicts) > VERDICTS_BYTES) {
		map_close(&filter->verdicts);
		map_init(&filter->verdicts);
	}
	(void)map_put(&filter->verdicts, name, verdict);
	return verdict;
}

bool kurrent_filter_should_yield(struct kurrent_filter *filter)
{
	if (filter == NULL || filter->turn_steps < TURN_STEPS)
		return false;
	filter->turn_steps = 0;
	return true;
}
