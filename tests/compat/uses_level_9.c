/*
 * Calls every function that annal.h gained up to feature level 9. Exits with 0 if each behaves as it did then.
 *
 * usage: uses_level_9 URL
 */
#include "tests/compat/uses.h"

static char stream[80];

static void name_stream(void)
{
	uint8_t id[ANNAL_ID_BYTES];
	char text[ANNAL_ID_TEXT_BYTES];

	annal_new_id(id);
	annal_id_format(id, text);
	snprintf(stream, sizeof stream, "Lifecycle-%s", text);
}

static void use_client(void)
{
	/* The DNS namespace of RFC 9562, and the start of its version 5 UUID for www.example.com. */
	uint8_t name_space[ANNAL_ID_BYTES], id[ANNAL_ID_BYTES];
	MARKED(annal_cluster_identity) identity;
	struct annal_checkpoint_info info;

	MUST(annal_id_parse("6ba7b810-9dad-11d1-80b4-00c04fd430c8", name_space));
	annal_id_from_name(name_space, "www.example.com", id);
	MUST(memcmp(id, "\x2e\xd6\x65\x7d", 4) == 0);
	MUST(annal_version()[0] != '\0');
	MUST(annal_client_fd(client) >= 0 && annal_client_wait_ms(client) >= -1);
	annal_client_wake(client);
	annal_poll(client, 3600000);
	annal_client_interrupt(client);
	MUST(annal_checkpoint_wait(client, "nobody", 1, 60000, NULL) == ANNAL_INTERRUPTED);
	MUST(annal_checkpoint_get(client, "nobody", &info) == ANNAL_NOT_FOUND);
	WRITES(identity, annal_cluster_identity(client, &identity.it));
	MUST(identity.it.id.size > 0 && identity.it.level >= 9);
	MUST(annal_cluster_move(client, 97, "127.73.4.97:18597", "127.73.4.97:18497") ==
	     ANNAL_NOT_FOUND);
}

static void on_append(void *arg, enum annal_code code, const struct annal_append_result *result,
		      const struct annal_error *error)
{
	MUST(arg == stream && code == ANNAL_OK && result->version == 6 && error == NULL);
	called_back++;
}

/* Stores versions 5 and 6 of a new stream. */
static void append_with_options(void)
{
	const struct annal_new_event event = {.type = "T", .data = annal_text("personal")};
	const struct annal_write write = {.stream = stream, .events = &event, .events_count = 1};
	const struct annal_append append = {.writes = &write, .writes_count = 1};
	uint64_t first_version = 5, last;
	MARKED(annal_append_options)
	options = {{.size = sizeof options.it, .first_versions = &first_version}, {0}};
	MARKED(annal_append_result) result;

	MARK_BEHIND(options);
	WRITES(result, annal_append_with(client, &append, &options.it, &result.it));
	MUST(result.it.version == 5);
	OK(annal_last_event(client, &last));
	MUST(last > 0 && last <= result.it.position); /* the node that is asked may lag */
	first_version = 6;
	OK(annal_append_async_with(client, &append, &options.it, on_append, stream));
	wait_for(1);
}

static void append_one_more(void *arg, const struct annal_event *, size_t count,
			    struct annal_append *append)
{
	static size_t expected;

	MUST(count == expected++);
	append->writes = arg;
	append->writes_count = 1;
}

/* Decides on another stream, which has its first events, and stores versions 7 and 8 of this one. */
static void decide(void)
{
	const struct annal_new_event events[] = {{.type = "T"}, {.type = "T"}};
	char other[sizeof stream + 8];
	const char *names[] = {other};
	const struct annal_query_item item = {.streams = {names, 1}};
	const struct annal_query query = {&item, 1};
	struct annal_write write = {.stream = other, .events = events, .events_count = 1};
	const struct annal_append append = {.writes = &write, .writes_count = 1};
	MARKED(annal_append_result) result;

	snprintf(other, sizeof other, "Decided%s", stream);
	WRITES(result, annal_decide(client, &query, append_one_more, &write, 0, &result.it));
	WRITES(result, annal_update(client, other, append_one_more, &write, 0, &result.it));
	MUST(result.it.version == 2);
	write = (struct annal_write){.stream = stream, .events = events, .events_count = 2};
	WRITES(result, annal_append(client, &append, &result.it));
	MUST(result.it.version == 8);
}

/* Erases version 5, and returns its position. */
static uint64_t erase(const struct annal_query *query)
{
	const uint64_t version = 5;
	MARKED(annal_erase) wanted = {{.query = query, .dry_run = true}, {0}};
	MARKED(annal_erasure) erasure;
	struct annal_erasures *erasures;

	MARK_BEHIND(wanted);
	WRITES(erasure, annal_erase(client, &wanted.it, &erasure.it));
	MUST(erasure.it.erasure == 0 && erasure.it.events == 4 && erasure.it.until > 0);
	wanted.it = (struct annal_erase){
		.stream = stream, .versions = &version, .count = 1, .reason = "request"};
	WRITES(erasure, annal_erase(client, &wanted.it, &erasure.it));
	MUST(erasure.it.erasure > 0 && erasure.it.events == 1);
	OK(annal_erasure_status(client, erasure.it.erasure, 0, 0, &erasures));
	MUST(erasures->count == 1 && is_text(erasures->items[0].reason, "request"));
	MUST(erasures->items[0].nodes_count >= 3 && erasures->items[0].nodes[1].id == 2);
	annal_erasures_free(erasures);
	return erasure.it.first_position;
}

static void on_read(void *arg, enum annal_code code, const struct annal_page *page,
		    const struct annal_error *error)
{
	MUST(arg == stream && code == ANNAL_OK && page->count == 4 && error == NULL);
	called_back++;
}

