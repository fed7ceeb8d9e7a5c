#include "client/tool/commands/tag_kept.h"

#include "base/memory.h"
#include "base/mp.h"
#include "client/tool/commands/tag_calls.h"
#include "client/tool/shared/confirm.h"
#include "client/tool/shared/output.h"

#include <stdlib.h>

enum tool_exit tag_kept_fetch(struct tool *tool, json_t **rules)
{
	struct buffer params = {0};
	struct span result;

	*rules = NULL;
	mp_write_map(&params, 1);
	mp_put_string(&params, "consistency", "linearizable");
	const enum tool_exit code = tag_call(tool, "tag_list", &params, &result);

	if (code != TOOL_DONE)
		return code;
	json_t *response = tool_json_from_msgpack(result);

	*rules = json_incref(json_object_get(response, "rules"));
	json_decref(response);
	return TOOL_DONE;
}

json_t *tag_kept_find(const json_t *rules, json_int_t id)
{
	for (size_t i = 0; i < json_array_size(rules); i++)
		if (json_integer_value(json_object_get(json_array_get(rules, i), "id")) == id)
			return json_array_get(rules, i);
	return NULL;
}

static void print_rule(FILE *file, const json_t *kept)
{
	char *rule = json_dumps(json_object_get(kept, "rule"), JSON_ENSURE_ASCII);

	fprintf(file, "%4lld  %12lld  %-6s  %-8s  %s\n",
		json_integer_value(json_object_get(kept, "id")),
		json_integer_value(json_object_get(kept, "since")),
		json_is_true(json_object_get(kept, "strict")) ? "yes" : "no",
		json_is_true(json_object_get(kept, "complete")) ? "yes" : "no",
		rule != NULL ? rule : "");
	memory_free(rule);
}

static void print_table(FILE *file, const json_t *rules)
{
	fprintf(file, "%4s  %12s  %-6s  %-8s  %s\n", "ID", "SINCE", "STRICT", "COMPLETE", "RULE");
	for (size_t i = 0; i < json_array_size(rules); i++)
		print_rule(file, json_array_get(rules, i));
}

enum tool_exit tag_kept_list(struct tool *tool)
{
	json_t *rules;
	const enum tool_exit code = tag_kept_fetch(tool, &rules);

	if (code == TOOL_DONE && tool_format(tool) == TOOL_FORMAT_TABLE)
		print_table(stdout, rules);
	else if (code == TOOL_DONE)
		tool_print_object(tool, json_pack("{s:O?}", "rules", rules));
	json_decref(rules);
	return code;
}

/* Adds the rules that the operands name to `chosen`. */
static enum tool_exit choose(const struct tool *tool, const json_t *rules, json_t *chosen)
{
	for (size_t i = 1; i < tool->word_count; i++) {
		const char *word = tool->words[i];
		const bool is_number = word[0] != '\0' && word[strspn(word, "0123456789")] == '\0';
		json_t *rule = is_number ? tag_kept_find(rules, strtoll(word, NULL, 10)) : NULL;

		if (rule == NULL) {
			tool_complain("tag: no kept rule has the ID '%s'; `annal tag list` shows "
				      "the IDs. Nothing was changed",
				      word);
			return is_number ? TOOL_REFUSED : TOOL_USAGE;
		}
		json_array_append(chosen, rule);
	}
	return TOOL_DONE;
}

static enum tool_exit stop_chosen(struct tool *tool, const json_t *chosen, bool is_confirmed)
{
	struct buffer params = {0};
	struct span result;

	print_table(stderr, chosen);
	tool_complain("tag: stored events keep their tags. Without these rules, conditions "
		      "overlook every new event whose writer omits the tag");
	if (!is_confirmed && !(tool_is_interactive() && tool_confirm("Stop these rules?"))) {
		tool_complain("tag: nothing was changed; confirm, or pass --yes");
		return TOOL_REFUSED;
	}
	mp_write_map(&params, 1);
	mp_put_array(&params, "ids", (uint32_t)json_array_size(chosen));
	for (size_t i = 0; i < json_array_size(chosen); i++)
		mp_write_i64(&params,
			     json_integer_value(json_object_get(json_array_get(chosen, i), "id")));
	const enum tool_exit code = tag_call(tool, "tag_stop", &params, &result);

	return code == TOOL_DONE ? tool_print_done(tool, "stop") : code;
}

enum tool_exit tag_kept_stop(struct tool *tool, bool is_confirmed)
{
	json_t *rules, *chosen = json_array();
	enum tool_exit code = tag_kept_fetch(tool, &rules);

	if (code == TOOL_DONE)
		code = choose(tool, rules, chosen);
	if (code == TOOL_DONE)
		code = stop_chosen(tool, chosen, is_confirmed);
	json_decref(chosen);
	json_decref(rules);
	return code;
}
