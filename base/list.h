/* Intrusive lists: the macros of <sys/queue.h>, and more for elements that must know whether they are in a list. */
#ifndef BASE_LIST_H
#define BASE_LIST_H

#include <stddef.h>
#include <sys/queue.h>

/* These hold for an element that starts zeroed and is removed only with the UNLINK macros. */
#define LIST_IS_LINKED(element, field)  ((element)->field.le_prev != NULL)
#define TAILQ_IS_LINKED(element, field) ((element)->field.tqe_prev != NULL)

#define LIST_UNLINK(element, field)                                                                \
	do {                                                                                       \
		LIST_REMOVE(element, field);                                                       \
		(element)->field.le_prev = NULL;                                                   \
	} while (0)

#define TAILQ_UNLINK(list, element, field)                                                         \
	do {                                                                                       \
		TAILQ_REMOVE(list, element, field);                                                \
		(element)->field.tqe_prev = NULL;                                                  \
	} while (0)

#endif
