/* The table of settings, and what it cannot check: addresses, relations, names with quotes or comments in them. */
#include "node/core/settings.h"

#include "base/format/feature_level.h"
#include "base/limits.h"
#include "base/log.h"
#include "base/memory_limit.h"
#include "base/settings/settings_value.h"
#include "node/core/container.h"
#include "node/core/data_dir.h"
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

/* A row may end with RELOADS. Components that copy such a setting are updated in node/reload.c. */
#define RELOADS .reloads = true
#define TEXT(section, name, field, default_value, placeholder, required, ...)                      \
	{section,                                                                                  \
	 name,                                                                                     \
	 SETTING_TEXT,                                                                             \
	 offsetof(struct node_settings, field),                                                    \
	 default_value,                                                                            \
	 0,                                                                                        \
	 0,                                                                                        \
	 placeholder,                                                                              \
	 required,                                                                                 \
	 .help = __VA_ARGS__}
/* For names under which earlier versions have made something, quotes and comments included: see judge_name. */
#define LITERAL(section, name, field, default_value, placeholder, ...)                             \
	{section,                                                                                  \
	 name,                                                                                     \
	 SETTING_LITERAL,                                                                          \
	 offsetof(struct node_settings, field),                                                    \
	 default_value,                                                                            \
	 0,                                                                                        \
	 0,                                                                                        \
	 placeholder,                                                                              \
	 true,                                                                                     \
	 .help = __VA_ARGS__}
#define NUMBER(section, name, field, default_value, min, max, placeholder, ...)                    \
	{section,       name,                                                                      \
	 SETTING_U64,   offsetof(struct node_settings, field),                                     \
	 default_value, min,                                                                       \
	 max,           placeholder,                                                               \
	 false,         .help = __VA_ARGS__}
#define BYTES(section, name, field, default_value, min, max, ...)                                  \
	{section,       name,                                                                      \
	 SETTING_BYTES, offsetof(struct node_settings, field),                                     \
	 default_value, min,                                                                       \
	 max,           "BYTES",                                                                   \
	 false,         .help = __VA_ARGS__}

#define SWITCH(section, name, field, default_value, ...)                                           \
	{section,                                                                                  \
	 name,                                                                                     \
	 SETTING_BOOL,                                                                             \
	 offsetof(struct node_settings, field),                                                    \
	 default_value,                                                                            \
	 0,                                                                                        \
	 0,                                                                                        \
	 NULL,                                                                                     \
	 false,                                                                                    \
	 .help = __VA_ARGS__}

