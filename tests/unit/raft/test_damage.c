/*
 * Damage at rest, under a whole libraft: a node writes a log and is killed; then a file is damaged, and the next start
 * must refuse it with a clear message. With the guard's row left out, some losses are taken in silence: that is what
 * the row is there for. What the log finds by itself is in test_wal_load.c.
 *
 * Each life of the node is a process of its own: a kill is a kill.
 */
#include "tests/unit/unit.h"

#include "base/assert.h"
#include "raft/engine/fsm.h"
#include "raft/engine/io.h"
#include "raft/engine/libraft.h"
#include "raft/guard/hardstate.h"

#include <errno.h>
#include <fcntl.h>
#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>
#include <uv.h>

#define SEGMENT_BYTES (64 * 1024)
#define BODY_BYTES    1000
#define ENTRIES       200
#define PATH_BYTES    256
#define REFUSED       1

struct result {
	int status; /* 0: started */
	uint64_t last_index, term;
	char message[ERROR_MESSAGE_BYTES];
};

struct life {
	bool begins; /* the log */
	unsigned rows;
	unsigned entries;        /* to write */
	uint64_t wrong_index_at; /* seal this one, from 1, for another index; 0: none */
	uint64_t store_applied_index;
};

static char base_directory[PATH_BYTES];
static char raft_directory[PATH_BYTES + 8];
static struct result *shared;

/* ---- a node without a network ---- */

struct node {
	uv_loop_t loop;
	struct io io;
	struct raft raft;
	struct hardstate_file *hardstate;
	struct guard *guard;
	struct fsm *fsm;
	struct raft_apply request;
	const struct life *life;
	unsigned written;
};

static void on_apply(void *arg, uint64_t index, uint64_t term, struct span body)
{
	(void)arg;
	(void)index;
	(void)term;
	(void)body;
}

static bool on_snapshot_begin(void *arg, uint64_t index)
{
	(void)arg;
	(void)index;
	return false;
}

static void on_fail(void *arg, const struct error *error)
{
	(void)arg;
	shared->status = REFUSED;
	memcpy(shared->message, error->message, sizeof shared->message);
	_exit(0);
}

static void open_guard(struct node *node)
{
	const struct fsm_downstream downstream = {
		.apply = on_apply, .snapshot_begin = on_snapshot_begin, .fail = on_fail};
	struct guard_options options = {
		.rows = node->life->rows,
		.peer_in_flight_bytes = 1 << 20,
		.peer_in_flight_messages = 64,
		.store_applied_index = node->life->store_applied_index,
		.fail = on_fail,
	};
	struct io_options io = {.wal = {.loop = &node->loop,
					.directory = raft_directory,
					.segment_bytes = SEGMENT_BYTES,
					.key = 4711}};
	char path[PATH_BYTES + 16];
	struct error error;

	snprintf(path, sizeof path, "%s/hardstate", base_directory);
	if (hardstate_file_open(&node->hardstate, path, true, &options.loaded, &error) < 0)
		on_fail(NULL, &error);
	options.keeper = hardstate_file_keeper(node->hardstate);
	io_init(&node->io, &io);
	node->fsm = fsm_new(&node->raft, &downstream);
	node->guard = guard_new(&node->raft, &node->io.raft_io, &options);
	fsm_set_guard(node->fsm, node->guard);
}

static void begin_log(struct node *node)
{
	struct raft_configuration configuration;

	raft_configuration_init(&configuration);
	ASSERT(raft_configuration_add(&configuration, 1, "1", RAFT_VOTER) == 0);
	ASSERT(raft_bootstrap(&node->raft, &configuration) == 0);
	raft_configuration_close(&configuration);
}

static void open_node(struct node *node)
{
	ASSERT(uv_loop_init(&node->loop) == 0);
	open_guard(node);
	ASSERT(raft_init(&node->raft, guard_io(node->guard), fsm_raft(node->fsm), 1, "1") == 0);
	if (node->life->begins)
		begin_log(node);
	if (raft_start(&node->raft) == 0)
		return;
	const struct error *damage = guard_damage(node->guard);

	on_fail(NULL, damage->message[0] != '\0' ? damage : io_failure(&node->io));
}

