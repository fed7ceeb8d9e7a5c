"""The rules for published benchmark results: a clean build, three rounds, and medians with their range."""

import pathlib
import subprocess
import sys
import tempfile
import unittest

BENCH = str(pathlib.Path(__file__).resolve().parents[2] / "bench")


def evaluate(expression, *arguments):
    """Evaluates in another process, because the benchmarks and the system tests have modules with the same names."""
    program = f"import sys; from figures import *; print({expression})"
    return subprocess.run(
        [sys.executable, "-c", program, *arguments], cwd=BENCH, capture_output=True, text=True, check=False
    )


def store(name, rate):
    row = {"problem": "no leader"} if rate is None else {"events_per_s": rate}
    return {"name": name, "syncs": True, "nodes": 3, "rows": {"append-64": row}}


class Publishing(unittest.TestCase):
    def assert_rejected(self, done):
        self.assertIn("UnpublishableError", done.stderr)

    def test_only_the_build_of_a_clean_commit_is_accepted(self):
        with tempfile.TemporaryDirectory() as repository:
            git = ["git", "-C", repository, "-c", "user.name=test", "-c", "user.email=test@example.com"]
            subprocess.run([*git, "init", "--quiet"], check=True)
            subprocess.run([*git, "commit", "--quiet", "--allow-empty", "--no-gpg-sign", "-m", "Start"], check=True)
            head = subprocess.check_output([*git, "rev-parse", "--short=7", "HEAD"], text=True).strip()
            check = "clean_commit(*sys.argv[1:])"
            self.assertEqual(evaluate(check, repository, head).stdout.strip(), head)
            self.assert_rejected(evaluate(check, repository, head + ".changed"))
            pathlib.Path(repository, "new.c").touch()
            self.assert_rejected(evaluate(check, repository, head))

    def test_results_need_three_rounds_on_a_clean_commit(self):
        def check(commit, rounds):
            return evaluate(f"require_publishable({ {'commit': commit, 'rounds': [[]] * rounds} })")

        self.assertEqual(check("0123abc", 3).returncode, 0)
        self.assert_rejected(check("0123abc", 2))
        self.assert_rejected(check("0123abc.changed", 3))

    def test_factors_are_taken_within_rounds_and_a_failed_round_gives_no_median(self):
        rates = {"annal": (100, 400, 200), "nats": (200, 500, 800), "etcd": (900, None, 900)}
        run = {"rounds": [[store(name, values[number]) for name, values in rates.items()] for number in range(3)]}
        best = evaluate(f"table.against_the_best(Results({run}))").stdout
        self.assertIn("| 200 (100–400) | nats: 500 (200–800) | **0.50** |", best)
        self.assertIn("| 200 | 500 | failed |", evaluate(f"table.medians(Results({run}))").stdout)
        self.assertIn("| **0.50** | failed |", evaluate(f"table.factors(Results({run}))").stdout)

    def test_a_range_that_includes_one_is_a_tie(self):
        self.assertEqual(evaluate("table.verdict(summarize([1.08, 0.73, 1.27]))").stdout, "tie (0.73–1.3)\n")
        self.assertEqual(evaluate("table.verdict(summarize([0.8, 0.7, 0.9]))").stdout, "0.80× (0.70–0.90)\n")

    def test_group_results_show_where_another_store_wins_or_failed(self):
        stores = {
            "annal": {"drain": {"rate": 2000}, "timers": {"p99_ms": 5}},
            "nats": {"drain": {"rate": 1000}, "timers": {"p99_ms": 3}},
            "kafka": {"drain": {"problem": "no leader"}},
        }
        text = evaluate(f"features.groups({ {'commit': '0123abc', 'stores': stores} })").stdout
        self.assertIn("events/s | 2,000 | 1,000 | failed |", text)
        self.assertIn("lateness in ms | 5.0 | **3.0** | – |", text)

    def test_the_manual_has_a_place_for_each_part(self):
        page = pathlib.Path(BENCH, "../../docs/reference/benchmarks.md").read_text("utf-8")
        for part in evaluate("' '.join(PARTS)").stdout.replace("alone", "bench").split():
            self.assertEqual(page.count(f"<!-- {part} -->"), 2, part)
