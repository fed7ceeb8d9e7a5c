#include "node/kurrent/source.h"

#include "base/format/query_text.h"
#include "base/json/write.h"
#include "base/memory.h"
#include "base/mp.h"
#include "base/text.h"
#include "node/request/query_decode.h"
#include "storage/store/store.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#define LINK_DATA_BYTES (RECORD_STREAM_BYTES_MAX + 24u)

/* ---- names ---- */

static bool has_key(struct span name, const char *prefix, struct span *key)
{
	if (!span_extends(name, prefix))
		return false;
	*key = span_of(name.data + strlen(prefix), name.size - strlen(prefix));
	return true;
}

static bool has_category(struct span name, const char *prefix, struct span *key)
{
	return has_key(name, prefix, key) && text_stream_name_problem(*key) == NULL;
}

static bool has_type(struct span name, const char *prefix, struct span *key)
{
	return has_key(name, prefix, key) && text_label_problem(*key) == NULL;
}

static bool is_parked(struct span name, struct span *key)
{
	const struct span suffix = span_of_string("-parked");

	if (!has_key(name, "$persistentsubscription-", key) || key->size <= suffix.size)
		return false;
	key->size -= suffix.size;
	return span_equal(span_of(key->data + key->size, suffix.size), suffix);
}

static enum kurrent_source_kind kind_of(struct span name, struct span *key)
{
	if (name.size == 0 || name.data[0] != '$')
		return KURRENT_SOURCE_STREAM;
	if (has_category(name, "$$", key))
		return KURRENT_SOURCE_METADATA;
	if (has_category(name, "$ce-", key))
		return KURRENT_SOURCE_CATEGORY;
	if (has_type(name, "$et-", key))
		return KURRENT_SOURCE_TYPE;
	if (has_category(name, "$category-", key))
		return KURRENT_SOURCE_CATEGORY_STREAMS;
	if (has_key(name, KURRENT_QUERY_PREFIX, key) ||
	    span_equal_string(name, KURRENT_QUERY_PREFIX))
		return KURRENT_SOURCE_QUERY;
	if (is_parked(name, key))
		return KURRENT_SOURCE_PARKED;
	if (span_equal_string(name, "$users"))
		return KURRENT_SOURCE_USERS;
	return span_equal_string(name, "$streams") ? KURRENT_SOURCE_STREAMS
						   : KURRENT_SOURCE_RESERVED;
}

/* A link's ID is its event's ID, XORed with a hash of the view's name. The bits that give a UUID's version and variant stay. */
static void make_link_mask(struct kurrent_source *source)
{
	static const uint8_t name_space[UUID_BYTES];

	uuid5_of_name(name_space, source->name, source->link_mask);
	source->link_mask[6] &= 0x0f;
	source->link_mask[8] &= 0x3f;
}

static void write_query_item(const struct query_text_item *item, struct buffer *into)
{
	static const char *const keys[QUERY_TEXT_PREFIX] = {[QUERY_TEXT_TYPE] = "types",
							    [QUERY_TEXT_TAG] = "tags",
							    [QUERY_TEXT_CATEGORY] = "categories",
							    [QUERY_TEXT_STREAM] = "streams"};
	uint32_t pairs = item->prefix != NULL;

	for (size_t part = 0; part < QUERY_TEXT_PREFIX; part++)
		pairs += item->parts[part].count > 0;
	mp_write_map(into, pairs);
	for (size_t part = 0; part < QUERY_TEXT_PREFIX; part++) {
		if (item->parts[part].count > 0)
			mp_put_array(into, keys[part], (uint32_t)item->parts[part].count);
		for (size_t i = 0; i < item->parts[part].count; i++)
			mp_write_string(into, item->parts[part].names[i]);
	}
	if (item->prefix != NULL)
		mp_put_string(into, "stream_prefix", item->prefix);
}

static int encode_query(const char *text, struct buffer *into, struct error *error)
{
	struct query_text *parsed = query_text_new();
	const struct query_text_item *items = NULL;
	size_t count = 0;
	int rc = query_text_parse(parsed, text, error);

	if (rc == 0)
		rc = query_text_items(parsed, &items, &count, error);
	if (count == 0)
		mp_write_string(into, "all");
	else
		mp_write_array(into, (uint32_t)count);
	for (size_t i = 0; i < count; i++)
		write_query_item(&items[i], into);
	query_text_free(parsed);
	return rc;
}

/* The strict check rejects a stream's name as a category, which would match nothing. */
static int parse_query(struct kurrent_source *source, struct error *error)
{
	struct buffer text = {0};
	struct query_problem problem;
	struct error syntax;
	struct query query;
	const char *reason = NULL;

	buffer_append_span(&text, source->key);
	buffer_append(&text, "", 1);
	query_init(&query);
	if (!text_is_utf8(source->key) || strlen((const char *)text.data) < source->key.size)
		reason = "it contains invalid UTF-8 or a zero byte";
	else if (encode_query((const char *)text.data, &source->query, &syntax) != 0)
		reason = syntax.message;
	else if (!query_decode(buffer_span(&source->query), "item", true, &query, &problem))
		reason = problem.message;
	query_close(&query);
	buffer_close(&text);
	return reason == NULL ? 0
			      : error_set(error, -EINVAL,
					  "the query after $query- is invalid: %.256s", reason);
}

