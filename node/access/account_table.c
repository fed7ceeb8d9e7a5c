#include "node/access/account_table.h"

#include "base/container_of.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/tls/secret.h"
#include "node/access/grants.h"

#include <stdio.h>

struct queued_record {
	struct mail mail;
	struct buffer record;
};

void account_write_who(enum account_kind kind, struct span name, char who[ACCOUNT_WHO_BYTES])
{
	snprintf(who, ACCOUNT_WHO_BYTES, "%s%.*s", kind == ACCOUNT_TOKEN ? "token " : "",
		 (int)name.size, name.size > 0 ? (const char *)name.data : "");
}

struct account_entry *account_table_find(const struct account_table *table, struct span who)
{
	for (struct hash_table_link *link = hash_table_first(&table->entries, hash_table_hash(who));
	     link != NULL; link = hash_table_next(link)) {
		struct account_entry *entry = CONTAINER_OF(link, struct account_entry, link);

		if (span_equal_string(who, entry->who))
			return entry;
	}
	return NULL;
}

static struct account_entry *entry_of_stream(struct account_table *table, struct span stream)
{
	enum account_kind kind =
		span_extends(stream, SYSTEM_USER_PREFIX) ? ACCOUNT_USER : ACCOUNT_TOKEN;
	char who[ACCOUNT_WHO_BYTES];

	account_write_who(kind, system_name(stream, account_stream_prefix(kind)), who);
	return account_table_add(table, who);
}

struct account_entry *account_table_add(struct account_table *table, const char *who)
{
	struct account_entry *entry = account_table_find(table, span_of_string(who));

	if (entry != NULL)
		return entry;
	entry = memory_zeroed(1, sizeof *entry);
	snprintf(entry->who, sizeof entry->who, "%s", who);
	hash_table_put(&table->entries, &entry->link, hash_table_hash(span_of_string(who)));
	return entry;
}

const struct account_entry *account_table_other_admin(const struct account_table *table,
						      const struct account_entry *entry)
{
	for (size_t i = 0; i < table->entries.slots_count; i++)
		for (struct hash_table_link *link = table->entries.slots[i]; link != NULL;
		     link = link->next) {
			const struct account_entry *other =
				CONTAINER_OF(link, struct account_entry, link);

			if (other->is_admin && other != entry)
				return other;
		}
	return NULL;
}

bool account_grants_are_admin(struct span text)
{
	struct grants grants;
	struct error error;

	if (grants_parse(&grants, text, &error) != 0)
		return false;
	bool is_admin = grants_have(&grants, NEEDS_USERS);

	grants_close(&grants);
	return is_admin;
}

/* Makes the record its account's current state. An account whose record cannot be parsed counts as deleted. */
static struct account_entry *put_record(struct account_table *table, struct span bytes)
{
	struct account_entry *entry = entry_of_stream(table, record_stream(bytes.data));
	struct record record;

	buffer_clear(&entry->record);
	buffer_append_span(&entry->record, bytes);
	if (record_parse(buffer_span(&entry->record), &record) != 0 ||
	    account_parse(&record, &entry->account) != 0 ||
	    (!entry->account.deleted && entry->account.secret.size != SECRET_BYTES)) {
		log_error("access", "cannot load an account: its stored record is corrupt",
			  "who=\"%s\"", entry->who);
		entry->account = (struct account){.deleted = true};
	}
	/* A revoked token's limits are only for its successor. Its own waiting writes must fail now. */
	if (entry->account.deleted)
		memset(entry->account.limits, 0, sizeof entry->account.limits);
	if (record_position(bytes.data) > table->position)
		table->position = record_position(bytes.data);
	table->admin_count -= entry->is_admin;
	entry->is_admin =
		!entry->account.deleted && account_grants_are_admin(entry->account.grants);
	table->admin_count += entry->is_admin;
	return entry;
}

static void load_record(void *table, struct span record)
{
	(void)put_record(table, record);
}

/* Runs on the thread that applies or ingests records. */
static void queue_record(void *arg, struct span record)
{
	struct account_table *table = arg;
	struct queued_record *queued = memory_zeroed(1, sizeof *queued);

	buffer_append_span(&queued->record, record);
	mailbox_put(&table->queue, &queued->mail);
}

int account_table_init(struct account_table *table, struct store *store, struct error *error)
{
	*table = (struct account_table){.store = store};
	hash_table_init(&table->entries);
	mailbox_init(&table->queue, NULL, NULL);
	store_watch_accounts(store, queue_record, table);
	return accounts_visit(store, load_record, table, error);
}

void account_table_update(struct account_table *table,
			  void (*changed)(void *arg, struct account_entry *entry), void *arg)
{
	struct mail *next;

	if (atomic_load_explicit(&table->queue.newest, memory_order_acquire) == NULL)
		return;
	for (struct mail *mail = mailbox_take_all(&table->queue); mail != NULL; mail = next) {
		struct queued_record *queued = CONTAINER_OF(mail, struct queued_record, mail);
		struct account_entry *entry = put_record(table, buffer_span(&queued->record));

		next = mail->next;
		buffer_close(&queued->record);
		memory_free(queued);
		if (changed != NULL)
			changed(arg, entry);
	}
}

void account_table_close(struct account_table *table)
{
	store_watch_accounts(table->store, NULL, NULL);
	account_table_update(table, NULL, NULL);
	mailbox_close(&table->queue);
	for (size_t i = 0; i < table->entries.slots_count; i++)
		while (table->entries.slots[i] != NULL) {
			struct account_entry *entry =
				CONTAINER_OF(table->entries.slots[i], struct account_entry, link);

			hash_table_remove(&table->entries, &entry->link);
			buffer_close(&entry->record);
			memory_free(entry->throttle);
			memory_free(entry);
		}
	hash_table_close(&table->entries);
}
