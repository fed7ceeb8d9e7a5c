/* A sparse set of positions: a tree of fixed height over pages of bits. */
#include "storage/tables/hidden.h"

#include "base/assert.h"
#include "base/bytes.h"
#include "base/hash.h"
#include "base/limits.h"
#include "base/memory.h"

#define FANOUT_BITS 10u
#define FANOUT      (1u << FANOUT_BITS)
#define LEVELS      6u /* above the pages: 60 bits of a page's number */
#define WORDS       (HIDDEN_PAGE_POSITIONS / 64)
/* The word after a page's bits has `changes` as of its last change. Like them, it is all zeros or ones in an empty or full page. */
#define STAMP WORDS

#define NO_NUMBER UINT64_MAX

struct hidden_page {
	atomic_uint_fast64_t uses;   /* grows before a page gets other words … */
	atomic_uint_fast64_t number; /* … and this is NO_NUMBER until it has them */
	bool is_changed;
	uint64_t saved; /* snapshots up to this number have a copy of the page, or are closed */
	struct hidden_page *next; /* of those that changed, or of the spare ones */
	atomic_uint_fast64_t words[WORDS + 1];
};

/* Its address stands in the tree for each page that has all its bits. */
static struct hidden_page full;

struct node {
	_Atomic(void *) children[FANOUT];
};

static_assert(sizeof(atomic_uint_fast64_t) == 8, "a word has 64 bits");

static uint32_t child_of(uint64_t number, unsigned level)
{
	return (uint32_t)(number >> (level * FANOUT_BITS)) & (FANOUT - 1);
}

/* NULL: it has no bits. */
static struct hidden_page *find_page(const struct hidden *hidden, uint64_t number)
{
	void *at = atomic_load_explicit(&hidden->root, memory_order_acquire);

	for (unsigned level = LEVELS; at != NULL && level-- > 0;)
		at = atomic_load_explicit(&((struct node *)at)->children[child_of(number, level)],
					  memory_order_acquire);
	return at;
}

static _Atomic(void *) *make_place(struct hidden *hidden, uint64_t number)
{
	_Atomic(void *) *place = &hidden->root;

	for (unsigned level = LEVELS; level-- > 0;) {
		struct node *node = atomic_load_explicit(place, memory_order_relaxed);

		if (node == NULL) {
			node = memory_zeroed(1, sizeof *node);
			atomic_store_explicit(place, node, memory_order_release);
		}
		place = &node->children[child_of(number, level)];
	}
	return place;
}

/* Not yet in the tree. A reader may still be in a spare one, see live_word_at. */
static struct hidden_page *new_page(struct hidden *hidden, uint64_t number, uint64_t word)
{
	struct hidden_page *page = hidden->spare;

	if (page == NULL)
		page = memory_zeroed(1, sizeof *page);
	hidden->spare = page->next;
	page->next = NULL;
	page->saved = 0;
	atomic_store(&page->number, NO_NUMBER);
	atomic_fetch_add(&page->uses, 1);
	for (uint32_t i = 0; i <= STAMP; i++)
		atomic_store_explicit(&page->words[i], word, memory_order_release);
	atomic_store(&page->number, number);
	return page;
}

/* To change its bits. NULL: they are to be set, and all are. */
static struct hidden_page *make_page(struct hidden *hidden, uint64_t number, bool hide)
{
	_Atomic(void *) *place = make_place(hidden, number);
	struct hidden_page *page = atomic_load_explicit(place, memory_order_relaxed);

	if (page == &full && hide)
		return NULL;
	if (page == NULL || page == &full) {
		page = new_page(hidden, number, page == NULL ? 0 : UINT64_MAX);
		atomic_store_explicit(place, page, memory_order_release);
	}
	return page;
}

static void mark_full(struct hidden *hidden, struct hidden_page *page)
{
	atomic_store_explicit(make_place(hidden, page->number), &full, memory_order_release);
	page->next = hidden->spare;
	hidden->spare = page;
	hidden->last = NULL;
}

