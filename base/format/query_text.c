#include "base/format/query_text.h"

#include "base/assert.h"
#include "base/memory.h"
#include <errno.h>
#include <string.h>

static const char *const part_names[QUERY_TEXT_PARTS] = {
	[QUERY_TEXT_TYPE] = "type",         [QUERY_TEXT_TAG] = "tag",
	[QUERY_TEXT_CATEGORY] = "category", [QUERY_TEXT_STREAM] = "stream",
	[QUERY_TEXT_PREFIX] = "prefix",
};

struct value {
	uint32_t item;
	enum query_text_part part;
	const char *text;
};

struct query_text {
	char *text; /* the values of a parsed query, each zero-terminated */
	bool parsed;
	uint32_t items_count; /* before prefixes are split into items of their own */
	struct value values[LIMIT_QUERY_NAMES];
	uint32_t values_count;
	/* What query_text_items() has made. */
	const char *names[LIMIT_QUERY_NAMES];
	struct query_text_item items[LIMIT_QUERY_ITEMS];
};

struct query_text *query_text_new(void)
{
	return memory_zeroed(1, sizeof(struct query_text));
}

void query_text_free(struct query_text *query)
{
	if (query == NULL)
		return;
	memory_free(query->text);
	memory_free(query);
}

bool query_text_is_empty(const struct query_text *query)
{
	return query->values_count == 0 && !query->parsed;
}

static int add_value(struct query_text *query, uint32_t item, enum query_text_part part,
		     const char *text, struct error *error)
{
	ASSERT(part < QUERY_TEXT_PARTS);
	if (text[0] == '\0')
		return error_set(error, -EINVAL,
				 "invalid query: the value of the %s filter is empty",
				 part_names[part]);
	if (query->values_count == LIMIT_QUERY_NAMES)
		return error_set(error, -EINVAL,
				 "invalid query: too many filter values (the maximum is %u)",
				 LIMIT_QUERY_NAMES);
	query->values[query->values_count++] = (struct value){item, part, text};
	return 0;
}

int query_text_add(struct query_text *query, enum query_text_part part, const char *value,
		   struct error *error)
{
	ASSERT(!query->parsed);
	query->items_count = 1;
	return add_value(query, 0, part, value, error);
}

/* ---- text ---- */

/* The parser reads a copy of the text and writes the values over its beginning, at `out`. */
struct cursor {
	struct query_text *query;
	const char *begin, *at;
	char *out;
	struct error *error;
};

static int wrong(const struct cursor *cursor, const char *at, const char *problem)
{
	size_t shown = strnlen(at, 20);

	while (shown > 0 && ((uint8_t)at[shown] & 0xc0) == 0x80) /* within a UTF-8 sequence */
		shown--;
	return error_set(cursor->error, -EINVAL, "syntax error at character %zu (near '%.*s'): %s",
			 (size_t)(at - cursor->begin) + 1, (int)shown, at, problem);
}

static bool is_space(char byte)
{
	return byte == ' ' || byte == '\t' || byte == '\n' || byte == '\r';
}

static void skip_spaces(struct cursor *cursor)
{
	while (is_space(*cursor->at))
		cursor->at++;
}

/* Blanks may stand around the `=`. */
static int read_part_name(struct cursor *cursor, enum query_text_part *part)
{
	const char *begin = cursor->at;
	size_t size = strcspn(begin, "= \t\n\r;,");

	for (unsigned i = 0; i < QUERY_TEXT_PARTS; i++) {
		if (strlen(part_names[i]) != size || strncmp(begin, part_names[i], size) != 0)
			continue;
		cursor->at += size;
		skip_spaces(cursor);
		if (*cursor->at != '=')
			return wrong(cursor, begin, "expected `=` and a value after the name");
		*part = (enum query_text_part)i;
		cursor->at++;
		return 0;
	}
	return wrong(cursor, begin, "expected type=, tag=, category=, stream= or prefix= here");
}

