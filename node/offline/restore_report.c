/* What `annald restore` prints: its plan, its progress, and what the operator must check afterward. */
#include "node/offline/restore_inside.h"

#include "base/clock.h"
#include "base/file.h"
#include "base/mp_tree.h"
#include "base/time_text.h"
#include "node/cluster/auto_join.h"
#include "storage/backup/backup.h"
#include "storage/format/retention_record.h"
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <time.h>

#define PROGRESS_MS 1000

static void print_header(const struct restore *restore)
{
	const struct backup_header *header = &restore->header;
	char cluster[CLUSTER_ID_TEXT_BYTES], made[32];
	time_t seconds = (time_t)(header->created / 1000000000);
	struct tm utc;

	cluster_id_format(header->cluster_id, cluster);
	strftime(made, sizeof made, "%Y-%m-%dT%H:%M:%SZ", gmtime_r(&seconds, &utc));
	printf("%s: made %s by node %" PRIu64 " of cluster %s, position %" PRIu64
	       ", hash %016" PRIx64 "\n",
	       restore->file, made, header->node_id, cluster, header->position, header->hash);
	file_flush_stdout();
}

static void print_plan(const struct restore *restore)
{
	const struct backup_plan *plan = &restore->plan;
	char cluster[CLUSTER_ID_TEXT_BYTES], time[40];

	cluster_id_format(restore->header.cluster_id, cluster);
	time_text_format(plan->time_ns, time);
	printf("%s: restoring cluster %s to position %" PRIu64 " at %s, hash %016" PRIx64 "\n",
	       restore->file, cluster, restore->header.position, time, restore->header.hash);
	printf("%s: using the full backup at position %" PRIu64 " and %" PRIu64 " %s\n",
	       restore->file, plan->full->position, plan->increments,
	       plan->increments == 1 ? "increment" : "increments");
	file_flush_stdout();
}

void restore_print_plan(const struct restore *restore)
{
	(restore->dir.is_file ? print_header : print_plan)(restore);
}

/* Restoring to a point after a mistaken policy would let the new cluster delete the same events again. */
static void warn_of_age_limits(const struct restore *restore)
{
	const struct map *ages = &restore->survey.policy_ages;
	uint64_t count = 0, shortest_s = 0;
	struct span stream = {0}, name;
	enum retention_kind kind;
	char age[32];

	for (uint32_t i = 0; i < ages->count; i++) {
		uint64_t age_s = ages->entries[i].value;

		if (age_s == 0 || (count++ > 0 && age_s >= shortest_s))
			continue;
		shortest_s = age_s;
		stream = map_key(ages, &ages->entries[i]);
	}
	if (count == 0 || !retention_is_stream(stream, &kind, &name))
		return;
	uint64_t position = *map_get(&restore->survey.policy_positions, stream);

	time_text_format_duration(shortest_s * 1000, age);
	fprintf(stderr,
		"annald: warning: retention policies with an age limit are restored too (%" PRIu64
		"), and delete expired events as soon as the node starts. The shortest limit is "
		"%s, for %s %.*s. If that policy is a mistake, restore ",
		count, age, kind == RETENTION_CATEGORY ? "category" : "stream", (int)name.size,
		(const char *)name.data);
	/* --until would drop the later events that an undo is meant to keep. */
	if (restore->dir.is_file)
		fprintf(stderr, "a backup from before position %" PRIu64 " instead\n", position);
	else if (restore->undo.count > 0)
		fprintf(stderr, "with --undo retention:%.*s --since %" PRIu64 " instead\n",
			(int)name.size, (const char *)name.data, position);
	else
		fprintf(stderr, "with --until %" PRIu64 " instead\n", position - 1);
}

void restore_print_erasures(const struct restore *restore)
{
	const struct backup_newer *newer = &restore->survey.newer;
	const bool is_older = newer->is_list && newer->position < restore->header.position;

	printf("%s: erasures made after the %s: %" PRIu32 "\n",
	       !restore->dir.is_file ? restore->file
	       : newer->path != NULL ? newer->path
				     : restore->later_path,
	       restore->dir.is_file ? "backup" : "restore point", restore->survey.missed);
	file_flush_stdout();
	if (is_older)
		fprintf(stderr,
			"annald: warning: %s is older than the backup. If anything was erased "
			"after "
			"the backup, restore again with a newer list\n",
			newer->path);
	if (newer->is_foreign && !is_older && newer->proven < restore->header.position)
		fprintf(stderr,
			"annald: warning: %s is from another cluster, whose log is proven to equal "
			"the "
			"backup up to position %" PRIu64 ". If they split after that, it lacks the "
			"erasures of the cluster that made the backup\n",
			newer->path, newer->proven);
	if (newer->lacks_count)
		fprintf(stderr,
			"annald: warning: %s was written by an earlier version and does not state "
			"its "
			"length, so missing lines at its end cannot be detected\n",
			newer->path);
}

/* Only the filled store can tell which streams are affected, so a dry run has the warning but no list. */
static void print_unverified(const struct restore *restore)
{
	const struct backup_erased *erased = restore->survey.erased;

	if (erased == NULL || !backup_erased_is_unsure(erased) || !restore->has_snapshots)
		return;
	struct span left = backup_erased_unverified(erased), stream;

	if (left.size == 0 && !restore->lacks_records)
		return;
	while (mp_next_bin(&left, &stream))
		printf("unverified snapshots: %.*s\n", (int)stream.size, (const char *)stream.data);
	file_flush_stdout();
	fprintf(stderr,
		"annald: warning: a snapshot of events that the backup lacks can contain erased "
		"data. If there are such snapshots, the restore lists their streams, and requires "
		"--allow-unverified. For each listed stream that an erasure concerns, run "
		"`annal erase STREAM --versions 1` after the node has started\n");
}

