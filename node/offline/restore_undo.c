#include "node/offline/restore_undo.h"

#include "base/clock.h"
#include "base/time_text.h"
#include "node/offline/subcommand.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

static const char *const kinds[] = {[BACKUP_MISTAKE_DELETION] = "deletion:",
				    [BACKUP_MISTAKE_TRUNCATION] = "truncation:",
				    [BACKUP_MISTAKE_RETENTION] = "retention:"};

int restore_parse_point(const char *option, const char *text, uint64_t *position, int64_t *time_ns,
			struct error *error)
{
	if (text[0] != '\0' && text[strspn(text, "0123456789")] == '\0')
		*position = strtoull(text, NULL, 10);
	else if (!time_text_parse(text, clock_realtime_ns(), time_ns))
		return error_set(
			error, -EINVAL,
			"%s: '%.100s' is not a position or a valid time: " TIME_TEXT_EXPECTED,
			option, text);
	return 0;
}

static int add_mistake(struct backup_undo *undo, const char *text, struct error *error)
{
	if (undo->count == BACKUP_UNDO_MISTAKES)
		return error_set(error, -EINVAL,
				 "--undo can be given at most %d times; name a category instead",
				 BACKUP_UNDO_MISTAKES);
	for (size_t kind = 0; kind < sizeof kinds / sizeof kinds[0]; kind++) {
		if (!span_extends(span_of_string(text), kinds[kind]))
			continue;
		undo->mistakes[undo->count++] =
			(struct backup_mistake){.kind = (enum backup_mistake_kind)kind,
						.name = span_of_string(text + strlen(kinds[kind]))};
		return 0;
	}
	return error_set(error, -EINVAL,
			 "--undo: '%.100s' is invalid: expected deletion:NAME (which includes "
			 "tombstones), truncation:NAME or retention:NAME",
			 text);
}

/* Names come from clients, so their control characters must not reach the terminal. */
static void print_name(FILE *file, struct span name)
{
	for (size_t i = 0; i < name.size; i++) {
		bool is_c1 = i > 0 && name.data[i - 1] == 0xc2 && name.data[i] < 0xa0;

		fputc(name.data[i] < ' ' || name.data[i] == 0x7f || is_c1 ? '?' : name.data[i],
		      file);
	}
}

static void print_record(const char *verb, const struct record *record, const char *what,
			 struct span name)
{
	char time[40];

	time_text_format(record->created, time);
	printf("%s position %" PRIu64 " at %s: %s ", verb, record->position, time, what);
	print_name(stdout, name);
}

static void print_undone(void *arg, const struct record *record, const char *what, struct span name)
{
	(void)arg;
	print_record("undo", record, what, name);
	putchar('\n');
}

/* An audit entry follows its operation, so its time or position is just too late for --since. */
static void print_kept(void *arg, const struct record *record, const char *what, struct span name)
{
	(void)arg;
	print_record("keep", record, what, name);
	printf(", the last match before --since. If it is part of the mistake, use --since %" PRIu64
	       "\n",
	       record->position);
}

static void print_lost(void *arg, struct span stream, uint64_t first, uint64_t last)
{
	(void)arg;
	fflush(stdout);
	fprintf(stderr, "annald: warning: versions %" PRIu64 " to %" PRIu64 " of stream ", first,
		last);
	print_name(stderr, stream);
	fprintf(stderr,
		" were garbage-collected before the backup copied them, and are lost. If the "
		"stream has later events, it begins with those\n");
}

