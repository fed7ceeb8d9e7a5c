#include "client/tool/commands/erase_tags.h"

#include "base/json/path.h"
#include "base/text.h"
#include "client/tool/shared/json.h"
#include "client/tool/shared/output.h"

#include <inttypes.h>

#define SHOWN_BYTES 128

static struct span text_of(const json_t *rule, const char *key)
{
	const json_t *text = json_object_get(rule, key);

	return text != NULL ? span_of(json_string_value(text), json_string_length(text))
			    : span_of_string("");
}

static bool covers_type(const json_t *rule, const json_t *types)
{
	const json_t *listed = json_object_get(rule, "types");

	for (size_t i = 0; i < json_array_size(listed); i++)
		if (json_object_get(types, json_string_value(json_array_get(listed, i))) != NULL)
			return true;
	return listed == NULL || types == NULL;
}

static bool is_masked(const struct json_path *field, json_t *masked)
{
	const char *name = NULL;
	json_t *count = NULL;
	bool overlaps = false;

	json_object_foreach(masked, name, count)
	{
		struct json_path path;

		overlaps |= json_path_parse(&path, span_of_string(name)) == NULL &&
			    json_integer_value(count) > 0 && json_path_overlap(&path, field);
		json_path_close(&path);
	}
	return overlaps;
}

static bool loses_field(const json_t *rule, unsigned fields, json_t *masked)
{
	struct span field = text_of(rule, "field");
	struct json_path path;

	if (span_equal_string(field, "annal.tags"))
		field = span_of_string("metadata.\"annal.tags\"");
	const bool loses =
		json_path_parse(&path, field) == NULL &&
		((fields & (path.in_metadata ? ANNAL_ERASE_METADATA : ANNAL_ERASE_DATA)) != 0 ||
		 is_masked(&path, masked));

	json_path_close(&path);
	return loses;
}

void tool_erase_warn_of_rules(struct tool *tool, unsigned fields, json_t *masked,
			      const json_t *types)
{
	if (fields == 0 || (fields & ANNAL_ERASE_TAGS) != 0)
		return;
	json_t *response = tool_ask(tool->client, "tag_list");
	const json_t *rules = json_object_get(response, "rules");
	char field[SHOWN_BYTES];
	char prefix[SHOWN_BYTES];

	for (size_t i = 0; i < json_array_size(rules); i++) {
		const json_t *kept = json_array_get(rules, i);
		const json_t *rule = json_object_get(kept, "rule");

		if (!covers_type(rule, types) || !loses_field(rule, fields, masked))
			continue;
		text_copy_name(text_of(rule, "field"), field, sizeof field);
		text_copy_name(text_of(rule, "prefix"), prefix, sizeof prefix);
		tool_complain(
			"erase: warning: kept tag rule %lld copies %s into the tag %s*, which "
			"stays%s. If the value must go, add --fields tags, which erases all tags "
			"of these events",
			json_integer_value(json_object_get(kept, "id")), field, prefix,
			json_object_get(rule, "categories") != NULL
				? " if the events are in the rule's categories"
				: "");
	}
	json_decref(response);
}

void tool_erase_warn_of_listed_tags(uint64_t events)
{
	if (events > 0)
		tool_complain("erase: warning: the erased tags of %" PRIu64
			      " event(s) stay in the metadata, under annal.tags. Add --fields "
			      "metadata, or --mask 'metadata.\"annal.tags\"'",
			      events);
}