/* Returns whether it has printed a warning. */
static bool warn_of_tags(const struct restore *restore)
{
	const struct backup_survey *survey = &restore->survey;
	const bool undoes_under_rules = survey->has_tag_rules && survey->is_tagged_since;

	if (survey->is_tagged_later)
		fprintf(stderr, "annald: warning: tags were added after the restore point, so "
				"conditions and queries now overlook events. Add the tags again. "
				"Events that were erased since then cannot get them back\n");
	if (survey->has_later_rules)
		fprintf(stderr, "annald: warning: the kept tag rules changed after the restore "
				"point. Check `annal tag list`, and repeat `annal tag add --keep` "
				"before applications rely on the tags\n");
	else if (undoes_under_rules)
		fprintf(stderr, "annald: warning: the events that --undo brings back can lack the "
				"tags of the kept rules; repeat `annal tag add --keep`\n");
	return survey->is_tagged_later || survey->has_later_rules || undoes_under_rules;
}

int restore_check_repairs(const struct restore *restore, struct error *error)
{
	/*
	 * Applications compute discarded snapshots again by themselves. What writers and consumers did while events were hidden is
	 * the mistake's result, which every restore keeps. It is reported, but a cluster that was in use nearly always has it.
	 */
	const uint32_t harmless = 1u << BACKUP_UNDO_SNAPSHOTS_RECREATED |
				  1u << BACKUP_UNDO_SNAPSHOTS_TRUNCATED |
				  1u << BACKUP_UNDO_VERSIONS_APPENDED;
	bool needs_repair = (restore->undo.effects & ~harmless) != 0;

	restore_consumers_report(&restore->consumers, &restore->undo);
	needs_repair |= warn_of_tags(restore);
	needs_repair |= restore->tags != NULL && restore_tags_need_repair(restore->tags);
	if (!needs_repair || restore->accepts_warnings)
		return 0;
	if (restore->is_dry_run) {
		printf("the restore will require --accept-warnings\n");
		return 0;
	}
	warn_of_age_limits(restore);
	return error_set(
		error, -EINVAL,
		"nothing was restored, because applications can get wrong results until you "
		"act on the warnings above. Restore again with --accept-warnings, and make "
		"the repairs before you start the applications");
}

void restore_print_contents(const struct restore *restore)
{
	const struct buffer *accounts = &restore->survey.accounts.report;
	const bool has_accounts = restore->survey.accounts.restored.count > 0 &&
				  !restore->survey.accounts.removes_all;

	file_flush_stdout();
	print_unverified(restore);
	warn_of_age_limits(restore);
	if (accounts->size > 0)
		printf("%.*s", (int)accounts->size, (const char *)accounts->data);
	file_flush_stdout();
	if (has_accounts && !restore->survey.knows_accounts)
		fprintf(stderr,
			"annald: warning: later changes to users and tokens are missing from the "
			"backup, so revoked tokens and old passwords may be valid again; check "
			"`annal "
			"token list` and `annal user list`\n");
	if ((has_accounts || restore->survey.has_audit) &&
	    (restore->settings.cluster_key_file[0] == '\0' || restore->settings.allow_plain))
		fprintf(stderr,
			"annald: note: the backup is of a cluster with authentication. To require "
			"a "
			"login, start the node with cluster-key-file, and without allow-plain\n");
}

void restore_print_progress(struct restore *restore, const char *what, uint64_t done,
			    uint64_t total)
{
	int64_t now = clock_monotonic_ms();

	if (now - restore->printed_ms < PROGRESS_MS)
		return;
	restore->printed_ms = now;
	printf("%s %" PRIu64 " of %" PRIu64 " (%" PRIu64 " %%)\n", what, done, total,
	       total == 0 ? 100 : done * 100 / total);
	file_flush_stdout();
}

void restore_print_done(const struct restore *restore, bool is_in_place)
{
	const struct node_settings *settings = &restore->settings;
	char cluster[CLUSTER_ID_TEXT_BYTES];

	cluster_id_format(restore->manifest.cluster_id, cluster);
	printf("%s contains all records up to position %" PRIu64 " (%.1f s)\n", settings->data_dir,
	       restore->manifest.position,
	       (double)(clock_monotonic_ms() - restore->began_ms) / 1000);
	if (restore->joins_itself)
		printf("start the node with this directory and auto-join: it joins by itself as "
		       "node %" PRIu64 ", and replaces the member that had its peer address\n",
		       settings->node_id);
	else if (restore->join)
		printf("start node %" PRIu64
		       " with this directory, then run: annal cluster add %" PRIu64 " %s %s\n",
		       settings->node_id, settings->node_id, settings->peer_advertise,
		       settings->client_advertise);
	else
		printf("start node %" PRIu64 " with this directory: it is the only member of "
		       "cluster %s, at %s (peers: %s; cluster-name: %s)\n",
		       settings->node_id, cluster, settings->client_advertise,
		       settings->peer_advertise, settings->cluster_name);
	if (restore->join && settings->auto_join && !auto_join_is_random_id(settings->node_id))
		fprintf(stderr,
			"annald: if node %" PRIu64 " is or was a member, its ID cannot be reused: "
			"%srepeat the restore with --replace\n",
			settings->node_id, is_in_place ? "" : "empty the data directory, and ");
}
