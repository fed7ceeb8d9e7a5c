/*
 * Files that are there after a power cut: a name is durable once the directory that holds it is synced.
 * Blocking; any thread. Errors: negative errno with a message that names the file.
 */
#ifndef BASE_FILE_H
#define BASE_FILE_H

#include "base/error.h"
#include "base/span.h"

/*
 * Must be the first thing that a program does. If it was started without stdin, stdout or stderr,
 * the next file that it opens would get that number, and messages would be written into data. The
 * missing streams become /dev/null, opened the wrong way round, so that using them fails instead of
 * losing text in silence.
 */
void file_fill_standard_streams(void);
/* Flushes standard output, and keeps the reason of a failure for file_close_stdout. Main thread. */
void file_flush_stdout(void);
/*
 * Flushes and closes standard output, and puts /dev/null in its place. Returns false, with errno set, if anything that was printed
 * has not been written. May be called again. Main thread.
 */
bool file_close_stdout(void);
int file_sync_directory(const char *directory, struct error *error);
/* Syncs the directory that holds the name of `path`. */
int file_sync_parent(const char *path, struct error *error);
/*
 * Like file_sync_parent, for a place that a user has chosen. If the parent cannot be read or does not support syncing, this
 * syncs the whole file system of `file`, which is an open descriptor of `path`.
 */
int file_sync_name(const char *path, int file, struct error *error);
/* Creates a directory unless it exists, and makes its name durable. */
int file_make_directory(const char *path, unsigned mode, struct error *error);
/* Returns a number that identifies the path's file system among all machines until the next boot, or 0 if it is unknown. */
uint64_t file_system_id(const char *path);
/* Returns 1 if the path exists, 0 if it does not, or an error if the system cannot tell. */
int file_exists(const char *path, struct error *error);
/* Returns 1 for a directory, an error that may pass, or else 0. Opening the path then reports a lasting error. */
int file_is_directory(const char *path, struct error *error);
/* Reads at most size - 1 bytes of a file, and terminates them. Returns 0, or an error such as -ENOENT, and `text` is then empty. */
int file_read_text(const char *path, char *text, size_t size, struct error *error);
/* Closes a file that was written. Some file systems report a failed write only then. Returns `status` unless that is 0. */
int file_close_written(int file, const char *path, int status, struct error *error);
/* Writes and syncs an open file, and closes it in any case. */
int file_write_and_close(int file, const char *path, struct span bytes, struct error *error);
/*
 * Make `bytes` the content of the file (for its owner alone), whole or not at all: they are written to
 * PATH.new first, which takes the name when it is synced.
 */
int file_replace(const char *path, struct span bytes, struct error *error);

#endif
