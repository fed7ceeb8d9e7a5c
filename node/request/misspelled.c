#include "node/request/misspelled.h"

#include "base/near.h"
#include "base/text.h"
#include "node/request/methods.h"
#include <stdio.h>

/* Returns the argument that an unknown key was probably meant to be, or NULL. */
typedef const char *find_meant(const struct request *request, struct span key);

static bool is_known(const struct request *request, struct span key)
{
	for (const char *const *name = request->method->arguments; *name != NULL; name++)
		if (span_equal_string(key, *name))
			return true;
	return false;
}

/* Indexes the params again, because the request's index no longer has the unknown keys. */
static bool reject_near_miss(struct request *request, find_meant *find)
{
	struct arguments all;
	char name[64];

	(void)arguments_index_scanned(&all, request->params);
	for (uint32_t i = 0; i < all.indexed; i++) {
		struct span key = arguments_key(&all, i);
		const char *meant = is_known(request, key) ? NULL : find(request, key);

		if (meant == NULL)
			continue;
		text_copy_printable(key, name, sizeof name);
		request_answer_invalid(request, name, "unknown parameter %s: did you mean `%s`?",
				       name, meant);
		return true;
	}
	return false;
}

static const char *meant_in_hello(const struct request *request, struct span key)
{
	static const char *const user_names[] = {"user_name", "login", NULL};
	const char *meant = near_find(key, request->method->arguments);

	if (meant == NULL)
		return near_find_same(key, user_names) != NULL ? "user" : NULL;
	bool describes_client = strcmp(meant, "client") == 0 && key.size > strlen("clients");

	return describes_client ? NULL : meant;
}

static const char *meant_in_transfer(const struct request *request, struct span key)
{
	static const char *const id_names[] = {"node",      "node_id",    "to",     "to_id",
					       "to_node",   "target",     "member", "leader",
					       "server_id", "transferee", NULL};

	(void)request;
	return near_find(key, id_names) != NULL ? "id" : NULL;
}

bool misspelled_in_hello(struct request *request)
{
	return reject_near_miss(request, meant_in_hello);
}

bool misspelled_in_transfer(struct request *request)
{
	return reject_near_miss(request, meant_in_transfer);
}

bool misspelled_in_consistency(struct request *request, const msgpack_object *consistency)
{
	static const char *const keys[] = {"at_least", NULL};
	struct unknown_key unknown;
	char path[sizeof "consistency." + sizeof unknown.name];

	if (arguments_check_keys(consistency, keys, true, &unknown))
		return false;
	snprintf(path, sizeof path, "consistency.%s", unknown.name);
	request_answer_invalid(request, path, "%s %s", path, unknown.message);
	return true;
}
