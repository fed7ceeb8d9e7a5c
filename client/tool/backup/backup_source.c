#include "client/tool/backup/backup_source.h"

#include "base/clock.h"
#include "base/file.h"
#include "base/format/backup_sums.h"
#include "base/hex.h"
#include "base/mp.h"
#include "base/mp_tree.h"
#include "client/tool/backup/backup_output.h"
#include "client/tool/backup/direct_file.h"
#include "client/tool/shared/place.h"
#include "client/tool/shared/progress.h"

#include <errno.h>
#include <inttypes.h>
#include <sys/param.h>
#include <sys/statvfs.h>
#include <unistd.h>

#define TIMEOUT_MS_FIRST 2000u /* one silent node must not delay an increment for long */
#define TIMEOUT_MS_MAX   32000u
#define ID_TEXT_BYTES    (2 * BACKUP_CLUSTER_ID_BYTES + 1)
#define MARGIN_BYTES     (64 * MIB) /* that a full backup leaves above a node's reserve */
#define NODE_INODES      64         /* that a backup leaves to a node */

/* ---- nodes ---- */

static void add_address(struct backup_source *source, struct span address)
{
	if (address.size == 0 || address.size >= BACKUP_SOURCE_ADDRESS_BYTES ||
	    source->count == BACKUP_SOURCE_NODES)
		return;
	for (uint32_t i = 0; i < source->count; i++)
		if (span_equal_string(address, source->addresses[i]))
			return;
	snprintf(source->addresses[source->count++], BACKUP_SOURCE_ADDRESS_BYTES, "%.*s",
		 (int)address.size, (const char *)address.data);
}

void backup_source_init(struct backup_source *source, const struct tool *tool)
{
	struct span addresses = tool_url_addresses(tool);
	char address[ANNAL_ADDRESS_BYTES];

	*source = (struct backup_source){.tool = tool,
					 .timeout_ms = tool->timeout_ms > 0 ? tool->timeout_ms
									    : TIMEOUT_MS_FIRST};
	while (tool_next_address(&addresses, address))
		add_address(source, span_of_string(address));
	source->in_url = source->count;
}

void backup_source_disconnect(struct backup_source *source)
{
	annal_client_free(source->client);
	source->client = NULL;
}

static enum backup_outcome failed(struct backup_source *source)
{
	const struct annal_error *error = annal_client_error(source->client);

	(void)error_set(&source->error, -EIO, "%s: %s", annal_code_name(error->code),
			error->message);
	if (error->code == ANNAL_ACCESS_DENIED)
		error_prefix(&source->error,
			     "a continuous backup requires the grants `users` and `read:*`");
	return error->code == ANNAL_UNAUTHENTICATED || error->code == ANNAL_ACCESS_DENIED ||
			       error->code == ANNAL_UNKNOWN_METHOD
		       ? BACKUP_REJECTED
		       : BACKUP_UNAVAILABLE;
}

/* Sends a map of `pairs` encoded parameters, and a timeout. */
static enum annal_code call(struct backup_source *source, const char *method, uint32_t pairs,
			    struct span encoded, uint32_t timeout_ms, struct span *result)
{
	struct annal_bytes bytes = {0};
	struct buffer params = {0};

	mp_write_map(&params, pairs + 1);
	buffer_append_span(&params, encoded);
	mp_put_u64(&params, "timeout_ms",
		   timeout_ms < LIMIT_TIMEOUT_MS_MAX ? timeout_ms : LIMIT_TIMEOUT_MS_MAX);
	enum annal_code code = annal_call(source->client, ANNAL_TARGET_READ, method,
					  (struct annal_bytes){params.data, params.size}, &bytes);

	buffer_close(&params);
	*result = span_of(bytes.data, bytes.size);
	return code;
}

/* Forgets the learned addresses, except for the one that is in use. */
static void forget_members(struct backup_source *source)
{
	source->count = source->in_url;
	if (source->current >= source->in_url) {
		memmove(source->addresses[source->count], source->addresses[source->current],
			BACKUP_SOURCE_ADDRESS_BYTES);
		source->current = source->count++;
	}
}

/* Replaces the learned addresses with the members in a response to `hello`. */
static void learn_from_hello(struct backup_source *source, struct span result)
{
	MP_UNPACK(hello, result);
	const msgpack_object *members = mp_get(hello, "other_members");
	struct span address;

	forget_members(source);
	for (uint32_t i = 0; i < mp_count(members); i++)
		if (mp_str(mp_at(members, i), &address))
			add_address(source, address);
}

