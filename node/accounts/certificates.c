#include "node/accounts/certificates.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/socket_owner.h"
#include "base/tls/identity.h"
#include "node/access/token_expiry.h"
#include "node/core/container.h"
#include "node/core/core.h"
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <uv.h>

#define LOOK_MS       10000
#define DAY_S         INT64_C(86400)
#define WARN_DAYS     30
#define REMIND_MS     (3600 * 1000)
#define REMIND_DAY_MS (24 * REMIND_MS)

struct certificates {
	struct node *node;
	uv_timer_t timer;
	uv_work_t work;
	bool looking, asked, closing, timer_closed;
	uint64_t refused;
	int64_t reminded_ms,
		warned_ms; /* when the log said that it is insecure, or that a certificate ends */
	int64_t tokens_due_ms;      /* when to look for expiring tokens */
	uint8_t hash[SECRET_BYTES]; /* of the files that were looked at last */
	bool was_public;            /* the cluster key, at that time */
	/* what a look has found, between the threads */
	uint8_t found[SECRET_BYTES];
	bool was_readable, is_public;
	struct tls_identity *fresh;
	struct error problem;
	int status;
};

static struct tls_files files_of(const struct node_settings *settings)
{
	return (struct tls_files){.cluster_key = settings->cluster_key_file,
				  .certificate = settings->tls_cert_file,
				  .key = settings->tls_key_file,
				  .allow_plain = settings->allow_plain,
				  .allow_tls12 = settings->allow_tls12};
}

static bool is_local(const struct node_settings *settings)
{
	return address_is_loopback(&settings->client_address) &&
	       address_is_loopback(&settings->peer_address);
}

bool certificates_may_be_open(const struct node_settings *settings)
{
	return settings->allow_plain || container_replaces_kurrentdb();
}

/* Returns whether every user can read the file, which also requires that they can search all directories above it. */
static bool is_public(const char *file)
{
	char path[PATH_MAX];
	struct stat status;

	if (stat(file, &status) != 0 || (status.st_mode & S_IROTH) == 0)
		return false;
	if (realpath(file, path) == NULL)
		return true;
	for (char *slash = strrchr(path, '/'); slash != NULL && slash != path;
	     slash = strrchr(path, '/')) {
		*slash = '\0';
		if (stat(path, &status) == 0 && (status.st_mode & S_IXOTH) == 0)
			return false;
	}
	return true;
}

static int reject_public_key(const char *key, struct error *error)
{
	return error_set(error, -EINVAL,
			 "every user of this machine can read the cluster key %.200s, which gives "
			 "full access to the cluster; give the file to the user that runs annald, "
			 "and run `chmod o-r` on it, or mount a secret with mode 0440",
			 key);
}

int certificates_check(const struct node_settings *settings, struct error *error)
{
	const char *key = settings->cluster_key_file;
	const bool has_login = key[0] != '\0' || settings->simulated_token != NULL;

	if (!has_login && !certificates_may_be_open(settings) && !is_local(settings))
		return error_set(
			error, -EINVAL,
			"this node has no cluster key, so anyone who can reach %.60s could read "
			"and erase every event. " CERTIFICATES_REMEDY,
			address_is_loopback(&settings->client_address) ? settings->peer_listen
								       : settings->client_listen);
	if (settings->same_user_only && !socket_table_is_readable())
		return error_set(
			error, -EINVAL,
			"same-user-only, which `annal preload` uses too, requires /proc/net/tcp to "
			"identify the user of a connection; run this command where /proc is "
			"complete, for example without systemd's ProcSubset=pid");
	return is_public(key) ? reject_public_key(key, error) : 0;
}

int certificates_read(const struct node_settings *settings, struct tls_identity **identity,
		      struct error *error)
{
	struct tls_files files = files_of(settings);

	/* Other nodes need this one, and do not see a certificate of its own. */
	files.first = true;
	*identity = NULL;
	return files.cluster_key[0] != '\0' ? tls_identity_new(identity, &files, error) : 0;
}

/* ---- what the log says ---- */

static bool is_insecure(const struct node *node)
{
	return (node->identity == NULL || node->settings.allow_plain) && !is_local(&node->settings);
}

static int64_t days_left(const struct node *node)
{
	int64_t left_s =
		tls_identity_ends_s(node->identity) - cluster_clock_ns(&node->clock) / 1000000000;

	return left_s > 0 ? left_s / DAY_S : 0;
}

static void remind(struct certificates *certificates)
{
	const struct node *node = certificates->node;
	int64_t now_ms = clock_monotonic_ms();

	if (is_insecure(node) &&
	    (certificates->reminded_ms == 0 || now_ms - certificates->reminded_ms >= REMIND_MS)) {
		certificates->reminded_ms = now_ms;
		if (node->identity == NULL)
			log_warn("encryption",
				 "this node accepts connections from other machines, but nothing "
				 "is encrypted; to enable TLS, generate a key with `annald "
				 "--make-cluster-key FILE` and set cluster-key-file",
				 "client=%s peer=%s", node->settings.client_listen,
				 node->settings.peer_listen);
		else
			log_warn("encryption",
				 "allow-plain is set, so unencrypted connections are accepted; "
				 "disable this setting once all nodes and clients use TLS",
				 "");
	}
	if (node->identity != NULL && days_left(node) < WARN_DAYS &&
	    (certificates->warned_ms == 0 || now_ms - certificates->warned_ms >= REMIND_DAY_MS)) {
		certificates->warned_ms = now_ms;
		log_warn("encryption",
			 "a certificate expires soon or has expired; renew the certificate to keep "
			 "TLS connections working",
			 "days=%" PRId64, days_left(node));
	}
	if (now_ms >= certificates->tokens_due_ms)
		certificates->tokens_due_ms =
			now_ms + (token_expiry_warn(node->access) ? REMIND_DAY_MS : REMIND_MS);
}

