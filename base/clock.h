/* The clocks. The simulator replaces this file when it links. Any thread. */
#ifndef BASE_CLOCK_H
#define BASE_CLOCK_H

#include <stdint.h>

int64_t clock_realtime_ns(void);  /* since 1970 UTC; may jump */
int64_t clock_monotonic_ns(void); /* never goes back; origin unspecified */
int64_t clock_monotonic_ms(void);

/*
 * Whether a time that somebody gives in nanoseconds is one of this century in seconds, milliseconds or microseconds: as
 * nanoseconds all of them are in the first weeks of 1970.
 */
static inline bool clock_is_of_larger_unit(int64_t time)
{
	const int64_t year_2000 = 946684800, year_2100 = 4102444800;

	for (int64_t unit = 1; unit <= 1000000; unit *= 1000)
		if (time / unit >= year_2000 && time / unit < year_2100)
			return true;
	return false;
}

#endif
