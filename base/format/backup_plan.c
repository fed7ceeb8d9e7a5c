/* The chains in a backup directory: which files are missing, which points can be restored, and from which files. */
#include "base/format/backup_dir.h"

#include "base/memory.h"

#include <errno.h>
#include <inttypes.h>

#define CLOCK_SKEW_NS INT64_C(5000000000) /* by which two correct clocks may differ */

static bool is_usable(const struct backup_entry *entry)
{
	return entry->state == BACKUP_ENTRY_GOOD || entry->state == BACKUP_ENTRY_UNREAD;
}

/* Returns true if the file occupies a place in the directory's sequence, whether or not it is usable. */
static bool has_place(const struct backup_entry *entry)
{
	return entry->name == NULL || entry->state == BACKUP_ENTRY_GOOD ||
	       entry->state == BACKUP_ENTRY_BAD;
}

static bool covers_next(const struct backup_entry *entry, uint64_t position)
{
	return entry->is_increment && entry->after <= position && position < entry->position;
}

const struct backup_entry *backup_dir_newest(const struct backup_dir *dir, bool is_increment)
{
	for (size_t i = dir->count; i > 0; i--)
		if (is_usable(&dir->entries[i - 1]) &&
		    dir->entries[i - 1].is_increment == is_increment)
			return &dir->entries[i - 1];
	return NULL;
}

uint64_t backup_dir_last_position(const struct backup_dir *dir)
{
	for (size_t i = dir->count; i > 0 && dir->entries[i - 1].position > dir->state.last; i--)
		if (has_place(&dir->entries[i - 1]))
			return dir->entries[i - 1].position;
	return dir->state.last;
}

const struct backup_entry *backup_dir_next_point(const struct backup_dir *dir,
						 const struct backup_entry *point)
{
	for (size_t i = point != NULL ? (size_t)(point - dir->entries) + 1 : 0; i < dir->count;
	     i++) {
		const struct backup_entry *entry = &dir->entries[i];

		if (is_usable(entry) && (!entry->is_increment ||
					 (point != NULL && covers_next(entry, point->position))))
			return entry;
	}
	return NULL;
}

/* ---- missing files ---- */

void backup_dir_fit_state(struct backup_dir *dir)
{
	const struct backup_dir_state named = dir->state;
	const struct backup_entry *first = NULL, *last = NULL;
	struct error warning;

	for (size_t i = 0; i < dir->count; i++) {
		const struct backup_entry *entry = &dir->entries[i];

		if (!has_place(entry))
			continue;
		last = entry;
		if (!entry->is_increment && (first == NULL || first->position < named.first))
			first = entry;
	}
	if (first == NULL || (first->position == named.first && last->position >= named.last))
		return;
	dir->state.first = first->position;
	if (last->position < named.last)
		dir->state.last = last->position;
	(void)error_set(
		&warning, -ENODATA,
		"%s is a copy that covers positions %" PRIu64 " to %" PRIu64
		", but the original covered %" PRIu64 " to %" PRIu64
		" when its state file was copied. Copy the directory again to get any later "
		"writes, erasures and revocations",
		dir->path, first->position, last->position, named.first, named.last);
	dir->mismatch = memory_copy_string(warning.message);
}

struct search {
	const struct backup_dir *dir;
	void (*missing)(void *arg, uint64_t after, uint64_t last, const char *problem);
	void *arg;
};

static void report_increments(const struct search *search, uint64_t after, uint64_t last)
{
	char path[PATH_MAX];
	struct error error;

	if (after < search->dir->state.first) /* older files have expired */
		after = search->dir->state.first;
	if (after >= last)
		return;
	backup_dir_standard_path(search->dir->path, true, after, last, path);
	(void)error_set(&error, -ENODATA,
			"%s is missing (or several increments that cover positions %" PRIu64
			" to %" PRIu64 ")",
			path, after + 1, last);
	search->missing(search->arg, after, last, error.message);
}

