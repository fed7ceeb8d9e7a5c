#include "base/container_address.h"

#include "base/file.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

/* Names the file after the mount namespace, because the containers of a pod share /dev/shm. */
static void format_path(char path[PATH_MAX])
{
	const char *directory = getenv("TMPDIR");
	struct stat mounts = {0};

	(void)stat("/proc/self/ns/mnt", &mounts);
	snprintf(path, PATH_MAX, "%s/annal-address-%ju",
		 directory != NULL && directory[0] != '\0' ? directory : "/dev/shm",
		 (uintmax_t)mounts.st_ino);
}

int container_address_write(const struct address *listen, struct error *error)
{
	char path[PATH_MAX], text[ADDRESS_TEXT_BYTES];
	struct address local = *listen;

	if (strcmp(local.host, "0.0.0.0") == 0)
		snprintf(local.host, sizeof local.host, "127.0.0.1");
	else if (strcmp(local.host, "::") == 0)
		snprintf(local.host, sizeof local.host, "::1");
	format_path(path);
	address_format(&local, text);
	int status = file_replace(path, span_of_string(text), error);

	if (status == 0)
		(void)chmod(path, 0644); /* for a CLI that runs as another user */
	return status;
}

bool container_address_read(struct address *address)
{
	char path[PATH_MAX], text[ADDRESS_TEXT_BYTES];
	struct error error;

	if (getenv("ANNAL_CONTAINER") == NULL)
		return false;
	format_path(path);
	FILE *file = fopen(path, "re");

	if (file == NULL)
		return false;
	bool has_text = fgets(text, sizeof text, file) != NULL;

	fclose(file);
	return has_text && address_parse(text, address, &error) == 0;
}
