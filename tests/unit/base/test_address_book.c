/* The order in which a name's addresses are tried. Each letter stands for an address, and capitals are IPv6. */
#include "tests/unit/unit.h"

#include "base/address_book.h"

#include <netdb.h>

static const struct address name = {"db1", 7001};

static void resolve_to(const char *letters)
{
	union socket_address addresses[32];
	struct addrinfo found[32];

	memset(addresses, 0, sizeof addresses);
	for (size_t i = 0; letters[i] != '\0'; i++) {
		bool is_ipv6 = letters[i] < 'a';

		addresses[i].v4.sin_family = is_ipv6 ? AF_INET6 : AF_INET;
		addresses[i].v4.sin_port = (uint8_t)letters[i];
		found[i] = (struct addrinfo){
			.ai_addr = &addresses[i].any,
			.ai_addrlen = is_ipv6 ? sizeof addresses[i].v6 : sizeof addresses[i].v4,
			.ai_next = letters[i + 1] != '\0' ? &found[i + 1] : NULL};
	}
	address_book_update(&name, letters[0] != '\0' ? found : NULL);
}

/* Checks the order of one walk, in which the given addresses fail. */
static void check_walk(const char *expected, const char *failing)
{
	char order[32] = "";
	struct address_walk walk;

	assert_int_equal(address_walk_init(&walk, &name), expected[0] != '\0');
	for (size_t i = 0; address_walk_next(&walk) != NULL; i++) {
		order[i] = (char)walk.items[i].v4.sin_port;
		if (strchr(failing, order[i]) != NULL)
			address_walk_demote(&walk);
	}
	assert_string_equal(order, expected);
}

static void the_working_address_stays_first(void **state)
{
	(void)state;
	resolve_to("ABcc");
	check_walk("ABc", "AB");
	resolve_to("BAc");
	check_walk("cAB", "ABc"); /* the node is down */
	check_walk("cAB", "");
	resolve_to("DAc");
	check_walk("cAD", "");
	resolve_to("");
	check_walk("", "");
}

static void each_silent_address_gets_one_unhurried_turn(void **state)
{
	struct address_walk walk;

	(void)state;
	resolve_to("XYb");
	assert_true(address_walk_init(&walk, &name));
	for (size_t i = 0; i < 5; i++) {
		assert_non_null(address_walk_next(&walk));
		assert_int_equal(walk.items[i].v4.sin_port, "XYbXY"[i]);
		assert_int_equal(address_walk_is_hurried(&walk), i < 2);
		address_walk_postpone(&walk);
	}
	assert_null(address_walk_next(&walk));
}

static void a_long_list_is_cut(void **state)
{
	(void)state;
	resolve_to("efghijklmnopqrstuvwxyz");
	check_walk("efghijklmnopqrst", "");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(the_working_address_stays_first),
		cmocka_unit_test(each_silent_address_gets_one_unhurried_turn),
		cmocka_unit_test(a_long_list_is_cut),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
