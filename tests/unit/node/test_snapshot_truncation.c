/* snapshot_get finds a snapshot if the stream always had a usable one, even if a truncation overlaps the search. */
#include "tests/unit/node/whole_node.h"
#include "tests/unit/unit.h"

#include "node/read/snapshot_find.h"

static struct whole_node whole;
static atomic_bool must_pause, is_paused;

__typeof__(snapshot_find) real_find __asm__("__real_snapshot_find");
__typeof__(snapshot_find) wrap_find __asm__("__wrap_snapshot_find");

/* Holds the worker after a step of the search. */
int wrap_find(struct store *store, struct span stream, uint64_t max_version, uint64_t *from,
	      struct snapshot_found *found, struct error *error)
{
	int status = real_find(store, stream, max_version, from, found, error);

	while (must_pause) {
		is_paused = true;
		usleep(100);
	}
	return status;
}

static void append_and_snapshot(struct fake_client *client, unsigned version)
{
	char put[100];

	fake_client_call(client,
			 "[0, 1, 'append', [{stream: 'A-1', events: [{type: 't', data: 'a'}]}]]");
	snprintf(put, sizeof put,
		 "[0, 2, 'snapshot_put', [{stream: 'A-1', version: %u, data: 'a'}]]", version);
	fake_client_call(client, put);
}

static void a_snapshot_is_replaced_between_two_steps(void **state)
{
	struct fake_client writer, reader;
	uint64_t version = 0;

	(void)state;
	whole_node_init(&whole);
	workers_free(whole.node.workers);
	whole.node.workers = workers_new(2, "test"); /* the second serves the writer */
	whole.has_barriers = true;
	whole.node.settings.timeout_ms = 60000;
	fake_client_open(&writer, &whole);
	fake_client_open(&reader, &whole);
	append_and_snapshot(&writer, 1);
	append_and_snapshot(&writer, 2);
	append_and_snapshot(&writer, 1); /* the first step skips this one */
	fake_client_call(&writer, "[0, 3, 'stream_truncate', [{stream: 'A-1', before: 3}]]");

	must_pause = true;
	fake_client_send(&reader, "[0, 1, 'snapshot_get', [{stream: 'A-1'}]]");
	while (!is_paused)
		whole_node_turn(&whole);
	append_and_snapshot(&writer, 4);
	fake_client_call(&writer, "[0, 3, 'stream_truncate', [{stream: 'A-1', before: 4}]]");
	must_pause = false;

	assert_true(fake_client_settle(&reader, &whole));
	MP_UNPACK(response, buffer_span(&reader.out));
	assert_true(mp_u64(mp_get(mp_at(response, 3), "version"), &version));
	assert_int_equal(4, version);
	fake_client_close_session(&reader);
	fake_client_close_session(&writer);
	whole_node_close(&whole);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_snapshot_is_replaced_between_two_steps),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
