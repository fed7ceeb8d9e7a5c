/* The set of hidden positions where pages have all their bits, lose some again, and serve for other pages. */
#include "storage/tables/hidden.h"

#include "tests/unit/unit.h"

#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <unistd.h>

#define PAGE ((uint64_t)HIDDEN_PAGE_POSITIONS)

static void hide_page(struct hidden *hidden, uint64_t number)
{
	static uint64_t positions[HIDDEN_PAGE_POSITIONS];

	for (uint32_t i = 0; i < PAGE; i++)
		positions[i] = number * PAGE + i;
	hidden_change(hidden, positions, HIDDEN_PAGE_POSITIONS, true);
}

/* As a flush does. How many pages have changed. */
static size_t take(struct hidden *hidden, struct hidden_change *last)
{
	struct buffer changes = {0};

	hidden_take_changes(hidden, &changes);
	size_t count = changes.size / sizeof *last;

	if (count > 0)
		memcpy(last, changes.data + changes.size - sizeof *last, sizeof *last);
	buffer_close(&changes);
	return count;
}

static void a_full_page_answers_as_before(void **state)
{
	const uint64_t number = (UINT64_C(3) << 20) + 5, first = number * PAGE;
	struct hidden hidden = {0};
	struct hidden_change change;

	(void)state;
	hide_page(&hidden, number);
	assert_int_equal(take(&hidden, &change), 1);
	assert_true(change.is_full && change.number == number);
	assert_true(is_hidden(&hidden, first) && is_hidden(&hidden, first + PAGE - 1));
	assert_false(is_hidden(&hidden, first - 1) || is_hidden(&hidden, first + PAGE));
	assert_int_equal(hidden_next(&hidden, 1), first);
	assert_int_equal(hidden_next_page(&hidden, 1023 * PAGE + 1), first);
	assert_int_equal(hidden_next_page(&hidden, first + 7), first + 7);
	assert_int_equal(hidden_next_page(&hidden, first + PAGE), UINT64_MAX);
	assert_int_equal(hidden_skip(&hidden, first, false), first + PAGE);
	assert_int_equal(hidden_skip(&hidden, first + 100, true), first - 1);
	assert_int_equal(hidden_between(&hidden, 1, first + 99), 100);

	hidden_set(&hidden, first + 1);
	assert_int_equal(take(&hidden, &change), 0);
	assert_int_equal(hidden_count(&hidden), PAGE);
	hidden_close(&hidden);
}

static void a_position_of_a_full_page_can_come_back(void **state)
{
	struct hidden hidden = {0};
	struct hidden_change change;

	(void)state;
	hidden_load(&hidden, 1, NULL);
	hidden_load(&hidden, 2, NULL);
	hidden_set(&hidden, PAGE + 9);
	hidden_clear(&hidden, PAGE + 9);
	assert_int_equal(hidden_count(&hidden), 2 * PAGE - 1);
	assert_int_equal(hidden_skip(&hidden, PAGE, false), PAGE + 9);
	assert_int_equal(hidden_skip(&hidden, PAGE + 10, false), 3 * PAGE);
	assert_int_equal(take(&hidden, &change), 1);
	assert_true(!change.is_full && change.number == 1 && change.bits[1] == 0xfd);
	hidden_close(&hidden);
}

static void the_memory_of_a_full_page_serves_the_next(void **state)
{
	struct hidden hidden = {0};
	struct hidden_change change;

	(void)state;
	hide_page(&hidden, 1);
	const struct hidden_page *first = hidden.last;

	take(&hidden, &change);
	hidden_set(&hidden, 2 * PAGE + 3);
	assert_ptr_equal(hidden.last, first);
	assert_int_equal(hidden_between(&hidden, 2 * PAGE, 3 * PAGE), 1);
	hidden_close(&hidden);
}

static struct {
	struct hidden hidden;
	atomic_uint_fast64_t known; /* this position is hidden, for ever */
	atomic_uint_fast64_t asked, wrong;
	atomic_bool ends;
	sem_t has_stopped, goes_on;
} asking = {.known = 1};

static void *ask(void *arg)
{
	(void)arg;
	while (!asking.ends) {
		if (!hidden_find(&asking.hidden, asking.known))
			asking.wrong++;
		atomic_store_explicit(&asking.asked, asking.asked + 1, memory_order_relaxed);
	}
	return NULL;
}

static void stop_here(int number)
{
	(void)number;
	sem_post(&asking.has_stopped);
	sem_wait(&asking.goes_on);
}

/* A signal stops the reader wherever it is, often within the page. Meanwhile that becomes another one. */
static void a_reader_does_not_take_one_page_for_another(void **state)
{
	const struct sigaction action = {.sa_handler = stop_here};
	struct hidden_change change;
	pthread_t thread;

	(void)state;
	sem_init(&asking.has_stopped, 0, 0);
	sem_init(&asking.goes_on, 0, 0);
	sigaction(SIGUSR1, &action, NULL);
	hidden_set(&asking.hidden, 1);
	assert_int_equal(pthread_create(&thread, NULL, ask, NULL), 0);
	for (uint64_t number = 1; number <= 1000; number++) {
		hide_page(&asking.hidden, number);
		asking.known = number * PAGE;
		for (uint64_t before = asking.asked; asking.asked < before + 2;)
			usleep(10);
		pthread_kill(thread, SIGUSR1);
		sem_wait(&asking.has_stopped);
		take(&asking.hidden, &change);
		hidden_set(&asking.hidden, (number + 1) * PAGE + 1);
		sem_post(&asking.goes_on);
		for (uint64_t before = asking.asked; asking.asked < before + 2;)
			usleep(10);
	}
	asking.ends = true;
	pthread_join(thread, NULL);
	assert_int_equal(asking.wrong, 0);
	hidden_close(&asking.hidden);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_full_page_answers_as_before),
		cmocka_unit_test(a_position_of_a_full_page_can_come_back),
		cmocka_unit_test(the_memory_of_a_full_page_serves_the_next),
		cmocka_unit_test(a_reader_does_not_take_one_page_for_another),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
