/* Grants: read from their texts, asked for a name, and held against a query. */
#include "node/access/grants.h"

#include "base/assert.h"
#include "base/mp_tree.h"
#include "base/text.h"
#include "storage/format/system_record.h"
#include <errno.h>

#define VERB(name) (1u << NEEDS_##name)
#define SCOPED                                                                                     \
	(VERB(READ) | VERB(APPEND) | VERB(DELETE) | VERB(ERASE) | VERB(SNAPSHOT) | VERB(CHECKPOINT))

static const struct {
	const char *word;
	uint32_t verbs;
} words[] = {
	{"read", VERB(READ)},
	{"append", VERB(APPEND)},
	{"delete", VERB(DELETE)},
	{"erase", VERB(ERASE)},
	{"snapshot", VERB(SNAPSHOT)},
	{"checkpoint", VERB(CHECKPOINT)},
	{"operate", VERB(OPERATE)},
	{"users", VERB(USERS)},
	{"reader", VERB(READ)},
	{"writer", VERB(READ) | VERB(APPEND) | VERB(CHECKPOINT) | VERB(SNAPSHOT)},
	{"operator", VERB(OPERATE)},
	{"admin", SCOPED | VERB(OPERATE) | VERB(USERS)},
};

#define WORDS                                                                                      \
	"read append delete erase snapshot checkpoint operate users reader writer operator admin"

/* ---- from texts ---- */

static int refuse(struct error *error, struct span text, const char *why)
{
	char name[80];

	text_copy_printable(text, name, sizeof name);
	return error_set(error, -EINVAL, "the grant '%s' %s", name, why);
}

static const char *scope_problem(struct span scope)
{
	const uint8_t *star = memchr(scope.data, '*', scope.size);

	if (scope.size == 0)
		return "has an empty scope: use * to match everything";
	if (scope.data[0] == '$')
		return "names a system stream: system streams require the grant 'users'";
	if (scope.size > LIMIT_STREAM_NAME_BYTES)
		return "has a scope that exceeds the maximum length of a name";
	if (star != NULL && star != scope.data + scope.size - 1)
		return "has a * before its end: a scope must be a name, or a prefix followed by *";
	return NULL;
}

/* `text` is "word:scope" or "word". */
static int parse_grant(struct span text, struct grant *grant, struct error *error)
{
	const uint8_t *colon = text.size > 0 ? memchr(text.data, ':', text.size) : NULL;
	struct span word = colon != NULL ? span_of(text.data, (size_t)(colon - text.data)) : text;

	*grant = (struct grant){0};
	for (size_t i = 0; i < sizeof words / sizeof words[0]; i++)
		if (span_equal_string(word, words[i].word))
			grant->verbs = words[i].verbs;
	if (grant->verbs == 0)
		return refuse(error, text, "must begin with one of: " WORDS);
	if ((grant->verbs & ~SCOPED) != 0) {
		grant->is_beginning = true;
		return colon == NULL
			       ? 0
			       : refuse(error, text, "does not take a scope: remove the colon");
	}
	if (colon == NULL)
		return refuse(error, text,
			      "requires a scope: a colon followed by a name, a prefix and *, or * "
			      "for everything");
	grant->scope = span_of(colon + 1, text.size - word.size - 1);
	const char *problem = scope_problem(grant->scope);

	if (problem != NULL)
		return refuse(error, text, problem);
	grant->is_beginning = grant->scope.data[grant->scope.size - 1] == '*';
	grant->scope.size -= grant->is_beginning;
	return 0;
}

int grants_parse(struct grants *grants, struct span raw, struct error *error)
{
	int rc = 0;

	buffer_init(&grants->text);
	grants->count = 0;
	buffer_append(&grants->text, raw.data, raw.size <= LIMIT_GRANTS_BYTES ? raw.size : 0);
	MP_UNPACK(list, buffer_span(&grants->text));
	uint32_t count = mp_count(list);

	if (count > LIMIT_GRANTS || raw.size > LIMIT_GRANTS_BYTES)
		rc = error_set(error, -EINVAL,
			       "at most %u grants are allowed, and their total size must not "
			       "exceed %u bytes",
			       LIMIT_GRANTS, (unsigned)LIMIT_GRANTS_BYTES);
	else if (!mp_is(list, MSGPACK_OBJECT_ARRAY))
		rc = error_set(error, -EINVAL,
			       "invalid parameter: 'grants' must be an array of strings");
	for (uint32_t i = 0; rc == 0 && i < count; i++) {
		struct span text;

		if (!mp_bytes(mp_at(list, i), &text) || !text_is_utf8(text))
			rc = error_set(error, -EINVAL,
				       "invalid parameter: 'grants' must be an array of strings");
		else
			rc = parse_grant(text, &grants->list[i], error);
	}
	grants->count = count;
	if (rc != 0)
		grants_close(grants);
	return rc;
}

