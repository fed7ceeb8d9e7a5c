/* The events of the cold-store benchmark. An order is a stream of five events, and a customer has four orders on average. */
#ifndef TESTS_BENCH_COLD_ORDERS_H
#define TESTS_BENCH_COLD_ORDERS_H

#include <stdint.h>

#define ORDER_EVENTS 5u
#define ORDERS_OPEN  20000u /* the distance between the positions of an order's events */

struct order_event {
	uint8_t id[16]; /* a random UUID */
	char stream[48], order_tag[48], customer_tag[48], data[256];
	const char *type; /* 1% are "Refunded" */
};

uint64_t orders_hash(uint64_t number);
/* Makes the event with this number, for a store with `orders` orders. */
void orders_make_event(struct order_event *event, uint64_t number, uint64_t order, uint64_t orders);

#endif
