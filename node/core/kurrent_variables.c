#include "node/core/kurrent_variables.h"

#include "base/settings/settings_value.h"
#include "base/text.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#define NAME_BYTES   256
#define COUNT(array) (sizeof(array) / sizeof(array)[0])
#define USE_TLS                                                                                    \
	"for TLS and authentication, remove KurrentDB's variables and set ANNAL_CLUSTER_KEY_FILE"

/* In order of precedence. */
static const char *const prefixes[] = {"KURRENTDB_", "EVENTSTORE_"};

struct variable {
	char name[NAME_BYTES];
	/* The name without its prefix and underscores, in upper case, because KurrentDB accepts several spellings. */
	char option[NAME_BYTES];
	const char *value;
};

/* KurrentDB's common server options. */
static const struct option {
	const char *name;
	const char *harmless; /* the value that asks for nothing more, or NULL */
	const char *lack;     /* what any other value asks for in vain, or NULL */
} options[] = {
	{.name = "INSECURE"},
	{.name = "CLUSTERSIZE"},
	{.name = "NODEIP"},
	{.name = "EXTIP"},
	{.name = "REPLICATIONIP"},
	{.name = "INTIP"},
	{.name = "NODEPORT"},
	{.name = "HTTPPORT"},
	{.name = "ADVERTISEHOSTTOCLIENTAS"},
	{.name = "ADVERTISENODEPORTTOCLIENTAS"},
	{.name = "ADVERTISEHTTPPORTTOCLIENTAS"},
	{.name = "STARTSTANDARDPROJECTIONS"},
	{.name = "TELEMETRYOPTOUT"},
	{.name = "ALLOWANONYMOUSSTREAMACCESS"},
	{.name = "ALLOWANONYMOUSENDPOINTACCESS"},
	{"RUNPROJECTIONS", "none",
	 "annal has no projections, except the views $ce-, $et-, $streams and $category-"},
	{"ENABLEATOMPUBOVERHTTP", "false", "annal has no AtomPub API"},
	{"ENABLEEXTERNALTCP", "false", "annal does not serve KurrentDB's TCP protocol"},
	{"MEMDB", "false", "annal always stores events in data-dir"},
	{.name = "DB"},
};

/* Kubernetes and Docker set such variables for a service named kurrentdb or eventstore. */
static bool is_service_link(const struct variable *variable)
{
	return strncmp(variable->option, "SERVICE", strlen("SERVICE")) == 0 ||
	       strncmp(variable->option, "PORT", strlen("PORT")) == 0;
}

/* Returns false unless `entry`, an element of `environ`, has the prefix and a value. */
static bool parse_variable(const char *entry, const char *prefix, struct variable *variable)
{
	const char *equals = strchr(entry, '=');
	size_t size = 0;

	if (strncasecmp(entry, prefix, strlen(prefix)) != 0 || equals == NULL || equals[1] == '\0')
		return false;
	snprintf(variable->name, sizeof variable->name, "%.*s", (int)(equals - entry), entry);
	for (const char *at = variable->name + strlen(prefix); *at != '\0'; at++)
		if (*at != '_')
			variable->option[size++] = (char)toupper((unsigned char)*at);
	variable->option[size] = '\0';
	variable->value = equals + 1;
	return !is_service_link(variable);
}

static const char *value_of(const char *option, const char *otherwise)
{
	struct variable variable;

	for (size_t i = 0; i < COUNT(prefixes); i++)
		for (char **entry = environ; *entry != NULL; entry++)
			if (parse_variable(*entry, prefixes[i], &variable) &&
			    strcmp(variable.option, option) == 0)
				return variable.value;
	return otherwise;
}

static void set_address(char text[SETTING_TEXT_BYTES], const char *host, const char *port)
{
	bool is_ipv6 = strchr(host, ':') != NULL && host[0] != '[';

	snprintf(text, SETTING_TEXT_BYTES, "%s%.300s%s:%.20s", is_ipv6 ? "[" : "", host,
		 is_ipv6 ? "]" : "", port);
}

bool kurrent_variables_are_used(void)
{
	return value_of("INSECURE", NULL) != NULL;
}