static void format_id(const struct backup_source *source, char text[ID_TEXT_BYTES])
{
	hex_format(span_of(source->cluster_id, sizeof source->cluster_id), text);
	text[ID_TEXT_BYTES - 1] = '\0';
}

static enum backup_outcome check_hello(struct backup_source *source, struct span result)
{
	MP_UNPACK(hello, result);
	uint8_t id[BACKUP_CLUSTER_ID_BYTES];
	char expected[ID_TEXT_BYTES];
	struct span text, leader;
	bool has_id = mp_str(mp_get(hello, "cluster_id"), &text) && text.size == 2 * sizeof id &&
		      hex_parse(text.data, id, sizeof id);

	if (has_id && source->has_cluster_id && memcmp(id, source->cluster_id, sizeof id) != 0) {
		format_id(source, expected);
		(void)error_set(
			&source->error, -EXDEV,
			"the node belongs to cluster %.*s, but the directory is a backup of "
			"cluster %s. A cluster gets a new ID when it is restored or recovered: "
			"keep this directory, and follow the new cluster into an empty one",
			(int)text.size, (const char *)text.data, expected);
		return BACKUP_REJECTED;
	}
	if (mp_str(mp_get(hello, "leader"), &leader))
		add_address(source, leader);
	if (!has_id) {
		(void)error_set(&source->error, -EAGAIN, "the node has not joined a cluster yet");
		return BACKUP_UNAVAILABLE;
	}
	memcpy(source->cluster_id, id, sizeof id);
	source->has_cluster_id = true;
	return BACKUP_DONE;
}

/* Checks the current node on every attempt: it may have been replaced since the last one. */
static enum backup_outcome greet(struct backup_source *source)
{
	struct span result;

	if (source->client == NULL)
		source->client = tool_connect_to(source->tool, source->addresses[source->current],
						 TOOL_ONE_NODE);
	if (source->client == NULL) {
		(void)error_set(&source->error, -EINVAL, "cannot connect to this address");
		return BACKUP_UNAVAILABLE;
	}
	if (call(source, "hello", 0, span_of_string(""), source->timeout_ms, &result) != ANNAL_OK)
		return failed(source);
	enum backup_outcome outcome = check_hello(source, result);

	if (outcome == BACKUP_DONE)
		learn_from_hello(source, result);
	return outcome;
}

static enum backup_outcome
try_current(struct backup_source *source,
	    enum backup_outcome (*attempt)(void *arg, struct backup_source *source), void *arg)
{
	uint64_t head;
	enum backup_outcome outcome = greet(source);

	if (outcome != BACKUP_DONE)
		return outcome;
	source->is_current = tool_find_end(source->client, source->timeout_ms, &head) == ANNAL_OK;
	if (source->is_current)
		return attempt(arg, source);
	if (failed(source) == BACKUP_REJECTED)
		return BACKUP_REJECTED;
	error_prefix(&source->error, "the node cannot confirm that it is up to date");
	outcome = attempt(arg, source);
	return outcome == BACKUP_DONE ? BACKUP_UNAVAILABLE : outcome;
}

enum backup_outcome backup_source_try(struct backup_source *source,
				      enum backup_outcome (*attempt)(void *arg,
								     struct backup_source *source),
				      void *arg)
{
	enum backup_outcome worst = BACKUP_DONE;
	struct error reason = {0};
	uint32_t tried = 0;

	for (; tried < source->count && tried < 2 * BACKUP_SOURCE_NODES && !tool_interrupted;
	     tried++) {
		enum backup_outcome outcome = try_current(source, attempt, arg);

		if (outcome == BACKUP_DONE && source->tool->timeout_ms == 0 && tried == 0 &&
		    source->timeout_ms > TIMEOUT_MS_FIRST)
			source->timeout_ms /= 2;
		if (outcome == BACKUP_DONE)
			return outcome;
		backup_source_disconnect(source); /* the node abandons an unfinished backup */
		if (outcome == BACKUP_CANNOT_WRITE)
			return outcome;
		/* A member's advertised address may lead to an unrelated node on this network. */
		if (outcome == BACKUP_REJECTED && source->current >= source->in_url)
			outcome = BACKUP_UNAVAILABLE;
		if (outcome > worst) {
			worst = outcome;
			reason = source->error;
			error_prefix(&reason, "%s", source->addresses[source->current]);
		}
		source->current = (source->current + 1) % source->count;
	}
	if (source->tool->timeout_ms == 0 && source->timeout_ms < TIMEOUT_MS_MAX)
		source->timeout_ms *= 2;
	source->error = reason;
	return worst == BACKUP_REJECTED ? worst : BACKUP_UNAVAILABLE;
}

