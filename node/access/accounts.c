#include "node/access/accounts.h"

#include "base/memory.h"
#include "storage/format/command.h"
#include "storage/format/pack.h"
#include "storage/format/system_record.h"

#include <errno.h>

#define PAGE_NAMES 256u

const char *account_name_problem(struct span name)
{
	if (name.size == 0)
		return "is missing: expected a name of letters, digits and . _ - @";
	if (name.size > LIMIT_ACCOUNT_NAME_BYTES)
		return "must have at most 64 characters";
	for (size_t i = 0; i < name.size; i++) {
		uint8_t at = name.data[i];

		if (!(at >= 'a' && at <= 'z') && !(at >= 'A' && at <= 'Z') &&
		    !(at >= '0' && at <= '9') && (at == 0 || strchr("._-@", at) == NULL))
			return "must consist of letters, digits and . _ - @";
	}
	return NULL;
}

/* `stream` is that of the account. */
static int read_last(struct store *store, struct span stream, struct account_found *found,
		     struct error *error)
{
	struct stream_status status;
	struct record record;
	int rc = store_stream_status(store, stream, &status, error);

	found->version = status.version;
	found->updated = status.updated;
	found->account = (struct account){.deleted = true};
	buffer_clear(&found->record);
	if (rc != 0 || status.version == 0)
		return rc;
	rc = store_read_version(store, stream, status.version, &found->record, error);
	if (rc != 0)
		return rc;
	if (record_parse(buffer_span(&found->record), &record) != 0 ||
	    account_parse(&record, &found->account) != 0)
		return error_set(error, -EBADMSG, "invalid stored record for user or token '%.*s'",
				 (int)stream.size, (const char *)stream.data);
	return 0;
}

int account_find(struct store *store, enum account_kind kind, struct span name,
		 struct account_found *found, struct error *error)
{
	struct buffer stream;

	buffer_init(&stream);
	system_stream_name(account_stream_prefix(kind), name, &stream);
	int rc = read_last(store, buffer_span(&stream), found, error);

	buffer_close(&stream);
	return rc;
}

/* ---- all accounts ---- */

struct visitor {
	void (*visit)(void *arg, struct span record);
	void *arg;
};

static int visit_page(struct store *store, const struct name_page *page,
		      const struct visitor *visitor, struct error *error)
{
	struct account_found found;
	int rc = 0;

	buffer_init(&found.record);
	for (uint32_t i = 0; rc == 0 && i < page->count; i++) {
		rc = read_last(store, name_page_name(page, i), &found, error);
		if (rc == 0 && found.version > 0)
			visitor->visit(visitor->arg, buffer_span(&found.record));
	}
	buffer_close(&found.record);
	return rc;
}

static int visit_kind(struct store *store, enum account_kind kind, const struct visitor *visitor,
		      struct error *error)
{
	struct name_range range = {.kind = NAMES_STREAMS,
				   .prefix = span_of_string(account_stream_prefix(kind)),
				   .limit = PAGE_NAMES};
	struct name_page page = {0};
	struct buffer after;
	int rc;

	buffer_init(&after);
	do {
		buffer_clear(&page.entries);
		buffer_clear(&page.text);
		page.count = 0;
		rc = store_list_names(store, &range, &page, error);
		if (rc == 0)
			rc = visit_page(store, &page, visitor, error);
		if (rc == 0 && page.count > 0) {
			buffer_clear(&after);
			buffer_append_span(&after, name_page_name(&page, page.count - 1));
			range.after = buffer_span(&after);
		}
	} while (rc == 0 && !page.end);
	buffer_close(&page.entries);
	buffer_close(&page.text);
	buffer_close(&after);
	return rc;
}

int accounts_visit(struct store *store, void (*visit)(void *arg, struct span record), void *arg,
		   struct error *error)
{
	const struct visitor visitor = {visit, arg};
	int rc = visit_kind(store, ACCOUNT_USER, &visitor, error);

	return rc != 0 ? rc : visit_kind(store, ACCOUNT_TOKEN, &visitor, error);
}

static bool is_account_write(const struct command_section *section)
{
	struct expectation expected;
	struct error error;

	return section->tag == COMMAND_EXPECTATION &&
	       command_parse_expectation(section->content, &expected, &error) == 0 &&
	       expected.written &&
	       (span_extends(expected.stream, SYSTEM_USER_PREFIX) ||
		span_extends(expected.stream, SYSTEM_TOKEN_PREFIX));
}

bool accounts_are_in_command(struct span body)
{
	struct command_section section;
	struct command command;
	struct span sections;
	struct error error;
	uint8_t *unpacked = NULL;
	size_t size = 0;
	bool has_account = false;

	if (command_is_packed(body) && pack_open(body, &unpacked, &size, &error) == 0)
		body = span_of(unpacked, size);
	if (!command_is_packed(body) && command_parse(body, &command, &error) == 0)
		while (command_next_item(&command.items, &sections))
			while (command_next_section(&sections, &section))
				has_account |= is_account_write(&section);
	memory_free(unpacked);
	return has_account;
}
