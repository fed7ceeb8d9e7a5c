/*
 * What `stats` answers: the counters (node/core/counters.h) and the gauges, from one table each, which
 * also make the documentation. Names are those of the answer. Loop thread.
 */
#ifndef NODE_METRICS_STATS_H
#define NODE_METRICS_STATS_H

#include "base/buffer.h"
#include "node/core/counters.h"

struct node;
struct request;

/* X(name, value, what it is now) with `now`, a struct stats_now, in scope of the value. */
#define NODE_GAUGES(X)                                                                             \
	X(uptime_ms, now->uptime_ms, "Time since the process started")                             \
	X(connections, now->connections, "Open client connections")                                \
	X(requests_in_flight, now->requests_in_flight, "Requests awaiting a response")             \
	X(unsent_bytes, now->unsent_bytes, "Size of responses and notifications not yet sent")     \
	X(input_bytes, now->input->bytes, "Size of incomplete messages and unanswered requests")   \
	X(input_waiting, now->input->waiting,                                                      \
	  "Connections paused because input memory is exhausted")                                  \
	X(reads, now->reads.reads, "Reads completed")                                              \
	X(read_events, now->reads.events, "Events returned by reads")                              \
	X(read_bytes, now->reads.bytes, "Bytes returned by reads")                                 \
	X(reads_waiting, now->reads.waiting, "Reads waiting for a position or a worker thread")    \
	X(reads_running, now->reads.running, "Reads running on a worker thread")                   \
	X(subscriptions, now->notifier.subscriptions, "Open subscriptions")                        \
	X(subscriptions_live, now->notifier.live, "Subscriptions that have caught up")             \
	X(subscription_events, now->notifier.events, "Events sent to subscribers")                 \
	X(subscription_bytes, now->notifier.bytes, "Bytes sent to subscribers")                    \
	X(subscriptions_fell_behind, now->notifier.fell_behind,                                    \
	  "Times that a live subscription fell behind")                                            \
	X(subscription_checks, now->notifier.checks,                                               \
	  "Queries and subscriptions examined for new records")                                    \
	X(checkpoint_wait_reads, now->checkpoint_wait_reads,                                       \
	  "Checkpoints read for checkpoint_wait")                                                  \
	X(subscription_queries, now->notifier.queries, "Distinct subscription queries")            \
	X(subscription_query_bytes, now->notifier.query_bytes,                                     \
	  "Memory used by subscription queries")                                                   \
	X(head, now->store.head, "Last position applied on this node")                             \
	X(clock_dispute_ms, (uint64_t)now->clock_dispute_ms,                                       \
	  "How far the voters' clocks differ while the time is disputed, otherwise 0")             \
	X(log_ahead_ms, (uint64_t)now->log_ahead_ms,                                               \
	  "How far the last timestamp is in the future, if by more than five minutes")             \
	X(timers_late_ms, now->timers_late_ms,                                                     \
	  "How long the leader has had due timers left to fire, otherwise 0")                      \
	X(durable_position, now->store.durable_position, "Last position flushed to the database")  \
	X(events, now->store.event_count, "Events stored")                                         \
	X(streams, now->store.stream_count, "Streams ever written")                                \
	X(tail_bytes, now->store.tail_bytes, "Size of records not yet flushed to the database")    \
	X(tail_records, now->store.tail_records, "Records not yet flushed to the database")        \
	X(flushes, now->store.flushes, "Flushes to the database")                                  \
	X(flushed_records, now->store.flushed_records, "Records flushed to the database")          \
	X(flush_ms, now->store.flush_ns / 1000000, "Time spent flushing")                          \
	X(removed_records, now->store.removed,                                                     \
	  "Deleted or erased records removed from the database")                                   \
	X(tag_misses, now->store.tag_misses, "Events stored although a kept tag rule missed them") \
	X(compressed_position, now->store.packed, "Position up to which records are compressed")   \
	X(compression_wanted, now->store.pack_wanted,                                              \
	  "Position up to which records are due for compression")                                  \
	X(term, now->replica->term, "Current Raft term")                                           \
	X(is_leader, now->replica->role == REPLICA_LEADER ? 1u : 0u,                               \
	  "1 on the leader, otherwise 0")                                                          \
	X(feature_level, now->level, "The cluster's feature level, as applied on this node")       \
	X(feature_level_supported, now->settings->level_highest,                                   \
	  "Highest feature level that this node supports")                                         \
	X(feature_level_hold, now->settings->max_feature_level,                                    \
	  "This node's max-feature-level; 0 if it sets no hold")                                   \
	X(commit_index, now->replica->commit_index, "Last committed Raft index")                   \
	X(applied_index, now->replica->applied_index, "Last applied Raft index")                   \
	X(last_index, now->replica->last_index, "Index of the last Raft log entry")                \
	X(snapshot_index, now->replica->snapshot_index, "Raft index of the last Raft snapshot")    \
	X(log_bytes, now->replica->log_bytes, "Size of the retained Raft log")                     \
	X(disk_free_bytes, now->replica->disk_free_bytes,                                          \
	  "Free space on the file system of data-dir")                                             \
	X(disk_size_bytes, now->replica->disk_size_bytes, "Size of the file system of data-dir")   \
	X(disk_free_inodes, now->sampler->free_inodes,                                             \
	  "Free inodes on the file system of data-dir")                                            \
	X(disk_inodes, now->sampler->inodes,                                                       \
	  "Inodes of that file system, or 0 if it has no limit")                                   \
	X(propose_queue_bytes, now->replica->queued_bytes,                                         \
	  "Size of appends waiting to be proposed")                                                \
	X(writes_waiting, now->intake->waiting, "Writes waiting for their turn to enter the log")  \
	X(writes_delayed, now->intake->delayed, "Writes that had to wait for their turn")          \
	X(writes_expired, now->intake->expired, "Writes that timed out before their turn")         \
	X(entries_in_flight, now->replica->entries_in_flight, "Raft entries not yet committed")    \
	X(store_corrupt, now->store_corrupt,                                                       \
	  "1 if this node has found corruption in its database")                                   \
	X(stalled, now->stalled, "1 if this node is not making progress")                          \
	X(diverged_members, now->diverged_members, "Members whose log differs from this node's")   \
	X(catch_up_active, now->catch_up.active ? 1u : 0u, "1 during catch-up, otherwise 0")       \
	X(catch_up_wanted, now->catch_up.wanted, "Position at which catch-up will end")            \
	X(catch_up_records_per_second, now->catch_up.records_per_second,                           \
	  "Records copied per second during catch-up")                                             \
	X(backup_position, now->backup.position, "Position that the running backup has reached")   \
	X(backup_wanted, now->backup.wanted,                                                       \
	  "Position at which the running backup will end; 0 if none is running")                   \
	X(backup_bytes, now->backup.bytes, "Bytes written by the running backup")                  \
	X(last_backup_ms, (uint64_t)(now->backup.last_ns / 1000000),                               \
	  "Unix time at which this node's last backup finished; 0 if there is none")               \
	X(tables_bytes, now->sampler->table_bytes, "Size of the database files")                   \
	X(tables_free_bytes, now->sampler->reclaimable_bytes,                                      \
	  "Free space inside the database files, available for reuse")                             \
	X(tables_ids_bytes, now->sampler->id_bytes, "Size of the event ID index in the database")  \
	X(tables_streams_bytes, now->sampler->stream_bytes,                                        \
	  "Size of the stream index in the database")                                              \
	X(tables_tags_bytes, now->sampler->tag_bytes, "Size of the tag index in the database")     \
	X(major_faults, now->major_faults, "Times that a thread waited for a page from the disk")  \
	X(oldest_hidden_ms, (uint64_t)(now->store.oldest_hidden / 1000000),                        \
	  "Unix time at which the oldest deleted event still on disk was written; 0 if there is "  \
	  "none")                                                                                  \
	X(insecure, now->certificates.insecure ? 1u : 0u,                                          \
	  "1 if other machines can connect without TLS, otherwise 0")                              \
	X(certificate_days, now->certificates.certificate_days,                                    \
	  "Days until the first certificate expires; 0 if there is none or it has expired")        \
	X(certificates_refused, now->certificates.refused,                                         \
	  "Failures to load a changed key or certificate")                                         \
	X(memory_limit_bytes, now->memory_limit,                                                   \
	  "The lower of memory-bytes and the limit of the machine or container")                   \
	X(memory_bound_bytes, now->memory_bound,                                                   \
	  "Upper bound on memory use under the current settings")                                  \
	X(rss_max_bytes, now->rss_max_bytes, "Peak resident memory")                               \
	X(cpu_ms, now->cpu_ms, "CPU time used")                                                    \
	X(log_lines_dropped, log_dropped(), "Log lines dropped because the reader was too slow")

/*
 * A row of both tables. Its name in /metrics is `annal_` and the name, in base units and with `_total` where it only grows;
 * stats_metric_name() has the few exceptions.
 */
struct stats_figure {
	const char *name, *meaning;
	bool grows;
	uint64_t value;
};

#define X(...) +1
enum { STATS_FIGURES = NODE_COUNTERS(X) NODE_GAUGES(X) };
#undef X

void stats_take(struct node *node, struct stats_figure figures[STATS_FIGURES]);
#define STATS_METRIC_BYTES 64u
/* False: /metrics tells it in another way, with labels. *scale: what a value is to be multiplied by. */
bool stats_metric_name(const struct stats_figure *figure, char name[STATS_METRIC_BYTES],
		       double *scale);

/* "stats" {} → {name: value…} */
void method_stats(struct request *request);
/* A table in Markdown for docs/. */
void stats_print_markdown(struct buffer *into);

#endif