static const struct setting rows[] = {
	NUMBER("node", "node-id", node_id, "1", 1, INT64_MAX, "ID",
	       "The node's ID within the cluster. Never reuse an ID, even for a node that has lost "
	       "its data."),
	LITERAL("node", "cluster-name", cluster_name, NODE_CLUSTER_NAME, "NAME",
		"The cluster's name. It must be the same on all nodes; nodes with different names "
		"reject each other. If it is not set, an existing data directory keeps its name."),
	LITERAL("node", "data-dir", data_dir, NULL, "DIR",
		"The node's data directory. It is created if it does not exist, and must not be "
		"shared."),
	TEXT("node", "log-level", log_level, "info", "LEVEL", true,
	     "The minimum level of messages logged to standard error: error, warn, info or debug.",
	     RELOADS),
	TEXT("node", "log-format", log_format, "text", "FORMAT", true,
	     "The log format: text (key=value) or json."),
	NUMBER("node", "max-feature-level", max_feature_level, "0", 0, 255, "LEVEL",
	       "Holds the cluster's feature level at or below this value while this node is a "
	       "member, so that an upgrade can be rolled back. 0 sets no hold, and the lowest hold "
	       "is 21. The level is never lowered.",
	       RELOADS),
	SWITCH("node", "fire-timers", fire_timers, "yes",
	       "Whether this node fires due timers while it leads. Turn it off on all nodes while "
	       "you import a history in several steps.",
	       RELOADS),
	TEXT("client", "client-listen", client_listen, "127.0.0.1:7001", "HOST:PORT", true,
	     "The listen address for clients. Other nodes also use it to forward requests "
	     "and catch up."),
	TEXT("client", "client-advertise", client_advertise, NULL, "HOST:PORT", false,
	     "The client address to announce to clients and other nodes. Defaults to "
	     "client-listen."),
	NUMBER("client", "max-connections", max_connections, "4096", 1, 1000000, "COUNT",
	       "The maximum number of client connections. Further connections are rejected with "
	       "OVERLOADED. A low limit on open files reduces it, because the node reserves up to "
	       "256 files."),
	TEXT("http", "http-listen", http_listen, NULL, "HOST:PORT", false,
	     "An additional address that serves only health checks and /metrics, for monitoring "
	     "systems without access to the client port."),
	TEXT("http", "http-hosts", http_hosts, NULL, "NAMES", false,
	     "Comma-separated host names to accept in the HTTP Host header. IP addresses, "
	     "localhost and the names in client-listen, client-advertise and http-listen are "
	     "always accepted."),
	TEXT("http", "http-origins", http_origins, NULL, "ORIGINS", false,
	     "Comma-separated origins that may make cross-origin (CORS) requests, such as "
	     "https://shop.example."),
	TEXT("http", "trusted-proxies", trusted_proxies, NULL, "ADDRESSES", false,
	     "Comma-separated IP addresses or CIDR ranges of proxies whose X-Forwarded-For header "
	     "identifies HTTP and gRPC clients."),
	TEXT("peer", "peer-listen", peer_listen, "127.0.0.1:7101", "HOST:PORT", true,
	     "The listen address for Raft traffic."),
	TEXT("peer", "peer-advertise", peer_advertise, NULL, "HOST:PORT", false,
	     "The peer address to announce to other nodes. Defaults to peer-listen."),
	TEXT("peer", "initial-members", initial_members, NULL, "MEMBERS", false,
	     "The members of a new cluster, identical on each of them: "
	     "ID=PEERHOST:PORT/CLIENTHOST:PORT,… If empty, the node forms a single-node cluster. "
	     "Ignored once the data directory is initialized."),
	SWITCH("peer", "auto-join", auto_join, "no",
	       "Whether a node with an empty data directory joins the running cluster by itself, "
	       "under a new ID, and removes the member that had its peer address. Requires "
	       "initial-members to list all nodes."),
	NUMBER("peer", "election-timeout-ms", election_timeout_ms, "500", 50, 60000, "MS",
	       "Milliseconds without contact from the leader before a node starts an election. "
	       "Must be at least three times heartbeat-ms."),
	NUMBER("peer", "heartbeat-ms", heartbeat_ms, "50", 10, 20000, "MS",
	       "Milliseconds between the heartbeats of an idle leader."),
	SWITCH("peer", "pack-log", pack_log, "yes",
	       "Whether to compress Raft log entries with LZ4 while this node is the leader. Every "
	       "node can decompress them, regardless of this setting."),
	TEXT("security", "cluster-key-file", cluster_key_file, NULL, "FILE", false,
	     "The cluster key created by annald --make-cluster-key, identical on all nodes. It "
	     "enables TLS on both ports and requires clients to authenticate."),
	TEXT("security", "tls-cert-file", tls_cert_file, NULL, "FILE", false,
	     "A PEM certificate to present to clients, followed by any intermediate certificates. "
	     "Defaults to the certificate in cluster-key-file, which nodes always use with each "
	     "other."),
	TEXT("security", "tls-key-file", tls_key_file, NULL, "FILE", false,
	     "The PEM private key for tls-cert-file. Defaults to the same file."),
	SWITCH("security", "allow-tls12", allow_tls12, "no",
	       "Whether clients may use TLS 1.2, which .NET requires on macOS and older Windows. "
	       "Nodes always use TLS 1.3 with each other."),
	SWITCH("security", "allow-plain", allow_plain, "no",
	       "Whether to accept plaintext connections and unauthenticated clients, which gives "
	       "them full access. Without cluster-key-file, a node requires it to listen on a "
	       "network "
	       "address, or to serve a store that has accounts."),
	SWITCH("security", "same-user-only", same_user_only, "no",
	       "Whether to accept connections only from this machine's processes that run as the "
	       "node's user or as root. It protects a temporary node that has no cluster key."),
	TEXT("security", "kurrent-acl", kurrent_acl, "refuse", "MODE", true,
	     "What to do when a KurrentDB client writes stream metadata that contains $acl, which "
	     "annal does not enforce: refuse the write, or ignore the ACL."),
	TEXT("security", "providers-file", providers_file, NULL, "FILE", false,
	     "A JSON file that declares accounts, and which signed tokens (JWTs) may use them. "
	     "Requires cluster-key-file."),
	SWITCH("security", "reset-login", reset_login, "no",
	       "Whether to accept the bootstrap token even though an administrator exists. Use it "
	       "to recover from lost credentials."),
	BYTES("limits", "max-message", max_message, "16M", 64 * KIB, GIB,
	      "The maximum size of a client message. Must be at least twice max-append."),
	BYTES("limits", "max-append", max_append, "8M", 4 * KIB, LIMIT_APPEND_BYTES,
	      "The maximum total size of the data and metadata in one append."),
	BYTES("limits", "max-event", max_event, "4M", KIB, LIMIT_EVENT_BYTES,
	      "The maximum total size of the data and metadata of one event."),
	BYTES("limits", "out-queue-bytes", out_queue_bytes, "8M", 64 * KIB, GIB,
	      "The maximum size of unsent responses per connection. Above it, the node stops "
	      "reading requests, and closes the connection after 5 seconds without progress."),
	NUMBER("limits", "timeout-ms", timeout_ms, "5000", 1, LIMIT_TIMEOUT_MS_MAX, "MS",
	       "The timeout in milliseconds for requests that do not set timeout_ms."),
	BYTES("limits", "memory-bytes", memory_bytes, "auto", MEMORY_TESTED_BYTES / 2, 0,
	      "The memory that the node may use. Below 6 GiB, its queues and caches shrink, and "
	      "clients wait longer. "
	      "`auto` is the machine's memory, or the limit of the node's control groups if that "
	      "is lower."),
	BYTES("limits", "tail-bytes", tail_bytes, "auto", MIB, 16 * GIB,
	      "The size of the records in memory that are not yet flushed to the database. Above "
	      "it, appends slow down until the flush "
	      "catches up. At twice this size, they are rejected, or wait if memory-bytes is below "
	      "6 GiB. `auto` is 64 MiB, or about 8 MiB if memory-bytes is below 900 MiB."),
	BYTES("limits", "uncompressed-bytes", uncompressed_bytes, "4G", 0, MIB *GIB,
	      "The size of the newest records that stay uncompressed in the database. Older "
	      "records "
	      "take less space, but more CPU time to read. Raising it decompresses nothing."),
	BYTES("limits", "log-retained-bytes", log_retained_bytes, "auto", MIB, GIB,
	      "The size at which the Raft log is compacted. The whole Raft log is read at "
	      "startup. `auto` is 48 MiB, or 16 MiB if memory-bytes is below 900 MiB."),
	BYTES("limits", "log-trailing-bytes", log_trailing_bytes, "auto", 256 * KIB, GIB,
	      "How much of the Raft log to keep after compaction, for followers that lag briefly. "
	      "Must be less than log-retained-bytes. `auto` is 16 MiB, or 4 MiB if "
	      "memory-bytes is below 900 MiB."),
	BYTES("limits", "segment-bytes", segment_bytes, "16M", MIB, GIB,
	      "The size of each Raft log file. Must be larger than max-append."),
	BYTES("limits", "disk-free-bytes", disk_free_bytes, "512M", 0, 0,
	      "Appends are rejected while the file system of data-dir has less free space. The "
	      "rest is reserved for elections and operator actions.",
	      RELOADS),
	NUMBER("limits", "read-threads", read_threads, "4", 1, 256, "COUNT",
	       "The number of threads that read from the database for one account. A node has "
	       "twice as many, so that one account's reads of cold data do not delay the others."),
	NUMBER("limits", "undelete-seconds", undelete_seconds, "604800", 0, 315360000, "SECONDS",
	       "Seconds for which a deleted stream can be undeleted. The leader's value at the "
	       "time of the deletion applies."),
	NUMBER("limits", "audit-days", audit_days, "400", 0, 36500, "DAYS",
	       "Days to keep audit log entries; 0 keeps them forever. The leader's value applies."),
};

