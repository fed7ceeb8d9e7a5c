/* A consumer group's definition: which events it consumes, how they are ordered, and its options. No I/O. */
#ifndef NODE_GROUP_DEFINITION_H
#define NODE_GROUP_DEFINITION_H

#include "base/mp.h"
#include "storage/format/query.h"

/* These numbers are stored in journals. */
enum group_key_kind { GROUP_KEY_STREAM = 0, GROUP_KEY_NONE = 1, GROUP_KEY_TAG = 2 };

/* X(name, minimum, maximum, default), in the order in which journals store them. */
#define GROUP_OPTIONS(X)                                                                           \
	X(lease_ms, 100, 3600000, 30000)                                                           \
	X(max_attempts, 0, 65535, 10)                                                              \
	X(retry_ms, 0, 3600000, 1000)                                                              \
	X(max_parked, 1, LIMIT_GROUP_PARKED, 1000)

struct group_options {
#define X(name, minimum, maximum, fallback) uint64_t name;
	GROUP_OPTIONS(X)
#undef X
};

/* The spans are borrowed. */
struct group_settings {
	struct span query; /* encoded by query_encode() */
	enum group_key_kind key_kind;
	struct span key_prefix; /* for GROUP_KEY_TAG */
	struct group_options options;
	uint64_t delay_ms;
	struct span metadata;
};

/* Constant once created, so any thread that holds a reference may read it. One thread at a time holds and releases. */
struct group_definition {
	uint32_t references;
	uint64_t revision;
	struct group_settings settings; /* its spans point into this allocation */
	struct query query;
};

struct group_settings group_settings_default(void);
/* Returns whether each item of the encoded query `narrow` has an item in `wide` that matches at least the same events. */
bool group_query_includes(struct span wide, struct span narrow);
/* Returns whether each includes the other, because each worker may list items and names in another order. */
bool group_queries_are_alike(struct span a, struct span b);
/*
 * Builds a query that matches all events that match `query` but not `old`, and possibly others. Returns false if there can be no
 * such event. `into` must be empty, and borrows from `query`.
 */
bool group_query_subtract(const struct query *query, const struct query *old, struct query *into);
/* Returns whether both select the same events with the same keys. */
bool group_settings_select_alike(const struct group_settings *a, const struct group_settings *b);
bool group_settings_are_equal(const struct group_settings *a, const struct group_settings *b);

/* Copies the settings. Returns NULL if their query is malformed. */
struct group_definition *group_definition_new(const struct group_settings *settings,
					      uint64_t revision);
struct group_definition *group_definition_hold(struct group_definition *definition);
void group_definition_release(struct group_definition *definition); /* accepts NULL */

/* Returns the key of an event, which points into the record. An empty key means that the event is not ordered. */
struct span group_definition_key(const struct group_definition *definition,
				 const struct record *record);

/*
 * The stored form is a sequence of MessagePack values: revision, query, key kind, key prefix, the options, the delay unless it is
 * 0, and the metadata. Reading returns NULL if it is malformed.
 */
void group_definition_store(const struct group_definition *definition, struct buffer *into);
struct group_definition *group_definition_read(struct span *rest);

/* Writes the definition as GROUP_DEFINITION_PAIRS pairs of a response. */
#define GROUP_DEFINITION_PAIRS 9u
void group_definition_describe(const struct group_definition *definition, struct buffer *into);

#endif