void grants_close(struct grants *grants)
{
	buffer_close(&grants->text);
	grants->count = 0;
}

/* ---- names ---- */

static bool has(const struct grant *grant, enum method_needs verb)
{
	return (grant->verbs & 1u << verb) != 0;
}

/* The category that a scope such as `Order-*` stands for; false: it is another one. */
static bool scope_category(const struct grant *grant, struct span *category)
{
	*category = text_category(grant->scope);
	return grant->is_beginning && category->size > 0 && category->size + 1 == grant->scope.size;
}

static bool covers(const struct grant *grant, struct span name)
{
	struct span category;

	if (!grant->is_beginning)
		return span_equal(name, grant->scope);
	return span_begins_with(name, grant->scope) ||
	       (scope_category(grant, &category) && span_equal(name, category));
}

bool grants_have(const struct grants *grants, enum method_needs verb)
{
	for (uint32_t i = 0; i < grants->count; i++)
		if (has(&grants->list[i], verb))
			return true;
	return false;
}

bool grants_allow(const struct grants *grants, enum method_needs verb, struct span name)
{
	/* A stream's metadata can be read and erased with the same grants as its events. */
	if ((verb == NEEDS_READ || verb == NEEDS_ERASE) && name.size > 2 && name.data[2] != '$' &&
	    span_extends(name, SYSTEM_METADATA_PREFIX))
		name = system_name(name, SYSTEM_METADATA_PREFIX);
	if (name.size > 0 && name.data[0] == '$')
		return grants_have(grants, NEEDS_USERS);
	for (uint32_t i = 0; i < grants->count; i++)
		if (has(&grants->list[i], verb) && covers(&grants->list[i], name))
			return true;
	return false;
}

bool grants_allow_beginning(const struct grants *grants, enum method_needs verb, struct span prefix)
{
	if (prefix.size > 0 && prefix.data[0] == '$')
		return grants_have(grants, NEEDS_USERS);
	for (uint32_t i = 0; i < grants->count; i++)
		if (has(&grants->list[i], verb) && grants->list[i].is_beginning &&
		    span_begins_with(prefix, grants->list[i].scope))
			return true;
	return false;
}

bool grants_allow_category(const struct grants *grants, enum method_needs verb,
			   struct span category)
{
	struct span own;

	for (uint32_t i = 0; i < grants->count; i++)
		if (has(&grants->list[i], verb) && scope_category(&grants->list[i], &own) &&
		    span_equal(own, category))
			return true;
	return category.size > 0 ? grants_allow_beginning(grants, verb, category)
				 : grants_allow_beginning(grants, verb, span_of(NULL, 0));
}

/* ---- queries ---- */

/* An item of the query, and what may be read of it. */
struct cut {
	const struct grants *grants;
	const struct query *query;
	const struct query_item *item;
	struct query *into;
};

static uint32_t count_of(const struct cut *cut, enum query_part part)
{
	return cut->item != NULL ? cut->item->count[part] : 0;
}

static struct span name_of(const struct cut *cut, enum query_part part, uint32_t index)
{
	return query_item_names(cut->query, cut->item, part)[index];
}

static struct span prefix_of(const struct cut *cut)
{
	return cut->item != NULL ? cut->item->prefix : span_of(NULL, 0);
}

static bool may_read_all_of(const struct cut *cut)
{
	uint32_t streams = count_of(cut, QUERY_STREAMS),
		 categories = count_of(cut, QUERY_CATEGORIES);
	uint32_t allowed = 0;

	if (grants_allow_beginning(cut->grants, NEEDS_READ, prefix_of(cut)))
		return true;
	for (uint32_t i = 0; i < streams; i++)
		allowed += grants_allow(cut->grants, NEEDS_READ, name_of(cut, QUERY_STREAMS, i));
	if (streams > 0)
		return allowed == streams;
	for (uint32_t i = 0; i < categories; i++)
		allowed += grants_allow_category(cut->grants, NEEDS_READ,
						 name_of(cut, QUERY_CATEGORIES, i));
	return categories > 0 && allowed == categories;
}

static void copy_names(const struct cut *cut, enum query_part part)
{
	for (uint32_t i = 0; i < count_of(cut, part); i++)
		query_add_name(cut->into, part, name_of(cut, part, i));
}

/* Another item with the types and tags of this one. */
static void begin_piece(const struct cut *cut)
{
	query_add_item(cut->into);
	copy_names(cut, QUERY_TYPES);
	copy_names(cut, QUERY_TAGS);
}