void certificates_tell(struct certificates *certificates)
{
	const struct node *node = certificates->node;

	if (node->identity != NULL)
		log_info("encryption",
			 "connections are encrypted; run `annald --print-connection` to get the "
			 "URL for clients",
			 "certificate=%s",
			 cluster_key_fingerprint(tls_identity_key(node->identity), 0));
	if (node->identity != NULL && node->settings.reset_login)
		log_warn("encryption",
			 "reset-login is set, so the bootstrap token has full access; after you "
			 "regain administrator access, restart the node without reset-login",
			 "");
	remind(certificates);
}

/* ---- looking at the files ---- */

/* What cannot be used is told once for each content of the files. */
static void look(uv_work_t *work)
{
	struct certificates *certificates = work->data;
	const struct tls_files files = files_of(&certificates->node->settings);

	certificates->was_readable = tls_files_hash(&files, certificates->found);
	certificates->status = 0;
	certificates->is_public = is_public(files.cluster_key);
	if (memcmp(certificates->found, certificates->hash, sizeof certificates->hash) == 0 &&
	    certificates->is_public == certificates->was_public)
		return;
	/* The next start would reject such a key, on every node alike. */
	certificates->status =
		certificates->is_public
			? reject_public_key(files.cluster_key, &certificates->problem)
			: tls_identity_new(&certificates->fresh, &files, &certificates->problem);
}

static void take(struct certificates *certificates)
{
	struct node *node = certificates->node;

	if (certificates->fresh != NULL) {
		tls_identity_replace(node->identity, certificates->fresh);
		certificates->fresh = NULL;
		certificates->warned_ms = 0;
		log_info("encryption",
			 certificates->status == 0
				 ? "reloaded the key and certificates because their files changed"
				 : "the cluster key in use matches its file",
			 "certificate=%s days=%" PRId64,
			 cluster_key_fingerprint(tls_identity_key(node->identity), 0),
			 days_left(node));
	}
	if (certificates->status != 0) {
		certificates->refused++;
		log_error("encryption",
			  "cannot load a key or certificate; continuing to use the previously "
			  "loaded version",
			  "reason=\"%s\"", certificates->problem.message);
	}
	/* If the system has failed between the hash and the load, the next look must load the same contents again. */
	if (certificates->status != 0 && certificates->was_readable && !certificates->is_public &&
	    (certificates->problem.code == 0 || error_may_pass(certificates->status)))
		return;
	memcpy(certificates->hash, certificates->found, sizeof certificates->hash);
	certificates->was_public = certificates->is_public;
}

static void free_if_closed(struct certificates *certificates)
{
	if (certificates->timer_closed && !certificates->looking)
		memory_free(certificates);
}

static void looked(uv_work_t *work, int status)
{
	struct certificates *certificates = work->data;
	bool again = certificates->asked;

	certificates->looking = certificates->asked = false;
	if (certificates->closing) {
		tls_identity_free(certificates->fresh);
		free_if_closed(certificates);
		return;
	}
	if (status == 0)
		take(certificates);
	if (again)
		certificates_look(certificates);
}

void certificates_look(struct certificates *certificates)
{
	if (certificates->node->identity == NULL)
		return;
	certificates->asked = certificates->looking;
	if (!certificates->looking)
		certificates->looking = uv_queue_work(certificates->node->loop, &certificates->work,
						      look, looked) == 0;
}

static void on_timer(uv_timer_t *timer)
{
	struct certificates *certificates = timer->data;

	remind(certificates);
	certificates_look(certificates);
}

/* ---- doors ---- */

struct certificates *certificates_new(struct node *node)
{
	struct certificates *certificates = memory_zeroed(1, sizeof *certificates);
	const struct tls_files files = files_of(&node->settings);

	certificates->node = node;
	certificates->work.data = certificates;
	if (node->identity != NULL)
		(void)tls_files_hash(&files, certificates->hash);
	uv_timer_init(node->loop, &certificates->timer);
	certificates->timer.data = certificates;
	uv_timer_start(&certificates->timer, on_timer, LOOK_MS, LOOK_MS);
	return certificates;
}

static void on_closed(uv_handle_t *handle)
{
	struct certificates *certificates = handle->data;

	certificates->timer_closed = true;
	free_if_closed(certificates);
}

void certificates_free(struct certificates *certificates)
{
	ASSERT(!certificates->closing);
	certificates->closing = true;
	uv_close((uv_handle_t *)&certificates->timer, on_closed);
}

void certificates_get_status(const struct certificates *certificates,
			     struct certificates_status *status)
{
	const struct node *node = certificates->node;

	*status = (struct certificates_status){.insecure = is_insecure(node),
					       .refused = certificates->refused};
	if (node->identity != NULL)
		status->certificate_days = (uint64_t)days_left(node);
}
