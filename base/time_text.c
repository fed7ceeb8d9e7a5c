/* Times as people write them. */
#include "base/time_text.h"

#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <stdckdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define NS_PER_S        INT64_C(1000000000)
#define SECONDS_PER_DAY (24 * 3600)
/* Years whose nanoseconds fit into 64 bits, with room to spare. */
#define YEAR_MIN 1700
#define YEAR_MAX 2250

/* ---- relative ---- */

#define DURATION_MS_MAX ((int64_t)(YEAR_MAX - YEAR_MIN) / 2 * 365 * SECONDS_PER_DAY * 1000)

/* "ms" must be tried before "m". */
static const struct unit {
	const char *name;
	int64_t ms;
} units[] = {
	{"w", INT64_C(7000) * SECONDS_PER_DAY},
	{"d", INT64_C(1000) * SECONDS_PER_DAY},
	{"h", 3600000},
	{"ms", 1},
	{"m", 60000},
	{"s", 1000},
};

/* Reads a unit and advances *text. Returns its length in milliseconds, or 0 if there is none. */
static int64_t take_unit(const char **text)
{
	for (size_t i = 0; i < sizeof units / sizeof units[0]; i++) {
		if (strncmp(*text, units[i].name, strlen(units[i].name)) == 0) {
			*text += strlen(units[i].name);
			return units[i].ms;
		}
	}
	return 0;
}

/* Reads one number with its unit, such as "1.5s", and advances *text. Returns milliseconds, or -1. */
static int64_t take_term(const char **text)
{
	int64_t number = 0, divisor = 1;
	bool in_fraction = false;

	if (!isdigit((unsigned char)**text))
		return -1;
	for (; isdigit((unsigned char)**text) || (**text == '.' && !in_fraction); (*text)++) {
		if (number > DURATION_MS_MAX || divisor > DURATION_MS_MAX)
			return -1;
		if (**text == '.') {
			in_fraction = true;
			continue;
		}
		number = number * 10 + (**text - '0');
		divisor *= in_fraction ? 10 : 1;
	}
	int64_t unit_ms = take_unit(text);

	if (unit_ms == 0 || ckd_mul(&number, number, unit_ms) || number % divisor != 0)
		return -1;
	return number / divisor;
}

bool time_text_parse_duration(const char *text, int64_t *ms)
{
	int64_t sum = 0;

	do {
		int64_t term = take_term(&text);

		if (term < 0 || term > DURATION_MS_MAX - sum)
			return false;
		sum += term;
	} while (*text != '\0');
	*ms = sum;
	return true;
}

void time_text_format_duration(uint64_t ms, char text[32])
{
	const struct unit *best = NULL;

	for (size_t i = 0; i < sizeof units / sizeof units[0]; i++)
		if (ms % (uint64_t)units[i].ms == 0 && (best == NULL || units[i].ms > best->ms))
			best = &units[i];
	snprintf(text, 32, "%" PRIu64 "%s", ms / (uint64_t)best->ms, ms > 0 ? best->name : "");
}

/* ---- RFC 3339 ---- */

/* Reads `count` digits and moves *text behind them; -1: there are fewer. */
static int digits(const char **text, int count)
{
	int value = 0;

	for (int i = 0; i < count; i++, (*text)++) {
		if (**text < '0' || **text > '9')
			return -1;
		value = value * 10 + (**text - '0');
	}
	return value;
}

static bool take(const char **text, char wanted)
{
	if (**text != wanted)
		return false;
	(*text)++;
	return true;
}

static int days_of(int year, int month)
{
	static const int days[] = {31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31};
	bool leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);

	return days[month - 1] + (month == 2 && leap);
}

static bool parse_date(const char **text, struct tm *tm)
{
	int year = digits(text, 4);

	if (!take(text, '-'))
		return false;
	int month = digits(text, 2);

	if (!take(text, '-'))
		return false;
	int day = digits(text, 2);

	*tm = (struct tm){.tm_year = year - 1900, .tm_mon = month - 1, .tm_mday = day};
	return year >= YEAR_MIN && year < YEAR_MAX && month >= 1 && month <= 12 && day >= 1 &&
	       day <= days_of(year, month);
}