static void free_below(void *at, unsigned level)
{
	if (at != NULL && level > 0)
		for (uint32_t i = 0; i < FANOUT; i++)
			free_below(((struct node *)at)->children[i], level - 1);
	if (at != &full)
		memory_free(at);
}

void hidden_close(struct hidden *hidden)
{
	struct hidden_page *next;

	ASSERT(hidden->oldest == NULL);
	free_below(hidden->root, LEVELS);
	for (struct hidden_page *page = hidden->spare; page != NULL; page = next) {
		next = page->next;
		memory_free(page);
	}
	*hidden = (struct hidden){.count = 0};
}

/* Only one thread writes the number, so this need not be one atomic step. */
static uint64_t count_change(struct hidden *hidden)
{
	uint64_t changes = atomic_load_explicit(&hidden->changes, memory_order_relaxed) + 1;

	atomic_store_explicit(&hidden->changes, changes, memory_order_relaxed);
	return changes;
}

static void note_change(struct hidden *hidden, struct hidden_page *page)
{
	atomic_store_explicit(&page->words[STAMP], count_change(hidden), memory_order_release);
	if (page->is_changed)
		return;
	page->is_changed = true;
	page->next = hidden->changed;
	hidden->changed = page;
}

/* ---- snapshots ---- */

void hidden_open_snapshot(struct hidden *hidden, struct hidden_snapshot *snapshot, uint64_t head)
{
	*snapshot = (struct hidden_snapshot){.hidden = {.count = hidden_count(hidden),
							.changes = hidden->changes,
							.live = hidden},
					     .head = head};
	pthread_mutex_lock(&hidden->lock);
	snapshot->older = hidden->newest;
	if (snapshot->older != NULL) {
		ASSERT(snapshot->older->head <= head);
		snapshot->older->newer = snapshot;
	} else {
		hidden->oldest = snapshot;
		hidden->oldest_next = head + 1;
	}
	hidden->newest = snapshot;
	hidden->opened++;
	pthread_mutex_unlock(&hidden->lock);
}

void hidden_close_snapshot(struct hidden *hidden, struct hidden_snapshot *snapshot)
{
	ASSERT(snapshot->hidden.live == hidden);
	pthread_mutex_lock(&hidden->lock);
	if (snapshot->newer != NULL)
		snapshot->newer->older = snapshot->older;
	else
		hidden->newest = snapshot->older;
	if (snapshot->older != NULL) {
		snapshot->older->newer = snapshot->newer;
	} else {
		hidden->oldest = snapshot->newer;
		hidden->oldest_next = snapshot->newer != NULL ? snapshot->newer->head + 1 : 0;
	}
	pthread_mutex_unlock(&hidden->lock);
	hidden_close(&snapshot->hidden);
}

bool hidden_is_pinned(struct hidden *hidden, uint64_t position, uint64_t hidden_at)
{
	uint64_t oldest_next = hidden->oldest_next;
	bool pinned = false;

	if (oldest_next == 0 || oldest_next > hidden_at)
		return false;
	pthread_mutex_lock(&hidden->lock);
	for (const struct hidden_snapshot *at = hidden->oldest;
	     at != NULL && at->head < hidden_at && !pinned; at = at->newer)
		pinned = !is_hidden(&at->hidden, position);
	pthread_mutex_unlock(&hidden->lock);
	return pinned;
}

/* Gives each open snapshot a copy of a page that is about to change. If one has a copy already, all older ones have, too. */
static void save_page(struct hidden *hidden, struct hidden_page *page)
{
	pthread_mutex_lock(&hidden->lock);
	for (struct hidden_snapshot *at = hidden->newest;
	     at != NULL && find_page(&at->hidden, page->number) == NULL; at = at->older) {
		struct hidden_page *copy = memory_zeroed(1, sizeof *copy);

		atomic_init(&copy->number, page->number);
		for (uint32_t i = 0; i <= STAMP; i++)
			atomic_init(&copy->words[i], page->words[i]);
		atomic_store_explicit(make_place(&at->hidden, page->number), copy,
				      memory_order_release);
	}
	page->saved = hidden->opened;
	pthread_mutex_unlock(&hidden->lock);
}