/* ---- downloads ---- */

/* Calls backup_read with `cluster_id` and the `count` parameters in `pairs`. */
static enum annal_code call_read(struct backup_source *source, uint32_t timeout_ms, uint32_t count,
				 struct buffer *pairs, struct span *result)
{
	char id[ID_TEXT_BYTES];

	format_id(source, id);
	mp_put_string(pairs, "cluster_id", id);
	enum annal_code code =
		call(source, "backup_read", count + 1, buffer_span(pairs), timeout_ms, result);

	buffer_close(pairs);
	return code;
}

enum backup_outcome backup_source_confirm(struct backup_source *source, uint64_t position,
					  const char *name)
{
	struct buffer pairs = {0};
	struct span result;

	mp_put_u64(&pairs, "after", position);
	mp_put_bool(&pairs, "confirm", true);
	if (name != NULL)
		mp_put_string(&pairs, "name", name);
	enum annal_code code =
		call_read(source, 2 * source->timeout_ms, 2u + (name != NULL), &pairs, &result);

	return code == ANNAL_OK ? BACKUP_DONE : failed(source);
}

/* Reads an increment's first piece or a later piece of a full backup, and learns whether the node shares the disk. */
static enum backup_outcome read_piece_and_reserve(struct backup_source *source,
						  const struct backup_download *download,
						  struct annal_backup_piece *piece)
{
	struct buffer pairs = {0};
	struct span result, bytes;
	enum annal_code code;
	uint64_t id;
	char hash[24];

	if (download->is_increment) {
		snprintf(hash, sizeof hash, "%016" PRIx64, download->after_hash);
		mp_put_string(&pairs, "hash", hash);
		mp_put_u64(&pairs, "after", download->after);
		code = call_read(source, 2 * source->timeout_ms, 2, &pairs, &result);
	} else {
		mp_put_u64(&pairs, "offset", download->bytes);
		mp_put_u64(&pairs, "limit", 1); /* a slow link must not cause a timeout */
		code = call_read(source, 4 * source->timeout_ms, 2, &pairs, &result);
	}
	if (code != ANNAL_OK)
		return failed(source);
	MP_UNPACK(response, result);

	if (!mp_bin(mp_get(response, "piece"), &bytes)) {
		(void)error_set(&source->error, -EPROTO,
				"the response to backup_read is malformed");
		return BACKUP_UNAVAILABLE;
	}
	piece->bytes = (struct annal_bytes){bytes.data, bytes.size};
	if (mp_u64(mp_get(response, "file_system_id"), &id) && id != 0 &&
	    id == file_system_id(download->directory))
		(void)mp_u64(mp_get(response, "disk_reserve_bytes"), &source->node_reserve_bytes);
	return BACKUP_DONE;
}

static enum backup_outcome read_piece(struct backup_source *source,
				      const struct backup_download *download,
				      struct annal_backup_piece *piece)
{
	if (download->is_increment && download->bytes == 0)
		return read_piece_and_reserve(source, download, piece);
	/* A full backup cannot resume on another node, so it is worth a longer wait. */
	uint32_t timeout_ms = download->bytes == 0 || download->is_increment
				      ? 4 * source->timeout_ms
				      : LIMIT_TIMEOUT_MS_MAX;

	return backup_output_read(source->client, download->bytes, timeout_ms, true, piece) ==
			       ANNAL_OK
		       ? BACKUP_DONE
		       : failed(source);
}

static enum backup_outcome cannot_write(struct backup_source *source,
					const struct backup_download *download, int number)
{
	(void)error_set_errno(&source->error, number, "cannot write %s", download->path);
	return BACKUP_CANNOT_WRITE;
}

/*
 * Returns the free space that a download must leave. A full backup leaves room for increments, and for a node with the default
 * reserve that this source does not know of. Increments protect acknowledged writes, so they continue into a node's reserve.
 */
static uint64_t bytes_to_leave(uint64_t node_bytes, bool is_increment, uint64_t disk_bytes)
{
	if (is_increment)
		return MIN(node_bytes, LIMIT_DISK_FREE_BYTES) / 2;
	uint64_t least = MIN(disk_bytes / 20, LIMIT_DISK_FREE_BYTES + MARGIN_BYTES);

	return MAX(least, node_bytes + MIN(node_bytes / 4, MARGIN_BYTES));
}

