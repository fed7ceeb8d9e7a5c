/*
 * What a read or a subscription follows: a stream, a view, or $all with an optional filter. A source gives the query that selects
 * its records, rejects those that the query cannot exclude, and presents the rest as KurrentDB would.
 *
 * Views consist of links that are made when they are read. A link's revision is its event's position. Loop thread.
 */
#ifndef NODE_KURRENT_SOURCE_H
#define NODE_KURRENT_SOURCE_H

#include "node/grpc/call.h"
#include "node/kurrent/event.h"
#include "node/kurrent/filter.h"

#define KURRENT_QUERY_PREFIX "$query-"
/* A decision that is based on a part of a view would be wrong, although its check passes. */
#define KURRENT_QUERY_DENIED                                                                       \
	"a $query- view requires the grant to read every stream that its query can match; add a "  \
	"category=, stream= or prefix= that you may read to each item"

enum kurrent_source_kind {
	KURRENT_SOURCE_ALL,
	KURRENT_SOURCE_STREAM,
	/* The views. */
	KURRENT_SOURCE_CATEGORY,         /* $ce-KEY */
	KURRENT_SOURCE_TYPE,             /* $et-KEY */
	KURRENT_SOURCE_QUERY,            /* $query-KEY */
	KURRENT_SOURCE_STREAMS,          /* $streams */
	KURRENT_SOURCE_CATEGORY_STREAMS, /* $category-KEY */
	/* These have no query. */
	KURRENT_SOURCE_METADATA, /* $$KEY */
	KURRENT_SOURCE_USERS,    /* $users */
	KURRENT_SOURCE_PARKED, /* $persistentsubscription-KEY-parked, where KEY is STREAM::GROUP */
	KURRENT_SOURCE_RESERVED, /* any other name that starts with `$` */
};

struct kurrent_source {
	enum kurrent_source_kind kind;
	struct span name;    /* owned; empty for $all */
	struct span key;     /* points into the name or the filter */
	struct buffer query; /* of a $query- view, encoded */
	struct kurrent_filter *filter;
	/* CATEGORY or TYPE if the filter names an index ($idx-ce-KEY, $idx-et-KEY), and otherwise `kind`. */
	enum kurrent_source_kind selects;
	uint8_t link_mask[UUID_BYTES];
};

struct store;

/* How a client wants its events. */
struct kurrent_style {
	bool resolve_links;
	bool string_ids;
	struct store *store; /* tells which events are erased */
};

/*
 * These two return a negative errno with a message for the client. `filter` may be NULL. Close the source in either case; a zeroed source
 * can be closed too.
 */
int kurrent_source_init_stream(struct kurrent_source *source, struct span name,
			       struct error *error);
int kurrent_source_init_all(struct kurrent_source *source, const kurrent_Filter *filter,
			    bool is_stored, struct error *error);
/* Finishes the call with the error of one of these two functions. */
void kurrent_source_fail(struct grpc_call *call, const struct error *error);
void kurrent_source_close(struct kurrent_source *source);

bool kurrent_source_is_view(const struct kurrent_source *source);
bool kurrent_source_has_query(const struct kurrent_source *source);
/* Appends the value of the parameter `query`. */
void kurrent_source_write_query(const struct kurrent_source *source, struct buffer *into);
/* Appends a query for the streams with any of the prefixes. Returns false, and appends nothing, if no query can express that. */
bool kurrent_write_prefix_query(struct proto_list prefixes, struct buffer *into);
/* Tests a record that the query has selected. In a loop, also call kurrent_filter_should_yield(source->filter). */
enum kurrent_verdict kurrent_source_test(const struct kurrent_source *source,
					 const struct record *record);
/* Returns the record's revision in a stream, or its position in a view or $all. */
uint64_t kurrent_source_revision(const struct kurrent_source *source, const struct record *record);
/* Finds the ID with which a client acknowledges the record, which is the link's if there is one. */
void kurrent_source_id(const struct kurrent_source *source, const struct record *record,
		       uint8_t id[UUID_BYTES]);
/*
 * Appends the fields `event`, `link` and `commit_position` of a ReadEvent. If links are to be resolved and kurrent_link_params
 * accepts the record, `target` is the event that it points to. It is NULL otherwise, or if that event is missing or forbidden.
 */
void kurrent_source_put(const struct kurrent_source *source, struct kurrent_style style,
			const struct record *record, const struct record *target,
			struct buffer *into);

#endif
