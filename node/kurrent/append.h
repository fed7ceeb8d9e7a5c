/*
 * One atomic append, as Append, BatchAppend and the v2 calls need it. The handler adds streams and events, and starts the append:
 *
 *   start ─► `append` ───────────────────────────────────────► finished()
 *               ├─ an ID is in use ─► append_ids.c ─► `append` ─┤
 *               ├─ "exists" fails ─► is there metadata? ─► `append`
 *               └─ a check fails, or a condition is too costly ─► append_views.c ─► finished(), or `append`
 *
 * An append without events only checks its stream, and one to `$$NAME` stores stream metadata. The first problem with the input
 * becomes the outcome; later input is discarded, so that memory stays bounded. Loop thread.
 */
#ifndef NODE_KURRENT_APPEND_H
#define NODE_KURRENT_APPEND_H

#include "base/map.h"
#include "node/kurrent/errors.h"
#include "node/kurrent/event.h"

/* The states of a stream that only the v2 API can expect. */
#define KURRENT_DELETED    (-5)
#define KURRENT_TOMBSTONED (-6)

/* No stream reaches this version, so an append that expects it writes nothing and reports the stream's state. */
#define APPEND_IMPOSSIBLE ((int64_t)LIMIT_POSITION - 1)

struct append_stream {
	uint32_t name_at, name_size; /* in `bytes` */
	uint32_t query_size; /* of a `$query-` view, whose query follows its name; otherwise 0 */
	int64_t expected;    /* a revision or a state, as the client gave it */
	int64_t checked;     /* what the core is asked to check */
	uint32_t events;     /* 0: the stream is only checked */
	/* An append that expects no stream was stored before if its first event has this version. */
	uint64_t begins_at;
	/* The outcome. */
	uint64_t version; /* of a view: the position at which its search began */
	int64_t state; /* the revision, KURRENT_NO_STREAM, KURRENT_DELETED or KURRENT_TOMBSTONED */
	bool is_violated;
};

struct append_event {
	uint8_t id[UUID_BYTES];
	uint32_t at, size;      /* of the pairs `type`, `data` and `metadata` in `bytes` */
	uint32_t tags_size;     /* of the tags from the metadata, which follow those pairs */
	uint32_t stream, index; /* the index counts the events of that stream */
	const char *tag;        /* for the content type, or NULL */
	uint8_t tag_count;
	uint8_t derivation; /* 0: stored under the given ID */
};

struct kurrent_append;
typedef void append_finished(struct grpc_call *call, struct kurrent_append *append);

/* Starts zeroed, and must not move once it is started. */
struct kurrent_append {
	struct buffer bytes, streams, events;
	uint32_t stream_count, event_count;
	uint32_t view_count;  /* among the streams */
	size_t content_bytes; /* the data and metadata of all events */
	struct map names;     /* the index of each stream, if there are several */
	int64_t deadline_ms;  /* monotonic; 0 means the call's deadline */
	append_finished *finished;
	uint32_t attempts, waiting;
	bool ids_are_resolved, views_are_searched;
	bool has_alias; /* the last attempt named one */
	bool names_reserved_stream;
	struct append_lookup *lookup;
	struct kurrent_metadata_write *metadata;
	/* The outcome. WRONG_EXPECTED_VERSION is described by the streams, and any other error by `error`. */
	enum status_code code;
	struct buffer error;
	uint64_t position; /* 0 if nothing was written */
};

/* Call this from finished() or when the call ends, or for an append that was not started. */
void append_close(struct kurrent_append *append);
/* Returns the memory that the append holds, and that it needs if its IDs must be looked up. */
size_t append_bytes(const struct kurrent_append *append);

/* Returns the stream of this name, or NULL. The pointer is valid until a stream is added. */
struct append_stream *append_find_stream(const struct kurrent_append *append, struct span name);
/* Adds a stream that the append does not have yet. Returns NULL if the append has failed. */
struct append_stream *append_add_stream(struct kurrent_append *append, struct span name,
					int64_t expected);
/* The same for a `$query-` view, which can only be checked. */
void append_add_view(struct grpc_call *call, struct kurrent_append *append, struct span name,
		     int64_t expected);
/* Copies the ID, type, data, metadata, tags and content type. Does nothing if the append has failed. */
void append_add_event(struct kurrent_append *append, struct append_stream *stream,
		      const struct kurrent_event *event);
/* These set the outcome, unless the append has already failed. */
void append_fail(struct kurrent_append *append, enum status_code code, const char *format, ...)
	__attribute__((format(printf, 3, 4)));
void append_fail_with(struct kurrent_append *append, struct span error);

/* Calls finished() once, possibly before it returns. */
void append_start(struct grpc_call *call, struct kurrent_append *append, append_finished *finished);

static inline struct append_stream *append_streams(const struct kurrent_append *append)
{
	return (struct append_stream *)(void *)append->streams.data;
}

static inline struct append_event *append_events(const struct kurrent_append *append)
{
	return (struct append_event *)(void *)append->events.data;
}

static inline struct span append_name(const struct kurrent_append *append,
				      const struct append_stream *stream)
{
	return span_of(append->bytes.data + stream->name_at, stream->name_size);
}

/* ---- between append.c, append_ids.c and append_views.c ---- */

/* Adds a stream without checking its name. Returns NULL if the append has failed. */
struct append_stream *append_add_name(struct kurrent_append *append, struct span name,
				      int64_t expected);
/* Begins the parameters of a method with the append's timeout, and leaves room for `pairs` more. */
void append_begin_params(const struct kurrent_append *append, struct buffer *params,
			 uint32_t pairs);
void append_submit(struct grpc_call *call, struct kurrent_append *append);
/* Invokes a linearizable `stream_info`. */
void append_inspect(struct grpc_call *call, const struct kurrent_append *append, struct span stream,
		    grpc_answered *answered, void *arg);
/* Sets the stream's `version` and `state` from a result of `stream_info` or from a violation. */
struct msgpack_object;
void append_take_state(struct append_stream *stream, const struct msgpack_object *map);

bool append_repeats_id(const struct kurrent_append *append);
void append_derive_id(const struct kurrent_append *append, uint32_t event, uint8_t derivation,
		      uint8_t id[UUID_BYTES]);
/* Looks up the IDs, and then finishes the append or submits it with IDs that are free. */
void append_resolve_ids(struct grpc_call *call, struct kurrent_append *append);
size_t append_lookup_bytes(const struct kurrent_append *append);
void append_lookup_free(struct append_lookup *lookup);

uint32_t append_count_conditions(const struct kurrent_append *append);
/* Adds the pair `condition`, if there is at least one condition. */
void append_put_conditions(const struct kurrent_append *append, struct buffer *params);
/* Marks the view that a CONDITION_FAILED error names as violated. */
void append_take_failed_condition(struct kurrent_append *append,
				  const struct msgpack_object *error);
/* Finds the violated views. Then finishes the append if it has failed or any check is violated, and otherwise submits it again. */
void append_search_views(struct grpc_call *call, struct kurrent_append *append);

#endif
