#include "node/group/earlier.h"

#include "base/container_of.h"
#include "base/memory.h"
#include "node/access/access.h"

#define PAGE_EVENTS 10000u
#define PAGE_BYTES  (1 * MIB)
/* The loop counts at most this many records itself. */
#define TAIL_POSITIONS 8192u

struct group_survey {
	struct work work;
	struct node_post post;
	struct request *request;
	group_survey_resume *resume;
	struct group_definition *old, *wanted; /* one reference each */
	uint64_t counted;                      /* a position */
	struct group_earlier_bounds bounds;
	struct group_earlier earlier;
	int rc;
	struct error error;
};

static struct group_survey *survey_new(struct group_definition *old, struct span query)
{
	struct group_survey *survey = memory_zeroed(1, sizeof *survey);
	const struct group_settings settings = {.query = query};

	survey->old = group_definition_hold(old);
	survey->wanted = group_definition_new(&settings, 0);
	ASSERT(survey->wanted != NULL);
	return survey;
}

void group_survey_free(struct group_survey *survey)
{
	if (survey == NULL)
		return;
	group_definition_release(survey->old);
	group_definition_release(survey->wanted);
	memory_free(survey);
}

static bool is_earlier(const struct group_survey *survey, const struct record *record)
{
	return record->position <= survey->bounds.until &&
	       query_matches(&survey->wanted->query, record) &&
	       !query_matches(&survey->old->query, record);
}

static void add(struct group_survey *survey, const struct record *record)
{
	struct group_earlier *earlier = &survey->earlier;

	if (earlier->not_due != 0)
		return;
	if (record->created > survey->bounds.horizon_ns &&
	    record->position > survey->bounds.fired) {
		earlier->not_due = record->position;
		return;
	}
	if (earlier->count++ == 0)
		earlier->first = record->position;
	earlier->last = record->position;
}

/* Counts deleted events too while they can be undeleted, because a group delivers them then. */
static int count_page(struct group_survey *survey, struct store *store, const struct query *query)
{
	const struct read_range range = {.from = survey->counted + 1,
					 .limit = PAGE_EVENTS,
					 .bytes_max = PAGE_BYTES,
					 .with_hidden = store_has_life(store)};
	struct page page = {0};
	int rc = query_is_all(query)
			 ? store_read_all(store, &range, false, &page, &survey->error)
			 : store_read_query(store, query, &range, &page, &survey->error);
	struct span rest = buffer_span(&page.records);
	struct record record;

	while (rc == 0 && rest.size > 0 && record_parse(rest, &record) == 0) {
		bool is_gone = false;

		rest = span_of(rest.data + record.bytes.size, rest.size - record.bytes.size);
		if (!is_earlier(survey, &record))
			continue;
		if (range.with_hidden)
			rc = group_event_is_gone(store, &record, &is_gone, &survey->error);
		if (!is_gone)
			add(survey, &record);
	}
	survey->counted =
		page.end || page.next > survey->bounds.until ? survey->bounds.until : page.next - 1;
	buffer_close(&page.records);
	return rc;
}

static void on_counted(struct node_post *post)
{
	struct group_survey *survey = CONTAINER_OF(post, struct group_survey, post);
	struct request *request = survey->request;

	if (survey->rc != 0)
		request_answer_error(request, STATUS_INTERNAL, "%s", survey->error.message);
	if (request->answered || request_answer_if_stale(request) ||
	    (request->node->access != NULL && access_refuses_again(request))) {
		group_survey_free(survey);
		request_release(request);
	} else {
		survey->resume(request, survey);
	}
}

static void run_count(struct work *work)
{
	struct group_survey *survey = CONTAINER_OF(work, struct group_survey, work);
	struct node *node = survey->request->node;
	struct query added;

	query_init(&added);
	if (group_query_subtract(&survey->wanted->query, &survey->old->query, &added))
		survey->rc = count_page(survey, node->store, &added);
	else
		survey->counted = survey->bounds.until;
	query_close(&added);
	survey->post.run = on_counted;
	node_post(node, &survey->post);
}

static void visit_tail(void *arg, struct span bytes)
{
	struct record record;

	if (!record_is_system(bytes.data) && record_parse(bytes, &record) == 0 &&
	    is_earlier(arg, &record))
		add(arg, &record);
}

bool group_count_earlier(struct request *request, struct group_survey **survey,
			 struct group_definition *old, struct span query,
			 struct group_earlier_bounds bounds, group_survey_resume *resume,
			 struct group_earlier *earlier)
{
	struct group_survey *own = *survey;
	const uint64_t until = bounds.until;

	if (own == NULL || own->counted > until ||
	    !span_equal(own->old->settings.query, old->settings.query)) {
		group_survey_free(own);
		own = *survey = survey_new(old, query);
	}
	bool only_log_grew = own->bounds.until > 0 && own->counted == own->bounds.until;

	own->bounds = bounds;
	/* Timestamps never decrease, so no event is due after one that is not. */
	if (own->counted == until || own->earlier.not_due != 0 ||
	    (only_log_grew && until - own->counted <= TAIL_POSITIONS &&
	     store_visit_whole_tail(request->node->store, own->counted + 1, until, visit_tail,
				    own) == 0)) {
		own->counted = until;
		*earlier = own->earlier;
		return true;
	}
	*survey = NULL;
	own->request = request_hold(request);
	own->resume = resume;
	own->work.run = run_count;
	workers_submit(request->node->workers, &request->activity->lanes[LANE_WRITES], &own->work);
	return false;
}
