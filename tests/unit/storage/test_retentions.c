/* The policies in memory are those that can still apply. */
#include "storage/tables/retentions.h"

#include "storage/format/system_record.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

#define STREAMS    10000u
#define KEPT_EVERY 100u

static struct span name_of(unsigned number)
{
	static char name[32];

	snprintf(name, sizeof name, "Session-%u", number);
	return span_of_string(name);
}

static void put_count(struct retentions *retentions, unsigned number)
{
	struct record_fields fields;
	struct buffer text = {0};
	uint8_t id[UUID_BYTES] = {0};

	retention_fields(RETENTION_STREAM, name_of(number),
			 &(struct retention){.max_count = number}, id, &text, &fields);
	retentions_note(retentions, &(struct record){.stream = fields.stream,
						     .type = fields.type,
						     .data = fields.data,
						     .version = 1});
	buffer_close(&text);
}

static void policies_of_tombstoned_streams_are_freed(void **state)
{
	struct retentions retentions = {0};

	(void)state;
	for (unsigned number = 1; number <= STREAMS; number++) {
		put_count(&retentions, number);
		if (number % KEPT_EVERY != 0)
			retentions_end(&retentions, name_of(number));
		assert_true(retentions.names[RETENTION_STREAM].count < 400);
	}
	assert_int_equal(retentions.counts, STREAMS / KEPT_EVERY);
	for (unsigned number = 1; number <= STREAMS; number++)
		assert_int_equal(retentions_max_count(&retentions, name_of(number)),
				 number % KEPT_EVERY == 0 ? number : 0);
	retentions_close(&retentions);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(policies_of_tombstoned_streams_are_freed),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
