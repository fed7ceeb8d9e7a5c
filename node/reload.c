#include "node/reload.h"

#include "base/log.h"
#include "base/memory.h"
#include "base/settings/settings_value.h"
#include "node/cluster/level_watch.h"
#include "node/core/container.h"
#include "node/core/core.h"

#include <uv.h>

/* Logs regardless of log-level: the operator asked for the reload, and the log is the only response. */
#define REPORT(level, message, ...)                                                                \
	do {                                                                                       \
		static struct log_place place;                                                     \
		log_write(&place, level, "settings", message, " " __VA_ARGS__);                    \
	} while (0)

struct reload {
	struct node *node;
	const struct reload_origin *origin;
	bool reading, again, closing;
	uv_work_t work;
	/* The worker's results. */
	struct node_settings file, combined;
	int status;
	struct error error;
};

static int read_file_alone(char **argv, struct node_settings *into, struct error *error)
{
	settings_set_defaults(&node_settings_table, into);
	return settings_reread_files(&node_settings_table, into, argv, error);
}

static void read_sources(uv_work_t *work)
{
	struct reload *reload = work->data;
	const struct reload_origin *origin = reload->origin;
	int first_operand;

	settings_set_defaults(&node_settings_table, &reload->combined);
	container_set_defaults(&reload->combined);
	reload->combined.cluster_name[0] = '\0'; /* as at the start */
	reload->status = read_file_alone(origin->argv, &reload->file, &reload->error);
	if (reload->status >= 0)
		reload->status = settings_read_arguments(&node_settings_table, &reload->combined,
							 origin->argc, origin->argv, &first_operand,
							 &reload->error);
	if (reload->status == 0)
		reload->status = node_settings_prepare(&reload->combined, &reload->error);
}

static bool differs(const struct setting *setting, const struct node_settings *one,
		    const struct node_settings *other)
{
	char text[SETTING_TEXT_BYTES], other_text[SETTING_TEXT_BYTES];

	setting_format(setting, one, text);
	setting_format(setting, other, other_text);
	return strcmp(text, other_text) != 0;
}

static void report_if_overridden(const struct reload *reload, const struct setting *setting)
{
	char in_file[SETTING_TEXT_BYTES], in_use[SETTING_TEXT_BYTES];
	struct buffer source;

	if (!differs(setting, &reload->file, &reload->origin->file) ||
	    !differs(setting, &reload->file, &reload->combined))
		return;
	setting_format(setting, &reload->file, in_file);
	setting_format(setting, &reload->node->settings, in_use);
	buffer_init(&source);
	if (settings_find_override(&node_settings_table, setting, reload->origin->argv, &source))
		REPORT(LOG_LEVEL_WARN,
		       "a change in the configuration file has no effect, because a flag or an "
		       "environment variable overrides it",
		       "setting=%s overridden_by=%.*s file=\"%s\" value=\"%s\"", setting->name,
		       (int)source.size, (const char *)source.data, in_file, in_use);
	buffer_close(&source);
}

/* Returns true if the setting has a new value now, and false if the change needs a restart. */
static bool change(struct reload *reload, const struct setting *setting)
{
	char old[SETTING_TEXT_BYTES], new[SETTING_TEXT_BYTES];

	setting_format(setting, &reload->node->settings, old);
	setting_format(setting, &reload->combined, new);
	if (!setting->reloads) {
		REPORT(LOG_LEVEL_WARN, "a changed setting takes effect only after a restart",
		       "setting=%s value=\"%s\" after_restart=\"%s\"", setting->name, old, new);
		return false;
	}
	setting_copy(setting, &reload->combined, &reload->node->settings);
	setting_copy(setting, &reload->combined, reload->origin->next_start);
	REPORT(LOG_LEVEL_INFO, "a setting was changed", "setting=%s old=\"%s\" new=\"%s\"",
	       setting->name, old, new);
	return true;
}

/* Updates the components that keep their own copy of a reloadable setting. */
static void distribute(struct node *node, const struct node_settings *fresh)
{
	node->settings.level = fresh->level;
	log_set_level(fresh->level);
	replica_set_disk_floor(node->replica, fresh->disk_free_bytes);
	flusher_set_room(node->flusher, node_settings_scrub_room(fresh));
	level_watch_report_hold(node);
	level_watch_check(node);
}

static void apply(struct reload *reload)
{
	unsigned int changed = 0, need_restart = 0;

	if (reload->combined.auto_join) /* the data directory decides the ID */
		reload->combined.node_id = reload->node->settings.node_id;
	for (size_t i = 0; i < node_settings_table.count; i++) {
		const struct setting *setting = &node_settings_table.settings[i];

		report_if_overridden(reload, setting);
		if (!differs(setting, &reload->combined, &reload->node->settings))
			continue;
		if (change(reload, setting))
			changed++;
		else
			need_restart++;
	}
	reload->origin->next_start->level = reload->combined.level;
	distribute(reload->node, &reload->combined);
	REPORT(LOG_LEVEL_INFO, "reloaded the configuration file", "changed=%u need_restart=%u",
	       changed, need_restart);
}

static void on_read(uv_work_t *work, int status)
{
	struct reload *reload = work->data;

	reload->reading = false;
	if (reload->closing) {
		memory_free(reload);
		return;
	}
	if (status != 0 || reload->node->stopping) {
		reload->again = true;
		return;
	}
	if (reload->status == 0)
		apply(reload);
	else
		REPORT(LOG_LEVEL_ERROR,
		       "cannot reload the configuration file; all settings keep their values",
		       "reason=\"%s\"", reload->error.message);
	if (reload->again)
		reload_start(reload);
}

void reload_start(struct reload *reload)
{
	if (!reload_has_file(reload)) {
		REPORT(LOG_LEVEL_WARN,
		       "no settings to reload: the node was started without --config", "");
		return;
	}
	reload->again = reload->reading;
	if (!reload->reading)
		reload->reading = uv_queue_work(reload->node->loop, &reload->work, read_sources,
						on_read) == 0;
}

bool reload_has_file(const struct reload *reload)
{
	return reload->origin->has_file;
}

bool reload_is_unfinished(const struct reload *reload)
{
	return reload->reading || reload->again;
}

void reload_origin_init(struct reload_origin *origin, int argc, char **argv,
			struct node_settings *next_start)
{
	struct error error;

	origin->argc = argc;
	origin->argv = argv;
	origin->next_start = next_start;
	/* A file that cannot be reread is reported by each reload. */
	origin->has_file = read_file_alone(argv, &origin->file, &error) != 0;
}

struct reload *reload_new(struct node *node, const struct reload_origin *origin)
{
	struct reload *reload = memory_zeroed(1, sizeof *reload);

	reload->node = node;
	reload->origin = origin;
	reload->work.data = reload;
	return reload;
}

void reload_free(struct reload *reload)
{
	if (reload->reading)
		reload->closing = true;
	else
		memory_free(reload);
}
