/* Two ends of an encrypted connection that hand each other bytes, in pieces of every size, and damaged ones. */
#include "tests/unit/base/tls_files.h"

#include "base/limits.h"
#include "base/tls/trust.h"
#include <errno.h>

/* One side, and what it has understood. */
struct end {
	struct tls *tls;
	struct buffer heard;
	struct error error;
	int status;
};

static struct end end_of(struct tls *tls)
{
	struct end end = {.tls = tls};

	buffer_init(&end.heard);
	return end;
}

static void end_free(struct end *end)
{
	tls_free(end->tls);
	buffer_close(&end->heard);
}

/* Hands over what one side has to say, in pieces of `piece` bytes. Whether there was anything. */
static bool carry(struct end *from, struct end *to, size_t piece)
{
	struct buffer *out = tls_output(from->tls);
	struct buffer taken = *out;

	buffer_init(out);
	for (size_t at = 0; at < taken.size && to->status == 0; at += piece) {
		size_t size = taken.size - at < piece ? taken.size - at : piece;
		struct span exact = unit_exact(taken.data + at, size);

		to->status = tls_receive(to->tls, exact, &to->heard, &to->error);
		unit_free_exact(exact);
	}
	bool any = taken.size > 0;

	buffer_close(&taken);
	return any;
}

static void talk(struct end *a, struct end *b, size_t piece)
{
	while (carry(a, b, piece) + carry(b, a, piece) > 0)
		;
}

static void check_heard(struct end *end, const void *data, size_t size)
{
	assert_int_equal(end->status, 0);
	assert_int_equal(end->heard.size, size);
	assert_memory_equal(end->heard.data, data, size);
	buffer_clear(&end->heard);
}

static struct tls_trust *trust_of(const char *ca)
{
	struct tls_trust *trust;
	struct error error;

	if (tls_trust_new(&trust, ca, &error) != 0)
		fail_msg("%s", error.message);
	return trust;
}

static void nodes_of_one_cluster_talk_in_pieces_of_any_size(void **state)
{
	static const size_t pieces[] = {1, 2, 5, 100, 1000, MIB};
	struct tls_identity *identity = tls_identity_of(tls_first);
	uint8_t *large = memory_zeroed(1, 100000);

	(void)state;
	memset(large + 50000, 7, 1000);
	for (size_t i = 0; i < COUNT_OF(pieces); i++) {
		struct end a = end_of(tls_connect_to_node(identity));
		struct end b = end_of(tls_accept_node(identity));

		tls_send(a.tls, span_of_string("said before the handshake"));
		talk(&a, &b, pieces[i]);
		assert_true(tls_is_open(a.tls) && tls_is_open(b.tls));
		assert_true(tls_is_peer(a.tls) && tls_is_peer(b.tls));
		assert_false(tls_in_message(a.tls) || tls_in_message(b.tls));
		check_heard(&b, "said before the handshake", 25);
		tls_send(b.tls, span_of_string("small"));
		tls_send(b.tls, span_of(large, 100000));
		tls_send(b.tls, span_of_string("end"));
		talk(&a, &b, pieces[i]);
		assert_int_equal(a.heard.size, 100008);
		assert_memory_equal(a.heard.data + 5, large, 100000);
		assert_true(tls_end(b.tls));
		assert_false(tls_end(b.tls));
		talk(&a, &b, pieces[i]);
		assert_true(tls_has_ended(a.tls) && !tls_has_ended(b.tls));
		end_free(&a);
		end_free(&b);
	}
	memory_free(large);
	tls_identity_free(identity);
}

static void a_node_with_another_key_is_refused_and_told_why(void **state)
{
	struct tls_identity *one = tls_identity_of(tls_first), *two = tls_identity_of(tls_second);
	struct end a = end_of(tls_connect_to_node(two)), b = end_of(tls_accept_node(one));

	(void)state;
	talk(&a, &b, MIB);
	assert_int_equal(a.status, -EACCES);
	assert_non_null(strstr(a.error.message, cluster_key_fingerprint(tls_identity_key(one), 0)));
	assert_int_equal(b.status, -EACCES);
	assert_non_null(strstr(b.error.message, "cluster-key-file"));
	assert_false(tls_is_peer(b.tls));
	end_free(&a);
	end_free(&b);
	tls_identity_free(one);
	tls_identity_free(two);
}

static void a_client_without_a_certificate_is_none_of_the_nodes(void **state)
{
	struct tls_identity *identity = tls_identity_of(tls_first);
	struct tls_trust *trust = trust_of(cluster_key_fingerprint(tls_identity_key(identity), 0));
	struct end client = end_of(tls_connect(trust, "node7.example"));
	struct end node = end_of(tls_accept_client(identity));

	(void)state;
	tls_send(client.tls, span_of_string("hello"));
	talk(&client, &node, MIB);
	check_heard(&node, "hello", 5);
	assert_false(tls_is_peer(node.tls));
	end_free(&client);
	end_free(&node);

	/* The peer port takes no client. */
	client = end_of(tls_connect(trust, "node7.example"));
	node = end_of(tls_accept_node(identity));
	talk(&client, &node, MIB);
	assert_int_equal(node.status, -EACCES);
	assert_int_equal(client.status, -EACCES);
	end_free(&client);
	end_free(&node);
	tls_trust_free(trust);
	tls_identity_free(identity);
}

static void check_trust(const char *ca, struct tls_identity *identity, const char *words)
{
	struct tls_trust *trust = trust_of(ca);
	struct end client = end_of(tls_connect(trust, "127.0.0.1"));
	struct end node = end_of(tls_accept_client(identity));

	talk(&client, &node, MIB);
	assert_int_equal(client.status, words == NULL ? 0 : -EACCES);
	assert_int_equal(tls_is_open(client.tls), words == NULL);
	if (words != NULL && strstr(client.error.message, words) == NULL)
		fail_msg("\"%s\" is not in: %s", words, client.error.message);
	end_free(&client);
	end_free(&node);
	tls_trust_free(trust);
}