const struct settings_table node_settings_table = {rows, sizeof rows / sizeof rows[0], "ANNAL_"};

static int prepare_address(const char *name, const char *text, struct address *address,
			   struct error *error)
{
	int status = address_parse(text, address, error);

	if (status != 0)
		error_prefix(error, "%s", name);
	return status;
}

static bool is_wildcard(const struct address *address)
{
	return strcmp(address->host, "0.0.0.0") == 0 || strcmp(address->host, "::") == 0;
}

/* Nobody can connect to a wildcard address or to port 0. A single container is reached through a port of its host. */
static int prepare_advertised(const char *name, char *text, const struct address *listen,
			      struct error *error)
{
	struct address address = *listen;

	if (is_wildcard(listen) && container_is_used())
		snprintf(address.host, sizeof address.host, "127.0.0.1");
	if (text[0] == '\0')
		address_format(&address, text);
	int status = prepare_address(name, text, &address, error);

	if (status != 0)
		return status;
	if (address.port == 0 || is_wildcard(&address))
		return error_set(error, -EINVAL,
				 "%s: clients and peers cannot connect to %s; set %s to an address "
				 "at which other machines can reach this node",
				 name, text, name);
	return 0;
}

void node_settings_resolve_sizes(struct node_settings *settings)
{
	settings->is_memory_auto = settings->memory_bytes == 0;
	if (settings->is_memory_auto)
		settings->memory_bytes = memory_found_bytes;
	const struct memory_budgets budgets = memory_budgets_for(settings->memory_bytes);

	if (settings->tail_bytes == 0)
		settings->tail_bytes = budgets.tail_bytes;
	/* A default must not make an explicit log-retained-bytes invalid. */
	if (settings->log_trailing_bytes == 0)
		settings->log_trailing_bytes =
			settings->log_retained_bytes == 0 ||
					budgets.log_trailing_bytes < settings->log_retained_bytes
				? budgets.log_trailing_bytes
				: settings->log_retained_bytes / 3;
	/* A log-trailing-bytes that is valid on a large machine stays valid. */
	if (settings->log_retained_bytes == 0)
		settings->log_retained_bytes =
			settings->log_trailing_bytes < budgets.log_retained_bytes
				? budgets.log_retained_bytes
				: LIMIT_LOG_RETAINED_BYTES;
}

