/* Claims of consumers, and checkpoints that only go forwards: what the machine makes of one after the other. */
#include "tests/unit/storage/machine_world.h"

static const struct row {
	const char *about;
	struct ask_checkpoint asked;
	enum status_code code;
	uint64_t head; /* after it; each record has a position */
	uint64_t position, epoch;
	const char *holder; /* "" none */
} rows[] = {
	{"the first claim: its epoch is the position of its record",
	 {.claims = true, .holder = "a"},
	 STATUS_OK,
	 1,
	 0,
	 1,
	 "a"},
	{"of two that saw nobody the later one is refused",
	 {.claims = true, .holder = "b"},
	 STATUS_CHECKPOINT_CONFLICT,
	 1,
	 0,
	 1,
	 "a"},
	{"who has no epoch is fenced", {.position = 5}, STATUS_CHECKPOINT_CONFLICT, 1, 0, 1, "a"},
	{"the holder's checkpoints keep the claim",
	 {.position = 5, .epoch = 1},
	 STATUS_OK,
	 2,
	 5,
	 1,
	 "a"},
	{"another claim keeps the position",
	 {.claims = true, .holder = "b", .if_position = 1},
	 STATUS_OK,
	 3,
	 5,
	 3,
	 "b"},
	{"and fences the one before",
	 {.position = 6, .epoch = 1},
	 STATUS_CHECKPOINT_CONFLICT,
	 3,
	 5,
	 3,
	 "b"},
	{"forwards", {.position = 9, .epoch = 3, .advances = true}, STATUS_OK, 4, 9, 3, "b"},
	{"not back", {.position = 8, .epoch = 3, .advances = true}, STATUS_OK, 4, 9, 3, "b"},
	{"not to where it is",
	 {.position = 9, .epoch = 3, .advances = true},
	 STATUS_OK,
	 4,
	 9,
	 3,
	 "b"},
	{"released: the epoch stays, and fences",
	 {.claims = true, .if_position = 3},
	 STATUS_OK,
	 5,
	 9,
	 3,
	 ""},
	{"a higher epoch counts although the position is no further",
	 {.position = 2, .epoch = 4, .advances = true},
	 STATUS_OK,
	 6,
	 9,
	 4,
	 ""},
	{"deleted", {.deleted = true}, STATUS_OK, 7, 0, 0, ""},
	{"no epoch comes twice", {.claims = true, .holder = "a"}, STATUS_OK, 8, 0, 8, "a"},
	{"an epoch that somebody made up",
	 {.position = 1, .epoch = 1000},
	 STATUS_OK,
	 9,
	 1,
	 1000,
	 ""},
	{"is higher than that of a claim",
	 {.claims = true, .holder = "b", .if_position = 1000},
	 STATUS_CHECKPOINT_CONFLICT,
	 9,
	 1,
	 1000,
	 ""},
};

static void check_row(struct world *world, const struct row *row)
{
	struct ask ask = {.checkpoint = row->asked};
	struct system_checkpoint stored;

	ask.checkpoint.consumer = "one";
	const struct outcome *outcome = world_append(world, &ask);

	if (outcome->code != row->code || world->head.position != row->head)
		fail_msg("%s: %s, head %llu", row->about, status_name(outcome->code),
			 (unsigned long long)world->head.position);
	assert_int_equal(outcome->checkpoint_position, row->position);
	assert_int_equal(outcome->checkpoint_epoch, row->epoch);
	assert_int_equal(system_checkpoint_parse(&world->log[world->count - 1], &stored), 0);
	assert_int_equal(stored.position, row->position);
	assert_int_equal(stored.epoch, row->epoch);
	assert_true(span_equal_string(stored.holder, row->holder));
	assert_int_equal(stored.ttl_ms, row->holder[0] != 0 ? 1000 : 0);
}

static void one_after_the_other(void **state)
{
	struct world world;

	(void)state;
	world_init(&world);
	world.level = LEVEL_CLAIMS;
	for (size_t i = 0; i < COUNT_OF(rows); i++)
		check_row(&world, &rows[i]);
	world_close(&world);
}

static void an_append_carries_the_claim_on(void **state)
{
	struct ask claim = {.checkpoint = {.consumer = "one", .claims = true, .holder = "a"}};
	struct ask append = {.events = {{.stream = "s", .id = 1}, {.stream = "s", .id = 2}},
			     .checkpoint = {.consumer = "one", .position = 7, .epoch = 1}};
	struct system_checkpoint stored;
	struct world world;

	(void)state;
	world_init(&world);
	world.level = LEVEL_CLAIMS;
	assert_int_equal(world_append(&world, &claim)->code, STATUS_OK);
	assert_int_equal(world_append(&world, &append)->code, STATUS_OK);
	assert_int_equal(system_checkpoint_parse(&world.log[3], &stored), 0);
	assert_int_equal(stored.position, 7);
	assert_true(span_equal_string(stored.holder, "a"));
	world_close(&world);
}

/* A node of an earlier version would have stopped there. */
static void earlier_levels_know_none_of_it(void **state)
{
	struct ask asks[] = {{.checkpoint = {.consumer = "one", .claims = true, .holder = "a"}},
			     {.checkpoint = {.consumer = "one", .advances = true}}};
	struct world world;

	(void)state;
	world_init(&world);
	world.level = LEVEL_CLAIMS - 1;
	for (size_t i = 0; i < COUNT_OF(asks); i++)
		assert_int_equal(world_try(&world, &asks[i]), -EBADMSG);
	world_close(&world);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(one_after_the_other),
		cmocka_unit_test(an_append_carries_the_claim_on),
		cmocka_unit_test(earlier_levels_know_none_of_it),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
