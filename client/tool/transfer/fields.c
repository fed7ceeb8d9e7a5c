#include "client/tool/transfer/fields.h"

#include "base/assert.h"
#include <errno.h>

const char *const tool_field_names[TOOL_FIELDS] = {
	[TOOL_FIELD_STREAM] = "stream",
	[TOOL_FIELD_TYPE] = "type",
	[TOOL_FIELD_ID] = "id",
	[TOOL_FIELD_DATA] = "data",
	[TOOL_FIELD_DATA_TEXT] = "data_text",
	[TOOL_FIELD_DATA_BASE64] = "data_base64",
	[TOOL_FIELD_DATA_SPACE] = "data_space",
	[TOOL_FIELD_METADATA] = "metadata",
	[TOOL_FIELD_METADATA_TEXT] = "metadata_text",
	[TOOL_FIELD_METADATA_BASE64] = "metadata_base64",
	[TOOL_FIELD_METADATA_SPACE] = "metadata_space",
	[TOOL_FIELD_TAGS] = "tags",
	[TOOL_FIELD_EXPECTED_VERSION] = "expected_version",
	[TOOL_FIELD_POSITION] = "position",
	[TOOL_FIELD_VERSION] = "version",
	[TOOL_FIELD_CREATED] = "created",
	[TOOL_FIELD_CREATED_REST] = "created_nanoseconds",
	[TOOL_FIELD_ERASED] = "erased",
};

/* ---- the command line ---- */

static enum tool_field find_own(struct span name)
{
	for (unsigned i = 0; i < TOOL_FIELDS; i++)
		if (span_equal_string(name, tool_field_names[i]))
			return (enum tool_field)i;
	return TOOL_FIELD_UNKNOWN;
}

static int add_rule(struct tool_fields *fields, const char *name, enum tool_field field,
		    struct error *error)
{
	if (name[0] == '\0')
		return error_set(error, -EINVAL, "field names must not be empty");
	if (fields->count == TOOL_FIELD_RULES)
		return error_set(error, -EINVAL, "at most %u field names can be specified",
				 TOOL_FIELD_RULES);
	for (size_t i = 0; i < fields->count; i++)
		if (strcmp(fields->rules[i].name, name) == 0)
			return error_set(error, -EINVAL, "field '%s' is specified more than once",
					 name);
	fields->rules[fields->count++] = (struct tool_field_rule){name, field};
	return 0;
}

int tool_fields_add(struct tool_fields *fields, char *list, enum tool_field field,
		    struct error *error)
{
	char *rest = list, *name;
	int status = 0;

	ASSERT(field == TOOL_FIELD_KEPT || field == TOOL_FIELD_DROPPED);
	while (status == 0 && (name = strsep(&rest, ",")) != NULL)
		status = add_rule(fields, name, field, error);
	return status;
}

int tool_fields_map(struct tool_fields *fields, char *list, struct error *error)
{
	char *rest = list, *name;
	int status = 0;

	while (status == 0 && (name = strsep(&rest, ",")) != NULL) {
		char *equals = strrchr(name, '=');

		if (equals == NULL)
			return error_set(
				error, -EINVAL,
				"invalid field mapping: '%s' is not of the form NAME=FIELD", name);
		enum tool_field field = find_own(span_of_string(equals + 1));

		if (field == TOOL_FIELD_UNKNOWN)
			return error_set(
				error, -EINVAL,
				"'%s' is not a field of an event: expected 'stream', 'type', 'id', "
				"'data', 'metadata', 'tags', 'version' or 'created'",
				equals + 1);
		*equals = '\0';
		status = add_rule(fields, name, field, error);
	}
	return status;
}

enum tool_field tool_field_find(const struct tool_fields *fields, struct span name)
{
	for (size_t i = 0; fields != NULL && i < fields->count; i++)
		if (span_equal_string(name, fields->rules[i].name))
			return fields->rules[i].field;
	return find_own(name);
}