static void report_first_full(const struct search *search)
{
	const struct backup_dir *dir = search->dir;
	const struct backup_entry *increment = NULL;
	char path[PATH_MAX];
	struct error error;

	for (size_t i = 0; i < dir->count; i++) {
		const struct backup_entry *entry = &dir->entries[i];

		if (!has_place(entry))
			continue;
		if (entry->is_increment && increment == NULL)
			increment = entry;
		if (!entry->is_increment &&
		    (dir->has_state ? entry->position == dir->state.first : increment == NULL))
			return;
	}
	if (!dir->has_state && increment == NULL)
		return;
	uint64_t position = dir->has_state ? dir->state.first : increment->after;

	backup_dir_standard_path(dir->path, false, 0, position, path);
	(void)error_set(&error, -ENODATA,
			"%s is missing: the oldest chain begins with that full backup", path);
	search->missing(search->arg, 0, position, error.message);
}

void backup_dir_find_missing(const struct backup_dir *dir,
			     void (*missing)(void *arg, uint64_t after, uint64_t last,
					     const char *problem),
			     void *arg)
{
	const struct search search = {dir, missing, arg};
	bool has_begun = dir->has_state, has_increments = false;
	uint64_t reached = dir->state.first, last = dir->state.first;

	report_first_full(&search);
	for (size_t i = 0; i < dir->count; i++) {
		const struct backup_entry *entry = &dir->entries[i];

		if (!has_place(entry))
			continue;
		if (entry->is_increment && has_begun)
			report_increments(&search, reached, entry->after);
		has_increments = has_increments || entry->is_increment;
		if (entry->is_increment || (!has_increments && !dir->has_state))
			reached = entry->position;
		last = entry->position;
		has_begun = true;
	}
	if (dir->state.last > last)
		report_increments(&search, reached, dir->state.last);
}

struct obstacle {
	uint64_t position;
	int rc;
	struct error *error;
};

static void note_obstacle(void *arg, uint64_t after, uint64_t last, const char *problem)
{
	struct obstacle *obstacle = arg;

	if (after <= obstacle->position && obstacle->position < last)
		obstacle->rc = error_set(obstacle->error, -ENODATA, "%s", problem);
}

int backup_dir_check_continues(const struct backup_dir *dir, uint64_t position, struct error *error)
{
	struct obstacle obstacle = {.position = position, .error = error};
	const struct backup_entry *next = NULL;

	(void)error_set(error, -ENODATA, "%s has no file that follows position %" PRIu64, dir->path,
			position);
	for (size_t i = 0; i < dir->count; i++) {
		const struct backup_entry *entry = &dir->entries[i];

		if (covers_next(entry, position) && is_usable(entry))
			return 0;
		if (has_place(entry) && entry->position > position &&
		    (next == NULL || covers_next(entry, position)))
			next = entry;
	}
	backup_dir_find_missing(dir, note_obstacle, &obstacle);
	if (obstacle.rc == 0 && next != NULL && !is_usable(next))
		return error_set(error, -ENODATA, "%s", next->problem);
	return obstacle.rc;
}

/* ---- the files of a restore ---- */

static void note_first(void *arg, uint64_t after, uint64_t last, const char *problem)
{
	struct obstacle *obstacle = arg;

	(void)after;
	(void)last;
	if (obstacle->rc == 0)
		obstacle->rc = error_set(obstacle->error, -ENODATA, "%s", problem);
}

static int explain_no_point(const struct backup_dir *dir, struct error *error)
{
	struct obstacle obstacle = {.error = error};

	if (backup_dir_next_point(dir, NULL) != NULL)
		return error_set(error, -ERANGE, "%s has no restore point that early", dir->path);
	for (size_t i = 0; i < dir->count; i++)
		if (has_place(&dir->entries[i]) && !dir->entries[i].is_increment)
			return error_set(error, -ENODATA, "no full backup is usable: %s",
					 dir->entries[i].problem);
	backup_dir_find_missing(dir, note_first, &obstacle);
	return obstacle.rc != 0
		       ? obstacle.rc
		       : error_set(error, -ERANGE, "%s contains no usable full backup", dir->path);
}

