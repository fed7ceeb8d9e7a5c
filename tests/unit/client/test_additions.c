/* Claims, checkpoints, deletions and erasures: what libannal sends, and what it makes of the responses. */
#include "tests/unit/client/idle_clock.h"
#include "tests/unit/client/peer.h"

#include "base/uuid.h"
#include "client/c/decode.h"

struct script {
	atomic_int requests;
	const char *refusal; /* NULL: a result */
	bool lose_first;     /* the connection ends instead of the first answer */
	bool same_id;        /* the last request had the `id` of the one before */
	size_t id_size;
	uint8_t id[UUID_BYTES];
};

static void note_id(struct script *script, struct span params)
{
	struct annal_bytes id = {0};
	const struct decode_field fields[] = {{"id", DECODE_BIN, &id}};

	if (!DECODE_FIELDS(params, fields) || id.size != UUID_BYTES)
		return;
	script->same_id = memcmp(script->id, id.data, id.size) == 0;
	script->id_size = id.size;
	memcpy(script->id, id.data, id.size);
}

static void answer(struct peer_request *request)
{
	struct script *script = request->arg;

	note_id(script, request->params);
	if (++script->requests == 1 && script->lose_first) {
		request->close = true;
		return;
	}
	if (script->refusal != NULL) {
		peer_error(request, script->refusal, "holder", "another", 0);
		return;
	}
	peer_result(request);
	mp_write_map(request->out, 4);
	wire_write_number(request->out, "epoch", 7);
	wire_write_number(request->out, "position", 5);
	wire_write_number(request->out, "expires", 1000);
	wire_write_number(request->out, "log_position", 8);
}

static struct annal_client *begin(struct peers *peers, struct script *script)
{
	peers_begin(peers, answer, script, "timeout_ms=10000");
	return peers_client(peers);
}

static void end(struct peers *peers, struct annal_client *client)
{
	annal_client_free(client);
	peers_end(peers);
}

static void a_claim_is_given_or_held(void **state)
{
	struct script script = {0};
	struct annal_claim claim;
	struct peers peers;
	struct annal_client *client = begin(&peers, &script);

	(void)state;
	assert_int_equal(annal_claim(client, "me", "a", 1000, &claim), ANNAL_OK);
	assert_int_equal(claim.epoch, 7);
	assert_int_equal(claim.position, 5);
	assert_int_equal(claim.expires_ns, 1000);
	assert_int_equal(annal_release(client, "me", "a"), ANNAL_OK);
	script.refusal = "CLAIM_HELD";
	assert_int_equal(annal_claim(client, "me", "a", 1000, &claim), ANNAL_CLAIM_HELD);
	assert_string_equal(annal_code_name(ANNAL_CLAIM_HELD), "CLAIM_HELD");
	assert_memory_equal(annal_client_error(client)->what.data, "another", 7);
	assert_int_equal(annal_claim(client, "me", NULL, 1000, &claim), ANNAL_INVALID_ARGUMENT);
	end(&peers, client);
}

static void a_checkpoint_goes_forwards(void **state)
{
	const struct annal_checkpoint checkpoint = {"me", 3, 0};
	struct script script = {0};
	uint64_t stored = 0;
	struct peers peers;
	struct annal_client *client = begin(&peers, &script);

	(void)state;
	assert_int_equal(annal_checkpoint_advance(client, &checkpoint, &stored), ANNAL_OK);
	assert_int_equal(stored, 5);
	assert_int_equal(annal_client_position(client), 8);
	end(&peers, client);
}

static void the_size_of_options_tells_their_version(void **state)
{
	const struct annal_checkpoint checkpoint = {"me", 3, 0};
	const struct annal_append append = {.checkpoint = &checkpoint};
	const uint64_t before = 2;
	struct annal_append_options options = {.if_position = &before};
	struct script script = {0};
	struct peers peers;
	struct annal_client *client = begin(&peers, &script);

	(void)state;
	assert_int_equal(annal_append_with(client, &append, &options, NULL),
			 ANNAL_INVALID_ARGUMENT);
	options.size = sizeof options;
	assert_int_equal(annal_append_with(client, &(struct annal_append){0}, &options, NULL),
			 ANNAL_INVALID_ARGUMENT);
	assert_int_equal(script.requests, 0);
	(void)annal_append_with(client, &append, &options, NULL);
	assert_int_equal(script.requests, 1);
	end(&peers, client);
}

enum ending { TRUNCATE, DELETE, DELETE_AT_VERSION, UNDELETE, TOMBSTONE, ENDINGS };

static enum annal_code end_stream(struct annal_client *client, enum ending ending)
{
	const uint64_t version = 3;

	switch (ending) {
	case TRUNCATE:
		return annal_stream_truncate(client, "S", 2, NULL, NULL);
	case DELETE:
		return annal_stream_delete(client, "S", NULL, NULL);
	case DELETE_AT_VERSION:
		return annal_stream_delete(client, "S", &version, NULL);
	case UNDELETE:
		return annal_stream_undelete(client, "S", NULL);
	case TOMBSTONE:
		return annal_stream_tombstone(client, "S", NULL, NULL);
	case ENDINGS:
		break;
	}
	return ANNAL_MISUSE;
}

/* The node recognizes the second attempt by its id, whatever was done to the stream in between. */
static void a_lost_deletion_is_asked_for_again(void **state)
{
	(void)state;
	for (enum ending ending = TRUNCATE; ending < ENDINGS; ending++) {
		struct script script = {.lose_first = true};
		struct peers peers;
		struct annal_client *client = begin(&peers, &script);

		assert_int_equal(end_stream(client, ending), ANNAL_OK);
		end(&peers, client);
		assert_int_equal(script.requests, 2);
		assert_int_equal(script.id_size, UUID_BYTES);
		assert_true(script.same_id);
	}
}

static void an_erasure_with_an_unset_part_is_not_sent(void **state)
{
	static const char *const names[] = {"T", NULL};
	const struct annal_strings unset[] = {{names, 2}, {names + 1, 1}, {NULL, 1}, {names, 0}};
	struct script script = {0};
	struct peers peers;
	struct annal_client *client = begin(&peers, &script);
	struct annal_erasure erasure;

	(void)state;
	for (size_t i = 0; i < sizeof unset / sizeof unset[0]; i++) {
		const struct annal_query_item item = {.types = {names, 1},
						      .tags = unset[i],
						      .categories = {names, 1},
						      .streams = {names, 1}};
		const struct annal_query query = {&item, 1};
		const struct annal_erase erase = {.query = &query, .until = 1};

		assert_int_equal(annal_erase(client, &erase, &erasure), ANNAL_INVALID_ARGUMENT);
	}
	end(&peers, client);
	assert_int_equal(script.requests, 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_claim_is_given_or_held),
		cmocka_unit_test(a_checkpoint_goes_forwards),
		cmocka_unit_test(the_size_of_options_tells_their_version),
		cmocka_unit_test(a_lost_deletion_is_asked_for_again),
		cmocka_unit_test(an_erasure_with_an_unset_part_is_not_sent),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
