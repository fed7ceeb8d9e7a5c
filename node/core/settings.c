/* The table of settings, and what it cannot check: addresses, relations, names with quotes or comments in them. */
#include "node/core/settings.h"

#include "base/assert.h"
#include "base/level.h"
#include "base/limits.h"
#include "base/log.h"
#include "base/settings/settings_value.h"
#include "node/core/data_dir.h"
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define TEXT(section, name, field, default_value, placeholder, required, help)                     \
	{                                                                                          \
		section, name, SETTING_TEXT, offsetof(struct node_settings, field), default_value, \
			0, 0, placeholder, required, help                                          \
	}
/* For names under which earlier versions have made something, quotes and comments included: see judge_name. */
#define LITERAL(section, name, field, default_value, placeholder, help)                            \
	{                                                                                          \
		section, name, SETTING_LITERAL, offsetof(struct node_settings, field),             \
			default_value, 0, 0, placeholder, true, help                               \
	}
#define NUMBER(section, name, field, default_value, min, max, placeholder, help)                   \
	{                                                                                          \
		section, name, SETTING_U64, offsetof(struct node_settings, field), default_value,  \
			min, max, placeholder, false, help                                         \
	}
#define BYTES(section, name, field, default_value, min, max, help)                                 \
	{                                                                                          \
		section, name, SETTING_BYTES, offsetof(struct node_settings, field),               \
			default_value, min, max, "BYTES", false, help                              \
	}

#define SWITCH(section, name, field, default_value, help)                                          \
	{                                                                                          \
		section, name, SETTING_BOOL, offsetof(struct node_settings, field), default_value, \
			0, 0, NULL, false, help                                                    \
	}

