#include "node/group/definition.h"

#include "base/memory.h"
#include "base/mp_tree.h"
#include "node/request/query_includes.h"

struct group_settings group_settings_default(void)
{
#define X(name, minimum, maximum, fallback) .name = (fallback),
	return (struct group_settings){.key_kind = GROUP_KEY_STREAM, .options = {GROUP_OPTIONS(X)}};
#undef X
}

bool group_query_includes(struct span wide, struct span narrow)
{
	struct query first, second;
	struct error error;

	if (span_equal(wide, narrow))
		return true;
	query_init(&first);
	query_init(&second);
	bool includes = query_parse(wide, &first, &error) == 0 &&
			query_parse(narrow, &second, &error) == 0 &&
			query_includes(&first, &second);

	query_close(&first);
	query_close(&second);
	return includes;
}

bool group_queries_are_alike(struct span a, struct span b)
{
	return group_query_includes(a, b) && group_query_includes(b, a);
}

/* Adds the item without the types for which `old` includes it, unless `old` includes all of it. */
static void subtract_item(const struct query *query, const struct query_item *item,
			  const struct query *old, struct query *into)
{
	const struct span *types = query_item_names(query, item, QUERY_TYPES);
	bool is_added = item->count[QUERY_TYPES] == 0 && !query_includes_item(old, query, item);

	if (is_added)
		query_add_item(into);
	for (uint32_t i = 0; i < item->count[QUERY_TYPES]; i++) {
		struct query_item of_type = *item;

		of_type.first[QUERY_TYPES] += i;
		of_type.count[QUERY_TYPES] = 1;
		if (query_includes_item(old, query, &of_type))
			continue;
		if (!is_added)
			query_add_item(into);
		is_added = true;
		query_add_name(into, QUERY_TYPES, types[i]);
	}
	for (enum query_part part = QUERY_TAGS; is_added && part < QUERY_PARTS; part++)
		for (uint32_t i = 0; i < item->count[part]; i++)
			query_add_name(into, part, query_item_names(query, item, part)[i]);
	if (is_added && item->prefix.size > 0)
		query_set_prefix(into, item->prefix);
}

bool group_query_subtract(const struct query *query, const struct query *old, struct query *into)
{
	for (uint32_t i = 0; i < query_item_count(query); i++)
		subtract_item(query, query_item(query, i), old, into);
	return query_is_all(query) ? !query_is_all(old) : query_item_count(into) > 0;
}

bool group_settings_select_alike(const struct group_settings *a, const struct group_settings *b)
{
	return group_queries_are_alike(a->query, b->query) && a->key_kind == b->key_kind &&
	       span_equal(a->key_prefix, b->key_prefix);
}

bool group_settings_are_equal(const struct group_settings *a, const struct group_settings *b)
{
	return group_settings_select_alike(a, b) && span_equal(a->metadata, b->metadata) &&
	       a->delay_ms == b->delay_ms &&
	       memcmp(&a->options, &b->options, sizeof a->options) == 0;
}

static struct span copy_span(uint8_t **at, struct span span)
{
	struct span copy = span_of(*at, span.size);

	if (span.size > 0)
		memcpy(*at, span.data, span.size);
	*at += span.size;
	return copy;
}

struct group_definition *group_definition_new(const struct group_settings *settings,
					      uint64_t revision)
{
	size_t bytes = settings->query.size + settings->key_prefix.size + settings->metadata.size;
	struct group_definition *definition = memory_zeroed(1, sizeof *definition + bytes);
	uint8_t *at = (uint8_t *)(definition + 1);
	struct error error;

	definition->references = 1;
	definition->revision = revision;
	definition->settings = *settings;
	definition->settings.query = copy_span(&at, settings->query);
	definition->settings.key_prefix = copy_span(&at, settings->key_prefix);
	definition->settings.metadata = copy_span(&at, settings->metadata);
	query_init(&definition->query);
	if (query_parse(definition->settings.query, &definition->query, &error) == 0)
		return definition;
	group_definition_release(definition);
	return NULL;
}

struct group_definition *group_definition_hold(struct group_definition *definition)
{
	definition->references++;
	return definition;
}

void group_definition_release(struct group_definition *definition)
{
	if (definition == NULL || --definition->references > 0)
		return;
	query_close(&definition->query);
	memory_free(definition);
}