void kurrent_variables_set_defaults(struct node_settings *settings)
{
	if (!kurrent_variables_are_used())
		return;
	const char *port = value_of("NODEPORT", value_of("HTTPPORT", "2113"));
	const char *public_host = value_of("ADVERTISEHOSTTOCLIENTAS", NULL);
	const char *public_port = value_of("ADVERTISENODEPORTTOCLIENTAS",
					   value_of("ADVERTISEHTTPPORTTOCLIENTAS", NULL));

	set_address(settings->client_listen, value_of("NODEIP", value_of("EXTIP", "0.0.0.0")),
		    port);
	/* A single node has no peers. */
	set_address(settings->peer_listen,
		    value_of("REPLICATIONIP", value_of("INTIP", "127.0.0.1")), "7101");
	if (public_host != NULL || public_port != NULL)
		set_address(settings->client_advertise,
			    public_host != NULL ? public_host : "127.0.0.1",
			    public_port != NULL ? public_port : port);
}

static bool contains_any(const char *text, const char *const *parts)
{
	for (; *parts != NULL; parts++)
		if (strstr(text, *parts) != NULL)
			return true;
	return false;
}

/* Matches parts of names, so that the options of plugins and of later versions are covered. */
static bool asks_for_security(const struct variable *variable)
{
	static const char *const topics[] = {"SECUR",     "CERT", "TLS",    "SSL",     "AUTH",
					     "ANONYMOUS", "ACL",  "POLICY", "ENCRYPT", "TRANSFORM",
					     "LDAP",      "FIPS", NULL};
	static const char *const weakening[] = {"INSECURE", "ALLOW", "DISABLE", NULL};
	const char *option = variable->option;
	bool value;

	/* A configuration file can ask for anything. */
	if (strstr(option, "PASSWORD") != NULL || strcmp(option, "CONFIG") == 0)
		return true;
	/* DEV enables TLS with a generated certificate. */
	if (!contains_any(option, topics) && strcmp(option, "DEV") != 0)
		return false;
	return !setting_parse_bool(variable->value, &value) ||
	       value != contains_any(option, weakening);
}

/* Each variable gets its own line, so the log's rate limit does not apply. The value may be a secret. */
static void report(const struct variable *variable, const char *reason)
{
	struct log_place place = {0};

	if (log_enabled(LOG_LEVEL_WARN))
		log_write(&place, LOG_LEVEL_WARN, "settings", "a KurrentDB variable has no effect",
			  " name=%s reason=\"%s\"", variable->name, reason);
}

/* Returns NULL for an unknown option. */
static const struct option *option_of(const struct variable *variable)
{
	for (size_t i = 0; i < COUNT(options); i++)
		if (strcmp(options[i].name, variable->option) == 0)
			return &options[i];
	return NULL;
}

static int check_address(const struct variable *variable, struct error *error)
{
	static const char *const hosts[] = {"IP", "HOST", NULL};
	bool is_port = strstr(variable->option, "PORT") != NULL;
	char text[SETTING_TEXT_BYTES];
	struct address address;

	if (option_of(variable) == NULL || !(is_port || contains_any(variable->option, hosts)))
		return 0;
	set_address(text, is_port ? "localhost" : variable->value, is_port ? variable->value : "1");
	if (address_parse(text, &address, error) == 0)
		return 0;
	return error_set(error, -EINVAL, "%.100s: '%.100s' is invalid: expected %s", variable->name,
			 variable->value,
			 is_port ? "a port number up to 65535" : "a host name or an IP address");
}

static int check_variable(const struct variable *variable, struct error *error)
{
	const struct option *option = option_of(variable);
	bool unused;

	if (strcmp(variable->option, "INSECURE") == 0 &&
	    !setting_parse_bool(variable->value, &unused))
		return error_set(error, -EINVAL, "%.100s: '%.100s' is invalid: expected true",
				 variable->name, variable->value);
	if (asks_for_security(variable))
		return error_set(error, -EINVAL,
				 "%.100s can ask for security that annal does not configure from "
				 "it; " USE_TLS,
				 variable->name);
	if (strcmp(variable->option, "CLUSTERSIZE") == 0 && strcmp(variable->value, "1") != 0)
		return error_set(
			error, -EINVAL,
			"%.100s must be 1; for a cluster, remove KurrentDB's variables and "
			"set ANNAL_INITIAL_MEMBERS",
			variable->name);
	if (option == NULL) {
		report(variable, "annal has no such option");
		return 0;
	}
	if (!kurrent_variables_are_used())
		return error_set(error, -EINVAL,
				 "%.100s requires KURRENTDB_INSECURE=true; " USE_TLS,
				 variable->name);
	if (option->lack != NULL && strcasecmp(variable->value, option->harmless) != 0)
		report(variable, option->lack);
	return 0;
}