static void write_next(struct node *node);

static void on_written(struct raft_apply *request, int status, void *result)
{
	struct node *node = request->data;

	(void)result;
	ASSERT(status == 0);
	if (++node->written < node->life->entries)
		write_next(node);
}

static void write_next(struct node *node)
{
	struct raft_buffer buffer = {.len = payload_bytes(BODY_BYTES)};
	uint64_t index = raft_last_index(&node->raft) + 1;

	buffer.base = raft_malloc(buffer.len);
	memset((uint8_t *)buffer.base + PAYLOAD_HEADER_BYTES, 'x', BODY_BYTES);
	if (node->written + 1 == node->life->wrong_index_at)
		index++;
	payload_seal(buffer.base, BODY_BYTES, index, node->raft.current_term);
	node->request.data = node;
	ASSERT(raft_apply(&node->raft, &node->request, &buffer, 1, on_written) == 0);
}

/* Start, write, tell, and end as by kill -9. */
static void live(const struct life *life)
{
	struct node *node = calloc(1, sizeof *node);

	node->life = life;
	open_node(node);
	shared->status = 0;
	shared->last_index = raft_last_index(&node->raft);
	shared->term = node->raft.current_term;
	if (life->entries > 0)
		write_next(node);
	while (node->written < life->entries)
		uv_run(&node->loop, UV_RUN_ONCE);
	_exit(0);
}

static struct result run(struct life life)
{
	int status;

	fflush(NULL);
	*shared = (struct result){.status = -1};
	pid_t process = fork();

	assert_true(process >= 0);
	if (process == 0)
		live(&life);
	assert_int_equal(waitpid(process, &status, 0), process);
	assert_true(WIFEXITED(status));
	assert_int_equal(WEXITSTATUS(status), 0);
	return *shared;
}

/* ---- files ---- */

static void flip(const char *path, off_t offset)
{
	uint8_t byte;
	int file = open(path, O_RDWR);

	assert_true(file >= 0);
	assert_int_equal(pread(file, &byte, 1, offset), 1);
	byte ^= 0x40;
	assert_int_equal(pwrite(file, &byte, 1, offset), 1);
	close(file);
}

/* Where the writes of the log are; the last of them is the newest. */
struct place {
	char path[WAL_PATH_BYTES];
	off_t at;
};

static unsigned find_writes(struct place places[], unsigned room)
{
	struct wal_listing listing;
	struct error error;
	unsigned count = 0;

	assert_int_equal(wal_list(raft_directory, &listing, &error), 0);
	for (uint32_t i = 0; i < listing.segment_count; i++) {
		struct place place = {.at = 0};
		uint8_t head[WAL_HEAD_BYTES];

		wal_segment_path(raft_directory, listing.segments[i], place.path);
		int file = open(place.path, O_RDONLY);

		while (pread(file, head, sizeof head, place.at) == (ssize_t)sizeof head &&
		       wal_claimed_bytes(head, listing.segments[i]) > 0) {
			assert_true(count < room);
			places[count++] = place;
			place.at += WAL_BLOCK_BYTES; /* each fits into one */
		}
		close(file);
	}
	wal_listing_close(&listing);
	return count;
}

/* So many writes from the end. */
static struct place find_write(unsigned from_end)
{
	static struct place places[2 * ENTRIES];
	unsigned count = find_writes(places, COUNT_OF(places));

	assert_true(count >= ENTRIES);
	return places[count - 1 - from_end];
}

/* The founding configuration: the only write of its segment. */
static struct place find_first_write(void)
{
	static struct place places[2 * ENTRIES];

	assert_true(find_writes(places, COUNT_OF(places)) > 1);
	assert_string_not_equal(places[0].path, places[1].path);
	return places[0];
}

