"""The first services inside test runners, which replace clocks, event loops and JavaScript's globals."""

from project import HOST_MODULES, HostCase

JEST = (HOST_MODULES / ".bin/jest", "--runInBand", "--no-watchman", "--no-cache", "--transform={}", "service.test.js")
VITEST = (HOST_MODULES / ".bin/vitest", "run", "--globals", "service.test.js")


class PytestTest(HostCase):
    def pytest(self, file, seats):
        self.complete("pytest", "-W", "error", "--quiet", "-o", "asyncio_default_fixture_loop_scope=function", file)
        self.assert_log_matches(seats)

    def test_freezegun_and_time_machine(self):
        clocks = ("frozen", "ticking", "past", "machine")
        self.pytest("clock_cases.py", [f"{clock}{when}" for clock in clocks for when in ("During", "After")])

    def test_pytest_asyncio(self):
        self.pytest("loop_cases.py", ["A0", "A1", "A2"])


class JavaScriptTest(HostCase):
    def check(self, *command):
        self.add_typescript()
        self.complete(*command)
        self.assert_log_matches(["A1", "A2", "A3"])

    def test_jest(self):
        self.check(*JEST)

    def test_jest_with_fake_timers_from_the_start(self):
        self.write("jest.config.js", "module.exports = { fakeTimers: { enableGlobally: true } };")
        self.check(*JEST)

    def test_vitest(self):
        self.check(*VITEST)

    def test_vitest_with_fake_timers_from_the_start(self):
        self.write("setup.mjs", "vi.useFakeTimers();")
        self.write("vitest.config.mjs", 'export default { test: { setupFiles: ["./setup.mjs"] } };')
        self.check(*VITEST)

    def test_worker_thread(self):
        self.check("node", "thread.mjs")
