#include "node/operate/encryption.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/tls/identity.h"
#include "node/core/core.h"
#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>
#include <time.h>
#include <uv.h>

#define LOOK_MS       10000
#define DAY_S         INT64_C(86400)
#define WARN_DAYS     30
#define REMIND_MS     (3600 * 1000)
#define REMIND_DAY_MS (24 * REMIND_MS)

struct encryption {
	struct node *node;
	uv_timer_t timer;
	uv_work_t work;
	bool looking, asked, closing, timer_closed;
	uint64_t refused;
	int64_t reminded_ms,
		warned_ms; /* when the log said that it is insecure, or that a certificate ends */
	uint8_t hash[SECRET_BYTES]; /* of the files that were looked at last */
	/* what a look has found, between the threads */
	uint8_t found[SECRET_BYTES];
	struct tls_identity *fresh;
	struct error problem;
	int status;
};

static struct tls_files files_of(const struct node_settings *settings)
{
	return (struct tls_files){.cluster_key = settings->cluster_key_file,
				  .certificate = settings->tls_cert_file,
				  .key = settings->tls_key_file,
				  .allow_plain = settings->allow_plain};
}

int encryption_read(const struct node_settings *settings, struct tls_identity **identity,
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
	const struct node_settings *settings = &node->settings;

	return (node->identity == NULL || settings->allow_plain) &&
	       !(address_is_loopback(&settings->client_address) &&
		 address_is_loopback(&settings->peer_address));
}

static int64_t days_left(const struct node *node)
{
	int64_t left_s = tls_identity_ends_s(node->identity) - (int64_t)time(NULL);

	return left_s > 0 ? left_s / DAY_S : 0;
}

static void remind(struct encryption *encryption)
{
	const struct node *node = encryption->node;
	int64_t now_ms = clock_monotonic_ms();

	if (is_insecure(node) &&
	    (encryption->reminded_ms == 0 || now_ms - encryption->reminded_ms >= REMIND_MS)) {
		encryption->reminded_ms = now_ms;
		if (node->identity == NULL)
			log_warn("encryption",
				 "other machines can connect, and nothing is encrypted: generate a "
				 "key with annald --make-cluster-key FILE and set cluster-key-file",
				 "client=%s peer=%s", node->settings.client_listen,
				 node->settings.peer_listen);
		else
			log_warn("encryption",
				 "allow-plain is set, so unencrypted connections are accepted: "
				 "unset it once all nodes and clients use TLS",
				 "");
	}
	if (node->identity != NULL && days_left(node) < WARN_DAYS &&
	    (encryption->warned_ms == 0 || now_ms - encryption->warned_ms >= REMIND_DAY_MS)) {
		encryption->warned_ms = now_ms;
		log_warn("encryption", "a certificate expires soon or has expired: renew it",
			 "days=%" PRId64, days_left(node));
	}
}

static void warn_of_open_key(const char *path)
{
	struct stat status;

	if (stat(path, &status) == 0 && (status.st_mode & S_IROTH) != 0)
		log_warn("encryption",
			 "every user of this machine can read the cluster key, which gives full "
			 "access: restrict it to the user that runs annald (chmod o=)",
			 "file=%s", path);
}

void encryption_tell(struct encryption *encryption)
{
	const struct node *node = encryption->node;

	if (node->identity != NULL)
		log_info("encryption",
			 "connections are encrypted; annald --print-connection prints the URL for "
			 "clients",
			 "certificate=%s",
			 cluster_key_fingerprint(tls_identity_key(node->identity), 0));
	if (node->identity != NULL)
		warn_of_open_key(node->settings.cluster_key_file);
	if (node->identity != NULL && node->settings.reset_login)
		log_warn("encryption",
			 "reset-login is set, so the bootstrap token has full access; restart "
			 "without it once you can log in",
			 "");
	remind(encryption);
}

/* ---- looking at the files ---- */

/* What cannot be used is told once for each content of the files. */
static void look(uv_work_t *work)
{
	struct encryption *encryption = work->data;
	const struct tls_files files = files_of(&encryption->node->settings);

	tls_files_hash(&files, encryption->found);
	encryption->status = 0;
	if (memcmp(encryption->found, encryption->hash, sizeof encryption->hash) != 0)
		encryption->status =
			tls_identity_new(&encryption->fresh, &files, &encryption->problem);
}

static void take(struct encryption *encryption)
{
	struct node *node = encryption->node;

	if (encryption->fresh != NULL) {
		tls_identity_replace(node->identity, encryption->fresh);
		encryption->fresh = NULL;
		encryption->warned_ms = 0;
		log_info("encryption",
			 encryption->status == 0 ? "the changed key and certificates are in use"
						 : "the cluster key in use matches its file",
			 "certificate=%s days=%" PRId64,
			 cluster_key_fingerprint(tls_identity_key(node->identity), 0),
			 days_left(node));
	}
	if (encryption->status != 0) {
		encryption->refused++;
		log_error("encryption",
			  "cannot load a key or certificate: the previous one stays in use",
			  "reason=\"%s\"", encryption->problem.message);
	}
	memcpy(encryption->hash, encryption->found, sizeof encryption->hash);
}

static void free_if_closed(struct encryption *encryption)
{
	if (encryption->timer_closed && !encryption->looking)
		memory_free(encryption);
}

static void looked(uv_work_t *work, int status)
{
	struct encryption *encryption = work->data;
	bool again = encryption->asked;

	encryption->looking = encryption->asked = false;
	if (encryption->closing) {
		tls_identity_free(encryption->fresh);
		free_if_closed(encryption);
		return;
	}
	if (status == 0)
		take(encryption);
	if (again)
		encryption_look(encryption);
}

void encryption_look(struct encryption *encryption)
{
	if (encryption->node->identity == NULL) {
		log_info("node", "SIGHUP has no effect: settings are read only at startup", "");
		return;
	}
	encryption->asked = encryption->looking;
	if (!encryption->looking)
		encryption->looking =
			uv_queue_work(encryption->node->loop, &encryption->work, look, looked) == 0;
}

static void on_timer(uv_timer_t *timer)
{
	struct encryption *encryption = timer->data;

	remind(encryption);
	if (encryption->node->identity != NULL)
		encryption_look(encryption);
}

/* ---- doors ---- */

struct encryption *encryption_new(struct node *node)
{
	struct encryption *encryption = memory_zeroed(1, sizeof *encryption);
	const struct tls_files files = files_of(&node->settings);

	encryption->node = node;
	encryption->work.data = encryption;
	if (node->identity != NULL)
		tls_files_hash(&files, encryption->hash);
	uv_timer_init(node->loop, &encryption->timer);
	encryption->timer.data = encryption;
	uv_timer_start(&encryption->timer, on_timer, LOOK_MS, LOOK_MS);
	return encryption;
}

static void on_closed(uv_handle_t *handle)
{
	struct encryption *encryption = handle->data;

	encryption->timer_closed = true;
	free_if_closed(encryption);
}

void encryption_free(struct encryption *encryption)
{
	ASSERT(!encryption->closing);
	encryption->closing = true;
	uv_close((uv_handle_t *)&encryption->timer, on_closed);
}

void encryption_get_status(const struct encryption *encryption, struct encryption_status *status)
{
	const struct node *node = encryption->node;

	*status = (struct encryption_status){.insecure = is_insecure(node),
					     .refused = encryption->refused};
	if (node->identity != NULL)
		status->certificate_days = (uint64_t)days_left(node);
}