int kurrent_source_init_stream(struct kurrent_source *source, struct span name, struct error *error)
{
	const char *problem = NULL;

	*source = (struct kurrent_source){0};
	if (name.size == 0 || name.data[0] != '$')
		problem = text_stream_name_problem(name);
	else if (name.size > 4 * (size_t)LIMIT_STREAM_NAME_BYTES)
		problem = "is longer than 4096 bytes";
	if (problem != NULL)
		return error_set(error, -EINVAL, "the stream name %s", problem);
	source->name = span_of(memory_copy(name.data, name.size), name.size);
	source->kind = source->selects = kind_of(source->name, &source->key);
	if (name.data[0] == '$')
		make_link_mask(source);
	return source->kind == KURRENT_SOURCE_QUERY ? parse_query(source, error) : 0;
}

void kurrent_source_fail(struct grpc_call *call, const struct error *error)
{
	if (error->code == -ENOENT)
		grpc_trailer(call, "exception", span_of_string("index-not-found"));
	grpc_finish(call,
		    error->code == -ENOSPC   ? GRPC_RESOURCE_EXHAUSTED
		    : error->code == -ENOENT ? GRPC_NOT_FOUND
					     : GRPC_INVALID_ARGUMENT,
		    "%s", error->message);
}

static int select_index(struct kurrent_source *source, struct span name, struct error *error)
{
	char text[128];

	if (has_category(name, "$idx-ce-", &source->key)) {
		source->selects = KURRENT_SOURCE_CATEGORY;
	} else if (has_type(name, "$idx-et-", &source->key)) {
		source->selects = KURRENT_SOURCE_TYPE;
	} else if (span_equal_string(name, "$idx-all")) {
		kurrent_filter_free(source->filter);
		source->filter = NULL;
	} else {
		text_copy_name(name, text, sizeof text);
		return error_set(error, -ENOENT, "Index '%s' not found.", text);
	}
	return 0;
}

int kurrent_source_init_all(struct kurrent_source *source, const kurrent_Filter *filter,
			    bool is_stored, struct error *error)
{
	struct span prefix;

	*source = (struct kurrent_source){0};
	if (filter == NULL)
		return 0;
	source->filter = kurrent_filter_new(filter, is_stored, error);
	if (source->filter == NULL)
		return error->code;
	struct proto_list prefixes = kurrent_filter_stream_prefixes(source->filter);
	uint32_t count = prefixes.count;

	while (proto_next(&prefixes, &prefix))
		if (span_begins_with(prefix, span_of_string("$idx-")))
			return count == 1
				       ? select_index(source, prefix, error)
				       : error_set(
						 error, -EINVAL,
						 "an index cannot be combined with other prefixes");
	return 0;
}

void kurrent_source_close(struct kurrent_source *source)
{
	memory_free((void *)(uintptr_t)source->name.data);
	buffer_close(&source->query);
	kurrent_filter_free(source->filter);
	*source = (struct kurrent_source){0};
}

bool kurrent_source_has_query(const struct kurrent_source *source)
{
	return source->kind < KURRENT_SOURCE_METADATA;
}

bool kurrent_source_is_view(const struct kurrent_source *source)
{
	return source->kind > KURRENT_SOURCE_STREAM && kurrent_source_has_query(source);
}

/* ---- selection ---- */

static void write_item(struct buffer *into, const char *field, struct span name)
{
	mp_write_array(into, 1);
	mp_write_map(into, 1);
	mp_put_array(into, field, 1);
	mp_write_str(into, name);
}

static bool fits_query(struct proto_list prefixes)
{
	struct span prefix;

	if (prefixes.count == 0 || prefixes.count > LIMIT_QUERY_ITEMS)
		return false;
	while (proto_next(&prefixes, &prefix))
		if (text_stream_name_problem(prefix) != NULL)
			return false;
	return true;
}

bool kurrent_write_prefix_query(struct proto_list prefixes, struct buffer *into)
{
	struct span prefix;

	if (!fits_query(prefixes))
		return false;
	mp_write_array(into, prefixes.count);
	while (proto_next(&prefixes, &prefix)) {
		mp_write_map(into, 1);
		mp_put_str(into, "stream_prefix", prefix);
	}
	return true;
}

static void write_all(const struct kurrent_filter *filter, struct buffer *into)
{
	if (filter == NULL ||
	    !kurrent_write_prefix_query(kurrent_filter_stream_prefixes(filter), into))
		mp_write_string(into, "all");
}

