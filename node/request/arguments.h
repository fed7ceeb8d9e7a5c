/*
 * Arguments of a request by their names: an index over the params map. It is made in one pass, so that values (ten
 * thousand events, perhaps) are skipped once, and not once for each name that is asked for. A method compares the names
 * once, too, with all that it knows (arguments_name), and then asks by number. Loop thread, no clock, no I/O.
 */
#ifndef NODE_ARGUMENTS_H
#define NODE_ARGUMENTS_H

#include "base/limits.h"
#include "base/mp_tree.h"
#include "base/uuid.h"

#define ARGUMENTS_FORWARD_PAIRS 6u /* a node that forwards a request adds so many */
#define ARGUMENTS_MAX           (LIMIT_MAP_PAIRS + ARGUMENTS_FORWARD_PAIRS)

struct arguments {
	bool strict;     /* no unknown key is passed over; false unless set after indexing */
	struct span map; /* one msgpack map that a scanner has passed; not owned */
	uint32_t pairs, indexed;
	/* These are set by arguments_name. */
	uint32_t given; /* a bit for each number that is there */
	bool orderly;   /* no name is unknown, and none is there twice */
	uint8_t numbers[ARGUMENTS_MAX];
	struct argument_place {
		uint32_t name_at, name_size, value_at, value_size;
	} places[ARGUMENTS_MAX];
};

/*
 * False: the map's keys and values are not whole, or it is no map (`pairs` is 0 then), or it has more
 * than ARGUMENTS_MAX pairs (`pairs` says how many). Nothing is found in it then.
 */
bool arguments_index(struct arguments *arguments, struct span map);
/*
 * The same of a map that ends where its last value does, as a scanner has found: that value, mostly the largest one, is not
 * walked through again.
 */
bool arguments_index_scanned(struct arguments *arguments, struct span map);
/* A key that the method, or the map that it stands in, does not have. */
struct unknown_key {
	char name[64];     /* printable */
	char message[192]; /* the sentence that follows the name */
};

/* Gives each key its number in `known`, whose last is NULL. */
void arguments_name(struct arguments *arguments, const char *const *known);
static inline bool arguments_has(const struct arguments *arguments, uint32_t number)
{
	return (arguments->given >> number & 1) != 0;
}
static inline struct span arguments_key(const struct arguments *arguments, uint32_t index)
{
	return span_of(arguments->map.data + arguments->places[index].name_at,
		       arguments->places[index].name_size);
}
/*
 * The values of `count` names of that list, from the number `first` on; no data: there is none, or it is nil. Of a name that
 * occurs twice the last one counts.
 */
void arguments_values(const struct arguments *arguments, uint32_t first, uint32_t count,
		      struct span *values);
/*
 * Drops from the index every key that `known`, the list of arguments_name, does not have. So a decoder cannot find a key that
 * its list does not name. False: a key looks like a known one and was probably meant to be it (base/near.h), or
 * it guards or selects in another map of the protocol, or `strict` is set.
 */
bool arguments_keep_named(struct arguments *arguments, const char *const *known,
			  struct unknown_key *unknown);
/* Both in one. */
bool arguments_keep_known(struct arguments *arguments, const char *const *known,
			  struct unknown_key *unknown);
/* Applies the same rules to an unpacked map. The caller limits the number of pairs. */
bool arguments_check_keys(const msgpack_object *map, const char *const *known, bool strict,
			  struct unknown_key *unknown);
/* The same for one key, of a map that is read without an index. */
bool arguments_pass_over(struct span key, const char *const *known, bool strict,
			 struct unknown_key *unknown);

/*
 * The value as its bytes. False: there is none, or it is nil, which some clients pack for what they leave out. Of a
 * name that occurs twice the last one counts.
 */
bool arguments_find(const struct arguments *arguments, const char *name, struct span *value);
bool arguments_is_true(const struct arguments *arguments, const char *name);
/* Returns whether arguments_find would find a value. */
bool arguments_given(const struct arguments *arguments, const char *name);
/* Returns a reader of the value. Every read fails if the value is absent. */
struct mp_reader arguments_reader(const struct arguments *arguments, const char *name);
/* Like arguments_find, for a value of one type. Returns false if the value is absent or has another type. */
bool arguments_find_u64(const struct arguments *arguments, const char *name, uint64_t *value);
bool arguments_find_bytes(const struct arguments *arguments, const char *name,
			  struct span *value); /* str or bin */

/* The elements of an array of maps, such as `writes` or `events`. */
struct argument_maps {
	struct mp_reader reader;
	uint32_t left; /* elements; 0 if the value is absent or not an array */
};
struct argument_maps arguments_maps(const struct arguments *arguments, const char *name);
/* Indexes the next element, or returns false at the end. Nothing is found in an element that cannot be indexed. */
bool arguments_next_map(struct argument_maps *maps, struct arguments *map);

/* An event's id: 16 bytes, as bin or as the str that some libraries make of bytes, or the text of a UUID. */
bool arguments_read_id(struct span value, uint8_t id[UUID_BYTES]);
bool arguments_parse_id(struct span bytes,
			uint8_t id[UUID_BYTES]); /* the contents of that bin or str */

#endif