/* Reads on from behind the opening quote to behind the closing one. */
static int read_quoted(struct cursor *cursor, const char *opening)
{
	for (; *cursor->at != *opening; cursor->at++) {
		if (*cursor->at == '\\' && cursor->at[1] != '\0')
			cursor->at++;
		if (*cursor->at == '\0')
			return wrong(cursor, opening, "the closing quote is missing");
		*cursor->out++ = *cursor->at;
	}
	cursor->at++;
	return 0;
}

static bool begins_with_one_of(const char *at, const char *const *marks)
{
	while (*marks != NULL && (*at != **marks || strncmp(at, *marks, strlen(*marks)) != 0))
		marks++;
	return *marks != NULL;
}

/*
 * What other notations have, and text that a word processor or a web page has touched: as a part of a name it would match
 * nothing, and nobody would see why. Single quotes within a value are apostrophes.
 */
static bool is_foreign(const char *at, bool at_beginning)
{
	static const char *const anywhere[] = {"=", "(", ")", "|", "*", "“",
					       "”", "„", "«", "»", NULL};
	static const char *const opening[] = {"`", "‘", "’", "‚", "‹", NULL};

	return begins_with_one_of(at, anywhere) ||
	       (at_beginning && begins_with_one_of(at, opening));
}

/* Blanks that do not separate: no-break, narrow, of no width, ideographic, a byte order mark. */
static bool is_hidden_blank(const char *at)
{
	static const char *const blanks[] = {"\xc2\xa0",
					     "\xe2\x80\xaf",
					     "\xe2\x80\x8b",
					     "\xe2\x81\xa0",
					     "\xe3\x80\x80",
					     "\xef\xbb\xbf",
					     NULL};

	return begins_with_one_of(at, blanks);
}

/*
 * Reads one name up to a separator, and ends it with a zero. Blanks and quotes around the name are
 * not part of it; an apostrophe within it is.
 */
static int read_name(struct cursor *cursor, const char *separators, const char **name)
{
	skip_spaces(cursor);

	const char *begin = cursor->at;
	char *value = cursor->out, *end = value;

	while (*cursor->at != '\0' && strchr(separators, *cursor->at) == NULL) {
		bool blank = is_space(*cursor->at);

		if (*cursor->at == '"' || (*cursor->at == '\'' && cursor->out == value)) {
			int status = read_quoted(cursor, cursor->at++);

			if (status != 0)
				return status;
			end = cursor->out;
			continue;
		}
		if (is_foreign(cursor->at, cursor->out == value))
			return wrong(cursor, cursor->at,
				     "a value that contains this character must be in quotes");
		if (is_hidden_blank(cursor->at))
			return wrong(
				cursor, cursor->at,
				"found a non-ASCII space, possibly copied from a web page; type a "
				"plain space, or quote the value if the space is part of it");
		cursor->at += *cursor->at == '\\';
		if (*cursor->at == '\0')
			return wrong(cursor, begin, "expected a character after the backslash");
		*cursor->out++ = *cursor->at++;
		if (!blank)
			end = cursor->out;
	}
	if (end == value)
		return wrong(cursor, begin, "expected a value here");
	cursor->out = end;
	*cursor->out++ = '\0';
	*name = value;
	return 0;
}

static int read_value(struct cursor *cursor, enum query_text_part part, uint32_t item)
{
	const char *begin = cursor->at, *value = "";
	struct error unused;
	int status = read_name(cursor, " \t\n\r,;", &value);

	if (status != 0)
		return status;
	if (add_value(cursor->query, item, part, value, &unused) != 0)
		return wrong(cursor, begin, unused.message);
	skip_spaces(cursor);
	return 0;
}

static int read_part(struct cursor *cursor, uint32_t item)
{
	enum query_text_part part = QUERY_TEXT_PARTS;
	int status = read_part_name(cursor, &part);

	if (status == 0)
		status = read_value(cursor, part, item);
	while (status == 0 && *cursor->at == ',') {
		cursor->at++;
		status = read_value(cursor, part, item);
	}
	return status;
}

