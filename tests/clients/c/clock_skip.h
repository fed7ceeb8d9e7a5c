/* Lets time pass for libannal without waiting, so that a test can exceed a long timeout. */
#ifndef TESTS_CLIENTS_C_CLOCK_SKIP_H
#define TESTS_CLIENTS_C_CLOCK_SKIP_H

#include <stdint.h>

/* Moves the monotonic clock of this process ahead, rounded down to whole seconds. */
void clock_skip_ms(uint64_t duration_ms);

#endif
