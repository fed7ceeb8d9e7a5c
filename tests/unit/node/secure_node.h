/*
 * A node that wants a login, and its clients: real sessions on a node without sockets. Included by one program each.
 */
#ifndef TESTS_SECURE_NODE_H
#define TESTS_SECURE_NODE_H

#include "tests/unit/unit.h"

#include "base/tls/identity.h"
#include "node/access/access_inside.h"
#include "node/accounts/admission.h"
#include "node/accounts/audit_writer.h"
#include "tests/unit/node/notation.h"
#include "tests/unit/node/whole_node.h"

/* ---- a node that wants a login ---- */

struct world {
	struct whole_node whole;
	const struct cluster_key *key;
};

static inline void on_changed(struct node *node)
{
	notifier_rights_changed(node->notifier);
}

static inline void on_applied(void *arg, uint64_t first, uint64_t last)
{
	access_applied(((struct node *)arg)->access);
	whole_applied(arg, first, last);
}

static inline struct tls_identity *make_identity(void)
{
	char path[] = "/tmp/annal-key-XXXXXX";
	struct tls_identity *identity;
	struct error error;
	int fd = mkstemp(path);

	assert_true(fd >= 0);
	close(fd);
	unlink(path);
	const struct tls_files files = {.cluster_key = path, .certificate = "", .key = ""};

	assert_int_equal(cluster_key_make(path, &error), 0);
	assert_int_equal(tls_identity_new(&identity, &files, &error), 0);
	unlink(path);
	return identity;
}

static inline struct world *open_world(void)
{
	struct world *world = memory_zeroed(1, sizeof *world);
	const struct access_options options = {.changed = on_changed};
	const struct store_identity cluster = {.node_id = 1, .cluster_id = {1}};
	struct error error;

	whole_node_init(&world->whole);
	assert_int_equal(store_set_identity(world->whole.node.store, &cluster, &error), 0);
	world->whole.node.settings.timeout_ms = 60000; /* a busy machine checks passwords late */
	/* The audit writer saves unstored entries there. */
	snprintf(world->whole.node.settings.data_dir, sizeof world->whole.node.settings.data_dir,
		 "/tmp/annal-node-XXXXXX");
	assert_non_null(mkdtemp(world->whole.node.settings.data_dir));
	world->whole.node.identity = make_identity();
	world->key = tls_identity_key(world->whole.node.identity);

	assert_int_equal(
		access_new(&world->whole.node.access, &world->whole.node, &options, &error), 0);
	world->whole.node.applied = on_applied;
	world->whole.node.admission = admission_new(&world->whole.node, dispatch_admitted);
	world->whole.has_barriers = true;
	return world;
}

static inline void close_world(struct world *world)
{
	char audit[SETTING_TEXT_BYTES + 8];

	admission_free(world->whole.node.admission);
	access_stop(world->whole.node.access);
	whole_node_run_posts(&world->whole);
	access_free(world->whole.node.access);
	whole_node_close(&world->whole);
	tls_identity_free(world->whole.node.identity);
	snprintf(audit, sizeof audit, "%s/audit", world->whole.node.settings.data_dir);
	unlink(audit);
	assert_int_equal(rmdir(world->whole.node.settings.data_dir), 0);
	memory_free(world);
}

/* Runs the posts before the writer's handle closes, as a stopping node does. */
static inline void stop_writer(struct world *world, struct audit_writer *writer)
{
	audit_writer_free(writer);
	whole_node_run_posts(&world->whole);
	whole_node_turn(&world->whole);
}

/* ---- clients ---- */

static inline struct fake_client *connect_client(struct world *world)
{
	struct fake_client *client = memory_zeroed(1, sizeof *client);

	fake_client_open(client, &world->whole);
	return client;
}

static inline void disconnect(struct fake_client *client)
{
	fake_client_close_session(client);
	memory_free(client);
}

/* The answer as text, strings and bin as they are: what it says can be looked for in it. */
static inline const char *call(struct world *world, struct fake_client *client, const char *method,
			       const char *arguments)
{
	static char text[65536];
	struct buffer message = {0};

	mp_write_array(&message, 4);
	mp_write_u64(&message, 0);
	mp_write_u64(&message, 1);
	mp_write_string(&message, method);
	mp_write_array(&message, 1);
	notation_append(&message, arguments);
	buffer_clear(&client->out);
	session_receive(client->session, message.data, message.size);
	assert_true(fake_client_settle(client, &world->whole));
	buffer_close(&message);
	assert_in_range(client->out.size, 1, sizeof text - 1);
	for (size_t i = 0; i < client->out.size; i++)
		text[i] = client->out.data[i] >= 32 && client->out.data[i] < 127
				  ? (char)client->out.data[i]
				  : ' ';
	text[client->out.size] = '\0';
	return text;
}

static inline bool has(const char *text, const char *part)
{
	return strstr(text, part) != NULL;
}

#define assert_says(text, part)                                                                    \
	do {                                                                                       \
		const char *said = (text);                                                         \
		if (!has(said, part))                                                              \
			fail_msg("'%s' is not in: %s", part, said);                                \
	} while (0)

static inline struct fake_client *log_in(struct world *world, const char *arguments)
{
	struct fake_client *client = connect_client(world);

	assert_says(call(world, client, "hello", arguments), "server");
	return client;
}

static inline struct fake_client *first_admin(struct world *world)
{
	char arguments[160];

	snprintf(arguments, sizeof arguments, "{token: '%s'}", cluster_key_token(world->key));
	return log_in(world, arguments);
}

static inline void settle_for(struct world *world, struct fake_client *client, const char *wanted)
{
	for (int i = 0; i < 60000; i++) {
		if (client->out.size > 0 &&
		    memmem(client->out.data, client->out.size, wanted, strlen(wanted)) != NULL)
			return;
		whole_node_turn(&world->whole);
		session_flush(client->session);
		usleep(1000);
	}
	fail_msg("'%s' did not come", wanted);
}

#endif