static void print_effect(void *arg, enum backup_undo_effect effect, struct span name)
{
	static const struct {
		const char *before, *after;
	} texts[] = {
		[BACKUP_UNDO_SNAPSHOTS_EMPTIED] =
			{"stream", "was recreated after its deletion, so its later snapshots omit "
				   "the restored events, and are discarded"},
		[BACKUP_UNDO_SNAPSHOTS_PARTIAL] =
			{"the later snapshots of stream",
			 "omit its deleted events, but are kept, because a truncation or retention "
			 "policy still removes events of that stream. Undo that too, or replace "
			 "the "
			 "snapshots"},
		[BACKUP_UNDO_POLICY_STRICTER] =
			{"the undone retention policy of",
			 "had relaxed an earlier one, which can now remove later events. To keep "
			 "them, choose a --since that undoes the earlier policy too"},
		[BACKUP_UNDO_POLICY_UNLISTED] =
			{"stream", "keeps a retention policy that its remaining metadata document "
				   "may not show. Store the intended document again"},
		[BACKUP_UNDO_STAYS_TRUNCATED] =
			{"some or all deleted events of stream",
			 "do not return, because a truncation or count limit still removes them. "
			 "To restore them, undo that too"},
		[BACKUP_UNDO_EVENT_EMPTIED] =
			{"an event of stream",
			 "was emptied before the backup copied it, so its data, metadata and tags "
			 "are lost"},
	};

	(void)arg;
	fflush(stdout);
	fprintf(stderr, "annald: warning: %s ", texts[effect].before);
	print_name(stderr, name);
	fprintf(stderr, " %s\n", texts[effect].after);
}

int restore_undo_take_options(struct backup_undo *undo, int *argc, char **argv, struct error *error)
{
	static const struct backup_undo_visitor printer = {print_undone, print_kept, print_lost,
							   print_effect, NULL};
	const char *text;
	int rc = 0;

	undo->visitor = &printer;
	while (rc == 0 && (text = subcommand_take_value(argc, argv, "--undo")) != NULL)
		rc = add_mistake(undo, text, error);
	if (rc == 0)
		rc = subcommand_check_repeated(*argc, argv, error);
	if (rc != 0)
		return rc;
	text = subcommand_take_value(argc, argv, "--since");
	if ((text != NULL) != (undo->count > 0))
		return error_set(error, -EINVAL,
				 "--undo and --since require each other; --since is a time or a "
				 "position just before the mistake");
	return text == NULL ? 0
			    : restore_parse_point("--since", text, &undo->since_position,
						  &undo->since_ns, error);
}

void restore_undo_warn_of_ids(const struct backup_undo *undo, struct store *store)
{
	const struct backup_reused_id *reused = (const void *)undo->reused.data;

	fflush(stdout);
	for (size_t i = 0; i < undo->reused.size / sizeof *reused; i++)
		if (store == NULL || (!store_is_hidden(store, reused[i].earlier) &&
				      !store_is_hidden(store, reused[i].later)))
			fprintf(stderr,
				"annald: warning: the restored event at position %" PRIu64
				" was appended again at position %" PRIu64
				". Both %s, and their ID selects only the later one, "
				"also in an erasure\n",
				reused[i].earlier, reused[i].later,
				store != NULL ? "are readable"
					      : "will be readable unless otherwise deleted");
	if (undo->unchecked_from != 0)
		fprintf(stderr,
			"annald: warning: the streams have too many events, so only the restore "
			"will check those from position %" PRIu64 " on for reused IDs\n",
			undo->unchecked_from);
}

int restore_undo_report(struct backup_undo *undo, const struct backup_plan *plan,
			struct error *error)
{
	int rc = 0;

	backup_undo_end(undo);
	fflush(stdout);
	for (uint32_t i = 0; rc == 0 && i < undo->count; i++)
		if (!undo->mistakes[i].is_found)
			rc = error_set(
				error, -EINVAL,
				"--undo %s%.*s matches nothing in the backup; check the name "
				"(a category's has no '-*') and --since, and that the backup has "
				"reached the mistake",
				kinds[undo->mistakes[i].kind], (int)undo->mistakes[i].name.size,
				(const char *)undo->mistakes[i].name.data);
	if (rc == 0)
		printf("all other records up to position %" PRIu64
		       " are kept. Consumers keep their progress, so no side effect repeats unless "
		       "you reset one. A consumer that lagged at position %" PRIu64
		       " or later may have skipped older events while they were hidden; reset it "
		       "to "
		       "a position that it had handled by then, or to 0\n",
		       plan->target->position, undo->first);
	return rc;
}