static int set_up(void **state)
{
	(void)state;
	snprintf(base_directory, sizeof base_directory, "/tmp/annal-damage-XXXXXX");
	assert_non_null(mkdtemp(base_directory));
	snprintf(raft_directory, sizeof raft_directory, "%s/raft", base_directory);
	assert_int_equal(mkdir(raft_directory, 0700), 0);
	shared = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1,
		      0);
	assert_true(shared != MAP_FAILED);
	struct result result =
		run((struct life){.begins = true, .rows = GUARD_ALL, .entries = ENTRIES});

	assert_int_equal(result.status, 0);
	return 0;
}

static int tear_down(void **state)
{
	char pattern[PATH_BYTES + 16];
	glob_t found;

	(void)state;
	for (int depth = 0; depth < 2; depth++) {
		snprintf(pattern, sizeof pattern, "%s/%s", base_directory,
			 depth == 0 ? "*/*" : "*");
		if (glob(pattern, 0, NULL, &found) != 0)
			continue;
		for (size_t i = 0; i < found.gl_pathc; i++)
			remove(found.gl_pathv[i]);
		globfree(&found);
	}
	munmap(shared, sizeof *shared);
	return rmdir(base_directory);
}

static void expect_refusal(const struct result *result, const char *words)
{
	if (result->status != REFUSED || strstr(result->message, words) == NULL)
		fail_msg("expected a refusal with \"%s\", got status %d \"%s\"", words,
			 result->status, result->message);
}

/* ---- what must hold ---- */

static void whole_log_starts(void **state)
{
	struct result result = run((struct life){.rows = GUARD_ALL});

	(void)state;
	assert_int_equal(result.status, 0);
	assert_true(result.last_index >= ENTRIES + 1);
}

static void a_damaged_last_write_is_refused(void **state)
{
	struct place last = find_write(0);

	(void)state;
	flip(last.path, last.at + 100);
	struct result result = run((struct life){.rows = GUARD_ALL});

	expect_refusal(&result,
		       "the last entries are corrupt or missing. Empty this node's directory");
}

/* A damaged last write cannot be told from one that a crash has cut short. */
static void a_damaged_last_write_is_silent_without_memory(void **state)
{
	struct place last = find_write(0);

	(void)state;
	flip(last.path, last.at + 100);
	struct result result = run((struct life){.rows = GUARD_ALL & ~(unsigned)GUARD_MEMORY});

	assert_int_equal(result.status, 0);
	assert_int_equal(result.last_index, ENTRIES + 1);
}

static void a_segment_that_was_cut_is_refused(void **state)
{
	struct place last = find_write(0);

	(void)state;
	assert_int_equal(truncate(last.path, 1000), 0);
	struct result result = run((struct life){.rows = GUARD_ALL});

	expect_refusal(&result, "the last entries are corrupt or missing");
}

static void a_damaged_write_in_the_middle_is_refused_by_the_log(void **state)
{
	static const unsigned places[] = {1, 10, 50, ENTRIES};

	(void)state;
	for (size_t i = 0; i < COUNT_OF(places); i++) {
		struct place place = find_write(places[i]);

		flip(place.path, place.at + 50);
		struct result result =
			run((struct life){.rows = GUARD_ALL & ~(unsigned)GUARD_MEMORY});

		expect_refusal(&result, "the raft log is corrupt");
		flip(place.path, place.at + 50);
	}
	struct result result = run((struct life){.rows = GUARD_ALL});

	assert_int_equal(result.status, 0);
}

/* A segment without a whole write may be used again, but not before the log is known to be whole without it. */
static void a_segment_with_its_only_write_damaged_stays_where_it_is(void **state)
{
	struct place first = find_first_write();

	(void)state;
	flip(first.path, first.at + 50);
	struct result result = run((struct life){.rows = GUARD_ALL & ~(unsigned)GUARD_MEMORY});

	expect_refusal(&result, "the raft log is corrupt");
	flip(first.path, first.at + 50);
	result = run((struct life){.rows = GUARD_ALL});
	assert_int_equal(result.status, 0);
}