static int visit_each(int (*visit)(const struct variable *, struct error *), struct error *error)
{
	struct variable variable;

	for (size_t i = 0; i < COUNT(prefixes); i++)
		for (char **entry = environ; *entry != NULL; entry++)
			if (parse_variable(*entry, prefixes[i], &variable) &&
			    visit(&variable, error) != 0)
				return -EINVAL;
	return 0;
}

int kurrent_variables_check_addresses(struct error *error)
{
	return visit_each(check_address, error);
}

int kurrent_variables_check(const struct node_settings *settings, struct error *error)
{
	const char *directory = value_of("DB", settings->data_dir);

	if (visit_each(check_variable, error) != 0)
		return -EINVAL;
	if (strcmp(directory, settings->data_dir) == 0)
		return 0;
	return error_set(
		error, -EINVAL,
		"KURRENTDB_DB names %.100s, but annal stores events in %.100s, and "
		"cannot read KurrentDB's files; remove the option, and mount the volume there",
		directory, settings->data_dir);
}

/* ---- other spellings ---- */

/* Docker's environment files and Compose's lists keep the quotes around a value. */
static int remove_quotes(const struct variable *variable, struct error *error)
{
	struct span value = span_of_string(variable->value), bare = text_bare(value);
	struct buffer text = {0};

	(void)error;
	if (bare.size == value.size)
		return 0;
	buffer_append_span(&text, bare);
	buffer_append(&text, "", 1);
	(void)setenv(variable->name, (const char *)text.data, 1);
	buffer_close(&text);
	return 0;
}

static bool is_annals(struct span flag)
{
	for (size_t i = 0; i < node_settings_table.count; i++)
		if (span_equal_string(flag, node_settings_table.settings[i].name))
			return true;
	return span_equal_string(flag, "config");
}

/* Finds the variable that stands for a flag such as --run-projections=All. Returns false for annald's own arguments. */
static bool variable_of_flag(const char *argument, struct variable *variable)
{
	char entry[NAME_BYTES];

	if (strncmp(argument, "--", 2) != 0)
		return false;
	struct span flag = span_of(argument + 2, strcspn(argument + 2, "="));

	if (flag.size == 0 || is_annals(flag))
		return false;
	snprintf(entry, sizeof entry, "%s%.*s=true", prefixes[0], (int)flag.size, argument + 2);
	for (char *at = entry; *at != '\0'; at++)
		*at = (char)(*at == '-' ? '_' : toupper((unsigned char)*at));
	bool is_variable = parse_variable(entry, prefixes[0], variable);

	variable->value = flag.data[flag.size] == '=' ? argument + 3 + flag.size : NULL;
	return is_variable;
}

void kurrent_variables_adopt(int *argc, char **argv)
{
	struct variable variable;
	bool has_insecure = false;
	int kept = 1;

	for (int i = 1; i < *argc; i++)
		has_insecure |= variable_of_flag(argv[i], &variable) &&
				strcmp(variable.option, "INSECURE") == 0;
	for (int i = 1; i < *argc; i++) {
		/* Without --insecure, an unknown flag is more likely a misspelled setting, which must stay an error. */
		if (!variable_of_flag(argv[i], &variable) ||
		    (!has_insecure && option_of(&variable) == NULL)) {
			argv[kept++] = argv[i];
			continue;
		}
		if (variable.value == NULL)
			variable.value =
				i + 1 < *argc && argv[i + 1][0] != '-' ? argv[++i] : "true";
		(void)setenv(variable.name, variable.value, 1);
	}
	argv[kept] = NULL;
	*argc = kept;
	(void)visit_each(remove_quotes, NULL);
}