/* ---- changes ---- */

/* `word`: position / 64. */
static void change(struct hidden *hidden, uint64_t word, uint64_t bits, bool hide)
{
	uint64_t number = word / WORDS;
	struct hidden_page *page = hidden->last;

	if (page == NULL || page->number != number)
		page = hidden->last = make_page(hidden, number, hide);
	if (page == NULL)
		return;
	atomic_uint_fast64_t *at = &page->words[word % WORDS];
	uint64_t before = atomic_load_explicit(at, memory_order_relaxed);
	uint64_t changed = bits & (hide ? ~before : before);
	/* Mostly one bit, and counting may be a call. */
	uint64_t count =
		(changed & (changed - 1)) == 0 ? 1 : (uint64_t)__builtin_popcountll(changed);

	if (changed == 0)
		return;
	if (page->saved != hidden->opened)
		save_page(hidden, page);
	atomic_store_explicit(at, before ^ changed, memory_order_release);
	/* Only this thread writes it, so it need not be one step. */
	atomic_store_explicit(&hidden->count, hidden_count(hidden) + (hide ? count : 0 - count),
			      memory_order_relaxed);
	note_change(hidden, page);
}

void hidden_change(struct hidden *hidden, const uint64_t *positions, uint32_t count, bool hide)
{
	for (uint32_t i = 0; i < count;) {
		uint64_t word = positions[i] / 64, bits = 0;

		ASSERT(positions[i] > 0);
		for (; i < count && positions[i] / 64 == word; i++)
			bits |= UINT64_C(1) << positions[i] % 64;
		change(hidden, word, bits, hide);
	}
}

void hidden_set(struct hidden *hidden, uint64_t position)
{
	hidden_change(hidden, &position, 1, true);
}

void hidden_clear(struct hidden *hidden, uint64_t position)
{
	hidden_change(hidden, &position, 1, false);
}

void hidden_fill(struct hidden *hidden, uint64_t number)
{
	ASSERT(number > 0);
	for (uint64_t i = 0; i < WORDS; i++)
		change(hidden, number * WORDS + i, UINT64_MAX, true);
}

bool hidden_has_bits(const struct hidden *hidden, uint64_t number)
{
	const struct hidden_page *page = find_page(hidden, number);

	return page != NULL && page != &full;
}

static bool is_full(const struct hidden_page *page)
{
	for (uint32_t i = 0; i < WORDS; i++)
		if (page->words[i] != UINT64_MAX)
			return false;
	return true;
}

void hidden_load(struct hidden *hidden, uint64_t number, const uint8_t *bits)
{
	ASSERT(find_page(hidden, number) == NULL);
	struct hidden_page *page = make_page(hidden, number, true);
	uint64_t count = 0;

	for (uint32_t i = 0; i < WORDS; i++) {
		uint64_t word = bits == NULL ? UINT64_MAX : bytes_le64(bits + (size_t)8 * i);

		atomic_store_explicit(&page->words[i], word, memory_order_release);
		count += (uint64_t)__builtin_popcountll(word);
	}
	page->words[STAMP] = count_change(hidden);
	hidden->count += count;
	if (count == HIDDEN_PAGE_POSITIONS)
		mark_full(hidden, page);
}

static void append_change(const struct hidden_page *page, bool is_all, struct buffer *into)
{
	struct hidden_change *taken =
		(struct hidden_change *)(void *)buffer_reserve(into, sizeof *taken);

	taken->number = page->number;
	taken->is_full = is_all;
	for (uint32_t i = 0; i < WORDS; i++)
		bytes_set_le64(taken->bits + (size_t)8 * i, page->words[i]);
	into->size += sizeof *taken;
}