struct span group_definition_key(const struct group_definition *definition,
				 const struct record *record)
{
	struct span prefix = definition->settings.key_prefix;

	if (definition->settings.key_kind == GROUP_KEY_STREAM)
		return record->stream;
	for (uint32_t i = 0; prefix.size > 0 && i < record->tag_count; i++)
		if (span_begins_with(record->tags[i], prefix))
			return record->tags[i];
	return span_of(NULL, 0);
}

/* ---- the stored form ---- */

void group_definition_store(const struct group_definition *definition, struct buffer *into)
{
	const struct group_settings *settings = &definition->settings;

	mp_write_u64(into, definition->revision);
	mp_write_bin(into, settings->query);
	mp_write_u64(into, settings->key_kind);
	mp_write_bin(into, settings->key_prefix);
#define X(name, minimum, maximum, fallback) mp_write_u64(into, settings->options.name);
	GROUP_OPTIONS(X)
#undef X
	if (settings->delay_ms > 0)
		mp_write_u64(into, settings->delay_ms);
	mp_write_bin(into, settings->metadata);
}

static bool read_option(struct span *rest, uint64_t minimum, uint64_t maximum, uint64_t *value)
{
	return mp_next_u64(rest, value) && *value >= minimum && *value <= maximum;
}

struct group_definition *group_definition_read(struct span *rest)
{
	struct group_settings settings = {0};
	uint64_t revision = 0, key_kind = 0;
	bool valid = mp_next_u64(rest, &revision) && mp_next_bin(rest, &settings.query) &&
		     read_option(rest, 0, GROUP_KEY_TAG, &key_kind) &&
		     mp_next_bin(rest, &settings.key_prefix);

#define X(name, minimum, maximum, fallback)                                                        \
	valid = valid && read_option(rest, minimum, maximum, &settings.options.name);
	GROUP_OPTIONS(X)
#undef X
	struct span after_delay = *rest;

	if (mp_next_u64(&after_delay, &settings.delay_ms))
		*rest = after_delay;
	if (!valid || settings.delay_ms > LIMIT_GROUP_DELAY_MS ||
	    !mp_next_bin(rest, &settings.metadata))
		return NULL;
	settings.key_kind = (enum group_key_kind)key_kind;
	return group_definition_new(&settings, revision);
}

/* ---- responses ---- */

static void describe_item(const struct query *query, const struct query_item *item,
			  struct buffer *into)
{
	static const char *const part_names[QUERY_PARTS] = {[QUERY_TYPES] = "types",
							    [QUERY_TAGS] = "tags",
							    [QUERY_CATEGORIES] = "categories",
							    [QUERY_STREAMS] = "streams"};
	uint32_t pairs = item->prefix.size > 0;

	for (enum query_part part = 0; part < QUERY_PARTS; part++)
		pairs += item->count[part] > 0;
	mp_write_map(into, pairs);
	for (enum query_part part = 0; part < QUERY_PARTS; part++) {
		if (item->count[part] == 0)
			continue;
		mp_write_string(into, part_names[part]);
		mp_write_array(into, item->count[part]);
		for (uint32_t i = 0; i < item->count[part]; i++)
			mp_write_str(into, query_item_names(query, item, part)[i]);
	}
	if (item->prefix.size > 0) {
		mp_write_string(into, "stream_prefix");
		mp_write_str(into, item->prefix);
	}
}

void group_definition_describe(const struct group_definition *definition, struct buffer *into)
{
	const struct group_settings *settings = &definition->settings;
	const struct query *query = &definition->query;

	mp_write_string(into, "revision");
	mp_write_u64(into, definition->revision);
	mp_write_string(into, "query");
	if (query_is_all(query))
		mp_write_string(into, "all");
	else
		mp_write_array(into, query_item_count(query));
	for (uint32_t i = 0; i < query_item_count(query); i++)
		describe_item(query, query_item(query, i), into);
	mp_write_string(into, "key");
	if (settings->key_kind == GROUP_KEY_TAG) {
		mp_write_map(into, 1);
		mp_write_string(into, "tag");
		mp_write_str(into, settings->key_prefix);
	} else {
		mp_write_string(into, settings->key_kind == GROUP_KEY_STREAM ? "stream" : "none");
	}
#define X(name, minimum, maximum, fallback)                                                        \
	mp_write_string(into, #name);                                                              \
	mp_write_u64(into, settings->options.name);
	GROUP_OPTIONS(X)
#undef X
	mp_put_u64(into, "delay_ms", settings->delay_ms);
	mp_write_string(into, "metadata");
	mp_write_bin(into, settings->metadata);
}
