"""Imports events from PostgreSQL, and mirrors them into a PostgreSQL table. See docs/guides/migrating.md.

Run `python -m annal.postgres --help` for usage. Requires psycopg, which the `postgres` extra installs."""