static void copy_item(const struct cut *cut)
{
	begin_piece(cut);
	copy_names(cut, QUERY_CATEGORIES);
	copy_names(cut, QUERY_STREAMS);
	query_set_prefix(cut->into, prefix_of(cut));
}

static bool is_category_asked(const struct cut *cut, struct span category)
{
	uint32_t count = count_of(cut, QUERY_CATEGORIES);

	for (uint32_t i = 0; i < count; i++)
		if (span_equal(name_of(cut, QUERY_CATEGORIES, i), category))
			return true;
	return count == 0;
}

/* The streams that are both asked for and named by a grant. */
static void add_streams(const struct cut *cut)
{
	const struct grants *grants = cut->grants;
	uint32_t asked = count_of(cut, QUERY_STREAMS), added = 0;
	uint32_t count = asked > 0 ? asked : grants->count;

	for (uint32_t i = 0; i < count; i++) {
		const struct grant *grant = asked > 0 ? NULL : &grants->list[i];
		struct span stream = asked > 0 ? name_of(cut, QUERY_STREAMS, i) : grant->scope;

		if (asked > 0 ? !grants_allow(grants, NEEDS_READ, stream)
			      : !has(grant, NEEDS_READ) || grant->is_beginning)
			continue;
		if (!span_begins_with(stream, prefix_of(cut)) ||
		    !is_category_asked(cut, text_category(stream)))
			continue;
		if (added++ == 0)
			begin_piece(cut);
		query_add_name(cut->into, QUERY_STREAMS, stream);
	}
}

/* The categories that are asked for, or that grants stand for, as one item: they are found by their lists. */
static void add_categories(const struct cut *cut)
{
	const struct grants *grants = cut->grants;
	uint32_t asked = count_of(cut, QUERY_CATEGORIES), added = 0;
	uint32_t count = asked > 0 ? asked : grants->count;

	for (uint32_t i = 0; i < count; i++) {
		struct span category;

		if (asked > 0)
			category = name_of(cut, QUERY_CATEGORIES, i);
		else if (!has(&grants->list[i], NEEDS_READ) ||
			 !scope_category(&grants->list[i], &category) ||
			 !span_begins_with(grants->list[i].scope, prefix_of(cut)))
			continue;
		if (!grants_allow_category(grants, NEEDS_READ, category))
			continue;
		if (added++ == 0)
			begin_piece(cut);
		query_add_name(cut->into, QUERY_CATEGORIES, category);
	}
	if (added > 0)
		query_set_prefix(cut->into, prefix_of(cut));
}

/* Other beginnings, each as an item of its own. */
static void add_beginnings(const struct cut *cut)
{
	for (uint32_t i = 0; i < cut->grants->count; i++) {
		const struct grant *grant = &cut->grants->list[i];
		struct span category;

		if (!has(grant, NEEDS_READ) || !grant->is_beginning ||
		    scope_category(grant, &category) ||
		    !span_begins_with(grant->scope, prefix_of(cut)))
			continue;
		if (count_of(cut, QUERY_CATEGORIES) > 0 &&
		    (category.size == grant->scope.size || !is_category_asked(cut, category)))
			continue; /* the category is asked for whole, or not at all */
		begin_piece(cut);
		query_set_prefix(cut->into, grant->scope);
	}
}

/* True: something of the item may not be read. */
static bool narrow_item(const struct cut *cut)
{
	if (may_read_all_of(cut)) {
		copy_item(cut);
		return false;
	}
	add_streams(cut);
	if (count_of(cut, QUERY_STREAMS) == 0) {
		add_categories(cut);
		add_beginnings(cut);
	}
	return true;
}

enum narrowing grants_narrow(const struct grants *grants, const struct query *query,
			     struct query *into)
{
	struct cut cut = {.grants = grants, .query = query, .into = into};
	bool narrowed = false;

	ASSERT(query_is_all(into));
	if (grants_allow_beginning(grants, NEEDS_READ, span_of(NULL, 0)))
		return NARROWING_NONE;
	if (query_is_all(query))
		narrowed = narrow_item(&cut);
	for (uint32_t i = 0; i < query_item_count(query); i++) {
		cut.item = query_item(query, i);
		narrowed |= narrow_item(&cut);
	}
	if (!narrowed)
		return NARROWING_NONE;
	if (query_item_count(into) == 0)
		return NARROWING_NOTHING;
	return query_item_count(into) > LIMIT_QUERY_ITEMS ||
			       query_name_count(into) > LIMIT_QUERY_NAMES
		       ? NARROWING_TOO_WIDE
		       : NARROWING_NARROWED;
}

bool grants_allow_query(const struct grants *grants, const struct query *query)
{
	struct query left;

	query_init(&left);
	bool allowed = grants_narrow(grants, query, &left) == NARROWING_NONE;

	query_close(&left);
	return allowed;
}
