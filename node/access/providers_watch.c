/* Reloads the providers periodically, on libuv's thread pool, and keeps their accounts in the account table. */
#include "node/access/access_inside.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "node/access/providers.h"

#define RELOAD_MS       10000
#define MISSING_KEYS_MS 1000

/* One reload, which can outlive the node's struct access. */
struct providers_reload {
	uv_work_t work;
	struct access *access; /* NULL: the node has stopped */
	char *path;
	struct providers *previous, *fresh;
};

static bool is_unchanged(const struct providers *old, const struct providers *fresh)
{
	if (!span_equal(buffer_span(&old->text), buffer_span(&fresh->text)) ||
	    strcmp(old->problem.message, fresh->problem.message) != 0)
		return false;
	for (size_t i = 0; i < old->count; i++) {
		const struct provider *a = &old->list[i], *b = &fresh->list[i];

		if (!span_equal(buffer_span(&a->keys.text), buffer_span(&b->keys.text)) ||
		    strcmp(a->keys_problem.message, b->keys_problem.message) != 0)
			return false;
	}
	return true;
}

static void report(const struct providers *providers)
{
	size_t keys = 0;

	if (providers->problem.message[0] != '\0')
		log_warn("access",
			 "cannot reload the providers file; its last valid version stays in use",
			 "reason=\"%s\"", providers->problem.message);
	for (size_t i = 0; i < providers->count; i++) {
		const struct provider *provider = &providers->list[i];

		keys += provider->keys.count;
		if (provider->keys_problem.message[0] != '\0')
			log_warn("access",
				 "cannot load a provider's key file; any earlier keys stay in use",
				 "keys=%zu reason=\"%s\"", provider->keys.count,
				 provider->keys_problem.message);
		else if (provider->keys.count == 0)
			log_warn("access",
				 "a provider's key file has no signing key for RS256 (2,048 to "
				 "8,192 bits) or ES256; a key is also skipped if its use is not "
				 "sig, or its key_ops lack verify",
				 "file=%s", (const char *)provider->keys_path.data);
	}
	log_info("access", "loaded the identity providers", "providers=%zu accounts=%u keys=%zu",
		 providers->count, providers->names.count, keys);
}

static void put_account(struct access *access, const struct provider *provider,
			const struct provider_account *account)
{
	struct account_entry *entry = account_table_add(&access->accounts, account->who);

	entry->account = (struct account){.secret = span_of(account->fingerprint, SECRET_BYTES),
					  .grants = buffer_span(&account->grants)};
	memcpy(entry->account.limits, account->limits, sizeof account->limits);
	entry->keeps_sessions = provider->keeps_sessions;
	access_account_changed(access, entry);
}

void providers_install(struct access *access, struct providers *fresh)
{
	struct providers *old = access->providers;

	for (uint32_t i = 0; old != NULL && i < old->names.count; i++) {
		struct span who = map_key(&old->names, &old->names.entries[i]);
		struct account_entry *entry = account_table_find(&access->accounts, who);

		if (map_get(&fresh->names, who) == NULL) {
			entry->account = (struct account){.deleted = true};
			access_account_changed(access, entry);
		}
	}
	for (size_t i = 0; i < fresh->count; i++)
		for (size_t k = 0; k < fresh->list[i].account_count; k++)
			put_account(access, &fresh->list[i], &fresh->list[i].accounts[k]);
	access->providers = fresh;
	providers_release(old);
	report(fresh);
}

static void read_files(uv_work_t *work)
{
	struct providers_reload *reload = work->data;
	struct error error;

	reload->fresh = providers_load(reload->path, reload->previous, &error);
}

static void on_read(uv_work_t *work, int status)
{
	struct providers_reload *reload = work->data;
	struct access *access = reload->access;

	(void)status;
	if (access != NULL)
		access->reload = NULL;
	if (access != NULL && reload->fresh != NULL &&
	    !is_unchanged(reload->previous, reload->fresh)) {
		providers_install(access, reload->fresh);
		access_applied(access);
	} else {
		providers_release(reload->fresh);
	}
	providers_release(reload->previous);
	memory_free(reload->path);
	memory_free(reload);
}

static int64_t interval_ms(const struct providers *providers)
{
	for (size_t i = 0; i < providers->count; i++)
		if (providers->list[i].keys_problem.message[0] != '\0')
			return MISSING_KEYS_MS;
	return RELOAD_MS;
}

void providers_tick(struct access *access)
{
	if (access->providers == NULL || access->reload != NULL ||
	    (access->reloaded_ms != 0 &&
	     clock_monotonic_ms() - access->reloaded_ms < interval_ms(access->providers)))
		return;
	struct providers_reload *reload = memory_zeroed(1, sizeof *reload);

	access->reloaded_ms = clock_monotonic_ms();
	access->reload = reload;
	reload->work.data = reload;
	reload->access = access;
	reload->path = memory_copy_string(access->node->settings.providers_file);
	reload->previous = access->providers;
	reload->previous->references++;
	int status = uv_queue_work(access->node->loop, &reload->work, read_files, on_read);

	if (status != 0)
		on_read(&reload->work, status);
}

void access_reload(struct access *access)
{
	if (access == NULL)
		return;
	access->reloaded_ms = 0;
	providers_tick(access);
}

void providers_close(struct access *access)
{
	if (access->reload != NULL)
		access->reload->access = NULL;
	providers_release(access->providers);
}
