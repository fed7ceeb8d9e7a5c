#include "storage/format/erasure_scope.h"

#include "base/bytes.h"
#include "base/text.h"

#include <sha1.h>

#define HEADER_BYTES   (17u + SCOPE_SALT_BYTES)
#define TERM_BYTES     (11u + SCOPE_DIGEST_BYTES)
#define FLAG_SNAPSHOTS 1u

/* ---- terms ---- */

struct scope_term scope_term_of(const uint8_t salt[SCOPE_SALT_BYTES], enum scope_kind kind,
				struct span name, uint64_t number)
{
	struct scope_term term = {.kind = kind, .number = number};
	uint8_t hash[SHA1_DIGEST_LENGTH];
	SHA1_CTX sha1;

	if (kind == SCOPE_POSITION)
		return term;
	SHA1Init(&sha1);
	SHA1Update(&sha1, salt, SCOPE_SALT_BYTES);
	SHA1Update(&sha1, name.data, name.size);
	SHA1Final(hash, &sha1);
	memcpy(term.digest, hash, sizeof term.digest);
	return term;
}

uint32_t scope_terms_of_event(const uint8_t salt[SCOPE_SALT_BYTES], enum scope_kind kind,
			      uint64_t length, const struct record *event,
			      struct scope_term terms[LIMIT_TAGS])
{
	struct span name = event->stream;
	uint64_t number = 0;

	switch (kind) {
	case SCOPE_ID:
		name = span_of(event->id, UUID_BYTES);
		break;
	case SCOPE_POSITION:
		number = event->position;
		break;
	case SCOPE_VERSION:
		number = event->version;
		break;
	case SCOPE_STREAM:
		break;
	case SCOPE_TAG:
		for (uint32_t i = 0; i < event->tag_count; i++)
			terms[i] = scope_term_of(salt, kind, event->tags[i], 0);
		return event->tag_count;
	case SCOPE_PREFIX:
		if (length > name.size)
			return 0;
		name.size = (size_t)length;
		number = length;
		break;
	case SCOPE_CATEGORY:
		name = text_category(event->stream);
		break;
	case SCOPE_TYPE:
		name = event->type;
		break;
	case SCOPE_SNAPSHOTS:
		return 0;
	}
	terms[0] = scope_term_of(salt, kind, name, number);
	return 1;
}

void scope_term_encode(const struct scope_term *term, struct buffer *into)
{
	const uint8_t head[] = {(uint8_t)term->kind, (uint8_t)term->item,
				(uint8_t)(term->item >> 8)};

	buffer_append(into, head, sizeof head);
	buffer_append_le64(into, term->number);
	buffer_append(into, term->digest, sizeof term->digest);
}

bool scope_term_next(struct span *terms, struct scope_term *term)
{
	const uint8_t *at = terms->data;

	if (terms->size < TERM_BYTES || at[0] > SCOPE_SNAPSHOTS)
		return false;
	term->kind = (enum scope_kind)at[0];
	term->item = (uint16_t)(at[1] | at[2] << 8);
	term->number = bytes_le64(at + 3);
	memcpy(term->digest, at + 11, sizeof term->digest);
	*terms = span_of(at + TERM_BYTES, terms->size - TERM_BYTES);
	return true;
}

/* ---- scopes ---- */

void erasure_scope_encode(const struct erasure_scope *scope, struct buffer *into)
{
	const uint8_t flags = scope->with_snapshots ? FLAG_SNAPSHOTS : 0;

	buffer_append(into, &flags, 1);
	buffer_append_le64(into, scope->from);
	buffer_append_le64(into, scope->until);
	buffer_append(into, scope->salt, sizeof scope->salt);
	buffer_append_span(into, scope->terms);
}

bool erasure_scope_parse(struct span bytes, struct erasure_scope *scope)
{
	struct scope_term term;

	if (bytes.size < HEADER_BYTES || bytes.data[0] > FLAG_SNAPSHOTS)
		return false;
	scope->with_snapshots = bytes.data[0] == FLAG_SNAPSHOTS;
	scope->from = bytes_le64(bytes.data + 1);
	scope->until = bytes_le64(bytes.data + 9);
	memcpy(scope->salt, bytes.data + 17, sizeof scope->salt);
	scope->terms = span_of(bytes.data + HEADER_BYTES, bytes.size - HEADER_BYTES);
	struct span left = scope->terms;

	while (left.size > 0)
		if (!scope_term_next(&left, &term))
			return false;
	return true;
}

static bool is_among(const struct scope_term *term, const struct scope_term *terms, uint32_t count)
{
	for (uint32_t i = 0; i < count; i++)
		if (terms[i].number == term->number &&
		    memcmp(terms[i].digest, term->digest, sizeof term->digest) == 0)
			return true;
	return false;
}

/* Consume the terms at the front that have the same item and kind as `first`. Returns true if the event satisfies them. */
static bool take_kind(const uint8_t *salt, struct span *terms, const struct scope_term *first,
		      const struct record *event)
{
	struct scope_term own[LIMIT_TAGS], term;
	uint32_t count = scope_terms_of_event(salt, first->kind, first->number, event, own);
	bool any = false, all = true;

	for (struct span left = *terms;
	     scope_term_next(&left, &term) && term.item == first->item && term.kind == first->kind;
	     *terms = left) {
		bool found = is_among(&term, own, count);

		any = any || found;
		all = all && found;
	}
	return first->kind == SCOPE_TAG ? all : any;
}

static bool peek(struct span terms, struct scope_term *term)
{
	return scope_term_next(&terms, term);
}

bool erasure_scope_matches(const struct erasure_scope *scope, const struct record *record)
{
	struct span terms = scope->terms;
	struct scope_term term;

	if (record->stream.data[0] == '$' || record->position < scope->from ||
	    record->position > scope->until)
		return false;
	while (peek(terms, &term)) {
		const uint16_t item = term.item;
		bool matches = true;

		while (peek(terms, &term) && term.item == item)
			matches = take_kind(scope->salt, &terms, &term, record) && matches;
		if (matches)
			return true;
	}
	return false;
}
