#include "node/core/container.h"

#include "base/container_address.h"
#include "base/memory.h"
#include "base/settings/settings_value.h"
#include "node/core/kurrent_variables.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

bool container_is_used(void)
{
	const char *text = getenv("ANNAL_CONTAINER");
	bool is_used = false;

	return text != NULL && setting_parse_bool(text, &is_used) && is_used;
}

/*
 * Returns [::], which covers both families, only where the platform connects over IPv6. Elsewhere, it could expose a node whose
 * firewall covers only IPv4. The API server's address has the primary family of a dual-stack Kubernetes cluster.
 */
static const char *wildcard_host(void)
{
	const char *api_server = getenv("KUBERNETES_SERVICE_HOST");
	bool prefers_ipv6 = api_server != NULL && strchr(api_server, ':') != NULL;

	return prefers_ipv6 || address_machine_is_ipv6_only() ? "[::]" : "0.0.0.0";
}

void container_set_defaults(struct node_settings *settings)
{
	if (!container_is_used())
		return;
	const char *host = wildcard_host();

	snprintf(settings->data_dir, sizeof settings->data_dir, "/var/lib/annal");
	snprintf(settings->client_listen, sizeof settings->client_listen, "%s:7001", host);
	snprintf(settings->peer_listen, sizeof settings->peer_listen, "%s:7101", host);
	kurrent_variables_set_defaults(settings);
}

int container_check(const struct node_settings *settings, struct error *error)
{
	static const char *const volumes[] = {"/var/lib/kurrentdb", "/var/lib/eventstore"};

	if (!container_is_used())
		return 0;
	/* The image has neither directory, so one that exists was mounted. */
	for (size_t i = 0; i < sizeof volumes / sizeof *volumes; i++)
		if (access(volumes[i], F_OK) == 0 && strstr(settings->data_dir, volumes[i]) == NULL)
			return error_set(
				error, -EINVAL,
				"a volume is mounted at %s, but annal stores events in %.200s, so "
				"they "
				"would be lost with the container; mount the volume there instead",
				volumes[i], settings->data_dir);
	return kurrent_variables_check(settings, error);
}

bool container_replaces_kurrentdb(void)
{
	return container_is_used() && kurrent_variables_are_used();
}

void container_announce_leader(const struct node_settings *settings)
{
	(void)dprintf(STDOUT_FILENO, "annal: ========== [%s] IS LEADER... SPARTA!\n",
		      settings->client_listen);
}

void container_record_address(const struct node_settings *settings)
{
	struct error error;

	if (container_is_used() && container_address_write(&settings->client_address, &error) != 0)
		log_warn("settings",
			 "cannot record the client address for the health check and the CLI; "
			 "set TMPDIR to a writable directory",
			 "reason=\"%s\"", error.message);
}

static bool names_config(int argc, char **argv)
{
	for (int i = 1; i < argc; i++)
		if (span_equal_string(span_of(argv[i], strcspn(argv[i], "=")), "--config"))
			return true;
	return false;
}

char **container_add_config(int *argc, char **argv)
{
	static char flag[] = "--config=" CONTAINER_CONFIG_FILE;
	char **copy = memory_zeroed((size_t)*argc + 2, sizeof *copy);
	int count = 0;
	/* A file that exists but is unreadable must cause an error. */
	bool adds = container_is_used() && !names_config(*argc, argv) &&
		    (access(CONTAINER_CONFIG_FILE, F_OK) == 0 || errno != ENOENT);

	for (int i = 0; i < *argc; i++) {
		copy[count++] = argv[i];
		if (i == 0 && adds)
			copy[count++] = flag;
	}
	*argc = count;
	return copy;
}