static int check_relations(const struct node_settings *settings, struct error *error)
{
	if (settings->election_timeout_ms < 3 * settings->heartbeat_ms)
		return error_set(error, -EINVAL,
				 "election-timeout-ms (%llu) must be at least three times "
				 "heartbeat-ms (%llu)",
				 (unsigned long long)settings->election_timeout_ms,
				 (unsigned long long)settings->heartbeat_ms);
	if (settings->max_event > settings->max_append)
		return error_set(error, -EINVAL, "max-event must not be larger than max-append");
	if (settings->max_message < 2 * settings->max_append)
		return error_set(error, -EINVAL, "max-message must be at least twice max-append");
	if (settings->log_trailing_bytes >= settings->log_retained_bytes)
		return error_set(error, -EINVAL,
				 "log-trailing-bytes must be less than log-retained-bytes");
	if (settings->segment_bytes < settings->max_append + 2 * MIB)
		return error_set(error, -EINVAL,
				 "segment-bytes must be at least 2 MiB more than max-append");
	return 0;
}

/* ---- what is named with quotes, comments, '~' or a variable ---- */

/* Whether a node has run on a folder of exactly this name. */
static bool is_data_folder(const char *path)
{
	char name[SETTING_TEXT_BYTES + 8];

	snprintf(name, sizeof name, "%s/store", path);
	return access(name, F_OK) == 0;
}

static bool is_name_of_data(const struct node_settings *settings)
{
	char name[SETTING_TEXT_BYTES + 1];
	struct error error;

	return data_dir_cluster(settings->data_dir, name, sizeof name, &error) == 0 &&
	       strcmp(name, settings->cluster_name) == 0;
}

/* `~`, `$NAME` or `${NAME}` before a path, as a shell has them; NULL: none, or nothing is known by that name. */
static const char *variable_before(const char *path, const char **rest)
{
	char name[64];
	bool braces = path[0] == '$' && path[1] == '{';
	size_t begin = braces ? 2 : 1, size = strcspn(path + begin, braces ? "}" : "/");

	if (path[0] == '~' && path[1] == '/') {
		*rest = path + 1;
		return getenv("HOME");
	}
	if (path[0] != '$' || size >= sizeof name)
		return NULL;
	snprintf(name, sizeof name, "%.*s", (int)size, path + begin);
	*rest = path + begin + size;
	*rest += braces && **rest == '}';
	return getenv(name);
}

