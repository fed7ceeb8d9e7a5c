/*
 * One key=value line per event to stderr: `time level module msg="…" key=value …`, with a journald
 * prefix when stderr is the journal. Any thread; lines never interleave. The last 64 lines are kept
 * for assert.h. Each place is rate-limited (10 lines a second, then one that counts the rest).
 *
 * error: someone must act; warn: degraded; info: once per change of state; debug: off by default.
 * Never called from storage/machine.
 */
#ifndef BASE_LOG_H
#define BASE_LOG_H

#include <stdint.h>

enum log_level { LOG_LEVEL_ERROR, LOG_LEVEL_WARN, LOG_LEVEL_INFO, LOG_LEVEL_DEBUG };

struct log_place {
	int64_t window_start_ms;
	uint32_t in_window;
	uint32_t suppressed;
};

void log_set_level(enum log_level level);
bool log_level_parse(const char *text, enum log_level *level);
void log_set_json(bool json);        /* each line is an object of JSON from now on (log_json.h) */
void log_set_node(uint64_t node_id); /* shown in every line once set */
uint64_t log_node(void);             /* 0 until set */
bool log_enabled(enum log_level level);
void log_write(struct log_place *place, enum log_level level, const char *module,
	       const char *message, const char *format, ...) __attribute__((format(printf, 5, 6)));
/*
 * From now on no thread waits for the reader of stderr, if that is a pipe, a terminal or a socket:
 * a line that is not taken soon is dropped and counted. For programs that must not stand still.
 */
void log_never_wait(void);
uint64_t log_dropped(void); /* lines, since the start */
/*
 * Call this before writing why the process ends: an alarm ends it within seconds, even if nobody
 * reads the message. Async-signal-safe.
 */
void log_last_words(void);
/* What stands before such a message: the priority, when stderr is the journal; else "". */
const char *log_error_prefix(void);
/* Print the last lines, oldest first, to a file descriptor; async-signal-safe. */
void log_dump_recent(int fd);

/* The format is a literal of `key=value` fields, such as "term=%llu peer=%s", or "". Values are escaped (log_fields.h). */
#define LOG(level, module, message, ...)                                                           \
	do {                                                                                       \
		static struct log_place log_place_;                                                \
		if (log_enabled(level))                                                            \
			log_write(&log_place_, level, module, message, " " __VA_ARGS__);           \
	} while (0)
#define log_error(module, message, ...) LOG(LOG_LEVEL_ERROR, module, message, __VA_ARGS__)
#define log_warn(module, message, ...)  LOG(LOG_LEVEL_WARN, module, message, __VA_ARGS__)
#define log_info(module, message, ...)  LOG(LOG_LEVEL_INFO, module, message, __VA_ARGS__)
#define log_debug(module, message, ...) LOG(LOG_LEVEL_DEBUG, module, message, __VA_ARGS__)

#endif
