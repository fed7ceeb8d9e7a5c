/* The cluster key: what is made can be read, the same file gives the same token, and anything else is refused. */
#include "tests/unit/unit.h"

#include "base/buffer.h"
#include "base/tls/cluster_key.h"
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

static char directory[] = "/tmp/annal-key-XXXXXX";
static char first[64], second[64], both[64];

static int set_up(void **state)
{
	struct error error;

	(void)state;
	assert_non_null(mkdtemp(directory));
	snprintf(first, sizeof first, "%s/first", directory);
	snprintf(second, sizeof second, "%s/second", directory);
	snprintf(both, sizeof both, "%s/both", directory);
	assert_int_equal(cluster_key_make(first, &error), 0);
	assert_int_equal(cluster_key_make(second, &error), 0);
	return 0;
}

static int tear_down(void **state)
{
	(void)state;
	unlink(first);
	unlink(second);
	unlink(both);
	return rmdir(directory);
}

static struct buffer content(const char *path)
{
	struct buffer text;
	int file = open(path, O_RDONLY);

	assert_true(file >= 0);
	buffer_init(&text);
	text.size = (size_t)read(file, buffer_reserve(&text, 65536), 65536);
	close(file);
	return text;
}

static void write_both(struct span a, struct span b)
{
	int file = open(both, O_WRONLY | O_CREAT | O_TRUNC, 0600);

	assert_int_equal(write(file, a.data, a.size), a.size);
	assert_int_equal(write(file, b.data, b.size), b.size);
	close(file);
}

static struct cluster_key *read_key(const char *path)
{
	struct cluster_key *key;
	struct error error;
	int status = cluster_key_read(&key, path, &error);

	if (status != 0)
		fail_msg("%s", error.message);
	return key;
}

static void a_key_is_for_its_owner_alone_and_never_overwritten(void **state)
{
	struct error error;
	struct stat found;
	struct buffer before = content(first);

	(void)state;
	assert_int_equal(stat(first, &found), 0);
	assert_int_equal(found.st_mode & 0777, 0600);
	assert_int_equal(cluster_key_make(first, &error), -EEXIST);
	struct buffer after = content(first);

	assert_true(span_equal(buffer_span(&before), buffer_span(&after)));
	buffer_close(&before);
	buffer_close(&after);
}

static void the_same_file_gives_the_same_token_and_another_one_another(void **state)
{
	struct cluster_key *one = read_key(first), *again = read_key(first),
			   *other = read_key(second);
	const char *token = cluster_key_token(one);

	(void)state;
	assert_int_equal(strlen(token), SECRET_TEXT_BYTES - 1);
	assert_string_equal(token, cluster_key_token(again));
	assert_string_not_equal(token, cluster_key_token(other));
	assert_string_equal(cluster_key_fingerprint(one, 0), cluster_key_fingerprint(again, 0));
	assert_string_not_equal(cluster_key_fingerprint(one, 0), cluster_key_fingerprint(other, 0));
	assert_memory_equal(cluster_key_fingerprint(one, 0), "sha256:", 7);
	assert_true(cluster_key_is_token(one, span_of_string(token)));
	assert_false(cluster_key_is_token(one, span_of(token, 63)));
	assert_false(cluster_key_is_token(one, span_of("", 0)));
	assert_false(cluster_key_is_token(other, span_of_string(token)));
	cluster_key_free(one);
	cluster_key_free(again);
	cluster_key_free(other);
}

static void two_pairs_are_known_by_both_tokens_in_any_order(void **state)
{
	struct cluster_key *one = read_key(first), *two = read_key(second);
	struct buffer a = content(first), b = content(second);

	(void)state;
	write_both(buffer_span(&a), buffer_span(&b));
	struct cluster_key *key = read_key(both);

	assert_int_equal(cluster_key_count(key), 2);
	assert_string_equal(cluster_key_token(key), cluster_key_token(one));
	assert_string_equal(cluster_key_fingerprint(key, 1), cluster_key_fingerprint(two, 0));
	assert_true(cluster_key_is_token(key, span_of_string(cluster_key_token(one))));
	assert_true(cluster_key_is_token(key, span_of_string(cluster_key_token(two))));
	cluster_key_free(key);
	cluster_key_free(one);
	cluster_key_free(two);
	buffer_close(&a);
	buffer_close(&b);
}

static void check_refused(struct span a, struct span b, const char *words)
{
	struct cluster_key *key;
	struct error error;

	write_both(a, b);
	assert_int_equal(cluster_key_read(&key, both, &error), -EINVAL);
	if (strstr(error.message, words) == NULL)
		fail_msg("\"%s\" is not in: %s", words, error.message);
}

/* A file that is cut off anywhere is refused, unless only the line end behind it is missing. */
static void what_is_no_key_is_refused_by_a_sentence(void **state)
{
	struct buffer a = content(first), b = content(second);
	const char *certificate = strstr((char *)a.data, "-----BEGIN CERT");
	size_t key_size = (size_t)(certificate - (char *)a.data);
	struct span none = span_of("", 0);

	(void)state;
	check_refused(none, none, "is not a cluster key");
	check_refused(span_of_string("hello\n"), none, "is not a cluster key");
	check_refused(span_of(a.data, key_size), none, "is not a cluster key");
	check_refused(span_of(certificate, a.size - key_size), none, "is not a cluster key");
	check_refused(span_of(certificate, a.size - key_size), buffer_span(&b),
		      "no matching private key");
	for (size_t size = 0; size + 1 < a.size; size += 7)
		check_refused(span_of(a.data, size), none, both);
	buffer_close(&a);
	buffer_close(&b);
}

static void secrets_are_told_apart(void **state)
{
	uint8_t salt[SECRET_SALT_BYTES] = {1}, hash[SECRET_BYTES], again[SECRET_BYTES];
	char text[SECRET_TEXT_BYTES];

	(void)state;
	secret_hash(span_of_string("abc"), hash);
	secret_text(hash, text);
	assert_string_equal(text,
			    "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad");
	secret_of_password(span_of_string("a word"), salt, hash);
	secret_of_password(span_of_string("a word"), salt, again);
	assert_true(secret_equal(span_of(hash, sizeof hash), span_of(again, sizeof again)));
	salt[0] = 2;
	secret_of_password(span_of_string("a word"), salt, again);
	assert_false(secret_equal(span_of(hash, sizeof hash), span_of(again, sizeof again)));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_key_is_for_its_owner_alone_and_never_overwritten),
		cmocka_unit_test(the_same_file_gives_the_same_token_and_another_one_another),
		cmocka_unit_test(two_pairs_are_known_by_both_tokens_in_any_order),
		cmocka_unit_test(what_is_no_key_is_refused_by_a_sentence),
		cmocka_unit_test(secrets_are_told_apart),
	};

	return cmocka_run_group_tests(tests, set_up, tear_down);
}
