#include "base/mp_tree.h"

#include "base/memory.h"

static_assert(LIMIT_TREE_VALUES * sizeof(msgpack_object) <= LIMIT_TREE_BYTES,
	      "the largest tree fits its budget");

/*
 * msgpack-c allocates whatever an array or map header declares, so the scanner counts the values first. The count also gives
 * the exact size of the tree. The zone gets that much memory from us and never has to allocate.
 */
const msgpack_object *mp_unpack(struct mp_tree *tree, struct span bytes)
{
	uint64_t values;
	size_t size = mp_measure(bytes, &values), offset = 0;

	tree->many = NULL;
	tree->rest = (struct span){0};
	if (size == 0 || values > LIMIT_TREE_VALUES)
		return NULL;
	size_t room = values * sizeof(msgpack_object);

	if (room > sizeof tree->few)
		tree->many = memory_alloc(room);
	msgpack_zone zone = {
		.chunk_list = {.free = room,
			       .ptr = (char *)(tree->many != NULL ? tree->many : tree->few)}};

	if (msgpack_unpack((const char *)bytes.data, size, &offset, &zone, &tree->root) !=
	    MSGPACK_UNPACK_SUCCESS)
		return NULL;
	tree->rest = span_of(bytes.data + size, bytes.size - size);
	return &tree->root;
}

void mp_tree_close(struct mp_tree *tree)
{
	if (tree->many != NULL)
		memory_free(tree->many);
}

bool mp_bool(const msgpack_object *object, bool *value)
{
	if (!mp_is(object, MSGPACK_OBJECT_BOOLEAN))
		return false;
	*value = object->via.boolean;
	return true;
}

bool mp_u64(const msgpack_object *object, uint64_t *value)
{
	if (!mp_is(object, MSGPACK_OBJECT_POSITIVE_INTEGER))
		return false;
	*value = object->via.u64;
	return true;
}

bool mp_i64(const msgpack_object *object, int64_t *value)
{
	if (!mp_is(object, MSGPACK_OBJECT_NEGATIVE_INTEGER) &&
	    !(mp_is(object, MSGPACK_OBJECT_POSITIVE_INTEGER) && object->via.u64 <= INT64_MAX))
		return false;
	*value = object->via.i64;
	return true;
}

bool mp_signed(const msgpack_object *object, int64_t *value)
{
	if (!mp_is(object, MSGPACK_OBJECT_FLOAT32) && !mp_is(object, MSGPACK_OBJECT_FLOAT64))
		return mp_i64(object, value);
	double number = object->via.f64;

	/* NaN fails the first test too. */
	if (!(number >= -0x1p63 && number < 0x1p63) || (double)(int64_t)number != number)
		return false;
	*value = (int64_t)number;
	return true;
}

bool mp_whole(const msgpack_object *object, uint64_t *value)
{
	int64_t number;

	if (!mp_signed(object, &number) || number < 0)
		return mp_u64(object, value);
	*value = (uint64_t)number;
	return true;
}

/* str and bin have the same layout. msgpack-c may give an empty one a NULL pointer, which callers take to mean absent. */
bool mp_bytes(const msgpack_object *object, struct span *value)
{
	if (!mp_is(object, MSGPACK_OBJECT_STR) && !mp_is(object, MSGPACK_OBJECT_BIN))
		return false;
	*value = span_of(object->via.str.size > 0 ? object->via.str.ptr : "", object->via.str.size);
	return true;
}

bool mp_str(const msgpack_object *object, struct span *value)
{
	return mp_is(object, MSGPACK_OBJECT_STR) && mp_bytes(object, value);
}

bool mp_bin(const msgpack_object *object, struct span *value)
{
	return mp_is(object, MSGPACK_OBJECT_BIN) && mp_bytes(object, value);
}

bool mp_equals(const msgpack_object *object, const char *text)
{
	struct span bytes;

	return mp_bytes(object, &bytes) && span_equal_string(bytes, text);
}

const char *mp_kind(const msgpack_object *object)
{
	static const enum mp_type types[] = {
		[MSGPACK_OBJECT_NIL] = MP_TYPE_NIL,
		[MSGPACK_OBJECT_BOOLEAN] = MP_TYPE_BOOL,
		[MSGPACK_OBJECT_POSITIVE_INTEGER] = MP_TYPE_INT,
		[MSGPACK_OBJECT_NEGATIVE_INTEGER] = MP_TYPE_INT,
		[MSGPACK_OBJECT_FLOAT32] = MP_TYPE_FLOAT,
		[MSGPACK_OBJECT_FLOAT64] = MP_TYPE_FLOAT,
		[MSGPACK_OBJECT_STR] = MP_TYPE_STR,
		[MSGPACK_OBJECT_BIN] = MP_TYPE_BIN,
		[MSGPACK_OBJECT_ARRAY] = MP_TYPE_ARRAY,
		[MSGPACK_OBJECT_MAP] = MP_TYPE_MAP,
		[MSGPACK_OBJECT_EXT] = MP_TYPE_EXT,
	};

	return mp_type_name(object != NULL ? types[object->type] : MP_TYPE_END);
}

const msgpack_object *mp_get(const msgpack_object *map, const char *key)
{
	for (uint32_t i = mp_pairs(map); i-- > 0;) {
		const msgpack_object_kv *pair = &map->via.map.ptr[i];

		if (mp_equals(&pair->key, key))
			return pair->val.type != MSGPACK_OBJECT_NIL ? &pair->val : NULL;
	}
	return NULL;
}

/* The value begins where the text of its key ends. It has been scanned before, so the second scan needs no bound. */
struct span mp_encoded(const msgpack_object *value)
{
	struct span key = {0};
	uint64_t values;

	if (value == NULL)
		return key;
	(void)mp_bytes(value - 1, &key); /* a pair is two adjacent objects */
	ASSERT(key.size > 0);
	return span_of(key.data + key.size,
		       mp_measure(span_of(key.data + key.size, PTRDIFF_MAX), &values));
}

struct span mp_elements(struct span array)
{
	struct mp_reader reader = mp_reader_of(array);
	uint32_t count;

	if (!mp_read_array(&reader, &count))
		return (struct span){0};
	return span_of(reader.at, (size_t)(reader.end - reader.at));
}

struct span mp_next(struct span *rest)
{
	uint64_t values;
	struct span value = span_of(rest->data, mp_measure(*rest, &values));

	if (value.size > 0)
		*rest = span_of(rest->data + value.size, rest->size - value.size);
	return value;
}

bool mp_next_bool(struct span *rest, bool *value)
{
	MP_UNPACK(next, *rest);

	*rest = next_tree.rest;
	return mp_bool(next, value);
}

bool mp_next_u64(struct span *rest, uint64_t *value)
{
	MP_UNPACK(next, *rest);

	*rest = next_tree.rest;
	return mp_u64(next, value);
}

bool mp_next_i64(struct span *rest, int64_t *value)
{
	MP_UNPACK(next, *rest);

	*rest = next_tree.rest;
	return mp_i64(next, value);
}

bool mp_next_bin(struct span *rest, struct span *value)
{
	MP_UNPACK(next, *rest);

	*rest = next_tree.rest;
	return mp_bin(next, value);
}
