/*
 * Who may log in: users, with a password, and tokens, as system records. What holds is the last record of a stream.
 *
 *   stream           type              data (msgpack map)
 *   $user-<name>     $user             {made_by: str, grants: [str…], expires: i64, kind: u64, salt: bin, secret: bin}
 *                    $user-deleted     {made_by: str}
 *   $token-<name>    $token            the same
 *                    $token-revoked    {made_by: str}
 *
 * From feature level 13 on, an account that has limits has a seventh key, `limits`: a map from names in account_limit_names to u64.
 * From level 14 on, `$token-revoked` keeps that key, so that a new token of the same name inherits the limits.
 *
 * `kind` says how the secret was made: 1 scrypt of the password with N = 16384, r = 8, p = 5 and the salt (RFC 7914);
 * 2 SHA-256 of the whole token, without a salt, since a token is 32 random bytes. What a grant may be is the business of
 * node/access/grants.h.
 */
#ifndef STORAGE_ACCESS_RECORD_H
#define STORAGE_ACCESS_RECORD_H

#include "storage/format/system_record.h"

enum account_kind { ACCOUNT_USER, ACCOUNT_TOKEN };
enum account_secret { ACCOUNT_SCRYPT = 1, ACCOUNT_SHA256 = 2 };

enum account_limit {
	ACCOUNT_CONNECTIONS,
	ACCOUNT_SUBSCRIPTIONS,
	ACCOUNT_EVENTS_PER_SECOND,
	ACCOUNT_BYTES_PER_SECOND,
	ACCOUNT_LIMITS
};

/* As used in records and in the protocol. */
extern const char *const account_limit_names[ACCOUNT_LIMITS];

struct account {
	bool deleted;
	struct span grants; /* one msgpack array of str */
	struct span made_by;
	int64_t expires; /* ns since 1970; 0: never */
	enum account_secret secret_kind;
	struct span salt, secret;
	uint64_t limits[ACCOUNT_LIMITS]; /* 0: unlimited */
};

bool account_has_limits(const struct account *account);
/* Writes the key `limits` and its map, or nothing if the account has no limits. */
void account_put_limits(struct buffer *into, const struct account *account);

const char *account_stream_prefix(enum account_kind kind);
/* As system_snapshot_fields. */
void account_fields(enum account_kind kind, struct span name, const struct account *account,
		    uint8_t id[UUID_BYTES], struct buffer *text, struct record_fields *fields);
/* 0, or -EBADMSG: the record is none of these. Spans point into the record. */
int account_parse(const struct record *record, struct account *account);

#endif
