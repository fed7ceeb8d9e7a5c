/* The way back to the loop, the cached status of the replica, and the end of a node that cannot go on. */
#include "node/core/core.h"

#include "base/assert.h"
#include "base/log.h"
#include "node/core/data_dir.h"

#include <errno.h>
#include <unistd.h>

void node_post(struct node *node, struct node_post *post)
{
	ASSERT(post->run != NULL);
	mailbox_put(&node->posts, &post->mail);
}

void node_run_posts(struct node *node)
{
	struct mail *mail = mailbox_take_all(&node->posts);

	while (mail != NULL) {
		struct node_post *post = (struct node_post *)mail; /* its first member */

		mail = mail->next;
		post->run(post);
	}
}

const struct replica_status *node_replica_status(struct node *node)
{
	if (!node->status_is_fresh && node->replica != NULL)
		replica_get_status(node->replica, &node->status);
	node->status_is_fresh = true;
	return &node->status;
}

enum node_exit node_exit_of_data(int status)
{
	/* Corrupt; incomplete or diverged; of a newer feature level. A restart does not help. */
	if (status == -EBADMSG || status == -EUCLEAN || status == -ENOTSUP)
		return NODE_EXIT_DAMAGE;
	return NODE_EXIT_DIRECTORY;
}

/* A service manager starts a node again, but for the codes that say that this mends nothing. */
static enum node_exit exit_after(const struct error *error)
{
	switch (error->code) {
	case -EBADMSG: /* damage, or data of a later version */
	case -ENOENT:  /* the data folder is gone */
		return NODE_EXIT_DAMAGE;
	case -EEXIST:
		return NODE_EXIT_OTHER;
	default:
		return NODE_EXIT_FAILED;
	}
}

void node_record_corruption(struct node *node)
{
	struct error error;

	if (store_is_corrupt(node->store) &&
	    data_dir_mark_corrupt(node->settings.data_dir, &error) != 0)
		log_warn("node", "cannot mark the data directory as corrupt", "reason=\"%s\"",
			 error.message);
}

_Noreturn void node_fail(struct node *node, const struct error *error)
{
	log_error("node", "the node has stopped after a fatal error", "reason=\"%s\"",
		  error->message);
	node_record_corruption(node);
	_exit((int)exit_after(error));
}
