#include "node/offline/restore_undo.h"

#include "base/clock.h"
#include "base/file.h"
#include "base/time_text.h"
#include "base/visible.h"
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
	struct buffer visible = {0};

	if (visible_append(&visible, name) > 0)
		fwrite(visible.data, 1, visible.size, file);
	buffer_close(&visible);
}

static void print_line(const char *verb, const struct backup_undo_line *line)
{
	char time[40];

	time_text_format(line->created, time);
	printf("%s position %" PRIu64 " at %s: %s ", verb, line->position, time, line->what);
	print_name(stdout, line->name);
}

static void print_undone(const struct backup_undo_line *line)
{
	print_line("undo", line);
	if (line->before != 0)
		printf(" (the versions before %" PRIu64 ")", line->before);
	putchar('\n');
}

/* An audit entry follows its operation, so its time or position is just too late for --since. */
static void print_kept(const struct backup_undo_line *line)
{
	print_line("keep", line);
	printf(", the last match before --since. If it is part of the mistake, use --since %" PRIu64
	       "\n",
	       line->position);
}

/* The text before and after the name. */
static const struct {
	const char *before, *after;
} effects[] = {
	[BACKUP_UNDO_VERSIONS_LOST] =
		{"stream", "were garbage-collected before the backup copied them, and are lost. If "
			   "the stream has later events, it begins with those"},
	[BACKUP_UNDO_VERSIONS_APPENDED] =
		{"stream", "were appended while earlier events were hidden. They are kept, but "
			   "their writers may have decided on an incomplete state"},
	[BACKUP_UNDO_VERSIONS_REMOVED] =
		{"stream",
		 "are readable now, but the retention policy from before --since removes them"},
	[BACKUP_UNDO_EVENT_EMPTIED] = {"an event of stream",
				       "was emptied before the backup copied it, so its data, "
				       "metadata and tags are lost"},
	[BACKUP_UNDO_TRUNCATIONS_LOST] = {"some truncations of stream",
					  "were garbage-collected before the backup copied them. "
					  "If one of them was intended, repeat it"},
	[BACKUP_UNDO_SNAPSHOTS_LOST] = {"some snapshots of stream",
					"were garbage-collected before the backup copied them, or "
					"erased. The state of its truncated events may be lost"},
	[BACKUP_UNDO_SNAPSHOTS_RECREATED] =
		{"stream", "was recreated after its deletion, so its later snapshots omit the "
			   "restored events, and are discarded"},
	[BACKUP_UNDO_SNAPSHOTS_TRUNCATED] =
		{"stream", "has snapshots that were stored while its first events were hidden. "
			   "They may omit the restored events, and are discarded"},
	[BACKUP_UNDO_SNAPSHOTS_PARTIAL] =
		{"the later snapshots of stream",
		 "omit its deleted events unless they build on an earlier snapshot. They are kept, "
		 "because a truncation or retention policy still removes events of that stream. "
		 "Undo that too, or replace or delete the snapshots"},
	[BACKUP_UNDO_POLICY_STRICTER] =
		{"the undone retention policy of",
		 "had relaxed an earlier one, which can now remove later events. To keep them, "
		 "choose a --since that undoes the earlier policy too"},
	[BACKUP_UNDO_POLICY_UNLISTED] =
		{"stream", "keeps a retention policy that its remaining metadata document may not "
			   "show. Store the intended document again"},
	[BACKUP_UNDO_DELETION_UNLISTED] =
		{"stream", "keeps a deletion or truncation that was stored with an undone metadata "
			   "document. If that was a mistake, undo it too"},
	[BACKUP_UNDO_STAYS_TRUNCATED] = {"some or all deleted events of stream",
					 "do not return, because a truncation or count limit still "
					 "removes them. To restore them, undo that too"},
};

static void print_effect(enum backup_undo_effect effect, struct span name, uint64_t first,
			 uint64_t last)
{
	file_flush_stdout();
	fputs("annald: warning: ", stderr);
	if (last != 0)
		fprintf(stderr, "versions %" PRIu64 " to %" PRIu64 " of ", first, last);
	fprintf(stderr, "%s ", effects[effect].before);
	print_name(stderr, name);
	fprintf(stderr, " %s\n", effects[effect].after);
}

static void print_reused(uint64_t earlier, uint64_t later)
{
	file_flush_stdout();
	fprintf(stderr,
		"annald: warning: the restored event at position %" PRIu64
		" was appended again at position %" PRIu64
		". Both are kept, and the later one gets a new ID\n",
		earlier, later);
}

int restore_undo_take_options(struct backup_undo *undo, int *argc, char **argv, struct error *error)
{
	static const struct backup_undo_reporter printer = {print_undone, print_kept, print_effect,
							    print_reused};
	const char *text;
	int rc = 0;

	undo->reporter = &printer;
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

int restore_undo_report(struct backup_undo *undo, const struct backup_plan *plan,
			struct error *error)
{
	int rc = backup_undo_end(undo, error);

	file_flush_stdout();
	for (uint32_t i = 0; rc == 0 && i < undo->count; i++)
		if (!undo->mistakes[i].is_found)
			rc = error_set(
				error, -EINVAL,
				"--undo %s%.*s matches nothing in the backup; check the name "
				"(a category's has no '-*') and --since, and that the backup has "
				"reached the mistake",
				kinds[undo->mistakes[i].kind], (int)undo->mistakes[i].name.size,
				(const char *)undo->mistakes[i].name.data);
	if (rc == 0 && undo->unchecked_from != 0)
		fprintf(stderr,
			"annald: warning: the streams have too many events, so only the restore "
			"will "
			"check whether the IDs of those from position %" PRIu64 " on were reused\n",
			undo->unchecked_from);
	if (rc == 0)
		printf("all other records up to position %" PRIu64
		       " are kept. Consumers keep their progress, so no side effect repeats unless "
		       "you reset one. Rebuild the read models, which have dropped the deleted "
		       "events\n",
		       plan->target->position);
	return rc;
}
