"""Moves events from tables of PostgreSQL into annal, and keeps a table of them up to date: docs/guides/migrating.md.

`python -m annal.postgres --help` says how. It needs psycopg, which the extra `postgres` installs."""
