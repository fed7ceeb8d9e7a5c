/*
 * Version 7: 48 bits of milliseconds, the version, a counter of 12 bits, the variant, 62 random
 * bits. The counter starts somewhere in its lower half each millisecond; when it is used up, or the
 * clock has gone back, the next ids take their milliseconds from the future.
 */
#include "base/uuid.h"

#include "base/assert.h"
#include "base/bytes.h"
#include "base/clock.h"
#include "base/hex.h"
#include "base/process_id.h"
#include "base/random.h"
#include <sha1.h>
#include <string.h>
#include <strings.h>

#define COUNTER_MAX   0xfffu
#define COUNTER_START 0x7ffu
#define DRAWN_NUMBERS 64u

/* Returns a random number from a pool, because a system call per ID would dominate its cost. A forked process refills the pool. */
static uint64_t draw(void)
{
	static _Thread_local uint64_t drawn[DRAWN_NUMBERS];
	static _Thread_local uint32_t left;
	static _Thread_local pid_t process;

	if (left == 0 || process != process_id()) {
		random_bytes(drawn, sizeof drawn);
		process = process_id();
		left = DRAWN_NUMBERS;
	}
	return drawn[--left];
}

void uuid7_generate(uint8_t id[UUID_BYTES])
{
	static _Thread_local uint64_t last_ms;
	static _Thread_local uint32_t counter;
	uint64_t now_ms = (uint64_t)clock_realtime_ns() / 1000000;

	if (now_ms <= last_ms && counter < COUNTER_MAX) {
		counter++;
	} else {
		last_ms = now_ms > last_ms ? now_ms : last_ms + 1;
		counter = (uint32_t)(draw() & COUNTER_START);
	}
	ASSERT(last_ms < UINT64_C(1) << 48);
	bytes_set_be64(id, last_ms << 16 | 0x7000 | counter);
	bytes_set_be64(id + 8, draw() >> 2 | UINT64_C(1) << 63);
}

void uuid5_of_name(const uint8_t name_space[UUID_BYTES], struct span name, uint8_t id[UUID_BYTES])
{
	uint8_t hash[SHA1_DIGEST_LENGTH];
	SHA1_CTX sha1;

	SHA1Init(&sha1);
	SHA1Update(&sha1, name_space, UUID_BYTES);
	if (name.size > 0)
		SHA1Update(&sha1, name.data, name.size);
	SHA1Final(hash, &sha1);
	hash[6] = (uint8_t)((hash[6] & 0x0f) | 0x50); /* the version */
	hash[8] = (uint8_t)((hash[8] & 0x3f) | 0x80); /* the variant */
	memcpy(id, hash, UUID_BYTES);
}

static bool has_dash_before(int byte)
{
	return byte == 4 || byte == 6 || byte == 8 || byte == 10;
}

void uuid_format(const uint8_t id[UUID_BYTES], char text[UUID_TEXT_BYTES])
{
	char *at = text;

	for (int i = 0; i < UUID_BYTES; i++) {
		if (has_dash_before(i))
			*at++ = '-';
		hex_format(span_of(&id[i], 1), at);
		at += 2;
	}
	ASSERT(at + 1 == text + UUID_TEXT_BYTES);
}

/* The digits with a dash at each of the four places, or at none; NULL, or what is behind them. */
static const char *parse_digits(const char *text, uint8_t id[UUID_BYTES])
{
	bool dashes = strnlen(text, 9) == 9 && text[8] == '-';

	for (int i = 0; i < UUID_BYTES; i++) {
		if (dashes && has_dash_before(i) && *text++ != '-')
			return NULL;
		if (!hex_parse(text, &id[i], 1))
			return NULL;
		text += 2;
	}
	return text;
}

bool uuid_parse(const char *text, uint8_t id[UUID_BYTES])
{
	static const char urn[] = "urn:uuid:";
	uint8_t parsed[UUID_BYTES];

	ASSERT(text != NULL);
	if (strncasecmp(text, urn, sizeof urn - 1) == 0)
		text += sizeof urn - 1;
	bool braces = *text == '{';

	text = parse_digits(text + braces, parsed);
	if (text == NULL || (braces && *text++ != '}') || *text != '\0')
		return false;
	memcpy(id, parsed, sizeof parsed);
	return true;
}
