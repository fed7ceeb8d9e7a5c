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

static void write_account(const struct account *account, struct buffer *text)
{
	mp_write_map(text, account->deleted ? 1 : 6);
	mp_put_str(text, "made_by", account->made_by);
	if (account->deleted)
		return;
	mp_write_string(text, "grants");
	buffer_append_span(text, account->grants);
	mp_put_i64(text, "expires", account->expires);
	mp_put_u64(text, "kind", (uint64_t)account->secret_kind);
	mp_put_bin(text, "salt", account->salt);
	mp_put_bin(text, "secret", account->secret);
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
	uint64_t kind;

	*account = (struct account){0};
	for (size_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++)
		account->deleted |= span_equal_string(record->type, kinds[i].deleted);
	if (!system_is_access_stream(record->stream) ||
	    mp_pairs(map) != (account->deleted ? 1 : 6) ||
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