static void read_erased(uint64_t erased)
{
	const struct annal_read read = {.stream = stream};
	MARKED(annal_read_options) options = {{.size = sizeof options.it, .marks = true}, {0}};
	const struct annal_event *event;
	struct annal_aggregate *aggregate;
	struct annal_page *page;

	MARK_BEHIND(options);
	OK(annal_read_with(client, &read, &options.it, &page));
	MUST(annal_page_is_erased(page, erased) && !annal_page_is_narrowed(page));
	MUST(page->events[0].data.size == 0 && is_text(page->events[1].data, "personal"));
	annal_page_free(page);
	OK(annal_read_to(client, &read, 6, &page));
	MUST(page->count == 2 && page->end);
	annal_page_free(page);
	OK(annal_read_async_with(client, &read, &options.it, on_read, stream));
	wait_for(1);
	struct annal_iterator *iterator = annal_iterate_with(client, &read, &options.it);

	OK(annal_iterator_next(iterator, &event));
	MUST(event->position == erased && annal_iterator_is_erased(iterator));
	annal_iterator_free(iterator);
	OK(annal_load_with(client, stream, &options.it, &aggregate));
	MUST(annal_aggregate_is_erased(aggregate, erased));
	annal_aggregate_free(aggregate);
}

/* Checks the version of the first event, and frees the subscription. */
static void expect_first(struct annal_subscription *subscription, uint64_t version)
{
	MARKED(annal_item) item;

	do
		WRITES(item, annal_subscription_next(subscription, 20000, &item.it));
	while (item.it.kind != ANNAL_ITEM_EVENT && item.it.kind != ANNAL_ITEM_NONE);
	MUST(item.it.kind == ANNAL_ITEM_EVENT && item.it.event.version == version);
	MUST(annal_subscription_problem(subscription)[0] == '\0');
	annal_subscription_free(subscription);
}

static void subscribe(const struct annal_query *query)
{
	const struct annal_subscribe wanted = {.query = query};
	MARKED(annal_subscribe_options)
	options = {{.size = sizeof options.it, .life = true, .skip_erased = true}, {0}};
	struct annal_subscription *subscription;

	MARK_BEHIND(options);
	OK(annal_subscribe_async(client, &wanted, &subscription));
	expect_first(subscription, 5);
	OK(annal_subscribe_with(client, &wanted, &options.it, &subscription));
	expect_first(subscription, 6);
}

static void use_retention(void)
{
	MARKED(annal_retention) policy = {{.max_count = 100}, {0}};
	uint64_t expected = 0, revision;

	MARK_BEHIND(policy);
	OK(annal_retention_put(client, stream, NULL, &policy.it, &expected, &revision));
	WRITES(policy, annal_retention_get(client, stream, NULL, &policy.it));
	MUST(revision == 1 && policy.it.max_count == 100 && is_text(policy.it.from, "stream"));
}

static void end_stream(void)
{
	const struct annal_list list = {.prefix = stream};
	const uint64_t version = 8;
	MARKED(annal_stream_life) life;
	struct annal_names *names;
	int64_t until_ns;

	WRITES(life, annal_stream_truncate(client, stream, 7, &version, &life.it));
	MUST(life.it.first_version == 7);
	WRITES(life, annal_stream_delete(client, stream, &version, &life.it));
	OK(annal_stream_undelete_until(client, stream, &until_ns));
	MUST(until_ns > 0 && until_ns == life.it.undelete_until_ns);
	OK(annal_list_streams_deleted(client, &list, &names));
	MUST(names->count == 1);
	annal_names_free(names);
	WRITES(life, annal_stream_undelete(client, stream, &life.it));
	WRITES(life, annal_stream_tombstone(client, stream, &version, &life.it));
	MUST(annal_stream_undelete(client, stream, NULL) == ANNAL_STREAM_TOMBSTONED);
}

static void use_claims(void)
{
	struct annal_checkpoint checkpoint = {.consumer = stream, .position = 9};
	MARKED(annal_claim) claim;
	uint64_t position;

	WRITES(claim, annal_claim(client, stream, "first", 600000, &claim.it));
	checkpoint.epoch = claim.it.epoch;
	MUST(annal_claim(client, stream, "second", 600000, &claim.it) == ANNAL_CLAIM_HELD);
	OK(annal_checkpoint_advance(client, &checkpoint, &position));
	checkpoint.position = 3;
	OK(annal_checkpoint_advance(client, &checkpoint, &position));
	MUST(position == 9);
	OK(annal_checkpoint_wait(client, stream, 4, 0, &position));
	MUST(position == 9);
	OK(annal_release(client, stream, "first"));
}

static void fetch_backup(void)
{
	MARKED(annal_backup_piece) piece;
	uint64_t offset = 0;

	do {
		WRITES(piece, annal_backup_read(client, offset, 60000, &piece.it));
		offset += piece.it.bytes.size;
	} while (piece.it.bytes.size > 0);
	MUST(offset > 0 && piece.it.position > 0);
}

int main(int argc, char **argv)
{
	const char *const streams[] = {stream};
	const struct annal_query_item item = {.streams = {streams, 1}};
	const struct annal_query query = {&item, 1};

	MUST(argc == 2);
	client = annal_client_new(argv[1], NULL, 0);
	MUST(client != NULL);
	name_stream();
	use_client();
	append_with_options();
	decide();
	read_erased(erase(&query));
	subscribe(&query);
	use_retention();
	end_stream();
	use_claims();
	fetch_backup();
	annal_client_free(client);
	return 0;
}