void kurrent_source_write_query(const struct kurrent_source *source, struct buffer *into)
{
	ASSERT(kurrent_source_has_query(source));
	switch (source->selects) {
	case KURRENT_SOURCE_STREAM:
		write_item(into, "streams", source->name);
		break;
	case KURRENT_SOURCE_CATEGORY:
	case KURRENT_SOURCE_CATEGORY_STREAMS:
		write_item(into, "categories", source->key);
		break;
	case KURRENT_SOURCE_TYPE:
		write_item(into, "types", source->key);
		break;
	case KURRENT_SOURCE_QUERY:
		buffer_append_span(into, buffer_span(&source->query));
		break;
	default:
		write_all(source->filter, into);
	}
}

static enum kurrent_verdict verdict_of(bool accepted)
{
	return accepted ? KURRENT_ACCEPTED : KURRENT_REJECTED;
}

enum kurrent_verdict kurrent_source_test(const struct kurrent_source *source,
					 const struct record *record)
{
	/* In KurrentDB, a stream without a hyphen has no category. */
	bool has_hyphen = record->stream.size > source->key.size;

	switch (source->selects) {
	case KURRENT_SOURCE_ALL:
		return source->filter != NULL ? kurrent_filter_test(source->filter, record)
					      : KURRENT_ACCEPTED;
	case KURRENT_SOURCE_CATEGORY:
		return verdict_of(has_hyphen);
	case KURRENT_SOURCE_CATEGORY_STREAMS:
		return verdict_of(has_hyphen && record->version == 1);
	case KURRENT_SOURCE_STREAMS:
		return verdict_of(record->version == 1);
	default:
		return KURRENT_ACCEPTED;
	}
}

/* ---- presentation ---- */

static bool makes_links(const struct kurrent_source *source)
{
	return kurrent_source_is_view(source) || source->kind == KURRENT_SOURCE_PARKED;
}

uint64_t kurrent_source_revision(const struct kurrent_source *source, const struct record *record)
{
	if (source->kind == KURRENT_SOURCE_ALL || makes_links(source))
		return record->position;
	return record->version - 1;
}

void kurrent_source_id(const struct kurrent_source *source, const struct record *record,
		       uint8_t id[UUID_BYTES])
{
	struct kurrent_event event;

	if (makes_links(source)) {
		for (size_t i = 0; i < UUID_BYTES; i++)
			id[i] = record->id[i] ^ source->link_mask[i];
		return;
	}
	kurrent_event_of(record, &event);
	memcpy(id, event.id, UUID_BYTES);
}

/* A link to a link points to the same target. */
static void make_link(const struct kurrent_source *source, const struct record *record,
		      char data[LINK_DATA_BYTES], struct kurrent_event *link)
{
	*link = (struct kurrent_event){.stream = source->name,
				       .type = span_of_string(KURRENT_LINK_TYPE),
				       .data = record->data,
				       .revision = record->position,
				       .position = record->position,
				       .created_ns = record->created};
	kurrent_source_id(source, record, link->id);
	if (source->kind == KURRENT_SOURCE_CATEGORY_STREAMS) {
		link->type = span_of_string("$@");
		link->data = record->stream;
	} else if (!span_equal(record->type, link->type)) {
		size_t size = (size_t)snprintf(data, LINK_DATA_BYTES, "%" PRIu64 "@",
					       record->version - 1);

		memcpy(data + size, record->stream.data, record->stream.size);
		link->data = span_of(data, size + record->stream.size);
	}
}

/* Clients parse the data of every event, so an erased one has an empty object. */
static void present(struct kurrent_style style, const struct record *record,
		    struct kurrent_event *event)
{
	kurrent_event_of(record, event);
	if (event->data.size > 0 || !store_is_erased(style.store, record->position))
		return;
	event->data = span_of_string("{}");
	event->is_json = true;
}

void kurrent_source_put(const struct kurrent_source *source, struct kurrent_style style,
			const struct record *record, const struct record *target,
			struct buffer *into)
{
	struct kurrent_event original, resolved;
	char data[LINK_DATA_BYTES];
	struct buffer origin = {0};

	if (makes_links(source))
		make_link(source, record, data, &original);
	else
		present(style, record, &original);
	if (source->kind == KURRENT_SOURCE_CATEGORY) {
		buffer_append_string(&origin, "{\"$o\":");
		json_write_string(&origin, record->stream);
		buffer_append_string(&origin, "}");
		original.metadata = buffer_span(&origin);
	}
	bool resolves = style.resolve_links && span_equal_string(original.type, KURRENT_LINK_TYPE);

	/* A check on a query counts a user's link even without its target, and clients drop a link that has no event. */
	if (resolves && (!span_equal_string(record->type, KURRENT_LINK_TYPE) ||
			 (target == NULL && source->kind == KURRENT_SOURCE_QUERY)))
		target = record;
	if (resolves && target != NULL) {
		present(style, target, &resolved);
		kurrent_put_event(into, kurrent_ReadEvent_event_tag, &resolved, style.string_ids);
	}
	kurrent_put_event(into, resolves ? kurrent_ReadEvent_link_tag : kurrent_ReadEvent_event_tag,
			  &original, style.string_ids);
	proto_put_varint(into, kurrent_ReadEvent_commit_position_tag, record->position);
	buffer_close(&origin);
}
