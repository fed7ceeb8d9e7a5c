#include "tests/bench/peers/payload.h"

#include "base/assert.h"
#include "base/random.h"

#include <string.h>

#define PAIR_BITS   12u
#define DRAWN_BYTES 10u /* the letters that one random number yields */

/* Where the numbers begin, and how many digits they have. */
enum { STREAM_AT = 6, STREAM_DIGITS = 8 };
enum { VERSION_AT = 21, VERSION_DIGITS = 8 };
enum { TIME_AT = 36, TIME_DIGITS = 20 };
static const char head[] =
	"{\"s\":\"00000000\",\"v\":\"00000000\",\"t\":\"00000000000000000000\",\"d\":\"";

static char pairs[1u << PAIR_BITS][2]; /* every pair of letters */
static uint64_t state;

/* xorshift: cheap, and random enough to defeat a compressor. */
static uint64_t next_random(void)
{
	state ^= state << 13;
	state ^= state >> 7;
	state ^= state << 17;
	return state;
}

void payload_init(void)
{
	static const char set[] = "abcdefghijklmnopqrstuvwxyz0123456789"
				  "ABCDEFGHIJKLMNOPQRSTUVWXYZ-_";

	state = random_u64() | 1;
	for (size_t i = 0; i < sizeof pairs / sizeof pairs[0]; i++) {
		pairs[i][0] = set[i % 64];
		pairs[i][1] = set[i / 64];
	}
}

static void draw_letters(char out[DRAWN_BYTES])
{
	uint64_t random = next_random();

	for (size_t at = 0; at < DRAWN_BYTES; at += 2, random >>= PAIR_BITS)
		memcpy(out + at, pairs[random % (1u << PAIR_BITS)], 2);
}

/* Every event gets new letters. Slices of a shared pool would repeat, which favors a store that compresses. */
static void write_letters(char *out, size_t count)
{
	ASSERT(count >= DRAWN_BYTES);
	for (size_t at = 0; at + DRAWN_BYTES < count; at += DRAWN_BYTES)
		draw_letters(out + at);
	draw_letters(out + count - DRAWN_BYTES);
}

static void write_number(char *out, uint32_t digits, uint64_t number)
{
	for (uint32_t i = digits; i-- > 0; number /= 10)
		out[i] = (char)('0' + number % 10);
}

static uint64_t read_number(const char *digits, uint32_t count)
{
	uint64_t number = 0;

	for (uint32_t i = 0; i < count; i++)
		number = number * 10 + (uint64_t)(digits[i] - '0');
	return number;
}

void payload_write(char *out, size_t size, const struct payload *payload)
{
	const size_t head_size = sizeof head - 1;

	ASSERT(size >= PAYLOAD_BYTES_MIN && size <= PAYLOAD_BYTES_MAX);
	memcpy(out, head, head_size);
	write_number(out + STREAM_AT, STREAM_DIGITS, payload->stream);
	write_number(out + VERSION_AT, VERSION_DIGITS, payload->version);
	write_number(out + TIME_AT, TIME_DIGITS, (uint64_t)payload->sent_ns);
	write_letters(out + head_size, size - head_size - 2);
	memcpy(out + size - 2, "\"}", 2);
}

struct payload payload_read(const char *data)
{
	return (struct payload){.stream = (uint32_t)read_number(data + STREAM_AT, STREAM_DIGITS),
				.version = read_number(data + VERSION_AT, VERSION_DIGITS),
				.sent_ns = (int64_t)read_number(data + TIME_AT, TIME_DIGITS)};
}
