/* The pipe between the thread that makes a backup and the loop that hands it out. */
#include "tests/unit/unit.h"

#include "node/backup/backup_pipe.h"
#include <errno.h>
#include <stdatomic.h>
#include <unistd.h>

#define ALL_BYTES (5 * BACKUP_PIPE_BYTES + 12345)

struct writing {
	struct backup_pipe pipe;
	pthread_t thread;
	atomic_int woken;
	int status;
};

static void wake(void *arg)
{
	atomic_fetch_add(&((struct writing *)arg)->woken, 1);
}

static uint8_t byte_at(size_t at)
{
	return (uint8_t)(at * 31 + at / 256);
}

static void *write_all(void *arg)
{
	struct writing *writing = arg;
	uint8_t *bytes = memory_alloc(ALL_BYTES);
	size_t at = 0;

	for (size_t i = 0; i < ALL_BYTES; i++)
		bytes[i] = byte_at(i);
	writing->status = 0;
	for (size_t size = 88; at < ALL_BYTES && writing->status == 0;
	     at += size, size = size * 3) {
		if (size > ALL_BYTES - at)
			size = ALL_BYTES - at;
		writing->status = backup_pipe_write(&writing->pipe, span_of(bytes + at, size));
	}
	if (writing->status == 0)
		writing->status = backup_pipe_finish(&writing->pipe);
	memory_free(bytes);
	return NULL;
}

static void begin(struct writing *writing, uint32_t idle_ms)
{
	*writing = (struct writing){0};
	backup_pipe_init(&writing->pipe, idle_ms, wake, writing);
	backup_pipe_open(&writing->pipe);
	assert_int_equal(pthread_create(&writing->thread, NULL, write_all, writing), 0);
}

/* What came of the thread. */
static int end(struct writing *writing)
{
	pthread_join(writing->thread, NULL);
	if (atomic_load(&writing->woken) > 0)
		backup_pipe_woken(&writing->pipe);
	backup_pipe_destroy(&writing->pipe);
	return writing->status;
}

static size_t kept_by(struct backup_pipe *pipe)
{
	pthread_mutex_lock(&pipe->mutex);
	size_t size = pipe->bytes.size;

	pthread_mutex_unlock(&pipe->mutex);
	return size;
}

static void a_reader_gets_all_bytes_and_then_the_end(void **state)
{
	struct writing writing;
	struct buffer got;
	enum backup_taken taken;

	(void)state;
	begin(&writing, 60000);
	buffer_init(&got);
	while ((taken = backup_pipe_take(&writing.pipe, 70001, &got)) != BACKUP_TAKEN_END) {
		assert_in_range(kept_by(&writing.pipe), 0, BACKUP_PIPE_BYTES);
		if (taken == BACKUP_TAKEN_SOME)
			continue;
		while (atomic_load(&writing.woken) == 0)
			usleep(100);
		assert_int_equal(atomic_exchange(&writing.woken, 0), 1);
		backup_pipe_woken(&writing.pipe);
	}
	assert_int_equal(end(&writing), 0);
	assert_int_equal(got.size, ALL_BYTES);
	for (size_t i = 0; i < ALL_BYTES; i++)
		if (got.data[i] != byte_at(i))
			fail_msg("byte %zu is wrong", i);
	buffer_close(&got);
}

static void a_reader_that_asks_for_nothing_more_is_given_up(void **state)
{
	struct writing writing;

	(void)state;
	begin(&writing, 50);
	assert_int_equal(end(&writing), -ETIMEDOUT);
}

static void a_pipe_that_is_closed_ends_the_waiting(void **state)
{
	struct writing writing;

	(void)state;
	begin(&writing, 60000);
	usleep(20000);
	backup_pipe_close(&writing.pipe);
	assert_int_equal(end(&writing), -ECANCELED);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_reader_gets_all_bytes_and_then_the_end),
		cmocka_unit_test(a_reader_that_asks_for_nothing_more_is_given_up),
		cmocka_unit_test(a_pipe_that_is_closed_ends_the_waiting),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