static void log_behind_the_store_is_refused(void **state)
{
	struct result result =
		run((struct life){.rows = GUARD_ALL, .store_applied_index = ENTRIES + 100});

	(void)state;
	expect_refusal(&result, "the store has already applied 300");
	result = run((struct life){.rows = GUARD_ALL & ~(unsigned)GUARD_MEMORY,
				   .store_applied_index = ENTRIES + 100});
	assert_int_equal(result.status, 0);
}

/* If this record were lost, the node could vote once more in a term in which it has voted. */
static void a_hard_state_from_before_the_log_is_refused(void **state)
{
	char path[PATH_BYTES + 16];
	uint8_t earlier[8192];
	struct hardstate_file *record;
	struct hardstate hard;
	struct error error;

	(void)state;
	snprintf(path, sizeof path, "%s/hardstate", base_directory);
	int file = open(path, O_RDWR);

	assert_int_equal(pread(file, earlier, sizeof earlier, 0), sizeof earlier);
	assert_int_equal(hardstate_file_open(&record, path, false, &hard, &error), 0);
	struct hardstate_keeper keeper = hardstate_file_keeper(record);

	hard.term++;
	assert_int_equal(keeper.save(keeper.impl, &hard, &error), 0);
	hardstate_file_close(record);
	struct result result = run((struct life){.rows = GUARD_ALL, .entries = 1});

	assert_int_equal(result.status, 0);
	assert_int_equal(pwrite(file, earlier, sizeof earlier, 0), sizeof earlier);
	close(file);
	result = run((struct life){.rows = GUARD_ALL});
	expect_refusal(&result, "is corrupt or out of date");
}

static void a_missing_segment_is_refused(void **state)
{
	struct place place = find_write(50);

	(void)state;
	assert_int_equal(remove(place.path), 0);
	struct result result = run((struct life){.rows = GUARD_ALL & ~(unsigned)GUARD_MEMORY});

	expect_refusal(&result, "is missing");
}

static void entry_at_a_wrong_index_is_refused(void **state)
{
	struct result result;

	(void)state;
	/*
	 * The command is not applied in this life, where the state machine would have seen the damage.
	 */
	result = run((struct life){.rows = GUARD_ALL, .entries = 1, .wrong_index_at = 1});
	expect_refusal(&result, "a committed command is corrupt");
	result = run((struct life){.rows = GUARD_ALL});
	expect_refusal(&result, "the raft log is corrupt at index");
}

static void foreign_file_is_named(void **state)
{
	char path[PATH_BYTES * 2];
	struct result result;

	(void)state;
	snprintf(path, sizeof path, "%s/notes.txt", raft_directory);
	int file = open(path, O_CREAT | O_WRONLY, 0600);

	assert_true(file >= 0);
	close(file);
	result = run((struct life){.rows = GUARD_ALL});
	expect_refusal(&result, "notes.txt is not part of a raft log");
}

int main(void)
{
#define DAMAGE_TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
	const struct CMUnitTest tests[] = {
		DAMAGE_TEST(whole_log_starts),
		DAMAGE_TEST(a_damaged_last_write_is_refused),
		DAMAGE_TEST(a_damaged_last_write_is_silent_without_memory),
		DAMAGE_TEST(a_segment_that_was_cut_is_refused),
		DAMAGE_TEST(a_damaged_write_in_the_middle_is_refused_by_the_log),
		DAMAGE_TEST(a_segment_with_its_only_write_damaged_stays_where_it_is),
		DAMAGE_TEST(log_behind_the_store_is_refused),
		DAMAGE_TEST(a_hard_state_from_before_the_log_is_refused),
		DAMAGE_TEST(a_missing_segment_is_refused),
		DAMAGE_TEST(entry_at_a_wrong_index_is_refused),
		DAMAGE_TEST(foreign_file_is_named),
	};

	libraft_prepare(); /* its heap: what is encoded has no byte that nobody set */
	return cmocka_run_group_tests(tests, NULL, NULL);
}