/* Reads the fraction of a second, behind a dot or, as in many logs, a comma. */
static bool parse_part(const char **text, int64_t *part_ns)
{
	int64_t unit = NS_PER_S;

	if (**text != '.' && **text != ',')
		return true;
	(*text)++;
	if (**text < '0' || **text > '9')
		return false;
	for (; **text >= '0' && **text <= '9'; (*text)++) {
		unit /= 10;
		*part_ns += unit * (**text - '0');
	}
	return true;
}

static bool parse_clock(const char **text, struct tm *tm, int64_t *part_ns)
{
	tm->tm_hour = digits(text, 2);
	if (!take(text, ':'))
		return false;
	tm->tm_min = digits(text, 2);
	*part_ns = 0;
	if (take(text, ':')) {
		tm->tm_sec = digits(text, 2);
		if (!parse_part(text, part_ns))
			return false;
	}
	return tm->tm_hour >= 0 && tm->tm_hour < 24 && tm->tm_min >= 0 && tm->tm_min < 60 &&
	       tm->tm_sec >= 0 && tm->tm_sec <= 60;
}

/*
 * Reads "Z", "+02:00", "+0200" or "+02". Without a zone the time is UTC, as in the tables that
 * annal prints.
 */
static bool parse_zone(const char **text, int *offset_s)
{
	int minutes = 0;

	*offset_s = 0;
	if (**text == '\0')
		return true;
	*text += **text == ' ';
	if (strcmp(*text, "UTC") == 0 || strcmp(*text, "GMT") == 0) {
		*text += 3;
		return true;
	}
	if (**text == 'Z' || **text == 'z') {
		(*text)++;
		return true;
	}
	if (**text != '+' && **text != '-')
		return false;
	int sign = **text == '-' ? -1 : 1;

	(*text)++;
	int hours = digits(text, 2);

	if (take(text, ':') || **text != '\0')
		minutes = digits(text, 2);

	*offset_s = sign * (hours * 3600 + minutes * 60);
	return hours >= 0 && hours < 24 && minutes >= 0 && minutes < 60;
}

static bool parse_absolute(const char *text, int64_t *time_ns)
{
	struct tm tm;
	int64_t part_ns = 0;
	int offset_s = 0;

	if (!parse_date(&text, &tm))
		return false;
	if (*text == 'T' || *text == 't' || *text == ' ') {
		text++;
		if (!parse_clock(&text, &tm, &part_ns) || !parse_zone(&text, &offset_s))
			return false;
	}
	if (*text != '\0')
		return false;
	*time_ns = ((int64_t)timegm(&tm) - offset_s) * NS_PER_S + part_ns;
	return true;
}

/* Reads "@1767225600.5": seconds since 1970, as `date +%s` prints them. */
static bool parse_seconds(const char *text, int64_t *time_ns)
{
	int64_t part_ns = 0;
	char *end;

	errno = 0;
	unsigned long long seconds = strtoull(text, &end, 10);
	const char *rest = end;

	if (text[0] < '0' || text[0] > '9' || errno != 0 ||
	    seconds > (uint64_t)(YEAR_MAX - 1970) * 365 * SECONDS_PER_DAY ||
	    !parse_part(&rest, &part_ns) || *rest != '\0')
		return false;
	*time_ns = (int64_t)seconds * NS_PER_S + part_ns;
	return true;
}

bool time_text_parse(const char *text, int64_t now_ns, int64_t *time_ns)
{
	int64_t ms = 0;
	bool from_now = strncmp(text, "now", 3) == 0;

	if (*text == '@')
		return parse_seconds(text + 1, time_ns);
	text += from_now ? 3 : 0;
	if (from_now && *text == '\0') {
		*time_ns = now_ns;
		return true;
	}
	if (*text != '-')
		return !from_now && parse_absolute(text, time_ns);
	if (!time_text_parse_duration(text + 1, &ms))
		return false;
	*time_ns = now_ns - ms * 1000000;
	return true;
}

/* ---- shown ---- */

void time_text_format(int64_t time_ns, char text[40])
{
	int64_t part = time_ns % 1000000000;
	int64_t whole = time_ns / 1000000000 - (part < 0);
	time_t seconds = (time_t)whole;
	struct tm tm;

	part += part < 0 ? 1000000000 : 0;
	gmtime_r(&seconds, &tm);
	size_t size = strftime(text, 30, "%Y-%m-%dT%H:%M:%S", &tm);

	snprintf(text + size, 40 - size, ".%06" PRId64 "Z", part / 1000);
}
