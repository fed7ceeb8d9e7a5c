"""Writes that wait for their turn on the leader. tests/unit/node/test_intake.c checks the timing, in virtual time."""

from annal_rpc import Connection, RpcError, event
from case import STEADY_LEADER, OwnCase

HOUR_MS = 3_600_000
JOB = 4000  # conditions, each of which scans the whole log


class WriteTurnsTest(OwnCase):
    secure = True
    settings = STEADY_LEADER

    def test_a_revocation_overtakes_forwarded_conditions_and_ends_them_in_order(self):
        admin = self.connect(self.cluster.leader())
        for _ in range(12):
            admin.append({"stream": "old-1", "events": [event() for _ in range(5000)]})
        token = admin.call("token_make", {"token": "job", "grants": ["writer:*"]})["token"]
        job = Connection(self.cluster.followers()[0].address, certificate=self.cluster.key)
        self.addCleanup(job.close)
        job.call("hello", {"token": token, "timeout_ms": 60_000})
        append = {"stream": "job-1", "condition": {"fail_if": [{"stream_prefix": "none/"}]}, "timeout_ms": HOUR_MS}
        calls = [job.begin("append", {**append, "expected_version": n, "events": [event()]}) for n in range(JOB)]
        calls[20].wait()

        admin.append({"stream": "light-1", "events": [event()]})
        admin.call("token_revoke", {"token": "job"})
        results = []
        for call in calls:
            try:
                results.append(call.wait()["version"])
            except RpcError as error:
                results.append(error.code)

        stored = admin.call("stream_info", {"stream": "job-1"})["version"]
        self.assertLess(stored, JOB)
        self.assertEqual(results, [*range(1, stored + 1), *["UNAUTHENTICATED"] * (JOB - stored)])
        stats = admin.call("stats")
        self.assertGreater(stats["writes_delayed"], 0)
        self.assertEqual(stats["writes_waiting"], 0)
