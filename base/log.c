#include "base/log.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/log_fields.h"
#include "base/log_json.h"
#include "base/text.h"
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#define LINE_BYTES     2048 /* below PIPE_BUF: one write to a pipe is never torn */
#define RECENT_LINES   64
#define WINDOW_MS      1000
#define LINES_A_WINDOW 10
/* How long a slow reader of stderr is waited for, unless it was too slow for the last line. */
#define PATIENCE_MS  20
#define LAST_SECONDS 5

/* A line under construction; what does not fit is cut, room for the newline is kept. */
struct line {
	char text[LINE_BYTES];
	size_t size;
};

struct recent_line {
	size_t size;
	char text[LINE_BYTES];
};

/* The state of the log. Nodes that run in one process share it. */
static struct {
	atomic_int level;
	atomic_bool json;
	atomic_uint_fast64_t node_id;
	pthread_mutex_t lock; /* protects the places and the recent lines */
	pthread_once_t once;
	bool to_journal;
	atomic_uint_fast64_t recent_count; /* lines ever kept */
	struct recent_line recent[RECENT_LINES];
	struct {
		pthread_mutex_t lock; /* protects the fields below */
		int fd;               /* -1: write to stderr, however long that takes */
		bool is_socket, stuck;
		bool torn;        /* the last line was written in part */
		uint64_t dropped; /* since the last line that was written */
		atomic_uint_fast64_t all_dropped;
	} output;
} logger = {
	.output = {.lock = PTHREAD_MUTEX_INITIALIZER, .fd = -1},
	.level = LOG_LEVEL_INFO,
	.lock = PTHREAD_MUTEX_INITIALIZER,
	.once = PTHREAD_ONCE_INIT,
};

static const char *const level_names[] = {"error", "warn", "info", "debug"};

void log_set_level(enum log_level level)
{
	ASSERT(level <= LOG_LEVEL_DEBUG);
	atomic_store(&logger.level, (int)level);
}

void log_set_json(bool json)
{
	atomic_store(&logger.json, json);
}

bool log_level_parse(const char *text, enum log_level *level)
{
	for (size_t i = 0; i < sizeof level_names / sizeof level_names[0]; i++) {
		if (strcasecmp(text, level_names[i]) == 0) {
			*level = (enum log_level)i;
			return true;
		}
	}
	return false;
}

void log_set_node(uint64_t node_id)
{
	atomic_store(&logger.node_id, node_id);
}

uint64_t log_node(void)
{
	return atomic_load(&logger.node_id);
}

bool log_enabled(enum log_level level)
{
	return (int)level <= atomic_load_explicit(&logger.level, memory_order_relaxed);
}

/* systemd names the stream that it gave us in JOURNAL_STREAM, as device:inode. */
static void find_journal(void)
{
	const char *stream = getenv("JOURNAL_STREAM");
	unsigned long long device, inode;
	struct stat status;

	if (stream == NULL || sscanf(stream, "%llu:%llu", &device, &inode) != 2)
		return;
	if (fstat(STDERR_FILENO, &status) != 0)
		return;
	logger.to_journal = status.st_dev == device && status.st_ino == inode;
}

/* Adds text as it is. Only for the start of a line, which has no text from elsewhere. */
__attribute__((format(printf, 2, 3))) static void line_add(struct line *line, const char *format,
							   ...)
{
	size_t room = sizeof line->text - line->size - 1;
	va_list args;

	va_start(args, format);
	int size = vsnprintf(line->text + line->size, room, format, args);

	va_end(args);
	ASSERT(size >= 0 && (size_t)size < room);
	line->size += (size_t)size;
}

__attribute__((format(printf, 2, 0))) static void
line_add_field_list(struct line *line, const char *format, va_list args)
{
	line->size += log_fields_write(line->text + line->size, sizeof line->text - line->size - 1,
				       format, args);
}

__attribute__((format(printf, 2, 3))) static void line_add_fields(struct line *line,
								  const char *format, ...)
{
	va_list args;

	va_start(args, format);
	line_add_field_list(line, format, args);
	va_end(args);
}

