/*
 * Calls every function that annal.h gained at feature level 14. Exits with 0 if each behaves as it did then.
 *
 * usage: uses_level_14 URL
 */
#include "tests/compat/uses.h"

static char name[80]; /* of the stream, its consumer and its group */

static void create_timer(const struct annal_query *query)
{
	const uint64_t delay_ms = 3600000;
	const struct annal_group group = {.name = name, .query = query};
	struct annal_bytes warning = {name, 1};
	struct annal_groups *groups;
	MARKED(annal_group_put_options)
	options = {{.size = sizeof options.it, .delay_ms = &delay_ms, .warning = &warning}, {0}};

	MARK_BEHIND(options);
	OK(annal_group_put_with(client, &group, &options.it));
	MUST(warning.size == 0);
	OK(annal_group_get(client, name, 0, 0, &groups));
	MUST(annal_group_delay_of(&groups->items[0]).delay_ms == delay_ms);
	annal_groups_free(groups);
	OK(annal_group_delete(client, name));
}

int main(int argc, char **argv)
{
	const char *const streams[] = {name};
	const struct annal_query_item item = {.streams = {streams, 1}};
	const struct annal_query query = {&item, 1};
	const struct annal_new_event event = {.type = "T"};
	const struct annal_write write = {.stream = name, .events = &event, .events_count = 1};
	const struct annal_append append = {.writes = &write, .writes_count = 1};
	const struct annal_erase erase = {.query = &query, .dry_run = true};
	struct annal_append_result result;
	MARKED(annal_claim) claim;
	MARKED(annal_erasure) erasure;
	uint8_t id[ANNAL_ID_BYTES];

	MUST(argc == 2);
	client = annal_client_new(argv[1], NULL, 0);
	MUST(client != NULL);
	annal_new_id(id);
	annal_id_format(id, name);
	OK(annal_append(client, &append, &result));
	WRITES(claim, annal_claim_at_end(client, name, "uses", 60000, &claim.it));
	MUST(claim.it.position >= result.position);
	create_timer(&query);
	WRITES(erasure, annal_erase(client, &erase, &erasure.it));
	MUST(erasure.it.events == 1);
	MUST(annal_erase_unverified(client, &erase, "no cursor", &erasure.it) ==
	     ANNAL_INVALID_ARGUMENT);
	annal_client_free(client);
	return 0;
}