static int check_room(struct backup_source *source, const struct backup_download *download,
		      int file, size_t size)
{
	struct statvfs disk;

	if (fstatvfs(file, &disk) != 0)
		return 0;
	uint64_t left = bytes_to_leave(source->node_reserve_bytes, download->is_increment,
				       (uint64_t)disk.f_blocks * disk.f_frsize);

	if (left > 0 && (uint64_t)disk.f_bavail * disk.f_frsize < left + size)
		return error_set(&source->error, -ENOSPC,
				 "cannot write %s: the disk must keep %" PRIu64
				 " MiB free; free up space, or back up to another disk%s",
				 download->path, (uint64_t)(left / MIB),
				 source->node_reserve_bytes > 0
					 ? ""
					 : "; if no node uses this disk, `annal backup - >FILE` "
					   "makes a single backup without that reserve");
	/* Some file systems have no limit on inodes, and report 0. */
	if (source->node_reserve_bytes > 0 && disk.f_favail > 0 && disk.f_favail < NODE_INODES)
		return error_set(&source->error, -ENOSPC,
				 "cannot write %s: a node needs the file system's last inodes; "
				 "delete files, or back up to another disk",
				 download->path);
	return 0;
}

/* Writes the first piece, which has arrived, and all that follow. */
static enum backup_outcome write_pieces(struct backup_source *source,
					struct backup_download *download,
					struct annal_backup_piece *piece, struct direct_file *file,
					struct backup_sums *sums)
{
	int64_t show_ms = clock_monotonic_ms() + tool_progress_ms();
	enum backup_outcome outcome = BACKUP_DONE;

	while (outcome == BACKUP_DONE && piece->bytes.size > 0) {
		const struct span bytes = span_of(piece->bytes.data, piece->bytes.size);

		if (tool_interrupted)
			return cannot_write(source, download, EINTR);
		if (backup_sums_add(sums, bytes, &source->error) != 0)
			return BACKUP_UNAVAILABLE;
		if (check_room(source, download, file->descriptor, bytes.size) != 0)
			return BACKUP_CANNOT_WRITE;
		if (!direct_file_write(file, bytes))
			return cannot_write(source, download, errno);
		download->bytes += bytes.size;
		if (!download->is_increment && clock_monotonic_ms() >= show_ms) {
			tool_progress_show("backup", piece->reached, piece->position, "position");
			show_ms = clock_monotonic_ms() + tool_progress_ms();
		}
		outcome = !download->is_increment && download->bytes == bytes.size
				  ? read_piece_and_reserve(source, download, piece)
				  : read_piece(source, download, piece);
	}
	return outcome == BACKUP_DONE && !direct_file_finish(file)
		       ? cannot_write(source, download, errno)
		       : outcome;
}

/* The node has checked an increment's records, so its checksums suffice. A full backup replaces older ones and is read back. */
static enum backup_outcome check_file(struct backup_source *source,
				      const struct backup_download *download,
				      const struct backup_sums *sums)
{
	const struct backup_header *header = &sums->header;
	struct backup_report report;
	int rc = 0;

	if (sums->next != BACKUP_SUMS_COMPLETE || header->is_increment != download->is_increment ||
	    header->after != download->after || header->after_hash != download->after_hash ||
	    memcmp(header->cluster_id, source->cluster_id, sizeof source->cluster_id) != 0)
		rc = error_set(
			&source->error, -EPROTO,
			"the node sent an incomplete backup, or not the one that was requested");
	else if (!download->is_increment)
		rc = backup_file_verify(download->path, NULL, NULL, &report, &source->error);
	return rc == 0 ? BACKUP_DONE : BACKUP_UNAVAILABLE;
}

enum backup_outcome backup_source_download(struct backup_source *source,
					   struct backup_download *download)
{
	struct annal_backup_piece piece = {0};
	struct backup_sums sums = {0};
	struct direct_file file;
	enum backup_outcome outcome = read_piece(source, download, &piece);

	download->is_empty = outcome == BACKUP_DONE && piece.bytes.size == 0;
	if (outcome != BACKUP_DONE || download->is_empty)
		return outcome;
	if (!direct_file_create(&file, download->path))
		return cannot_write(source, download, errno);
	outcome = write_pieces(source, download, &piece, &file, &sums);
	if (!download->is_increment)
		tool_progress_clear();
	if (outcome == BACKUP_DONE)
		outcome = check_file(source, download, &sums);
	download->header = sums.header;
	buffer_close(&sums.part);
	direct_file_close(&file);
	if (outcome != BACKUP_DONE)
		(void)unlink(download->path);
	return outcome;
}