/* ---- guesses ---- */

/*
 * Names that other stores and programs use for the same fields, in small letters without
 * separators.
 */
static const struct {
	const char *name;
	enum tool_field field;
} others[] = {
	{"streamid", TOOL_FIELD_STREAM},
	{"streamname", TOOL_FIELD_STREAM},
	{"streamkey", TOOL_FIELD_STREAM},
	{"eventstreamid", TOOL_FIELD_STREAM},
	{"aggregateid", TOOL_FIELD_STREAM},
	{"aggregate", TOOL_FIELD_STREAM},
	{"entityid", TOOL_FIELD_STREAM},
	{"eventtype", TOOL_FIELD_TYPE},
	{"eventname", TOOL_FIELD_TYPE},
	{"messagetype", TOOL_FIELD_TYPE},
	{"name", TOOL_FIELD_TYPE},
	{"eventid", TOOL_FIELD_ID},
	{"messageid", TOOL_FIELD_ID},
	{"uuid", TOOL_FIELD_ID},
	{"eventdata", TOOL_FIELD_DATA},
	{"messagedata", TOOL_FIELD_DATA},
	{"payload", TOOL_FIELD_DATA},
	{"body", TOOL_FIELD_DATA},
	{"eventmetadata", TOOL_FIELD_METADATA},
	{"messagemetadata", TOOL_FIELD_METADATA},
	{"meta", TOOL_FIELD_METADATA},
	{"headers", TOOL_FIELD_METADATA},
	{"tag", TOOL_FIELD_TAGS},
	{"labels", TOOL_FIELD_TAGS},
	{"eventnumber", TOOL_FIELD_VERSION},
	{"streamposition", TOOL_FIELD_VERSION},
	{"streamversion", TOOL_FIELD_VERSION},
	{"streamrevision", TOOL_FIELD_VERSION},
	{"aggregateversion", TOOL_FIELD_VERSION},
	{"revision", TOOL_FIELD_VERSION},
	{"sequencenumber", TOOL_FIELD_VERSION},
	{"expectedrevision", TOOL_FIELD_EXPECTED_VERSION},
	{"createdat", TOOL_FIELD_CREATED},
	{"createdon", TOOL_FIELD_CREATED},
	{"createdutc", TOOL_FIELD_CREATED},
	{"timestamp", TOOL_FIELD_CREATED},
	{"occurredat", TOOL_FIELD_CREATED},
	{"occurredon", TOOL_FIELD_CREATED},
	{"recordedat", TOOL_FIELD_CREATED},
	{"time", TOOL_FIELD_CREATED},
	{"date", TOOL_FIELD_CREATED},
	{"globalposition", TOOL_FIELD_POSITION},
	{"commitposition", TOOL_FIELD_POSITION},
};

/*
 * Makes "eventtype" of "Event_Type" and "eventType". False: the name is longer than any that is
 * known.
 */
static bool simplify(struct span name, char into[32])
{
	size_t used = 0;

	for (size_t i = 0; i < name.size; i++) {
		uint8_t byte = name.data[i];

		if (byte == '_' || byte == '-' || byte == ' ' || byte == '.')
			continue;
		if (used == 31)
			return false;
		into[used++] = (char)(byte >= 'A' && byte <= 'Z' ? byte + 0x20 : byte);
	}
	into[used] = '\0';
	return used > 0;
}

enum tool_field tool_field_guess(struct span name)
{
	char wanted[32], own[32];

	if (!simplify(name, wanted))
		return TOOL_FIELD_UNKNOWN;
	for (unsigned i = 0; i < TOOL_FIELDS; i++)
		if (simplify(span_of_string(tool_field_names[i]), own) && strcmp(own, wanted) == 0)
			return (enum tool_field)i;
	for (size_t i = 0; i < sizeof others / sizeof others[0]; i++)
		if (strcmp(others[i].name, wanted) == 0)
			return others[i].field;
	return TOOL_FIELD_UNKNOWN;
}