static void line_begin(struct line *line, enum log_level level, const char *module,
		       const char *message)
{
	static const int priorities[] = {3, 4, 6, 7}; /* of syslog, as journald wants them */
	int64_t now_ns = clock_realtime_ns();
	time_t seconds = (time_t)(now_ns / 1000000000);
	int milliseconds = (int)(now_ns / 1000000 % 1000);
	uint64_t node_id = log_node();
	struct tm utc;

	line->size = 0;
	gmtime_r(&seconds, &utc);
	if (logger.to_journal)
		line_add(line, "<%d>", priorities[level]);
	line_add(line, "%04d-%02d-%02dT%02d:%02d:%02d.%03dZ %s %s", utc.tm_year + 1900,
		 utc.tm_mon + 1, utc.tm_mday, utc.tm_hour, utc.tm_min, utc.tm_sec, milliseconds,
		 level_names[level], module);
	if (node_id != 0)
		line_add(line, " node=%llu", (unsigned long long)node_id);
	line_add_fields(line, "msg=\"%s\"", message);
}

/* ---- output ---- */

/*
 * Opens the pipe or terminal behind stderr once more, so that O_NONBLOCK does not change it for
 * other processes that share stderr. That is not possible for a socket, or for a pipe of another
 * user.
 */
static int open_without_waiting(const struct stat *status)
{
	int fd = -1;

	if (!S_ISSOCK(status->st_mode))
		fd = open("/proc/self/fd/2", O_WRONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
	return fd >= 0 ? fd : STDERR_FILENO;
}

void log_never_wait(void)
{
	struct stat status;

	if (fstat(STDERR_FILENO, &status) != 0 || S_ISREG(status.st_mode))
		return;
	pthread_mutex_lock(&logger.output.lock);
	logger.output.is_socket = S_ISSOCK(status.st_mode);
	if (logger.output.fd < 0)
		logger.output.fd = open_without_waiting(&status);
	pthread_mutex_unlock(&logger.output.lock);
}

uint64_t log_dropped(void)
{
	return atomic_load(&logger.output.all_dropped);
}

static bool has_room_soon(void)
{
	struct pollfd room = {.fd = logger.output.fd, .events = POLLOUT};

	return poll(&room, 1, logger.output.stuck ? 0 : PATIENCE_MS) > 0;
}

static ssize_t try_write(const char *text, size_t size)
{
	if (logger.output.is_socket)
		return send(logger.output.fd, text, size, MSG_DONTWAIT | MSG_NOSIGNAL);
	/* This descriptor is shared, so write() would wait. */
	if (logger.output.fd == STDERR_FILENO && !has_room_soon())
		return 0;
	return write(logger.output.fd, text, size);
}

/* Writes as much as possible without waiting for the reader, and returns how much that was. */
static size_t write_in_time(const char *text, size_t size)
{
	size_t done = 0;

	while (done < size) {
		ssize_t written = try_write(text + done, size - done);

		if (written < 0 && errno == EAGAIN && has_room_soon())
			written = try_write(text + done, size - done);
		if (written <= 0)
			break;
		done += (size_t)written;
	}
	logger.output.stuck = done < size;
	return done;
}

/* Writes how many lines were dropped since the last one, after ending a line that was cut off. */
static bool tell_dropped(void)
{
	char text[80];

	if (logger.output.dropped == 0)
		return true;
	int size = snprintf(
		text, sizeof text, "%s(%llu lines were dropped: the log reader was too slow)\n",
		logger.output.torn ? "\n" : "", (unsigned long long)logger.output.dropped);

	if (write_in_time(text, (size_t)size) < (size_t)size)
		return false;
	logger.output.dropped = 0;
	return true;
}

static void output_line(const char *text, size_t size)
{
	pthread_mutex_lock(&logger.output.lock);
	if (logger.output.fd < 0) {
		/* No lock is needed: the kernel keeps lines of this size whole. */
		pthread_mutex_unlock(&logger.output.lock);
		ssize_t written = write(STDERR_FILENO, text, size);

		(void)written; /* there is nowhere left to complain */
		return;
	}
	size_t done = tell_dropped() ? write_in_time(text, size) : 0;

	if (done < size) {
		logger.output.torn |= done > 0;
		logger.output.dropped++;
		atomic_fetch_add(&logger.output.all_dropped, 1);
	} else {
		logger.output.torn = false;
	}
	pthread_mutex_unlock(&logger.output.lock);
}

void log_last_words(void)
{
	signal(SIGALRM, SIG_DFL);
	alarm(LAST_SECONDS);
}

const char *log_error_prefix(void)
{
	pthread_once(&logger.once, find_journal);
	return logger.to_journal ? "<3>" : "";
}

/* The priority in front is for journald, which takes it away. */
static void output_json(const struct line *line)
{
	char text[LOG_JSON_ROOM(sizeof line->text) + 8];
	size_t priority = logger.to_journal ? strlen("<6>") : 0;

	memcpy(text, line->text, priority);
	size_t size =
		priority + log_json_write(span_of(line->text + priority, line->size - priority - 1),
					  text + priority, sizeof text - priority);

	text[size++] = '\n';
	output_line(text, size);
}

/* Ends the line, keeps it among the recent lines, and writes it at once. */
static void line_end(struct line *line)
{
	text_mask_tokens((uint8_t *)line->text, line->size); /* fields quote clients' text */
	line->text[line->size++] = '\n';
	ASSERT(line->size <= sizeof line->text);

	pthread_mutex_lock(&logger.lock);
	uint64_t number = atomic_load(&logger.recent_count);
	struct recent_line *recent = &logger.recent[number % RECENT_LINES];

	memcpy(recent->text, line->text, line->size);
	recent->size = line->size;
	atomic_store(&logger.recent_count, number + 1);
	pthread_mutex_unlock(&logger.lock);
	if (atomic_load_explicit(&logger.json, memory_order_relaxed))
		output_json(line);
	else
		output_line(line->text, line->size);
}

/*
 * Whether the place may write a line now. *suppressed: how many it could not write in the last
 * second.
 */
static bool place_admits(struct log_place *place, uint32_t *suppressed)
{
	int64_t now_ms = clock_monotonic_ms();

	*suppressed = 0;
	pthread_mutex_lock(&logger.lock);
	if (place->in_window == 0 || now_ms - place->window_start_ms >= WINDOW_MS ||
	    now_ms < place->window_start_ms) {
		*suppressed = place->suppressed;
		*place = (struct log_place){.window_start_ms = now_ms};
	}
	bool admitted = place->in_window < LINES_A_WINDOW;

	if (admitted)
		place->in_window++;
	else
		place->suppressed++;
	pthread_mutex_unlock(&logger.lock);
	return admitted;
}

void log_write(struct log_place *place, enum log_level level, const char *module,
	       const char *message, const char *format, ...)
{
	struct line line;
	uint32_t suppressed;
	va_list args;

	ASSERT(level <= LOG_LEVEL_DEBUG);
	pthread_once(&logger.once, find_journal);
	if (!place_admits(place, &suppressed))
		return;
	if (suppressed > 0) {
		line_begin(&line, level, module, message);
		line_add_fields(&line, "suppressed=%u", suppressed);
		line_end(&line);
	}
	line_begin(&line, level, module, message);
	va_start(args, format);
	line_add_field_list(&line, format, args);
	va_end(args);
	line_end(&line);
}

void log_dump_recent(int fd)
{
	/*
	 * Takes no lock, because a signal may have interrupted its holder. So a line that is being
	 * written may be torn.
	 */
	uint64_t count = atomic_load(&logger.recent_count);
	uint64_t first = count > RECENT_LINES ? count - RECENT_LINES : 0;

	for (uint64_t number = first; number < count; number++) {
		const struct recent_line *recent = &logger.recent[number % RECENT_LINES];
		size_t size = recent->size <= LINE_BYTES ? recent->size : LINE_BYTES;
		ssize_t written = write(fd, recent->text, size);

		(void)written;
	}
}