/* What the operator probably meant by the value. */
static void guess_meant(const char *value, char meant[SETTING_TEXT_BYTES])
{
	char bare[SETTING_TEXT_BYTES];
	const char *rest = NULL;

	setting_bare(value, bare);
	const char *before = variable_before(bare, &rest);

	if (before != NULL)
		snprintf(meant, SETTING_TEXT_BYTES, "%.500s%.500s", before, rest);
	else if (bare[0] == '$')
		snprintf(meant, SETTING_TEXT_BYTES, "/var/lib/annal");
	else
		memcpy(meant, bare, sizeof bare);
}

/*
 * Earlier versions took such a value as it stands. What they made under it stays in use, but nothing new is made
 * under such a name. The value is not corrected in silence, since an earlier version would make another folder from
 * the same file.
 */
static int judge_name(const char *setting, const char *value, bool exists, struct error *error)
{
	char meant[SETTING_TEXT_BYTES];

	guess_meant(value, meant);
	if (strcmp(value, meant) == 0)
		return 0;
	if (!exists)
		return error_set(
			error, -EINVAL,
			"%s: quotes, '#' comments, '~' and '$' have no special meaning and would "
			"be taken literally in the value %.300s; write %s = %.300s instead",
			setting, value, setting, meant);
	log_warn("settings",
		 "a setting's value contains quotes, a comment, '~' or '$'; these characters are "
		 "treated as literal text",
		 "%s=%s", setting, value);
	return 0;
}

/* Drops blanks behind commas: other members may have been configured without them. */
static void drop_blanks(char *text)
{
	char *to = text;

	for (; *text != '\0'; text++)
		if (*text != ' ' && *text != '\t')
			*to++ = *text;
	*to = '\0';
}

/* As browsers send it: "https://shop.example", with a port where it is another than usual. */
static bool is_origin(const char *text, size_t size)
{
	const char *scheme = memmem(text, size, "://", 3);
	const char *host = scheme != NULL ? scheme + 3 : text;

	return scheme > text && host < text + size &&
	       memchr(host, '/', (size_t)(text + size - host)) == NULL;
}

static bool is_host_name(const char *text, size_t size)
{
	return size > 0 && memchr(text, '/', size) == NULL && memchr(text, ':', size) == NULL;
}

/* What no browser sends would let nobody in, and say nothing. Drops the blanks beside commas. */
static int prepare_list(const char *setting, char *list, bool (*is_right)(const char *, size_t),
			const char *wanted, struct error *error)
{
	for (const char *at = list; *at != '\0'; at += *at == ',') {
		size_t size = strcspn(at, ","), begin = strspn(at, " \t");

		while (size > begin && (at[size - 1] == ' ' || at[size - 1] == '\t'))
			size--;
		if (size <= begin || strcspn(at + begin, " \t*") < size - begin ||
		    !is_right(at + begin, size - begin))
			return error_set(error, -EINVAL,
					 "%s: invalid entry '%.*s': expected %s; separate entries "
					 "with commas",
					 setting, (int)(size > begin ? size - begin : 0),
					 at + begin, wanted);
		at += strcspn(at, ",");
	}
	drop_blanks(list);
	return 0;
}

/* Whether the node is to be added to a cluster that runs: its name is as it is, and this node has no data yet. */
static bool joins(const struct node_settings *settings)
{
	char self[32];

	snprintf(self, sizeof self, ",%llu=", (unsigned long long)settings->node_id);
	return settings->initial_members[0] != '\0' &&
	       strstr(settings->initial_members, self) == NULL &&
	       !span_begins_with(span_of_string(settings->initial_members),
				 span_of_string(self + 1));
}

static int prepare_http(struct node_settings *settings, struct error *error)
{
	int status = prepare_list("http-hosts", settings->http_hosts, is_host_name,
				  "a name such as db1.example, without scheme and port", error);

	if (status == 0)
		status = prepare_list("http-origins", settings->http_origins, is_origin,
				      "an origin such as https://shop.example, without a path",
				      error);
	if (status == 0)
		status = proxies_parse(&settings->proxies, settings->trusted_proxies, error);
	return status;
}

