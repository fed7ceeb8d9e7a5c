#include "storage/backup/later_accounts.h"

#include "base/assert.h"
#include "base/format/feature_level.h"
#include "base/mp.h"
#include "storage/backup/backup_items.h"
#include "storage/format/access_record.h"

#include <errno.h>

#define PLACEHOLDER_TOKEN "no-bootstrap"

static bool is_admin_record(const struct later_accounts *accounts, const struct record *record)
{
	struct account account;

	return account_parse(record, &account) == 0 && !account.deleted &&
	       accounts->is_admin(account.grants);
}

static struct record record_at(const struct later_accounts *accounts, uint64_t offset)
{
	struct record record;
	int rc = record_parse(
		span_of(accounts->records.data + offset, accounts->records.size - offset), &record);

	ASSERT(rc == 0);
	return record;
}

void later_accounts_note(struct later_accounts *accounts, const struct record *record)
{
	if (!system_is_access_stream(record->stream))
		return;
	uint64_t *offset = map_put(&accounts->latest, record->stream, UINT64_MAX);

	if (*offset != UINT64_MAX) {
		const struct record known = record_at(accounts, *offset);

		/* The records may be from a restored cluster, whose positions are not comparable. */
		if (known.created > record->created ||
		    (known.created == record->created && known.position >= record->position))
			return;
	}
	*offset = accounts->records.size;
	buffer_append_span(&accounts->records, record->bytes);
}

void later_accounts_note_restored(struct later_accounts *accounts, const struct record *record)
{
	if (system_is_access_stream(record->stream))
		*map_put(&accounts->restored, record->stream, 0) =
			is_admin_record(accounts, record);
}

/* Sets *version to that of the account's stream, or to 0 if the account does not exist or is deleted. */
static int find_account(struct store *store, struct span stream, uint64_t *version,
			struct error *error)
{
	struct stream_status status = {0};
	struct buffer bytes = {0};
	struct account account;
	struct record record;
	int rc = store_stream_status(store, stream, &status, error);

	*version = 0;
	if (rc == 0 && status.version > 0)
		rc = store_read_version(store, stream, status.version, &bytes, error);
	if (rc == 0 && status.version > 0 &&
	    !(record_parse(buffer_span(&bytes), &record) == 0 &&
	      account_parse(&record, &account) == 0 && account.deleted))
		*version = status.version;
	buffer_close(&bytes);
	return rc;
}

static enum account_kind kind_of(struct span stream)
{
	return span_extends(stream, SYSTEM_USER_PREFIX) ? ACCOUNT_USER : ACCOUNT_TOKEN;
}

static struct span name_of(struct span stream)
{
	return system_name(stream, account_stream_prefix(kind_of(stream)));
}

static void add_line(struct buffer *report, struct span stream, const char *what)
{
	buffer_append_span(report,
			   span_of_string(kind_of(stream) == ACCOUNT_USER ? "user " : "token "));
	buffer_append_span(report, name_of(stream));
	buffer_append_span(report, span_of_string(what));
}

static int append_account(struct span stream, const struct account *account, uint64_t version,
			  struct store *store, struct manifest *manifest, struct error *error)
{
	struct buffer text = {0}, sealed = {0};
	struct record_fields fields;
	uint8_t id[UUID_BYTES];

	account_fields(kind_of(stream), name_of(stream), account, id, &text, &fields);
	backup_item_append(&fields, version, manifest, &sealed);
	int rc = store_ingest(store, buffer_span(&sealed), error);

	buffer_close(&text);
	buffer_close(&sealed);
	return rc;
}

static int apply_record(struct later_accounts *accounts, const struct record *record,
			struct store *store, struct manifest *manifest, struct error *error)
{
	struct buffer *report = &accounts->report;
	const struct span name = name_of(record->stream);
	struct account account;
	uint64_t version;

