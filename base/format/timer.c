/* The calendar is computed here, because gmtime() and timegm() count leap seconds in some time zones. */
#include "base/format/timer.h"

#include "base/assert.h"

#define DAY_SECONDS 86400

bool timer_is_type(struct span type)
{
	return span_equal_string(type, TIMER_SET) || span_equal_string(type, TIMER_DUE) ||
	       span_equal_string(type, TIMER_CANCELED);
}

/* Returns the days from 1970 to the first day of a month, which counts from 1. */
static int64_t days_before(int64_t year, int64_t month)
{
	static const int starts[] = {0, 31, 59, 90, 120, 151, 181, 212, 243, 273, 304, 334};
	const int64_t last = month > 2 ? year : year - 1; /* whose February has passed */
	const int64_t leap_days_before_1970 = 477;

	return (year - 1970) * 365 + last / 4 - last / 100 + last / 400 - leap_days_before_1970 +
	       starts[month - 1];
}

static void write_digits(char *text, size_t count, int64_t number)
{
	for (; count > 0; number /= 10)
		text[--count] = (char)('0' + number % 10);
}

void timer_format_time(int64_t second, char text[TIMER_TIME_BYTES + 1])
{
	const int64_t day = second / DAY_SECONDS;
	int64_t year = 1970 + day / 365, month = 12;

	ASSERT(second >= 0 && second <= TIMER_SECOND_MAX);
	while (days_before(year, 1) > day)
		year--;
	while (month > 1 && days_before(year, month) > day)
		month--;
	memcpy(text, TIMER_TIME_FORM, sizeof TIMER_TIME_FORM);
	write_digits(text, 4, year);
	write_digits(text + 5, 2, month);
	write_digits(text + 8, 2, day - days_before(year, month) + 1);
	write_digits(text + 11, 2, second / 3600 % 24);
	write_digits(text + 14, 2, second / 60 % 60);
	write_digits(text + 17, 2, second % 60);
}

static int64_t read_digits(const uint8_t *text, size_t count)
{
	int64_t number = 0;

	for (size_t i = 0; i < count; i++)
		number = number * 10 + (text[i] - '0');
	return number;
}

int64_t timer_parse_time(struct span text)
{
	char spelled[TIMER_TIME_BYTES + 1];

	if (text.size != TIMER_TIME_BYTES)
		return -1;
	const int64_t month = read_digits(text.data + 5, 2);

	if (month < 1 || month > 12)
		return -1;
	const int64_t day =
		days_before(read_digits(text.data, 4), month) + read_digits(text.data + 8, 2) - 1;
	const int64_t second = day * DAY_SECONDS + read_digits(text.data + 11, 2) * 3600 +
			       read_digits(text.data + 14, 2) * 60 + read_digits(text.data + 17, 2);

	if (second < 0 || second > TIMER_SECOND_MAX)
		return -1;
	timer_format_time(second, spelled);
	return span_equal_string(text, spelled) ? second : -1;
}

int64_t timer_parse_tags(const struct span *tags, uint32_t tag_count, uint32_t *count)
{
	const struct span prefix = span_of_string(TIMER_TAG_PREFIX);
	struct span time = {0};

	*count = 0;
	for (uint32_t i = 0; i < tag_count; i++) {
		if (!span_begins_with(tags[i], prefix))
			continue;
		time = span_of(tags[i].data + prefix.size, tags[i].size - prefix.size);
		++*count;
	}
	return *count == 1 ? timer_parse_time(time) : -1;
}