void hidden_take_changes(struct hidden *hidden, struct buffer *into)
{
	struct hidden_page *next;

	for (struct hidden_page *page = hidden->changed; page != NULL; page = next) {
		bool is_all = is_full(page);

		if (into != NULL)
			append_change(page, is_all, into);
		next = page->next;
		page->next = NULL;
		page->is_changed = false;
		if (is_all)
			mark_full(hidden, page);
	}
	hidden->changed = NULL;
}

/* ---- lookups ---- */

static uint64_t live_word_at(const struct hidden *hidden, uint64_t number, uint64_t index)
{
	for (;;) {
		const struct hidden_page *page = find_page(hidden, number);

		if (page == NULL || page == &full)
			return page == NULL ? 0 : UINT64_MAX;
		uint64_t uses = page->uses;
		bool is_that = page->number == number;
		uint64_t word = page->words[index];

		if (is_that && page->uses == uses)
			return word;
	}
}

/* A snapshot reads the live word first: if it finds no copy afterwards, the word had not changed yet. */
static uint64_t word_of_page(const struct hidden *hidden, uint64_t number, uint64_t index)
{
	if (hidden->live == NULL)
		return live_word_at(hidden, number, index);
	uint64_t word = live_word_at(hidden->live, number, index);
	const struct hidden_page *copy = find_page(hidden, number);

	return copy != NULL ? copy->words[index] : word;
}

static uint64_t word_at(const struct hidden *hidden, uint64_t position)
{
	return word_of_page(hidden, position / HIDDEN_PAGE_POSITIONS,
			    position % HIDDEN_PAGE_POSITIONS / 64);
}

bool hidden_find(const struct hidden *hidden, uint64_t position)
{
	return (word_at(hidden, position) >> position % 64 & 1) != 0;
}

uint64_t hidden_skip(const struct hidden *hidden, uint64_t position, bool backward)
{
	if (hidden_count(hidden) == 0)
		return position;
	while (position > 0) {
		uint64_t word = word_at(hidden, position), at = position % 64;
		/* Its bit, and behind it those of the positions that come next. */
		uint64_t seen = backward ? ~word << (63 - at) : ~word >> at;

		if (seen != 0)
			return backward ? position - (uint64_t)__builtin_clzll(seen)
					: position + (uint64_t)__builtin_ctzll(seen);
		position = backward ? position - at - (position > at ? 1 : 0) : position + 64 - at;
	}
	return position;
}

/* The first page below `at` with this number or a greater one; UINT64_MAX: there is none. */
static uint64_t next_below(void *at, unsigned level, uint64_t number)
{
	if (at == NULL)
		return UINT64_MAX;
	if (level == 0)
		return number;
	unsigned shift = (level - 1) * FANOUT_BITS;

	for (uint32_t i = child_of(number, level - 1); i < FANOUT; i++) {
		void *child = atomic_load_explicit(&((struct node *)at)->children[i],
						   memory_order_acquire);
		uint64_t found = next_below(child, level - 1, number);

		if (found != UINT64_MAX)
			return found;
		number = ((number >> shift) + 1) << shift; /* the first one of the next child */
	}
	return UINT64_MAX;
}

uint64_t hidden_next_page(const struct hidden *hidden, uint64_t position)
{
	uint64_t number = position / HIDDEN_PAGE_POSITIONS;
	const struct hidden *live = hidden->live != NULL ? hidden->live : hidden;
	uint64_t found =
		next_below(atomic_load_explicit(&live->root, memory_order_acquire), LEVELS, number);

	if (found == UINT64_MAX)
		return UINT64_MAX;
	return found == number ? position : found * HIDDEN_PAGE_POSITIONS;
}