static void a_client_knows_the_cluster_by_fingerprint_or_file(void **state)
{
	struct tls_identity *one = tls_identity_of(tls_first), *two = tls_identity_of(tls_second);
	const char *print = cluster_key_fingerprint(tls_identity_key(one), 0);
	char both[200];

	(void)state;
	snprintf(both, sizeof both, "%s,%s", cluster_key_fingerprint(tls_identity_key(two), 0),
		 print);
	check_trust(print, one, NULL);
	check_trust(both, one, NULL);
	check_trust(both, two, NULL);
	check_trust(tls_first, one, NULL);
	check_trust(print, two, "--print-connection");
	check_trust(tls_first, two, "--print-connection");
	check_trust("", one, "not signed by a trusted authority");
	tls_identity_free(one);
	tls_identity_free(two);
}

static void what_is_no_ca_is_refused_by_a_sentence(void **state)
{
	static const char *const wrong[] = {
		"sha256:",
		"sha256:12",
		"sha256:g531c65acb24a2e48e0d8fa7b49448e733bd17550fe730684b67c5b670e005a6",
		"sha256:c531c65acb24a2e48e0d8fa7b49448e733bd17550fe730684b67c5b670e005a6a",
		"sha256:c531c65acb24a2e48e0d8fa7b49448e733bd17550fe730684b67c5b670e005a6,x",
		"/there/is/no/such/file",
		"/etc/hostname",
		"/",
	};
	struct tls_trust *trust;

	(void)state;
	for (size_t i = 0; i < COUNT_OF(wrong); i++) {
		struct error error = {.message = ""};

		assert_true(tls_trust_new(&trust, wrong[i], &error) < 0);
		assert_non_null(strstr(error.message, "ca"));
	}
}

/* Whatever comes instead of a handshake ends the connection, or is waited for; nothing is handed on. */
static void garbage_ends_a_handshake(void **state)
{
	struct tls_identity *identity = tls_identity_of(tls_first);
	uint64_t seed = 1;

	(void)state;
	for (uint32_t round = 0; round < unit_rounds(2000); round++) {
		struct end from = end_of(tls_connect_to_node(identity));
		struct end to = end_of(tls_accept_client(identity));
		struct buffer *hello = tls_output(from.tls);

		for (uint64_t flips = unit_random(&seed) % 4 + 1; flips > 0; flips--)
			hello->data[unit_random(&seed) % hello->size] ^=
				(uint8_t)(1u << unit_random(&seed) % 8);
		hello->size -= unit_random(&seed) % 2 * (unit_random(&seed) % hello->size);
		carry(&from, &to, MIB);
		assert_false(tls_is_open(to.tls));
		assert_int_equal(to.heard.size, 0);
		assert_true(to.status != 0 || tls_in_message(to.tls));
		end_free(&from);
		end_free(&to);
	}
	tls_identity_free(identity);
}

static void a_flipped_bit_in_what_is_said_is_found(void **state)
{
	struct tls_identity *identity = tls_identity_of(tls_first);

	(void)state;
	for (size_t at = 0; at < 40; at++) {
		struct end a = end_of(tls_connect_to_node(identity));
		struct end b = end_of(tls_accept_node(identity));

		talk(&a, &b, MIB);
		tls_send(a.tls, span_of_string("transfer 10 to Alice"));
		tls_output(a.tls)->data[at] ^= 1;
		carry(&a, &b, MIB);
		assert_int_equal(b.heard.size, 0);
		assert_true(b.status == -EPROTO || tls_in_message(b.tls));
		end_free(&a);
		end_free(&b);
	}
	tls_identity_free(identity);
}

static void a_connection_goes_on_when_the_identity_is_replaced(void **state)
{
	struct tls_identity *identity = tls_identity_of(tls_first);
	struct end a = end_of(tls_connect_to_node(identity)), b = end_of(tls_accept_node(identity));

	(void)state;
	talk(&a, &b, MIB);
	struct end late = end_of(tls_accept_node(identity));

	assert_false(tls_identity_has_left(identity, b.tls));
	tls_identity_replace(identity, tls_identity_of(tls_second));
	assert_true(tls_identity_has_left(identity, a.tls));
	assert_true(tls_identity_has_left(identity, b.tls));
	tls_send(a.tls, span_of_string("still here"));
	talk(&a, &b, MIB);
	check_heard(&b, "still here", 10);
	end_free(&a);
	end_free(&b);
	a = end_of(tls_connect_to_node(identity));
	talk(&a, &late, MIB);
	assert_int_equal(a.status, -EACCES);
	end_free(&a);
	end_free(&late);
	tls_identity_free(identity);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(nodes_of_one_cluster_talk_in_pieces_of_any_size),
		cmocka_unit_test(a_node_with_another_key_is_refused_and_told_why),
		cmocka_unit_test(a_client_without_a_certificate_is_none_of_the_nodes),
		cmocka_unit_test(a_client_knows_the_cluster_by_fingerprint_or_file),
		cmocka_unit_test(what_is_no_ca_is_refused_by_a_sentence),
		cmocka_unit_test(garbage_ends_a_handshake),
		cmocka_unit_test(a_flipped_bit_in_what_is_said_is_found),
		cmocka_unit_test(a_connection_goes_on_when_the_identity_is_replaced),
	};

	return cmocka_run_group_tests(tests, tls_files_make, tls_files_remove);
}
