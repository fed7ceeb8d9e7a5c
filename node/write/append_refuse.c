/* What is wrong with an append, as a sentence that names the place in it. See append_decoding.h. */
#include "node/write/append_decoding.h"

#include "base/assert.h"
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

void decode_write_place(const struct decode *decode, char path[APPEND_PATH_BYTES])
{
	int written = 0;

	path[0] = '\0';
	if (decode->list != NULL)
		written = snprintf(path, APPEND_PATH_BYTES, "%s[%u]", decode->list,
				   decode->list_index);
	if (decode->in_event)
		snprintf(path + written, APPEND_PATH_BYTES - (size_t)written, "%sevents[%u]",
			 written > 0 ? "." : "", decode->event_index);
}

bool decode_refuse(struct decode *decode, const char *name, const char *format, ...)
{
	struct append_problem *problem = decode->problem;
	char place[APPEND_PATH_BYTES];
	va_list list;

	decode_write_place(decode, place);
	problem->code = STATUS_INVALID_ARGUMENT;
	snprintf(problem->argument, sizeof problem->argument, "%s%s%s", place,
		 place[0] != '\0' && name[0] != '\0' ? "." : "", name);
	int written = snprintf(problem->message, sizeof problem->message, "%s ", problem->argument);

	ASSERT(written > 1 && (size_t)written < sizeof problem->message);
	va_start(list, format);
	vsnprintf(problem->message + written, sizeof problem->message - (size_t)written, format,
		  list);
	va_end(list);
	return false;
}

bool decode_refuse_type(struct decode *decode, const char *name, const char *wanted,
			struct span value)
{
	struct mp_reader reader = mp_reader_of(value);

	return decode_refuse(decode, name, "must be %s, not %s", wanted,
			     mp_type_name(mp_read_type(&reader)));
}

bool decode_refuse_pairs(struct decode *decode, uint32_t pairs)
{
	ASSERT(pairs > LIMIT_MAP_PAIRS);
	return decode_refuse(decode, "", "must be a map of at most %u pairs, not %u",
			     LIMIT_MAP_PAIRS, pairs);
}

bool decode_refuse_unknown(struct decode *decode, const char *name,
			   const struct unknown_key *unknown)
{
	char path[APPEND_PATH_BYTES];

	snprintf(path, sizeof path, "%.30s%s%.32s", name, name[0] != '\0' ? "." : "",
		 unknown->name);
	return decode_refuse(decode, path, "%s", unknown->message);
}

bool decode_keep_known(struct decode *decode, const char *name, struct arguments *arguments,
		       const char *const *known)
{
	struct unknown_key unknown;

	arguments->strict = decode->strict;
	return arguments_keep_known(arguments, known, &unknown) ||
	       decode_refuse_unknown(decode, name, &unknown);
}

bool decode_too_large(struct decode *decode, uint64_t size, uint64_t limit, const char *what)
{
	struct append_problem *problem = decode->problem;

	problem->code = STATUS_TOO_LARGE;
	problem->argument[0] = '\0';
	problem->size = size;
	problem->limit = limit;
	snprintf(problem->message, sizeof problem->message,
		 "%s: %" PRIu64 ", the limit is %" PRIu64, what, size, limit);
	return false;
}

bool decode_check_item_size(struct decode *decode)
{
	size_t size = decode->item->size - decode->alias_bytes;

	return size <= APPEND_ITEM_BYTES_MAX ||
	       decode_too_large(decode, size, APPEND_ITEM_BYTES_MAX,
				"the append's log entry exceeds the size limit in bytes");
}
