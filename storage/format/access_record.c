/* Users and tokens: the data of their records. */
#include "storage/format/access_record.h"

#include "base/assert.h"
#include "base/mp.h"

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
	mp_write_string(text, "made_by");
	mp_write_str(text, account->made_by);
	if (account->deleted)
		return;
	mp_write_string(text, "grants");
	buffer_append_span(text, account->grants);
	mp_write_string(text, "expires");
	mp_write_i64(text, account->expires);
	mp_write_string(text, "kind");
	mp_write_u64(text, (uint64_t)account->secret_kind);
	mp_write_string(text, "salt");
	mp_write_bin(text, account->salt);
	mp_write_string(text, "secret");
	mp_write_bin(text, account->secret);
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

static bool read_name(struct mp_reader *reader, const char *name)
{
	struct span found;

	return mp_read_str(reader, &found) && span_equal_string(found, name);
}

static bool read_secret(struct mp_reader *reader, struct account *account)
{
	uint64_t kind;

	if (!read_name(reader, "kind") || !mp_read_u64(reader, &kind) ||
	    (kind != ACCOUNT_SCRYPT && kind != ACCOUNT_SHA256))
		return false;
	account->secret_kind = (enum account_secret)kind;
	return read_name(reader, "salt") && mp_read_bin(reader, &account->salt) &&
	       read_name(reader, "secret") && mp_read_bin(reader, &account->secret);
}

int account_parse(const struct record *record, struct account *account)
{
	struct mp_reader reader = mp_reader_of(record->data);
	uint32_t pairs;

	*account = (struct account){0};
	for (size_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++)
		account->deleted |= span_equal_string(record->type, kinds[i].deleted);
	if (!system_is_access_stream(record->stream) || !mp_read_map(&reader, &pairs) ||
	    pairs != (account->deleted ? 1 : 6) || !read_name(&reader, "made_by") ||
	    !mp_read_str(&reader, &account->made_by))
		return -EBADMSG;
	if (account->deleted)
		return 0;
	return read_name(&reader, "grants") && mp_read_raw(&reader, &account->grants) &&
			       read_name(&reader, "expires") &&
			       mp_read_i64(&reader, &account->expires) &&
			       read_secret(&reader, account)
		       ? 0
		       : -EBADMSG;
}
