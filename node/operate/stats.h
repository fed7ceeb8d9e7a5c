/*
 * What `stats` answers: the counters (node/core/counters.h) and the gauges, from one table each, which
 * also make the documentation. Names are those of the answer. Loop thread.
 */
#ifndef NODE_STATS_H
#define NODE_STATS_H

#include "base/buffer.h"
#include "node/core/counters.h"
#include <stdbool.h>

struct node;
struct request;

/* X(name, value, what it is now) with `now`, a struct stats_now, in scope of the value. */
#define NODE_GAUGES(X)                                                                             \
	X(uptime_ms, now->uptime_ms, "since the start of the process")                             \
	X(connections, now->connections, "client connections")                                     \
	X(requests_in_flight, now->requests_in_flight, "requests that wait for an answer")         \
	X(unsent_bytes, now->unsent_bytes, "answers and notifications that wait to be sent")       \
	X(input_bytes, now->input->bytes,                                                          \
	  "messages of clients that are not whole, or not answered")                               \
	X(input_waiting, now->input->waiting,                                                      \
	  "connections that wait to be read, for want of memory")                                  \
	X(reads, now->reads.reads, "reads answered")                                               \
	X(read_events, now->reads.events, "events that reads have returned")                       \
	X(read_bytes, now->reads.bytes, "bytes that reads have returned")                          \
	X(reads_waiting, now->reads.waiting, "reads that wait for a position or their turn")       \
	X(reads_running, now->reads.running, "reads on a thread")                                  \
	X(subscriptions, now->notifier.subscriptions, "subscriptions")                             \
	X(subscriptions_live, now->notifier.live, "subscriptions that have reached the head")      \
	X(subscription_events, now->notifier.events, "events sent to subscribers")                 \
	X(subscription_bytes, now->notifier.bytes, "bytes sent to subscribers")                    \
	X(subscriptions_fell_behind, now->notifier.fell_behind,                                    \
	  "how often a subscription went back to history")                                         \
	X(subscription_queries, now->notifier.queries,                                             \
	  "different queries that subscriptions follow")                                           \
	X(subscription_query_bytes, now->notifier.query_bytes, "memory of these queries")          \
	X(head, now->store.head, "last position applied here")                                     \
	X(durable_position, now->store.durable_position, "last position in the tables")            \
	X(events, now->store.event_count, "events stored")                                         \
	X(streams, now->store.stream_count, "streams that were ever written")                      \
	X(tail_bytes, now->store.tail_bytes, "bytes of records in memory, not yet in the tables")  \
	X(tail_records, now->store.tail_records, "records in memory, not yet in the tables")       \
	X(flushes, now->store.flushes, "how often the tail was moved into the tables")             \
	X(flushed_records, now->store.flushed_records, "records moved into the tables")            \
	X(flush_ms, now->store.flush_ns / 1000000, "time spent moving them")                       \
	X(removed_records, now->store.removed,                                                     \
	  "records that were hidden or erased, and have left the tables")                          \
	X(term, now->replica->term, "raft term")                                                   \
	X(is_leader, now->replica->role == REPLICA_LEADER ? 1u : 0u, "1 on the leader, else 0")    \
	X(commit_index, now->replica->commit_index, "raft index committed")                        \
	X(applied_index, now->replica->applied_index, "raft index applied")                        \
	X(last_index, now->replica->last_index, "raft index of the last entry")                    \
	X(snapshot_index, now->replica->snapshot_index, "raft index of the last snapshot")         \
	X(log_bytes, now->replica->log_bytes, "raft log kept")                                     \
	X(disk_free_bytes, now->replica->disk_free_bytes, "free on the file system of data-dir")   \
	X(disk_size_bytes, now->replica->disk_size_bytes, "size of that file system")              \
	X(propose_queue_bytes, now->replica->queued_bytes, "appends that wait to be proposed")     \
	X(entries_in_flight, now->replica->entries_in_flight, "raft entries not yet committed")    \
	X(diverged_members, now->diverged_members, "members whose log differs from this node's")   \
	X(catch_up_active, now->catch_up.active ? 1u : 0u, "1 while records are pulled")           \
	X(catch_up_wanted, now->catch_up.wanted, "position at which pulling ends")                 \
	X(catch_up_records_per_second, now->catch_up.records_per_second,                           \
	  "how fast records are pulled")                                                           \
	X(backup_position, now->backup.position, "position that the running backup has reached")   \
	X(backup_wanted, now->backup.wanted,                                                       \
	  "position at which the running backup ends; 0: none is running")                         \
	X(backup_bytes, now->backup.bytes, "what the running backup has written")                  \
	X(last_backup_ms, (uint64_t)(now->backup.last_ns / 1000000),                               \
	  "when this node has finished its last backup, since 1970; 0: it has made none")          \
	X(tables_bytes, now->survey->table_bytes, "of the tables' files")                          \
	X(tables_free_bytes, now->survey->reclaimable_bytes,                                       \
	  "of these, what holds nothing and is used again before they grow")                       \
	X(tables_ids_bytes, now->survey->id_bytes,                                                 \
	  "of these, the ids of events, which keep a repeated append from being written twice")    \
	X(oldest_hidden_ms, (uint64_t)(now->store.oldest_hidden / 1000000),                        \
	  "when the oldest event was written that nobody can read any more and that still takes "  \
	  "room, since 1970; 0: there is none")                                                    \
	X(insecure, now->encryption.insecure ? 1u : 0u,                                            \
	  "1 while other machines may connect without encryption")                                 \
	X(certificate_days, now->encryption.certificate_days,                                      \
	  "days until the first certificate ends; 0: there is none, or it has ended")              \
	X(certificates_refused, now->encryption.refused,                                           \
	  "how often a changed key or certificate could not be used")                              \
	X(memory_bound_bytes, now->memory_bound, "the most memory that the settings allow")        \
	X(rss_max_bytes, now->rss_max_bytes, "the most memory that was resident")                  \
	X(cpu_ms, now->cpu_ms, "processor time used")                                              \
	X(log_lines_dropped, log_dropped(), "lines of the log that nobody read")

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
