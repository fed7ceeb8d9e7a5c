/*
 * Calls every function of the first release's annal.h. Exits with 0 if each behaves as it did then.
 *
 * usage: uses_all URL DIRECTORY ID PEER_ADDRESS CLIENT_ADDRESS     (a node with that ID can be added)
 */
#include "tests/compat/uses.h"

static char stream[80], path[512];
static uint8_t first_id[ANNAL_ID_BYTES];
static const char *const tags[] = {"compat:1", "compat:2"};
static const char *const types[] = {"First"};

static void use_ids(void)
{
	uint8_t again[ANNAL_ID_BYTES];
	char text[ANNAL_ID_TEXT_BYTES];

	annal_new_id(first_id);
	annal_id_format(first_id, text);
	MUST(annal_id_parse(text, again) && memcmp(first_id, again, sizeof again) == 0);
	MUST(!annal_id_parse("no id", again));
	snprintf(stream, sizeof stream, "Program-%s", text);
	MUST(strcmp(annal_code_name(ANNAL_INTERNAL), "INTERNAL") == 0);
	MUST(strcmp(annal_code_name(ANNAL_SHUTTING_DOWN), "SHUTTING_DOWN") == 0);
}

static void append_stream(void)
{
	struct annal_new_event events[] = {
		{.id = first_id,
		 .type = "First",
		 .data = annal_text("{\"n\":1}"),
		 .tags = tags,
		 .tags_count = 2},
		{.type = "Second", .data = annal_text("2"), .metadata = annal_text("{}")},
	};
	struct annal_expect none = {.kind = ANNAL_EXPECT_NO_STREAM};
	struct annal_expect two = {.kind = ANNAL_EXPECT_VERSION, .version = 2};
	MARKED(annal_append_result) result;

	WRITES(result, annal_append_stream(client, stream, none, events, 2, &result.it));
	MUST(result.it.first_version == 1 && result.it.version == 2 && !result.it.duplicate);
	MUST(result.it.position > result.it.first_position && result.it.created_ns > 0);
	MUST(result.it.versions_count == 1 && is_text(result.it.versions[0].stream, stream));
	WRITES(result, annal_append_stream(client, stream, none, events, 1, &result.it));
	MUST(result.it.duplicate && result.it.version == 1);
	OK(annal_append_stream(client, stream, two, events + 1, 1, NULL));
	MUST(annal_append_stream(client, stream, none, events + 1, 1, NULL) ==
	     ANNAL_WRONG_EXPECTED_VERSION);
	const struct annal_error *error = annal_client_error(client);
	MUST(error->code == ANNAL_WRONG_EXPECTED_VERSION && error->violations_count == 1);
	MUST(error->violations[0].actual == 3 && is_text(error->violations[0].state, "live"));
	MUST(annal_client_position(client) > result.it.position);
	annal_client_observe(client, result.it.position);
}

static void on_append(void *arg, enum annal_code code, const struct annal_append_result *result,
		      const struct annal_error *error)
{
	MUST(arg == stream && code == ANNAL_OK && result->version == 4 && error == NULL);
	called_back++;
}

/* An append with everything that can go with one: refused, then not. */
static void append_with_conditions(void)
{
	struct annal_new_event events[] = {{.type = "Third", .data = annal_text("3")}};
	struct annal_write writes[] = {{.stream = stream, .events = events, .events_count = 1}};
	struct annal_check checks[] = {
		{.stream = "Program-none", .expect = {.kind = ANNAL_EXPECT_NO_STREAM}}};
	const char *const streams[] = {stream}, *const categories[] = {"Program"};
	struct annal_query_item items[] = {{.types = {types, 1},
					    .tags = {tags, 2},
					    .categories = {categories, 1},
					    .streams = {streams, 1},
					    .stream_prefix = "Program-"}};
	struct annal_condition conditions[] = {{.fail_if = {items, 1}}};
	MARKED(annal_checkpoint)
	checkpoint = {{.consumer = stream, .position = 7, .epoch = 1}, {0}};
	MARKED(annal_append)
	append = {{.writes = writes,
		   .writes_count = 1,
		   .checks = checks,
		   .checks_count = 1,
		   .conditions = conditions,
		   .conditions_count = 1,
		   .checkpoint = &checkpoint.it,
		   .want_conflict_events = true,
		   .timeout_ms = 20000},
		  {0}};

	MARK_BEHIND(checkpoint);
	MARK_BEHIND(append);
	MUST(annal_append(client, &append.it, NULL) == ANNAL_CONDITION_FAILED);
	const struct annal_error *error = annal_client_error(client);
	MUST(error->events_count == 1 && error->events[0].tags_count == 2 && error->position > 0);
	conditions[0].after = error->position;
	OK(annal_append_async(client, &append.it, on_append, stream));
	wait_for(1);
}

