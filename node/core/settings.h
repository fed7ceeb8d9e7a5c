/*
 * The settings of annald: one table (settings.c) feeds the configuration file, the environment, the
 * flags, --help and the page in docs/. Any thread may read them, except
 * those that reload (node/reload.h): these belong to the loop thread.
 */
#ifndef NODE_SETTINGS_H
#define NODE_SETTINGS_H

#include "base/address.h"
#include "base/log.h"
#include "base/settings/settings.h"
#include "node/core/proxies.h"
#include "storage/store/store.h"

#define NODE_CLUSTER_NAME "annal" /* the default */

struct node_settings {
	uint64_t node_id;
	char cluster_name[SETTING_TEXT_BYTES];
	char data_dir[SETTING_TEXT_BYTES];
	char log_level[SETTING_TEXT_BYTES], log_format[SETTING_TEXT_BYTES];
	uint64_t max_feature_level; /* 0: no hold */
	char kurrent_acl[SETTING_TEXT_BYTES];
	char client_listen[SETTING_TEXT_BYTES];
	char client_advertise[SETTING_TEXT_BYTES]; /* never empty once prepared */
	uint64_t max_connections;
	char http_listen[SETTING_TEXT_BYTES]; /* empty: HTTP has no port of its own */
	char http_hosts[SETTING_TEXT_BYTES], http_origins[SETTING_TEXT_BYTES];
	char trusted_proxies[SETTING_TEXT_BYTES];
	char peer_listen[SETTING_TEXT_BYTES];
	char peer_advertise[SETTING_TEXT_BYTES]; /* never empty once prepared */
	char initial_members[SETTING_TEXT_BYTES];
	uint64_t election_timeout_ms, heartbeat_ms;
	bool auto_join, pack_log;
	uint64_t max_message, max_append, max_event; /* bytes */
	uint64_t out_queue_bytes;                    /* of one connection */
	uint64_t timeout_ms;                         /* of a request that does not name its own */
	uint64_t tail_bytes, log_retained_bytes, log_trailing_bytes, segment_bytes;
	uint64_t uncompressed_bytes, disk_free_bytes, memory_bytes;
	bool is_memory_auto;
	uint64_t read_threads;
	uint64_t undelete_seconds, audit_days;
	char cluster_key_file[SETTING_TEXT_BYTES]; /* empty: nothing is encrypted */
	bool allow_plain, allow_tls12, same_user_only;
	bool reset_login, fire_timers;
	char providers_file[SETTING_TEXT_BYTES]; /* empty: JWTs are not accepted */
	char tls_cert_file[SETTING_TEXT_BYTES], tls_key_file[SETTING_TEXT_BYTES]; /* or empty */
	/* Made from the texts above by node_settings_prepare. */
	struct address client_address, peer_address; /* to listen on */
	struct address http_address;                 /* the same, unless http_listen is empty */
	struct proxies proxies;
	enum log_level level;
	/*
	 * For simulators alone, which do not encrypt; NULL: none. Clients log in, this is the first token, and who says to be
	 * a node is believed.
	 */
	const char *simulated_token;
	/* the highest level of a cluster that this node reads (base/format/feature_level.h) */
	uint32_t level_highest;
};

extern const struct settings_table node_settings_table;

/* Returns disk-free-bytes. Any thread. */
static inline uint64_t node_settings_disk_floor(const struct node_settings *settings)
{
	return __atomic_load_n(&settings->disk_free_bytes, __ATOMIC_RELAXED);
}

/* Returns the disk space that a scrub leaves free beside its copy of the database. */
static inline uint64_t node_settings_scrub_room(const struct node_settings *settings)
{
	return 2 * settings->disk_free_bytes;
}

/* Replaces each size that is `auto` with its value. node_settings_prepare() does that too. */
void node_settings_resolve_sizes(struct node_settings *settings);
struct store_packing node_settings_packing(const struct node_settings *settings);

/*
 * Checks what the table cannot (addresses, relations between settings), and fills in what follows from other
 * settings. An empty cluster name becomes the data directory's, or the default. -EINVAL, with a message that names the setting.
 */
int node_settings_prepare(struct node_settings *settings, struct error *error);

#endif
