"""Runs Go's read model through the shared cases for takeover, rebuilds and the plans for removals.

The other cases need what Go's model lacks: the plan "rows", the policy "skip", initial rows, an inspection of tables,
or a replay that resolves a collision between streams.
"""

import unittest
from typing import Any
from unittest import mock

import test_plans
import test_production
import test_tables
from surroundings import Postgres
from test_tables import Case, servers, setUpModule  # noqa: F401

CASES = {
    test_tables.Tables: [
        "test_an_instance_that_stands_by_runs_its_schema",
        "test_a_rebuild_empties_a_parent_table_that_is_listed_first",
        "test_a_rebuild_creates_a_table_or_bookmark_that_was_lost_since_the_start",
        "test_a_new_table_is_filled_in_a_rebuild_by_its_own_release",
        "test_a_table_that_missed_a_deletion_during_a_rollback_needs_a_rebuild",
        "test_a_narrower_query_needs_a_rebuild_only_if_it_leaves_rows_behind",
        "test_a_model_stops_when_an_earlier_event_gains_its_tag",
        "test_a_running_model_keeps_what_erasures_leave",
        "test_a_running_model_follows_a_mask",
        "test_a_new_model_gets_what_erasures_have_left",
        "test_an_erasure_replaces_a_row_that_later_rows_reference",
        "test_an_erasure_can_span_more_streams_than_a_statement_or_a_query",
        "test_a_unique_value_can_pass_to_another_stream",
        "test_a_value_in_a_unique_expression_can_pass_to_another_stream",
        "test_keys_that_streams_cannot_share_cause_no_refill",
        "test_a_reference_to_another_stream_stops_only_the_deletion_that_it_blocks",
        "test_a_reference_from_an_unlisted_table_stops_only_the_deletion_that_it_blocks",
        "erase_parts",
        "assert_replayed",
        "assert_login_changes_hands",
    ],
    test_production.Sharing: [
        "test_a_lost_bookmark_applies_no_event_twice",
        "test_a_lost_bookmark_is_noticed_if_only_late_events_have_rows",
        "test_a_model_with_its_own_forget_stops_at_rows_without_a_bookmark",
    ],
    test_plans.Plans: [
        "test_a_model_without_a_plan_is_rejected",
        "test_a_refill_waits_for_a_removal",
        "test_a_plan_never_becomes_a_refill",
        "test_a_replay_satisfies_the_foreign_keys_after_a_truncation",
        "test_a_truncation_replays_a_stream_that_has_no_rows",
        "test_an_erasure_reaches_the_rows_of_a_former_query",
    ],
}
# Go's wording of the errors that the cases expect.
MESSAGES = {
    "without its table joined": "without the table joined|with only the tables",
    "no longer matches earlier events": "has run with another query",
}


class PgxTest(Case):
    driver, is_postgres = "pgx", True

    def start(self, *arguments: Any, **settings: Any) -> Any:
        """Cases that do not depend on the plan "rows" get Go's nearest one."""
        if settings.get("plan", "rows") == "rows":
            settings["plan"] = "replay"
        return super().start(*arguments, **settings)

    def assert_stops(self, pattern: str, **settings: Any) -> None:
        super().assert_stops(MESSAGES.get(pattern, pattern), **settings)

    def test_instances_with_their_own_database_keep_it_current_and_one_takes_over_the_checkpoint(self) -> None:
        # The shared case expects SQLite, so this database has a view in place of SQLite's catalog.
        own = Postgres(servers["postgres"], f"{self.name}x", "UTF8")
        own.owner.execute("CREATE VIEW sqlite_master AS SELECT tablename AS name FROM pg_tables")
        own.provide(test_tables.SCHEMA)
        shared: Any = test_tables.SqliteFiles
        with mock.patch.object(test_tables, "Sqlite", lambda: own):
            shared.test_instances_with_their_own_file_keep_it_current_and_one_takes_over_the_checkpoint(self)


for cases, names in CASES.items():
    for name in names:
        setattr(PgxTest, name, getattr(cases, name))

if __name__ == "__main__":
    unittest.main()
