#include "storage/tables/block_writer.h"

#include <errno.h>

/* A tiny block is compressed even if it grows, because it would otherwise split the packed block around it. */
#define SLACK_BYTES 256

void block_writer_close(struct block_writer *writer)
{
	packed_builder_close(&writer->compressed);
	packed_builder_close(&writer->output);
	buffer_close(&writer->value);
}

static int damaged_at(struct block_writer *writer, uint64_t position)
{
	return tables_damage(writer->txn->kv, writer->error, "the block around position %llu",
			     (unsigned long long)position);
}

static int put_value(struct block_writer *writer, uint64_t position)
{
	struct tables_key key;

	tables_number_key(position, &key);
	if (writer->took_last)
		writer->state->last_block = position;
	int rc = kv_put(writer->txn, KV_BLOCK, tables_key_span(&key), buffer_span(&writer->value),
			false, writer->error);

	buffer_clear(&writer->value);
	return rc;
}

static int put_output(struct block_writer *writer)
{
	uint64_t position = writer->output.block.first_position;

	if (writer->output.block.count == 0)
		return 0;
	packed_builder_finish(&writer->output, &writer->value);
	packed_builder_clear(&writer->output);
	return put_value(writer, position);
}

static int add_frame(struct block_writer *writer, const struct frame *frame)
{
	int rc = packed_builder_takes(&writer->output, frame) ? 0 : put_output(writer);

	ASSERT(frame->first >= writer->next);
	packed_builder_add(&writer->output, frame);
	writer->next = frame->last + 1;
	return rc;
}

/* Copies the frames of the source that begin before `position`, except those that a put has replaced. */
static int keep_frames(struct block_writer *writer, uint64_t position)
{
	int rc = 0;

	for (; rc == 0 && writer->frame < writer->source.count; writer->frame++) {
		struct frame frame;

		packed_block_frame(&writer->source, writer->frame, &frame);
		if (frame.first >= position)
			break;
		if (frame.first >= writer->next)
			rc = add_frame(writer, &frame);
	}
	return rc;
}

int block_writer_take(struct block_writer *writer, const struct block_reader *reader, uint64_t from)
{
	uint64_t position = reader->packed.count > 0 ? reader->packed.first_position
						     : reader->block.first_position;
	struct tables_key key;
	int rc = keep_frames(writer, from);

	if (rc != 0 || position == writer->taken)
		return rc;
	if (position < writer->next) /* blocks overlap */
		return damaged_at(writer, position);
	writer->taken = position;
	writer->source = reader->packed;
	writer->frame = 0;
	writer->bytes += reader->packed.count > 0 ? reader->packed.frames.size : 0;
	writer->took_last = writer->took_last || position == writer->state->last_block;
	tables_number_key(position, &key);
	rc = kv_delete(writer->txn, KV_BLOCK, tables_key_span(&key), writer->error);
	if (rc == -ENOENT)
		return damaged_at(writer, position);
	return rc == 0 ? keep_frames(writer, from) : rc;
}

int block_writer_compress(struct block_writer *writer, const struct block *block)
{
	int rc = packed_builder_compress(&writer->compressed, block);

	if (rc == -EBADMSG)
		return damaged_at(writer, block->first_position);
	bool pays = packed_builder_bytes(&writer->compressed) <=
		    block_bytes(block) / 4 * 3 + SLACK_BYTES;

	return rc == 0 && pays ? 0 : -ENOTSUP;
}

int block_writer_put_compressed(struct block_writer *writer)
{
	const struct packed_block *block = &writer->compressed.block;
	int rc = 0;

	for (uint32_t i = 0; rc == 0 && i < block->count; i++) {
		struct frame frame;

		packed_block_frame(block, i, &frame);
		rc = add_frame(writer, &frame);
	}
	return rc;
}

int block_writer_put(struct block_writer *writer, const struct block_builder *builder)
{
	struct block block;

	block_builder_view(builder, &block);
	writer->bytes += block_builder_bytes(builder);
	int rc = block.first_position < writer->state->packed
			 ? block_writer_compress(writer, &block)
			 : -ENOTSUP;

	if (rc != -ENOTSUP)
		return rc == 0 ? block_writer_put_compressed(writer) : rc;
	rc = put_output(writer);
	if (rc != 0)
		return rc;
	writer->next = builder->next_position;
	block_builder_finish(builder, &writer->value);
	return put_value(writer, block.first_position);
}

int block_writer_finish(struct block_writer *writer)
{
	int rc = keep_frames(writer, UINT64_MAX);

	return rc == 0 ? put_output(writer) : rc;
}
