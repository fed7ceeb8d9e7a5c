/* Which messages of a leader end the repair of a log whose last write was discarded. */
#include "tests/unit/raft/lone_peers.h"

#include "tests/unit/raft/frames.h"

static struct lone lone;

/* Returns whether a follower that has discarded the entries after this empty message still awaits repair once it has it. */
static bool awaits_repair_after(const struct raft_append_entries *append)
{
	static const uint64_t discarded = 4;

	lone_init(&lone, 3);
	lone.options.loaded.term = append->term;
	lone.options.discarded_entries = &discarded;
	for (raft_index index = 2; index <= append->prev_log_index; index++)
		lone_hold(&lone, lone_entry(index, append->prev_log_term, 8));
	lone_start(&lone);
	assert_true(guard_awaits_repair(lone.instance.guard));
	lone_say(&lone, SENDER,
		 (struct raft_message){.type = RAFT_IO_APPEND_ENTRIES, .append_entries = *append});
	bool awaits = guard_awaits_repair(lone.instance.guard);

	lone_close(&lone);
	return awaits;
}

static void a_heartbeat_from_the_end_of_the_log_ends_the_repair(void **state)
{
	const struct raft_append_entries heartbeat = {
		.term = 6, .prev_log_index = 10, .prev_log_term = 6, .leader_commit = 9};

	(void)state;
	assert_false(awaits_repair_after(&heartbeat));
}

static void entries_that_are_still_arriving_do_not_end_the_repair(void **state)
{
	struct raft_message message = make_append(), partial;
	struct frame frame = encode(&message);
	struct wire_header header;
	struct error error;

	(void)state;
	assert_int_equal(wire_parse_header(frame.head.data, &header, &error), 0);
	struct span meta = span_of(frame.head.data + WIRE_HEADER_BYTES, header.meta_bytes);

	assert_int_equal(wire_decode_heartbeat(&header, meta, SENDER, &partial, &error), 0);
	assert_true(awaits_repair_after(&partial.append_entries));
	frame_close(&frame);
	free_entries();
}

/* Followers of every release take an empty message for the end of the log. */
static void a_large_probe_is_never_emptied_and_recurs_before_an_election(void **state)
{
	int64_t silent_ms = 0;

	(void)state;
	lone_init(&lone, 3);
	lone_hold(&lone, lone_entry(2, 1, 100 * KIB));
	lone_start(&lone);
	lone_win(&lone);
	lone_replicate_but(&lone, 3);
	lone_say(&lone, 3,
		 (struct raft_message){
			 .type = RAFT_IO_APPEND_ENTRIES_RESULT,
			 .append_entries_result = {.term = 2, .rejected = 2, .last_log_index = 1}});
	for (int tick = 0; tick < 3 * LONE_ELECTION_MS / LONE_TICK_MS; tick++) {
		lone_replicate_but(&lone, 3);
		lone.message_count = 0;
		lone_tick(&lone, LONE_TICK_MS);
		silent_ms += LONE_TICK_MS;
		assert_true(silent_ms < LONE_ELECTION_MS);
		for (unsigned i = 0; i < lone.message_count; i++) {
			if (lone.messages[i].to != 3)
				continue;
			assert_int_equal(lone.messages[i].prev, 1);
			assert_int_equal(lone.messages[i].entries, 1);
			silent_ms = 0;
		}
	}
	lone_close(&lone);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_heartbeat_from_the_end_of_the_log_ends_the_repair),
		cmocka_unit_test(entries_that_are_still_arriving_do_not_end_the_repair),
		cmocka_unit_test(a_large_probe_is_never_emptied_and_recurs_before_an_election),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