static int prepare_security(struct node_settings *settings, struct error *error)
{
	bool has_certificate = settings->tls_cert_file[0] != '\0';

	if (settings->tls_key_file[0] != '\0' && !has_certificate)
		return error_set(
			error, -EINVAL,
			"tls-key-file is set without tls-cert-file; set both settings, or neither");
	if (has_certificate && settings->cluster_key_file[0] == '\0')
		return error_set(error, -EINVAL,
				 "tls-cert-file requires cluster-key-file, because the nodes "
				 "authenticate each other with the cluster key; generate one with "
				 "`annald --make-cluster-key FILE`");
	if (settings->providers_file[0] != '\0' && settings->cluster_key_file[0] == '\0')
		return error_set(
			error, -EINVAL,
			"providers-file requires cluster-key-file, which enables "
			"authentication; generate one with `annald --make-cluster-key FILE`");
	if (settings->tls_key_file[0] == '\0')
		memcpy(settings->tls_key_file, settings->tls_cert_file,
		       sizeof settings->tls_key_file);
	return 0;
}

static int check_hold(const struct node_settings *settings, struct error *error)
{
	if (settings->max_feature_level != 0 && settings->max_feature_level < LEVEL_LOWEST)
		return error_set(error, -EINVAL,
				 "max-feature-level is %llu, but this version runs only at feature "
				 "level %u or above. On release 1.3, remove the setting or set it "
				 "to %u on every node, and reload them before you upgrade. A "
				 "cluster of an earlier release must stop all nodes, and then "
				 "remove the setting (docs/reference/older-upgrades.md)",
				 (unsigned long long)settings->max_feature_level, LEVEL_LOWEST,
				 LEVEL_LOWEST);
	return 0;
}

int node_settings_prepare(struct node_settings *settings, struct error *error)
{
	char *name = settings->cluster_name;

	/* A directory that cannot be read is reported when the node opens it. */
	if (name[0] == '\0' &&
	    (data_dir_cluster(settings->data_dir, name, SETTING_TEXT_BYTES, error) != 0 ||
	     name[0] == '\0'))
		snprintf(name, SETTING_TEXT_BYTES, NODE_CLUSTER_NAME);
	int status = settings_check(&node_settings_table, settings, error);

	drop_blanks(settings->initial_members);
	if (status == 0)
		status = prepare_http(settings, error);
	if (status == 0)
		status = judge_name("data-dir", settings->data_dir,
				    is_data_folder(settings->data_dir), error);
	if (status == 0)
		status = judge_name("cluster-name", settings->cluster_name,
				    is_name_of_data(settings) || joins(settings), error);
	if (status == 0)
		status = check_hold(settings, error);
	if (status == 0)
		status = prepare_security(settings, error);
	if (status != 0)
		return status;
	settings->level_highest = LEVEL_HIGHEST;
	settings->simulated_token = NULL;
	if (!log_level_parse(settings->log_level, &settings->level))
		return error_set(error, -EINVAL,
				 "invalid value \"%.64s\" for log-level: expected error, warn, "
				 "info or debug",
				 settings->log_level);
	if (strcmp(settings->kurrent_acl, "refuse") != 0 &&
	    strcmp(settings->kurrent_acl, "ignore") != 0)
		return error_set(
			error, -EINVAL,
			"invalid value \"%.64s\" for kurrent-acl: expected refuse or ignore",
			settings->kurrent_acl);
	if (strcmp(settings->log_format, "text") != 0 && strcmp(settings->log_format, "json") != 0)
		return error_set(error, -EINVAL,
				 "invalid value \"%.64s\" for log-format: expected text or json",
				 settings->log_format);
	status = prepare_address("client-listen", settings->client_listen,
				 &settings->client_address, error);
	if (status != 0)
		return status;
	if (settings->http_listen[0] != '\0')
		status = prepare_address("http-listen", settings->http_listen,
					 &settings->http_address, error);
	if (status != 0)
		return status;
	status = prepare_address("peer-listen", settings->peer_listen, &settings->peer_address,
				 error);
	if (status != 0)
		return status;
	status = prepare_advertised("client-advertise", settings->client_advertise,
				    &settings->client_address, error);
	if (status != 0)
		return status;
	status = prepare_advertised("peer-advertise", settings->peer_advertise,
				    &settings->peer_address, error);
	if (status != 0)
		return status;
	node_settings_resolve_sizes(settings);
	return check_relations(settings, error);
}

/* A burst of 16 full tails, 1 GiB by default, is absorbed before compression slows appends down. */
struct store_packing node_settings_packing(const struct node_settings *settings)
{
	return (struct store_packing){.is_on = true,
				      .uncompressed_bytes = settings->uncompressed_bytes,
				      .backlog_bytes = 16 * settings->tail_bytes};
}