static void on_read(void *arg, enum annal_code code, const struct annal_page *page,
		    const struct annal_error *error)
{
	MUST(arg == stream && code == ANNAL_OK && page->count == 4 && page->end && error == NULL);
	called_back++;
}

static void read_pages(void)
{
	MARKED(annal_read)
	read = {{.stream = stream, .consistency = ANNAL_CONSISTENCY_LINEARIZABLE}, {0}};
	struct annal_page *page;

	MARK_BEHIND(read);
	OK(annal_read(client, &read.it, &page));
	MUST(page->count == 4 && page->version == 4 && page->first_version == 1 &&
	     is_text(page->state, "live"));
	const struct annal_event *event = &page->events[1];
	MUST(event->version == 2 && is_text(event->stream, stream) &&
	     is_text(event->type, "Second"));
	MUST(is_text(event->data, "2") && is_text(event->metadata, "{}") && event->tags_count == 0);
	uint64_t position = event->position;
	annal_page_free(page);
	OK(annal_read_async(client, &read.it, on_read, stream));
	wait_for(1);

	OK(annal_read_position(client, position, &page));
	MUST(page->count == 1 && page->events[0].version == 2);
	annal_page_free(page);
	OK(annal_read_id(client, first_id, &page));
	MUST(page->events[0].version == 1 &&
	     memcmp(page->events[0].id, first_id, sizeof first_id) == 0);
	annal_page_free(page);
	OK(annal_read_version(client, stream, 4, &page));
	MUST(is_text(page->events[0].type, "Third"));
	annal_page_free(page);
	MUST(annal_read_version(client, stream, 9, &page) == ANNAL_NOT_FOUND);
}

static void iterate_and_count(void)
{
	struct annal_query_item item = {.tags = {tags, 2}, .stream_prefix = stream};
	struct annal_query query = {&item, 1};
	MARKED(annal_read) read = {{.query = &query, .backward = true, .limit = 1}, {0}};
	MARKED(annal_stream_info) info;
	const struct annal_event *event;
	uint64_t count = 0, position;

	MARK_BEHIND(read);
	struct annal_iterator *iterator = annal_iterate(client, &read.it);
	while (annal_iterator_next(iterator, &event) == ANNAL_OK && event != NULL)
		count++;
	annal_iterator_free(iterator);
	MUST(count == 1);
	OK(annal_count(client, &query, &count));
	MUST(count == 1);
	WRITES(info, annal_stream_info(client, stream, &info.it));
	MUST(info.it.version == 4 && info.it.first_version == 1 && info.it.count == 4 &&
	     info.it.head > 0);
	OK(annal_position_at(client, info.it.created_ns, &position));
	MUST(position > 0 && position <= info.it.head);
}

static void list_names(void)
{
	MARKED(annal_list) list = {{.prefix = stream, .limit = 10}, {0}};
	struct annal_names *names;

	MARK_BEHIND(list);
	OK(annal_list_streams(client, &list.it, &names));
	MUST(names->count == 1 && names->end && names->items[0].number == 4 &&
	     is_text(names->items[0].name, stream));
	annal_names_free(names);
	list.it.prefix = "Program";
	OK(annal_list_categories(client, &list.it, &names));
	MUST(names->count == 1 && names->items[0].number >= 4);
	annal_names_free(names);
	list.it.prefix = "First";
	OK(annal_list_types(client, &list.it, &names));
	MUST(names->count == 1 && names->items[0].number >= 1);
	annal_names_free(names);
}

static void use_checkpoints(void)
{
	MARKED(annal_checkpoint)
	checkpoint = {{.consumer = stream, .position = 8, .epoch = 1}, {0}};
	MARKED(annal_checkpoint_info) info;
	struct annal_list list = {.prefix = stream};
	struct annal_checkpoints *found;
	uint64_t before = 7;

	MARK_BEHIND(checkpoint);
	WRITES(info, annal_checkpoint_get(client, stream, &info.it));
	MUST(info.it.position == 7 && info.it.epoch == 1 && info.it.updated_ns > 0);
	OK(annal_checkpoint_put(client, &checkpoint.it, &before));
	MUST(annal_checkpoint_put(client, &checkpoint.it, &before) == ANNAL_CHECKPOINT_CONFLICT);
	MUST(annal_client_error(client)->position == 8);
	OK(annal_checkpoint_list(client, &list, &found));
	MUST(found->count == 1 && found->end && found->items[0].position == 8);
	annal_checkpoints_free(found);
	OK(annal_checkpoint_delete(client, stream));
	MUST(annal_checkpoint_get(client, stream, &info.it) == ANNAL_NOT_FOUND);
}