uint64_t hidden_next(const struct hidden *hidden, uint64_t position)
{
	while (position != UINT64_MAX) {
		uint64_t end = (position / HIDDEN_PAGE_POSITIONS + 1) * HIDDEN_PAGE_POSITIONS;

		while (position < end) {
			uint64_t word = word_at(hidden, position) >> position % 64;

			if (word != 0)
				return position + (uint64_t)__builtin_ctzll(word);
			position += 64 - position % 64;
		}
		position = hidden_next_page(hidden, position);
	}
	return position;
}

uint64_t hidden_next_without(const struct hidden *hidden, const struct hidden *except,
			     uint64_t position)
{
	uint64_t number = position / HIDDEN_PAGE_POSITIONS;
	uint64_t end = (number + 1) * HIDDEN_PAGE_POSITIONS;

	if (find_page(except, number) == &full)
		return end;
	for (; position < end; position += 64 - position % 64) {
		uint64_t word =
			(word_at(hidden, position) & ~word_at(except, position)) >> position % 64;

		if (word != 0)
			return position + (uint64_t)__builtin_ctzll(word);
	}
	return end;
}

void hidden_copy(struct hidden *hidden, const struct hidden *from, uint64_t first, uint64_t last,
		 bool hide)
{
	for (uint64_t at = first; at <= last; at += 64 - at % 64) {
		uint64_t bits = word_at(from, at) & UINT64_MAX << at % 64;

		if (last / 64 == at / 64)
			bits &= UINT64_MAX >> (63 - last % 64);
		if (bits != 0)
			change(hidden, at / 64, bits, hide);
	}
}

static void merge_page(struct hidden *hidden, const struct hidden_page *from, bool hide)
{
	struct hidden_page *page = make_page(hidden, from->number, hide);
	uint64_t count = 0;

	if (page == NULL)
		return;
	if (page->saved != hidden->opened)
		save_page(hidden, page);
	for (uint32_t i = 0; i < WORDS; i++) {
		uint64_t before = page->words[i];
		uint64_t changed = from->words[i] & (hide ? ~before : before);

		count += (uint64_t)__builtin_popcountll(changed);
		atomic_store_explicit(&page->words[i], before ^ changed, memory_order_release);
	}
	hidden->count += hide ? count : 0 - count;
	note_change(hidden, page);
}

void hidden_merge(struct hidden *hidden, const struct hidden *from, uint64_t first, uint64_t last,
		  bool hide)
{
	for (uint64_t at = hidden_next_page(from, first); at <= last;) {
		const struct hidden_page *page = find_page(from, at / HIDDEN_PAGE_POSITIONS);
		uint64_t end = at | (HIDDEN_PAGE_POSITIONS - 1);

		if (at % HIDDEN_PAGE_POSITIONS == 0 && end <= last && page != &full)
			merge_page(hidden, page, hide);
		else
			hidden_copy(hidden, from, at, end < last ? end : last, hide);
		at = hidden_next_page(from, end + 1);
	}
}

uint64_t hidden_digest(const struct hidden *hidden, uint64_t first, uint64_t last)
{
	uint64_t digest = 0;

	for (uint64_t at = hidden_next_page(hidden, first); at <= last;
	     at = hidden_next_page(hidden, (at | (HIDDEN_PAGE_POSITIONS - 1)) + 1)) {
		const uint64_t number = at / HIDDEN_PAGE_POSITIONS;
		const uint64_t page[] = {number, word_of_page(hidden, number, STAMP)};

		if (page[1] != 0)
			digest ^= hash64(page, sizeof page);
	}
	return digest;
}

uint64_t hidden_between(const struct hidden *hidden, uint64_t first, uint64_t last)
{
	uint64_t count = 0;

	for (uint64_t at = hidden_next(hidden, first); at <= last;
	     at = hidden_next(hidden, at - at % 64 + 64)) {
		uint64_t word = word_at(hidden, at) >> at % 64, left = last - at;

		if (left < 63)
			word &= (UINT64_C(1) << (left + 1)) - 1;
		count += (uint64_t)__builtin_popcountll(word);
	}
	return count;
}