	if (account_parse(record, &account) != 0)
		return error_set(error, -EBADMSG, "the record of the account '%.*s' is corrupt",
				 (int)name.size, (const char *)name.data);
	int rc = find_account(store, record->stream, &version, error);

	if (rc == 0 && version == 0 && !account.deleted)
		add_line(report, record->stream, " was created later, and is not restored\n");
	if (rc != 0 || version == 0)
		return rc;
	add_line(report, record->stream,
		 account.deleted ? " was removed later, and stays removed\n"
				 : " was changed later, and keeps that change\n");
	*map_put(&accounts->restored, record->stream, 0) = is_admin_record(accounts, record);
	/* A restore does not raise the level. */
	if (manifest->level < (account.deleted ? LEVEL_REVISED : LEVEL_LIMITS))
		memset(account.limits, 0, sizeof account.limits);
	return append_account(record->stream, &account, version + 1, store, manifest, error);
}

static int remove_all(struct later_accounts *accounts, struct store *store,
		      struct manifest *manifest, struct error *error)
{
	const struct account removed = {.deleted = true,
					.made_by = span_of_string("annald restore")};
	int rc = 0;

	for (uint32_t i = 0; rc == 0 && i < accounts->restored.count; i++) {
		const struct span stream =
			map_key(&accounts->restored, &accounts->restored.entries[i]);
		uint64_t version;

		rc = find_account(store, stream, &version, error);
		if (rc != 0 || version == 0)
			continue;
		add_line(&accounts->report, stream,
			 " is removed, because the cluster's name changes\n");
		rc = append_account(stream, &removed, version + 1, store, manifest, error);
	}
	return rc;
}

static int add_expired_admin(struct later_accounts *accounts, struct store *store,
			     struct manifest *manifest, struct error *error)
{
	/* No token has this hash. */
	static const uint8_t hash[32] = {};
	const struct span stream = span_of_string(SYSTEM_TOKEN_PREFIX PLACEHOLDER_TOKEN);
	struct stream_status status = {0};
	struct buffer grants = {0};
	int rc = store_stream_status(store, stream, &status, error);

	mp_write_array(&grants, 1);
	mp_write_string(&grants, "users");
	const struct account expired = {.grants = buffer_span(&grants),
					.made_by = span_of_string("annald restore"),
					.expires = 1,
					.secret_kind = ACCOUNT_SHA256,
					.secret = span_of(hash, sizeof hash)};

	add_line(&accounts->report, stream,
		 " is added, and has expired. It keeps the bootstrap token disabled, because no "
		 "administrator is restored. To create one, start the node with reset-login\n");
	if (rc == 0)
		rc = append_account(stream, &expired, status.version + 1, store, manifest, error);
	buffer_close(&grants);
	return rc;
}

static bool has_restored_admin(const struct later_accounts *accounts)
{
	for (uint32_t i = 0; i < accounts->restored.count; i++)
		if (accounts->restored.entries[i].value != 0)
			return true;
	return false;
}

int later_accounts_apply(struct later_accounts *accounts, struct store *store,
			 struct manifest *manifest, struct error *error)
{
	bool had_admin = has_restored_admin(accounts);
	int rc = 0;

	if (accounts->removes_all)
		return remove_all(accounts, store, manifest, error);
	for (uint32_t i = 0; rc == 0 && i < accounts->latest.count; i++) {
		const struct record record = record_at(accounts, accounts->latest.entries[i].value);

		had_admin |= is_admin_record(accounts, &record);
		rc = apply_record(accounts, &record, store, manifest, error);
	}
	if (rc == 0 && had_admin && !has_restored_admin(accounts) &&
	    manifest->level >= LEVEL_ACCESS)
		rc = add_expired_admin(accounts, store, manifest, error);
	return rc;
}

void later_accounts_close(struct later_accounts *accounts)
{
	map_close(&accounts->restored);
	map_close(&accounts->latest);
	buffer_close(&accounts->records);
	buffer_close(&accounts->report);
}