static void use_snapshots(void)
{
	MARKED(annal_snapshot)
	given = {{.version = 3, .type = annal_text("S"), .data = annal_text("state")}, {0}};
	MARKED(annal_snapshot) found;
	struct annal_aggregate *aggregate;

	MARK_BEHIND(given);
	OK(annal_snapshot_put(client, stream, &given.it));
	WRITES(found, annal_snapshot_get(client, stream, 0, &found.it));
	MUST(found.it.version == 3 && is_text(found.it.type, "S") &&
	     is_text(found.it.data, "state"));
	OK(annal_load(client, stream, &aggregate));
	MUST(aggregate->snapshot->version == 3 && aggregate->count == 1 && aggregate->end);
	MUST(aggregate->version == 4 && aggregate->events[0].version == 4);
	annal_aggregate_free(aggregate);
	OK(annal_snapshot_delete(client, stream));
	MUST(annal_snapshot_get(client, stream, 0, &found.it) == ANNAL_NOT_FOUND);
}

static void subscribe(void)
{
	MARKED(annal_subscribe)
	wanted = {{.stream = stream, .after = 1, .window = 2, .timeout_ms = 5000}, {0}};
	struct annal_subscription *subscription;
	MARKED(annal_item) item;
	uint64_t version = 1;

	MARK_BEHIND(wanted);
	OK(annal_subscribe(client, &wanted.it, &subscription));
	while (version < 4) {
		WRITES(item, annal_subscription_next(subscription, 5000, &item.it));
		/* Caught up comes behind what this client has written itself. */
		MUST(item.it.kind != ANNAL_ITEM_NONE && item.it.kind != ANNAL_ITEM_CAUGHT_UP);
		if (item.it.kind == ANNAL_ITEM_EVENT)
			MUST(item.it.event.version == ++version &&
			     item.it.position == item.it.event.position);
	}
	MUST(annal_subscription_node(subscription)[0] != '\0');
	annal_subscription_free(subscription);
}

static void ask_nodes(void)
{
	MARKED(annal_server) server;
	MARKED(annal_pong) pong;
	MARKED(annal_bytes) bytes;
	uint64_t position = 0;

	WRITES(server, annal_hello(client, &server.it));
	MUST(server.it.protocol == 1 && server.it.max_event == 4194304 &&
	     server.it.max_depth == 16);
	WRITES(pong, annal_ping(client, &pong.it));
	MUST(pong.it.time_ns > 0 && pong.it.head > 0 && pong.it.role.size > 0);
	WRITES(bytes, annal_digest(client, &position, &bytes.it));
	MUST(position > 0 && bytes.it.size == 16);
	WRITES(bytes,
	       annal_call(client, ANNAL_TARGET_LEADER, "ping", (struct annal_bytes){0}, &bytes.it));
	MUST(bytes.it.size > 0);
}

static void on_backup(void *arg, enum annal_code code, const struct annal_backup *backup,
		      const struct annal_error *error)
{
	MUST(arg == stream && code == ANNAL_OK && is_text(backup->path, path) && error == NULL);
	called_back++;
}

static void back_up(const char *folder)
{
	MARKED(annal_backup) backup;

	snprintf(path, sizeof path, "%s/%s.annal", folder, stream);
	WRITES(backup, annal_backup(client, path, 60000, &backup.it));
	MUST(backup.it.position > 0 && backup.it.bytes > 0 && is_text(backup.it.path, path));
	snprintf(path, sizeof path, "%s/%s.async", folder, stream);
	OK(annal_backup_async(client, path, 60000, on_backup, stream));
	wait_for(1);
}

static void change_members(uint64_t id, const char *peer_address, const char *client_address)
{
	MARKED(annal_cluster_status) status;

	OK(annal_cluster_add(client, id, peer_address, client_address, "spare"));
	OK(annal_cluster_assign(client, id, "standby"));
	WRITES(status, annal_cluster_status(client, &status.it));
	MUST(status.it.nodes_count == 4 && status.it.leader_id > 0 && status.it.term > 0 &&
	     status.it.head > 0);
	const struct annal_member *last = &status.it.nodes[3];
	MUST(last->id == id && is_text(last->role, "standby") &&
	     is_text(last->address, peer_address));
	OK(annal_cluster_remove(client, id));
	OK(annal_cluster_transfer(client, 0));
}

int main(int argc, char **argv)
{
	char message[200] = "";

	MUST(argc == 6);
	MUST(annal_client_new("nonsense", message, sizeof message) == NULL && message[0] != '\0');
	client = annal_client_new(argv[1], NULL, 0);
	MUST(client != NULL);
	use_ids();
	append_stream();
	append_with_conditions();
	read_pages();
	iterate_and_count();
	list_names();
	use_checkpoints();
	use_snapshots();
	subscribe();
	ask_nodes();
	back_up(argv[2]);
	change_members(strtoull(argv[3], NULL, 10), argv[4], argv[5]);
	annal_client_free(client);
	return 0;
}
