/* The checkpoint of a PostgreSQL import holds a position in the source table, so the log says nothing about its lag. */
#ifndef BASE_FORMAT_IMPORT_CHECKPOINT_H
#define BASE_FORMAT_IMPORT_CHECKPOINT_H

#define IMPORT_CHECKPOINT_PREFIX "moved-in:"

#endif
