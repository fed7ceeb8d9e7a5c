/* tag_digest: checksums of this node's tags, which the running hash does not cover if tag_add has added them. */
#include "node/read/read_job.h"
#include "node/request/methods.h"
#include "storage/tag_survey.h"

static int run(struct read_job *job, struct store *store)
{
	mp_write_map(&job->result, 2);
	mp_write_string(&job->result, "checksums");
	int rc = tag_survey_checksums(store, &job->range.from, job->position, &job->result,
				      &job->error);

	mp_put_u64(&job->result, "next", job->range.from);
	return rc;
}

void method_tag_digest(struct request *request)
{
	static const struct read_job_kind kind = {.run = run};
	struct read_job *job = read_job_new(request, &kind);

	job->range.from = 1;
	job->position = LIMIT_POSITION;
	read_job_begin(job,
		       request_arg_u64(request, "from", 1, INT64_MAX, &job->range.from) &&
			       request_arg_u64(request, "until", 0, INT64_MAX, &job->position));
}
