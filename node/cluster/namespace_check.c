#include "node/cluster/namespace_check.h"

#include "node/cluster/member_file.h"

#include <errno.h>
#include <string.h>

/* Returns the ".SERVICE.NAMESPACE.svc" in a pod's address, or an empty span for any other address. */
static struct span service_of(const char *address)
{
	const char *start = strchr(address, '.'), *end = start;

	for (int label = 0; label < 2 && end != NULL; label++)
		end = strchr(end + 1, '.');
	if (end == NULL || (strncmp(end, ".svc:", 5) != 0 && strncmp(end, ".svc.", 5) != 0))
		return (struct span){0};
	return span_of(start, (size_t)(end - start) + strlen(".svc"));
}

/* Returns whether the peer address is POD.SERVICE, and the client address POD.SERVICE.NAMESPACE.svc. */
static bool has_chart_addresses(const struct node_settings *settings)
{
	const char *peer = settings->peer_advertise, *client = settings->client_advertise;
	size_t size = strcspn(peer, ":");

	return settings->initial_members[0] != '\0' && service_of(client).size > 0 &&
	       strchr(peer, '.') == strrchr(peer, '.') && strncmp(client, peer, size) == 0 &&
	       client[size] == '.';
}

static bool is_foreign(const struct node_settings *settings, const char *member)
{
	struct span service = service_of(member);

	return service.size > 0 && !span_equal(service, service_of(settings->client_advertise)) &&
	       memmem(settings->initial_members, strlen(settings->initial_members), service.data,
		      service.size) == NULL;
}

int namespace_check(const struct node_settings *settings, struct error *error)
{
	struct buffer members = {0};
	bool is_copy = true;
	int status = 0;
	const int has_members = has_chart_addresses(settings)
					? member_file_read(settings->data_dir, &members, error)
					: 0;

	if (has_members <= 0)
		return has_members;
	buffer_append(&members, "", 1);
	for (char *rest = (char *)members.data; rest != NULL && is_copy;)
		is_copy = is_foreign(settings, strsep(&rest, ","));
	if (is_copy)
		status = error_set(
			error, -EXDEV,
			"this volume comes from another Kubernetes namespace or release, and would "
			"send its clients to the original, such as %.190s. To make a real copy, "
			"restore a backup into a new release with empty volumes; see \"Copy a "
			"cluster\" in docs/operations/kubernetes.md",
			(const char *)members.data);
	buffer_close(&members);
	return status;
}
