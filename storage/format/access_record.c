/* Users and tokens: the data of their records. */
#include "storage/format/access_record.h"

#include "base/assert.h"
#include "base/mp_tree.h"

#include <errno.h>

static const struct {
	const char *prefix, *type, *deleted;
} kinds[] = {
	[ACCOUNT_USER] = {SYSTEM_USER_PREFIX, "$user", "$user-deleted"},
	[ACCOUNT_TOKEN] = {SYSTEM_TOKEN_PREFIX, "$token", "$token-revoked"},
};

const char *account_stream_prefix(enum account_kind kind)
{
	return kinds[kind].prefix;
}

const char *const account_limit_names[ACCOUNT_LIMITS] = {
	[ACCOUNT_CONNECTIONS] = "connections",
	[ACCOUNT_SUBSCRIPTIONS] = "subscriptions",
	[ACCOUNT_EVENTS_PER_SECOND] = "events_per_second",
	[ACCOUNT_BYTES_PER_SECOND] = "bytes_per_second",
};

static uint32_t count_limits(const struct account *account)
{
	uint32_t count = 0;

	for (int i = 0; i < ACCOUNT_LIMITS; i++)
		count += account->limits[i] != 0;
	return count;
}

bool account_has_limits(const struct account *account)
{
	return count_limits(account) > 0;
}

void account_put_limits(struct buffer *into, const struct account *account)
{
	if (!account_has_limits(account))
		return;
	mp_write_string(into, "limits");
	mp_write_map(into, count_limits(account));
	for (int i = 0; i < ACCOUNT_LIMITS; i++)
		if (account->limits[i] != 0)
			mp_put_u64(into, account_limit_names[i], account->limits[i]);
}

static void write_account(const struct account *account, struct buffer *text)
{
	mp_write_map(text, (account->deleted ? 1u : 6u) + account_has_limits(account));
	mp_put_str(text, "made_by", account->made_by);
	if (account->deleted) {
		account_put_limits(text, account);
		return;
	}
	mp_write_string(text, "grants");
	buffer_append_span(text, account->grants);
	mp_put_i64(text, "expires", account->expires);
	mp_put_u64(text, "kind", (uint64_t)account->secret_kind);
	mp_put_bin(text, "salt", account->salt);
	mp_put_bin(text, "secret", account->secret);
	account_put_limits(text, account);
}

void account_fields(enum account_kind kind, struct span name, const struct account *account,
		    uint8_t id[UUID_BYTES], struct buffer *text, struct record_fields *fields)
{
	ASSERT(name.size > 0 && (account->deleted || account->grants.size > 0));
	buffer_clear(text);
	system_stream_name(kinds[kind].prefix, name, text);
	size_t name_bytes = text->size;

	write_account(account, text);
	system_record_fields(id, account->deleted ? kinds[kind].deleted : kinds[kind].type, text,
			     name_bytes, fields);
}

int account_parse(const struct record *record, struct account *account)
{
	MP_UNPACK(map, record->data);
	const msgpack_object *limits = mp_get(map, "limits");
	uint64_t kind;

	*account = (struct account){0};
	for (size_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++)
		account->deleted |= span_equal_string(record->type, kinds[i].deleted);
	for (int i = 0; i < ACCOUNT_LIMITS; i++)
		(void)mp_u64(mp_get(limits, account_limit_names[i]), &account->limits[i]);
	if (!system_is_access_stream(record->stream) || mp_pairs(limits) != count_limits(account) ||
	    mp_pairs(map) != (account->deleted ? 1u : 6u) + account_has_limits(account) ||
	    !mp_str(mp_get(map, "made_by"), &account->made_by))
		return -EBADMSG;
	if (account->deleted)
		return 0;
	account->grants = mp_encoded(mp_get(map, "grants"));
	if (account->grants.size == 0 || !mp_i64(mp_get(map, "expires"), &account->expires) ||
	    !mp_u64(mp_get(map, "kind"), &kind) ||
	    (kind != ACCOUNT_SCRYPT && kind != ACCOUNT_SHA256) ||
	    !mp_bin(mp_get(map, "salt"), &account->salt) ||
	    !mp_bin(mp_get(map, "secret"), &account->secret))
		return -EBADMSG;
	account->secret_kind = (enum account_secret)kind;
	return 0;
}
