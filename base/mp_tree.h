/*
 * Reads MessagePack as a tree of msgpack-c objects. This is how to read anything but the hot paths that mp.h lists.
 *
 *	MP_UNPACK(map, bytes);
 *
 *	return mp_u64(mp_get(map, "head"), &head) && mp_str(mp_get(map, "role"), &role);
 *
 * Every accessor accepts NULL and values of the wrong type, so calls can be chained without checks in between. Objects are
 * valid until the end of the scope that unpacked them. Spans point into the unpacked bytes and outlive the tree. Any thread.
 */
#ifndef BASE_MP_TREE_H
#define BASE_MP_TREE_H

#include "base/mp.h"

#include <msgpack.h>

#define MP_TREE_FEW_VALUES 64u /* a tree of this size needs no allocation */

struct mp_tree {
	msgpack_object root;
	struct span rest; /* the bytes after the value */
	msgpack_object *many;
	msgpack_object few[MP_TREE_FEW_VALUES];
};

/*
 * Unpacks the first value of untrusted bytes. Returns NULL, without allocating, if the value is invalid or incomplete or
 * consists of more than LIMIT_TREE_VALUES values. Also returns NULL if it is nested deeper than msgpack-c's 32 levels. Close
 * the tree in either case.
 */
const msgpack_object *mp_unpack(struct mp_tree *tree, struct span bytes);
void mp_tree_close(struct mp_tree *tree);

/* Declares `name` as the result of mp_unpack, and `name_tree` as its tree, which is closed at the end of the scope. */
#define MP_UNPACK(name, bytes)                                                                     \
	struct mp_tree name##_tree __attribute__((cleanup(mp_tree_close)));                        \
	const msgpack_object *const name = mp_unpack(&name##_tree, bytes)

/* ---- scalars: each returns false, and leaves *value unchanged, if the object is NULL or has another type ---- */

bool mp_bool(const msgpack_object *object, bool *value);
bool mp_u64(const msgpack_object *object, uint64_t *value);
bool mp_i64(const msgpack_object *object, int64_t *value);
/* These also accept a float without a fraction, because some client libraries pack large numbers as floats. */
bool mp_whole(const msgpack_object *object, uint64_t *value);
bool mp_signed(const msgpack_object *object, int64_t *value);
bool mp_str(const msgpack_object *object, struct span *value);
bool mp_bin(const msgpack_object *object, struct span *value);
bool mp_bytes(const msgpack_object *object, struct span *value); /* str or bin */
/* Returns whether the object is a str or bin with this text. */
bool mp_equals(const msgpack_object *object, const char *text);
/* Returns the name of the object's type, for messages. */
const char *mp_kind(const msgpack_object *object);

/* ---- arrays and maps ---- */

static inline bool mp_is(const msgpack_object *object, msgpack_object_type type)
{
	return object != NULL && object->type == type;
}

/* Returns the number of elements, or 0 if the object is not an array. */
static inline uint32_t mp_count(const msgpack_object *array)
{
	return mp_is(array, MSGPACK_OBJECT_ARRAY) ? array->via.array.size : 0;
}

/* Returns the number of pairs, or 0 if the object is not a map. */
static inline uint32_t mp_pairs(const msgpack_object *map)
{
	return mp_is(map, MSGPACK_OBJECT_MAP) ? map->via.map.size : 0;
}

/* Returns an element of an array, or NULL. */
static inline const msgpack_object *mp_at(const msgpack_object *array, uint32_t index)
{
	return index < mp_count(array) ? &array->via.array.ptr[index] : NULL;
}

/* Returns the value of a key, or NULL if it is absent or nil. If the key is repeated, the last value counts. */
const msgpack_object *mp_get(const msgpack_object *map, const char *key);
/* Returns the encoded bytes of a value in a map, or an empty span for NULL. The value's key must be a non-empty str or bin. */
struct span mp_encoded(const msgpack_object *value);
/* Returns the bytes of an encoded array without its header. */
struct span mp_elements(struct span array);

/* ---- sequences of encoded values: each function removes the first value from *rest ---- */

/* Returns the encoded bytes of the value, or an empty span if no complete value is left. */
struct span mp_next(struct span *rest);
/* These unpack one value at a time, so a sequence may have any length. After false, *rest is unspecified. */
bool mp_next_bool(struct span *rest, bool *value);
bool mp_next_u64(struct span *rest, uint64_t *value);
bool mp_next_i64(struct span *rest, int64_t *value);
bool mp_next_bin(struct span *rest, struct span *value);

#endif
