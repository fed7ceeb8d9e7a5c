#include "tests/bench/cold/orders.h"

#include "base/checksum.h"

#include <stdio.h>
#include <string.h>

uint64_t orders_hash(uint64_t number)
{
	return checksum64_seeded(&number, sizeof number, 1);
}

static void make_name(char *into, const char *prefix, uint64_t number)
{
	const uint64_t halves[] = {orders_hash(number), orders_hash(~number)};

	into = stpcpy(into, prefix);
	for (unsigned i = 0; i < 32; i++) {
		if (i == 8 || i == 12 || i == 16 || i == 20)
			*into++ = '-';
		*into++ = "0123456789abcdef"[halves[i / 16] >> i % 16 * 4 & 15];
	}
	*into = '\0';
}

void orders_make_event(struct order_event *event, uint64_t number, uint64_t order, uint64_t orders)
{
	const uint64_t id[] = {orders_hash(number ^ UINT64_C(1) << 62),
			       orders_hash(number ^ UINT64_C(1) << 61)};
	const uint64_t bits = orders_hash(id[0]);

	memcpy(event->id, id, sizeof id);
	event->id[6] = 0x40 | (event->id[6] & 15);
	event->id[8] = 0x80 | (event->id[8] & 63);
	make_name(event->stream, "order-", order);
	make_name(event->order_tag, "order:", order);
	make_name(event->customer_tag, "customer:", orders_hash(order) % (orders / 4));
	event->type = bits % 100 == 0 ? "Refunded" : bits % 100 <= 10 ? "Paid" : "ItemAdded";
	snprintf(event->data, sizeof event->data,
		 "{\"orderId\":\"%.36s\",\"sku\":\"SKU-%u\",\"quantity\":%u,\"price\":%u,"
		 "\"currency\":\"EUR\",\"warehouse\":\"north\",\"channel\":\"web\"}",
		 event->stream + strlen("order-"), (unsigned)(bits >> 8) % 50000,
		 (unsigned)(bits >> 30) % 9, (unsigned)(bits >> 40) % 20000);
}