/* Record times never decrease, so after a clock jump they disagree with the node's clock until that has caught up. */
static bool has_doubtful_time(const struct backup_entry *point, int64_t now_ns)
{
	return point->time_ns - CLOCK_SKEW_NS > point->made_ns ||
	       point->time_ns - CLOCK_SKEW_NS > now_ns;
}

/* A point with a doubtful time may lie on either side of the limit, unless a sound point separates the two. */
static int check_clocks(const struct backup_plan *plan, const struct backup_until *until,
			struct error *error)
{
	const struct backup_dir *dir = plan->dir;
	const struct backup_entry *sound = NULL, *doubtful = NULL;
	uint64_t by_nodes = 0;
	bool has_passed = false;

	if (until->time_ns >= until->now_ns && plan->target != NULL &&
	    backup_dir_next_point(dir, plan->target) == NULL)
		return 0;
	for (const struct backup_entry *point = backup_dir_next_point(dir, NULL); point != NULL;
	     point = backup_dir_next_point(dir, point)) {
		bool is_made_before = point->made_ns <= until->time_ns;

		if (is_made_before)
			by_nodes = point->position;
		if (has_doubtful_time(point, until->now_ns)) {
			if (!has_passed || is_made_before)
				doubtful = point;
		} else if (point->time_ns <= until->time_ns) {
			sound = point;
		} else {
			has_passed = true;
		}
	}
	if (doubtful == NULL || (sound != NULL && doubtful->position <= sound->position))
		return 0;
	return error_set(
		error, -EDOM,
		"%s: a clock was wrong, so the restore points after position %" PRIu64
		" and up to position %" PRIu64
		" cannot be placed in time; pass --until a position instead. By the nodes' "
		"own clocks, the last file made before that time ends at position %" PRIu64,
		dir->path, sound != NULL ? sound->position : 0, doubtful->position, by_nodes);
}

int backup_plan_make(struct backup_plan *plan, const struct backup_dir *dir,
		     const struct backup_until *until, struct error *error)
{
	const struct backup_entry *full = NULL;
	uint64_t increments = 0;

	*plan = (struct backup_plan){.dir = dir};
	for (const struct backup_entry *point = backup_dir_next_point(dir, NULL); point != NULL;
	     point = backup_dir_next_point(dir, point)) {
		/* A full backup that was taken while the log was idle is as good as the earlier increment that ends with it. */
		bool is_same = plan->target != NULL && plan->target->position == point->position;

		full = point->is_increment ? full : point;
		increments = point->is_increment ? increments + 1 : 0;
		if (!is_same &&
		    (point->position > until->position || point->time_ns > until->time_ns))
			continue;
		plan->full = full;
		plan->target = point;
		plan->increments = increments;
		plan->time_ns =
			is_same && plan->time_ns < point->time_ns ? plan->time_ns : point->time_ns;
	}
	if (until->time_ns != INT64_MAX && check_clocks(plan, until, error) != 0)
		return -EDOM;
	if (plan->target == NULL)
		return explain_no_point(dir, error);
	uint64_t position = plan->target->position;

	if (position == until->position || backup_dir_check_continues(dir, position, error) == 0)
		return 0;
	error_prefix(error,
		     "cannot restore beyond position %" PRIu64
		     " (to accept that, pass --until %" PRIu64 ")",
		     position, position);
	return -ENODATA;
}

static const char *next_file(void *arg)
{
	struct backup_plan *plan = arg;

	if (plan->reading == plan->target)
		return NULL;
	plan->reading = backup_dir_next_point(plan->dir, plan->reading);
	backup_dir_path(plan->dir, plan->reading, plan->path);
	return plan->path;
}

int backup_plan_open(struct backup_plan *plan, struct backup_reader **reader, struct error *error)
{
	plan->reading = plan->full;
	backup_dir_path(plan->dir, plan->full, plan->path);
	int rc = backup_reader_open(reader, plan->path, error);

	if (rc == 0)
		backup_reader_continue(*reader, next_file, plan);
	return rc;
}