static const struct setting rows[] = {
	NUMBER("node", "node-id", node_id, "1", 1, INT64_MAX, "ID",
	       "The number of this node in its cluster. Never give it to another node, nor to the "
	       "same "
	       "one after it has lost its data."),
	LITERAL("node", "cluster-name", cluster_name, "annal", "NAME",
		"The name of the cluster, the same on all of its nodes: nodes of differently named "
		"clusters refuse to talk to each other."),
	LITERAL("node", "data-dir", data_dir, NULL, "DIR",
		"The folder of this node's data, made when it is not there. It belongs to this "
		"node "
		"alone."),
	TEXT("node", "log-level", log_level, "info", "LEVEL", true,
	     "What is logged to standard error: error, warn, info or debug."),
	TEXT("node", "log-format", log_format, "text", "FORMAT", true,
	     "How lines of the log are written: text (key=value), or json."),
	TEXT("client", "client-listen", client_listen, "127.0.0.1:7001", "HOST:PORT", true,
	     "Where clients connect, and other nodes that forward requests or catch up."),
	TEXT("client", "client-advertise", client_advertise, NULL, "HOST:PORT", false,
	     "The address by which clients and other nodes reach client-listen. Default: the "
	     "same."),
	NUMBER("client", "max-connections", max_connections, "4096", 1, 1000000, "COUNT",
	       "Client connections at a time; further ones are told OVERLOADED and closed. Fewer "
	       "where "
	       "the system's limit of open files is low: up to 256 files are kept for the node "
	       "itself."),
	TEXT("http", "http-listen", http_listen, NULL, "HOST:PORT", false,
	     "A port that has /livez, /readyz and /metrics alone, for those who may see figures "
	     "but "
	     "not the client port, which has them, too."),
	TEXT("http", "http-hosts", http_hosts, NULL, "NAMES", false,
	     "Names, with commas between them, by which browsers and HTTP clients reach this node, "
	     "beside addresses, localhost, and what client-listen, client-advertise and "
	     "http-listen "
	     "name."),
	TEXT("http", "http-origins", http_origins, NULL, "ORIGINS", false,
	     "Other sites whose pages may ask this node and read the answers, such as "
	     "https://shop.example, with commas between them."),
	TEXT("peer", "peer-listen", peer_listen, "127.0.0.1:7101", "HOST:PORT", true,
	     "Where the other nodes of the cluster connect."),
	TEXT("peer", "peer-advertise", peer_advertise, NULL, "HOST:PORT", false,
	     "The address by which other nodes reach peer-listen. Default: the same."),
	TEXT("peer", "initial-members", initial_members, NULL, "MEMBERS", false,
	     "The nodes that make a new cluster, the same text on each of them: "
	     "ID=PEERHOST:PORT/CLIENTHOST:PORT,… Empty: a cluster of this node alone. Looked at "
	     "only "
	     "while the data folder is new."),
	NUMBER("peer", "election-timeout-ms", election_timeout_ms, "500", 50, 60000, "MS",
	       "Milliseconds without a word from the leader after which a node stands for "
	       "election; at least three times heartbeat-ms."),
	NUMBER("peer", "heartbeat-ms", heartbeat_ms, "50", 10, 20000, "MS",
	       "Milliseconds between two messages of an idle leader."),
	SWITCH("peer", "pack-log", pack_log, "yes",
	       "Whether this node, when it leads, packs what it writes to the log by LZ4 where "
	       "that "
	       "makes it smaller. All nodes unpack. No: while a node of a version without this "
	       "setting "
	       "is in the cluster."),
	TEXT("security", "cluster-key-file", cluster_key_file, NULL, "FILE", false,
	     "The file that annald --make-cluster-key has made, the same on all nodes. With it, "
	     "both ports want encrypted connections. Empty: nothing is encrypted."),
	TEXT("security", "tls-cert-file", tls_cert_file, NULL, "FILE", false,
	     "A certificate for clients, with those behind it that lead to who has signed it, as "
	     "PEM. Empty: the one in cluster-key-file. Nodes go on to show each other that one."),
	TEXT("security", "tls-key-file", tls_key_file, NULL, "FILE", false,
	     "The private key of tls-cert-file, as PEM. Default: the same file."),
	SWITCH("security", "allow-plain", allow_plain, "no",
	       "Whether both ports take connections without encryption, too, although there is a "
	       "cluster-key-file: while nodes and clients are moved from one to the other."),
	SWITCH("security", "reset-login", reset_login, "no",
	       "Whether this node takes the first token of the cluster-key-file again, although "
	       "there "
	       "is an administrator: for when nobody knows the password of one any more."),
	BYTES("limits", "max-message", max_message, "16M", 64 * KIB, GIB,
	      "The largest message that a client may send; at least twice max-append."),
	BYTES("limits", "max-append", max_append, "8M", 4 * KIB, LIMIT_APPEND_BYTES,
	      "The largest append: data and metadata of all of its events."),
	BYTES("limits", "max-event", max_event, "4M", KIB, LIMIT_EVENT_BYTES,
	      "The largest event: its data and metadata together."),
	BYTES("limits", "out-queue-bytes", out_queue_bytes, "8M", 64 * KIB, GIB,
	      "Answers that may wait for one connection to read them; above, the connection is not "
	      "read, and cut off after 5 seconds without progress."),
	NUMBER("limits", "timeout-ms", timeout_ms, "5000", 1, LIMIT_TIMEOUT_MS_MAX, "MS",
	       "Milliseconds within which a request is answered that does not say timeout_ms."),
	BYTES("limits", "tail-bytes", tail_bytes, "64M", MIB, 16 * GIB,
	      "Records in memory that are not yet in the tables; above, appends are refused until "
	      "the "
	      "disk has caught up."),
	BYTES("limits", "log-retained-bytes", log_retained_bytes, "48M", MIB, GIB,
	      "Raft log to keep before it is cut. All of it is read at the start."),
	BYTES("limits", "log-trailing-bytes", log_trailing_bytes, "16M", 256 * KIB, GIB,
	      "Raft log that stays when it is cut, so that a node that was away for a moment finds "
	      "what it lacks; less than log-retained-bytes."),
	BYTES("limits", "segment-bytes", segment_bytes, "16M", MIB, GIB,
	      "The size of one file of the raft log; larger than the largest append."),
	BYTES("limits", "disk-free-bytes", disk_free_bytes, "512M", 0, 0,
	      "Appends are rejected while the file system of data-dir has less free space. The "
	      "rest is reserved for elections and operator actions."),
	NUMBER("limits", "read-threads", read_threads, "4", 1, 256, "COUNT",
	       "Threads that read from the tables."),
	NUMBER("limits", "undelete-seconds", undelete_seconds, "604800", 0, 315360000, "SECONDS",
	       "Seconds within which a deleted stream can be brought back. The setting of the "
	       "node that leads counts, at the time of the deletion."),
	NUMBER("limits", "audit-days", audit_days, "400", 0, 36500, "DAYS",
	       "Days after which an entry of the audit goes; 0: never. The setting of the node "
	       "that "
	       "leads counts."),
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

/* Nobody can connect to a wildcard address, nor to port 0. */
static int prepare_advertised(const char *name, char *text, const struct address *listen,
			      struct error *error)
{
	struct address address;
	char listened[ADDRESS_TEXT_BYTES];
	bool given = text[0] != '\0';

	if (!given) {
		address_format(listen, listened);
		snprintf(text, SETTING_TEXT_BYTES, "%s", listened);
	}
	int status = prepare_address(name, text, &address, error);

	if (status != 0)
		return status;
	if (address.port == 0 || strcmp(address.host, "0.0.0.0") == 0 ||
	    strcmp(address.host, "::") == 0)
		return error_set(error, -EINVAL,
				 "%s: %s is no address to connect to: set %s to one by which other "
				 "machines reach this node",
				 name, text, name);
	return 0;
}

static int check_relations(const struct node_settings *settings, struct error *error)
{
	if (settings->election_timeout_ms < 3 * settings->heartbeat_ms)
		return error_set(error, -EINVAL,
				 "election-timeout-ms is %llu: it must be at least three times "
				 "heartbeat-ms, which is %llu",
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
			"%s: quotes, a comment behind #, a ~ or a $ would be part of the name: "
			"%.300s; write %s = %.300s",
			setting, value, setting, meant);
	log_warn("settings", "quotes, a comment, a ~ or a $ are part of this name, which is in use",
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
					 "%s: '%.*s': %s is wanted, and commas between several",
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
	       strncmp(settings->initial_members, self + 1, strlen(self + 1)) != 0;
}

static int prepare_security(struct node_settings *settings, struct error *error)
{
	bool has_certificate = settings->tls_cert_file[0] != '\0';

	if (settings->tls_key_file[0] != '\0' && !has_certificate)
		return error_set(error, -EINVAL,
				 "tls-key-file is given without tls-cert-file: give both");
	if (has_certificate && settings->cluster_key_file[0] == '\0')
		return error_set(error, -EINVAL,
				 "tls-cert-file needs a cluster-key-file, by which the nodes know "
				 "each other: annald --make-cluster-key FILE makes one");
	if (settings->tls_key_file[0] == '\0')
		memcpy(settings->tls_key_file, settings->tls_cert_file,
		       sizeof settings->tls_key_file);
	return 0;
}

int node_settings_prepare(struct node_settings *settings, struct error *error)
{
	int status = settings_check(&node_settings_table, settings, error);

	drop_blanks(settings->initial_members);
	if (status == 0)
		status = prepare_list("http-hosts", settings->http_hosts, is_host_name,
				      "a name such as db1.example, without scheme and port", error);
	if (status == 0)
		status = prepare_list("http-origins", settings->http_origins, is_origin,
				      "a site such as https://shop.example, without a path", error);
	if (status == 0)
		status = judge_name("data-dir", settings->data_dir,
				    is_data_folder(settings->data_dir), error);
	if (status == 0)
		status = judge_name("cluster-name", settings->cluster_name,
				    is_name_of_data(settings) || joins(settings), error);
	if (status != 0)
		return status;
	status = prepare_security(settings, error);
	if (status != 0)
		return status;
	settings->level_highest = LEVEL_HIGHEST;
	settings->simulated_token = NULL;
	if (!log_level_parse(settings->log_level, &settings->level))
		return error_set(error, -EINVAL,
				 "log-level: \"%.64s\" is none of error, warn, info, debug",
				 settings->log_level);
	if (strcmp(settings->log_format, "text") != 0 && strcmp(settings->log_format, "json") != 0)
		return error_set(error, -EINVAL, "log-format: \"%.64s\" is neither text nor json",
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
	return check_relations(settings, error);
}