int query_text_parse_list(char *list, void (*add)(void *arg, const char *name), void *arg,
			  struct error *error)
{
	char *copy = memory_copy_string(list);
	struct cursor cursor = {.begin = copy, .at = copy, .out = list, .error = error};
	const char *name = "";
	int status;

	while ((status = read_name(&cursor, ",", &name)) == 0) {
		add(arg, name);
		if (*cursor.at++ == '\0')
			break;
	}
	memory_free(copy);
	return status;
}

static int read_item(struct cursor *cursor, uint32_t item)
{
	int status = 0;

	skip_spaces(cursor);
	if (*cursor->at == '\0' || *cursor->at == ';')
		return wrong(cursor, cursor->at, "expected an item here, such as type=A");
	while (status == 0 && *cursor->at != '\0' && *cursor->at != ';') {
		status = read_part(cursor, item);
		skip_spaces(cursor);
	}
	return status;
}

static bool is_all(struct cursor *cursor)
{
	skip_spaces(cursor);
	return strncmp(cursor->at, "all", 3) == 0 &&
	       cursor->at[3 + strspn(cursor->at + 3, " ")] == 0;
}

int query_text_parse(struct query_text *query, const char *text, struct error *error)
{
	struct cursor cursor = {.query = query, .begin = text, .at = text, .error = error};
	int status = 0;

	ASSERT(query_text_is_empty(query));
	/*
	 * The values fit where the text was: none is longer than its notation, and its zero takes
	 * the place of the separator.
	 */
	query->text = memory_zeroed(strlen(text) + 1, 1);
	query->parsed = true;
	cursor.out = query->text;
	if (is_all(&cursor))
		return 0;
	do {
		if (query->items_count == LIMIT_QUERY_ITEMS)
			return wrong(&cursor, cursor.at, "a query can have at most 64 items");
		status = read_item(&cursor, query->items_count++);
	} while (status == 0 && *cursor.at++ == ';');
	static_assert(LIMIT_QUERY_ITEMS == 64, "the message says so");
	return status;
}

/* ---- building ---- */

/* Collects the values that one part of an item has. */
static struct query_text_names gather(struct query_text *query, uint32_t item,
				      enum query_text_part part, uint32_t *used)
{
	struct query_text_names strings = {.names = &query->names[*used]};

	for (uint32_t i = 0; i < query->values_count; i++)
		if (query->values[i].item == item && query->values[i].part == part)
			query->names[(*used)++] = query->values[i].text;
	strings.count = (size_t)(&query->names[*used] - strings.names);
	return strings.count > 0 ? strings : (struct query_text_names){0};
}

int query_text_items(struct query_text *query, const struct query_text_item **items, size_t *count,
		     struct error *error)
{
	uint32_t used = 0;

	*items = query->items;
	*count = 0;
	for (uint32_t i = 0; i < query->items_count; i++) {
		struct query_text_item item = {0};

		for (unsigned part = 0; part < QUERY_TEXT_PREFIX; part++)
			item.parts[part] = gather(query, i, (enum query_text_part)part, &used);
		const struct query_text_names prefixes = gather(query, i, QUERY_TEXT_PREFIX, &used);
		size_t copies = prefixes.count > 0 ? prefixes.count : 1;

		if (*count + copies > LIMIT_QUERY_ITEMS)
			return error_set(
				error, -EINVAL,
				"invalid query: expected at most %u items; each alternative "
				"separated by ';' and each stream prefix counts as one item",
				LIMIT_QUERY_ITEMS);
		for (size_t k = 0; k < copies; k++) {
			if (prefixes.count > 0)
				item.prefix = prefixes.names[k];
			query->items[(*count)++] = item;
		}
	}
	return 0;
}
