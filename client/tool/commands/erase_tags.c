#include "client/tool/commands/erase_tags.h"

#include "base/text.h"
#include "client/tool/shared/json.h"
#include "client/tool/shared/output.h"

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
		for (size_t k = 0; k < json_array_size(types); k++)
			if (json_equal(json_array_get(listed, i), json_array_get(types, k)))
				return true;
	return listed == NULL || types == NULL;
}

static bool loses_field(const json_t *rule, unsigned fields)
{
	const bool is_in_data = span_begins_with(text_of(rule, "field"), span_of_string("data"));

	return (fields & (is_in_data ? ANNAL_ERASE_DATA : ANNAL_ERASE_METADATA)) != 0;
}

void tool_erase_warn_of_rules(struct tool *tool, unsigned fields, const json_t *types)
{
	if ((fields & (ANNAL_ERASE_DATA | ANNAL_ERASE_METADATA)) == 0 ||
	    (fields & ANNAL_ERASE_TAGS) != 0)
		return;
	json_t *response = tool_ask(tool->client, "tag_list");
	const json_t *rules = json_object_get(response, "rules");
	char field[SHOWN_BYTES];
	char prefix[SHOWN_BYTES];

	for (size_t i = 0; i < json_array_size(rules); i++) {
		const json_t *kept = json_array_get(rules, i);
		const json_t *rule = json_object_get(kept, "rule");

		if (!covers_type(rule, types) || !loses_field(rule, fields))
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
