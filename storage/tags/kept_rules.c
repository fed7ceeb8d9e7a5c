#include "storage/tags/kept_rules.h"

#include "base/json/scan.h"
#include "base/memory.h"
#include "base/mp.h"
#include "base/text.h"

#include <errno.h>
#include <sys/param.h>

#define RULE_FIELDS 5u
#define SHOWN_BYTES 80

/* ---- changes ---- */

int kept_rules_add(struct kept_rules *set, struct span json, struct kept_rule **rule,
		   struct error *error)
{
	struct tag_rule parsed = {0};
	uint32_t index = 0;
	int rc = tag_rule_parse(&parsed, json, error);

	while (rc == 0 && index < set->rules.count &&
	       !tag_rule_equal(&set->rules.all[index], &parsed))
		index++;
	if (rc == 0 && index == LIMIT_TAG_RULES)
		rc = error_set(error, -EINVAL,
			       "the cluster can keep at most %u rules; merge those with the same "
			       "field and prefix, or stop some",
			       LIMIT_TAG_RULES);
	*rule = &set->kept[index];
	if (rc != 0 || index < set->rules.count) {
		tag_rule_close(&parsed);
		return rc;
	}
	set->rules.all[set->rules.count++] = parsed;
	**rule = (struct kept_rule){.id = ++set->last_id};
	scan_compact(json, &(*rule)->json);
	return 0;
}

void kept_rules_remove(struct kept_rules *set, uint64_t id)
{
	uint32_t count = 0;

	for (uint32_t i = 0; i < set->rules.count; i++) {
		if (set->kept[i].id == id) {
			tag_rule_close(&set->rules.all[i]);
			buffer_close(&set->kept[i].json);
		} else {
			set->rules.all[count] = set->rules.all[i];
			set->kept[count++] = set->kept[i];
		}
	}
	set->rules.count = count;
}

void kept_rules_close(struct kept_rules *set)
{
	for (uint32_t i = 0; i < set->rules.count; i++)
		buffer_close(&set->kept[i].json);
	tag_rules_close(&set->rules);
	memset(set, 0, sizeof *set);
}

/* ---- limits ---- */

/* Returns the highest number of rules that cover one type. */
static uint64_t most_per_type(const struct tag_rules *rules)
{
	uint64_t for_all = 0, most = 0;
	struct map counts = {0};

	for (const struct tag_rule *rule = rules->all; rule < rules->all + rules->count; rule++) {
		for_all += rule->types.count == 0;
		for (uint32_t i = 0; i < rule->types.count; i++) {
			const uint64_t count = ++*map_put(
				&counts, map_key(&rule->types, &rule->types.entries[i]), 0);

			most = MAX(most, count);
		}
	}
	map_close(&counts);
	return for_all + most;
}

int kept_rules_check(const struct kept_rules *set, struct error *error)
{
	size_t bytes = 0;

	for (uint32_t i = 0; i < set->rules.count; i++)
		bytes += set->kept[i].json.size;
	if (bytes > KEPT_RULES_BYTES_MAX)
		return error_set(error, -EINVAL,
				 "the kept rules would exceed 16 KiB; shorten them, or stop some");
	if (most_per_type(&set->rules) > KEPT_RULES_PER_TYPE)
		return error_set(error, -EINVAL,
				 "more than %u kept rules would cover one type, and a rule without "
				 "\"types\" covers all; list fewer types, or stop some rules",
				 KEPT_RULES_PER_TYPE);
	return 0;
}

int kept_rules_check_types(const struct kept_rules *set, struct error *error)
{
	char field[SHOWN_BYTES];

	for (uint32_t i = 0; i < set->rules.count; i++) {
		if (!set->kept[i].is_strict || set->rules.all[i].types.count > 0)
			continue;
		text_copy_name(buffer_span(&set->rules.all[i].field), field, sizeof field);
		return error_set(error, -EINVAL,
				 "below feature level 22, the strict rule for %s needs \"types\"; "
				 "list the types, or add \"optional\": true",
				 field);
	}
	return 0;
}

/* ---- the record ---- */

void kept_rules_encode(const struct kept_rules *set, struct buffer *into)
{
	mp_write_array(into, 2);
	mp_write_u64(into, set->last_id + 1);
	mp_write_array(into, set->rules.count);
	for (const struct kept_rule *rule = set->kept; rule < set->kept + set->rules.count;
	     rule++) {
		mp_write_array(into, RULE_FIELDS);
		mp_write_u64(into, rule->id);
		mp_write_u64(into, rule->since);
		mp_write_bool(into, rule->is_strict);
		mp_write_bool(into, rule->is_complete);
		mp_write_str(into, buffer_span(&rule->json));
	}
}

static bool read_rule(struct kept_rules *set, struct mp_reader *reader)
{
	const uint32_t index = set->rules.count;
	struct kept_rule stored = {0}, *rule;
	struct error ignored;
	struct span json;
	uint32_t fields;

	if (!mp_read_array(reader, &fields) || fields != RULE_FIELDS ||
	    !mp_read_u64(reader, &stored.id) || stored.id <= set->last_id ||
	    !mp_read_u64(reader, &stored.since) || !mp_read_bool(reader, &stored.is_strict) ||
	    !mp_read_bool(reader, &stored.is_complete) || !mp_read_str(reader, &json) ||
	    !scan_is_json(json) || kept_rules_add(set, json, &rule, &ignored) != 0 ||
	    set->rules.count == index)
		return false;
	if (stored.since == 0)
		stored.since = set->position;
	stored.json = rule->json;
	*rule = stored;
	set->last_id = stored.id;
	return true;
}

static bool read_set(struct kept_rules *set, struct span data)
{
	struct mp_reader reader = mp_reader_of(data);
	struct error ignored;
	uint64_t next_id;
	uint32_t count;

	if (!mp_read_array(&reader, &count) || count != 2 || !mp_read_u64(&reader, &next_id) ||
	    next_id > INT64_MAX || !mp_read_array(&reader, &count))
		return false;
	for (; count > 0; count--)
		if (!read_rule(set, &reader))
			return false;
	if (reader.at != reader.end || set->last_id >= next_id)
		return false;
	set->last_id = next_id - 1;
	return kept_rules_check(set, &ignored) == 0;
}

int kept_rules_parse(struct kept_rules *set, struct span data, uint64_t version, uint64_t position,
		     struct error *error)
{
	kept_rules_close(set);
	set->version = version;
	set->position = position;
	if (read_set(set, data))
		return 0;
	kept_rules_close(set);
	return error_set(error, -EBADMSG, "a record of the kept tag rules is malformed");
}

int kept_rules_validate(struct span data, struct error *error)
{
	struct kept_rules *set = memory_zeroed(1, sizeof *set);
	const int rc = kept_rules_parse(set, data, 0, 0, error);

	kept_rules_close(set);
	memory_free(set);
	return rc;
}
