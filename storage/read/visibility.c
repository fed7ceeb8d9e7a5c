/* Tells whether single records are deleted or erased, without reading the database. */
#include "base/mp.h"
#include "storage/read/page.h"

bool store_is_withheld(struct store *store, uint64_t position)
{
	return store_is_hidden(store, position) &&
	       counted_find(&contents_of(store)->counted, position, position) == 0;
}

bool store_is_hidden(struct store *store, uint64_t position)
{
	return is_hidden(&contents_of(store)->hidden, position);
}

bool store_is_visible(struct store *store, uint64_t position, uint64_t *head)
{
	struct contents *contents = contents_of(store);

	pthread_rwlock_rdlock(&contents->sight);
	pthread_rwlock_rdlock(&contents->tail.lock);
	*head = contents->head.position;
	pthread_rwlock_unlock(&contents->tail.lock);
	bool visible = !is_hidden(&contents->hidden, position);

	pthread_rwlock_unlock(&contents->sight);
	return visible;
}

uint64_t store_last_erasure(struct store *store)
{
	return atomic_load(&contents_of(store)->erasures.last);
}

uint64_t store_last_erasure_position(struct store *store)
{
	return atomic_load(&contents_of(store)->erasures.last_position);
}

bool store_has_erased_after(struct store *store, uint64_t head)
{
	return store_last_erasure_position(store) > head;
}

bool store_is_erased(struct store *store, uint64_t position)
{
	return is_hidden(&contents_of(store)->erasures.erased, position);
}

bool store_is_reason_erased(struct store *store, uint64_t event, uint64_t stored)
{
	return erasures_cover_reason(&contents_of(store)->erasures, event, stored);
}

uint32_t store_find_erased(struct store *store, struct span records, struct buffer *positions)
{
	const struct hidden *erased = &contents_of(store)->erasures.erased;
	struct mp_reader reader = mp_reader_of(records);
	struct span record;
	uint32_t count = 0;

	while (hidden_count(erased) > 0 && mp_read_raw(&reader, &record)) {
		if (!is_hidden(erased, record_position(record.data)))
			continue;
		mp_write_u64(positions, record_position(record.data));
		count++;
	}
	return count;
}

uint32_t store_flag_erased(struct store *store, struct buffer *records, size_t start, uint64_t head,
			   struct buffer *positions)
{
	const size_t listed = positions->size;
	const struct span read = span_of(records->data + start, records->size - start);
	uint32_t count = store_find_erased(store, read, positions);

	if (count == 0 || !store_has_erased_after(store, head))
		return count;
	struct mp_reader reader = mp_reader_of(read);
	struct buffer current = {0};

	/* One test decides both, because another erasure can be applied at any moment. */
	positions->size = listed;
	count = 0;
	for (struct span record; mp_read_raw(&reader, &record);)
		if (store_is_erased(store, record_position(record.data))) {
			mp_write_u64(positions, record_position(record.data));
			count++;
			store_append_current(store, record, &current);
		} else {
			buffer_append_span(&current, record);
		}
	records->size = start;
	buffer_append_span(records, buffer_span(&current));
	buffer_close(&current);
	return count;
}

void store_append_current(struct store *store, struct span record, struct buffer *into)
{
	if (!erasures_apply(&contents_of(store)->erasures, record, UINT64_MAX, into))
		buffer_append_span(into, record);
}

bool store_has_erased(struct store *store, struct span record)
{
	struct buffer emptied;

	buffer_init(&emptied);
	bool erased = erasures_apply(&contents_of(store)->erasures, record, UINT64_MAX, &emptied) &&
		      !span_equal(buffer_span(&emptied), record);

	buffer_close(&emptied);
	return erased;
}
