"""The metrics, settings, flags, error codes and make targets that the manual mentions exist in the product."""

import functools
import re
import shlex
import subprocess
import unittest
from pathlib import Path

from cluster import ROOT, program

PAGES = [Path(ROOT, "README.md"), Path(ROOT, "CONTRIBUTING.md"), *sorted(Path(ROOT, "docs").rglob("*.md"))]
FENCE = re.compile(r"^ *```(\w*)\n(.*?)^ *```$", re.M | re.S)
# Names that belong to GLib, gRPC and Podman, and the manual's example of a typo.
NOT_OURS = {"G_IO_IN", "DEADLINE_EXCEEDED", "RESOURCE_EXHAUSTED", "--ulimit", "--entrypoint", "ANNAL_INITIAL_MEMBER"}
NOT_OURS |= {"--no-healthcheck"}
# KurrentDB's options, as its environment variables spell them.
NOT_OURS |= {"NODE_IP", "NODE_PORT", "ADVERTISE_HOST_TO_CLIENT_AS", "ADVERTISE_NODE_PORT_TO_CLIENT_AS"}
NOT_OURS |= {"CLUSTER_SIZE", "RUN_PROJECTIONS", "MEM_DB"}
# Names of gRPC, KurrentDB and Akka.
NOT_OURS |= {"PERMISSION_DENIED", "--insecure", "--node-port", "auto-initialize"}
# Names of nginx, message-db, Marten, Linux and libraft.
NOT_OURS |= {"client_body_timeout", "grpc_pass", "get_category_messages", "get_last_stream_message"}
NOT_OURS |= {"mt_event_tag_student", "io_submit", "io_uring", "raft_recover", "memset_explicit"}
# PHP's.
NOT_OURS |= {"JSON_FORCE_OBJECT"}
# Names of gunicorn, Celery and uWSGI.
NOT_OURS |= {"post_worker_init", "worker_process_init", "worker_process_shutdown", "--enable-threads", "--lazy-apps"}
NOT_OURS |= {"--py-call-uwsgi-fork-hooks"}
FLAG = re.compile(r"(?<![\w-])--[a-z][a-z0-9-]*")


@functools.cache
def output(name, *arguments):
    return subprocess.run([program(name), *arguments], capture_output=True, text=True, check=True).stdout


def without_comments(path):
    """Returns a file's text without its C-style or whole-line # comments. String literals are kept."""
    text = path.read_text("utf-8", errors="replace")
    if path.suffix in (".c", ".h", ".ts"):
        return re.sub(r"""((["'`])(?:\\.|[^\\\n])*?\2)|/\*.*?\*/|//[^\n]*""", r"\1 ", text, flags=re.S)
    return re.sub(r"^[ \t]*#.*", "", text, flags=re.M)


@functools.cache
def sources(*patterns):
    paths = [path for pattern in patterns for path in Path(ROOT).glob(pattern) if path.is_file()]
    return "\n".join(without_comments(path) for path in paths)


def spans(text):
    """Returns the inline code of a page."""
    return [" ".join(span.split()) for span in re.findall(r"`([^`]+)`", FENCE.sub("", text))]


def shell_lines(text):
    blocks = [body for language, body in FENCE.findall(text) if language in ("", "sh", "bash", "console")]
    return [line for block in blocks for line in block.replace("\\\n", " ").splitlines()]


def commands(text, name):
    """Yields the arguments of each invocation of a program, without quoted text and comments."""
    for line in spans(text) + shell_lines(text):
        line = re.sub(r"""'[^']*'|"[^"]*"|(^|\s)#.*""", " TEXT ", line)
        for found in re.finditer(rf"(?:^|[\s/(]){name} ([^|;&)]*)", line):
            yield shlex.split(re.sub(r"""['"\\]""", "", found[1].split(" -- ")[0]))


def settings():
    return {flag[2:] for flag in re.findall(r"^  (--[a-z-]+)", output("annald", "--help"), re.M)}


def annal_commands():
    return re.findall(r"^  ([a-z]+) +[A-Z]", output("annal", "help"), re.M)


def annald_flags():
    subcommands = re.findall(r"^ +annald ([a-z]+) ", output("annald", "--help"), re.M)
    helps = [output("annald", "--help"), *(output("annald", name, "--help") for name in subcommands)]
    return set(FLAG.findall("\n".join(helps)))


def annal_flags(*names):
    return {flag for name in names for flag in FLAG.findall(output("annal", "help", name))}


class ManualNamesTest(unittest.TestCase):
    maxDiff = None

    def check(self, mentioned, exists, at_least):
        """`mentioned` yields the names in the text of a page."""
        found = {(str(page.relative_to(ROOT)), name) for page in PAGES for name in mentioned(page.read_text("utf-8"))}
        self.assertGreaterEqual(len(found), at_least)
        self.assertEqual(sorted(pair for pair in found if pair[1] not in NOT_OURS and not exists(pair[1])), [])

    def test_metrics(self):
        """Functions of libannal and tables of the client libraries have the same prefix."""
        code = sources(
            "node/http/metrics.c", "client/c/annal.h", "client/python/annal/**/*.py", "client/typescript/src/**/*.ts"
        ) + sources("node/metrics/account_stats.h")
        known = set(re.findall(r"\bannal_\w+", output("annald", "--print-stats-markdown") + code))
        self.check(
            lambda text: [
                name for span in spans(text) for name in re.findall(r"(?<![\w/])annal_\w*[a-z0-9](?![\w*…])", span)
            ],
            lambda name: name in known or re.sub(r"_(bucket|sum|count)$", "", name) in known,
            at_least=50,
        )

    def test_alerts(self):
        known = set(re.findall(r"alert: (\w+)", sources("cluster/monitoring/*")))
        classes = sources("client/python/annal/**/*.py", "client/typescript/src/**/*.ts")
        known.update(re.findall(r"(?:class|type|interface|function) (Annal\w+)", classes))
        self.check(lambda text: re.findall(r"`(Annal[A-Z]\w+)`", text), known.__contains__, at_least=10)

    def test_settings(self):
        """Other hyphenated names, such as services, packages and streams, must at least occur in the sources."""
        code = sources("Makefile", "node/**/*", "raft/**/*", "storage/**/*", "client/tool/**/*", "cluster/**/*")
        known = settings() | set(re.findall(r"[a-z0-9]+(?:-[a-z0-9]+)+", code))

        def resembles_a_setting(name):
            return any(set(name.split("-")) & set(setting.split("-")) for setting in settings())

        def mentioned(text):
            names = [found[1] for span in spans(text) if (found := re.fullmatch(r"([a-z]+(?:-[a-z]+)+)( ?=.*)?", span))]
            return filter(resembles_a_setting, names)

        self.check(mentioned, known.__contains__, at_least=60)

    def test_settings_in_configuration_files(self):
        def mentioned(text):
            files = [body for _, body in FENCE.findall(text) if re.search(r"^\[(node|cluster|network)\]", body, re.M)]
            return [name for body in files for name in re.findall(r"^([a-z-]+) *=", body, re.M)]

        self.check(mentioned, settings().__contains__, at_least=5)

    def test_flags_of_annald(self):
        self.check(
            lambda text: [flag for words in commands(text, "annald") for flag in FLAG.findall(" ".join(words))],
            annald_flags().__contains__,
            at_least=20,
        )

    def test_flags_of_each_annal_command(self):
        def mentioned(text):
            for words in commands(text, "annal"):
                if words and words[0] in annal_commands():
                    yield from ((words[0], flag) for flag in FLAG.findall(" ".join(words)))

        self.check(mentioned, lambda pair: pair[1] in annal_flags(pair[0]), at_least=50)

    def test_flags_that_stand_alone(self):
        scripts = sources("client/python/annal/postgres/*.py", "cluster/*.sh", "tests/faults/*", "examples/*")
        known = annald_flags() | annal_flags(*annal_commands()) | set(FLAG.findall(scripts))
        self.check(
            lambda text: [flag for span in spans(text) if span.startswith("--") for flag in FLAG.findall(span)],
            known.__contains__,
            at_least=50,
        )

    def test_error_codes_and_environment_variables(self):
        """Other constants are spelled in the same way, so every such name must occur in the sources."""
        layers = [f"{layer}/**/*.[ch]" for layer in ("base", "storage", "raft", "node", "client")]
        clients = ("client/python/annal/**/*.py", "client/typescript/src/**/*.ts")
        code = sources(*layers, *clients, "Makefile", "cluster/**/*", "tests/*/rules.mk", "tests/system/cluster.py")
        known = set(re.findall(r"\b[A-Z][A-Z0-9_]+\b", code + output("annald", "--help")))
        self.check(lambda text: re.findall(r"`([A-Z]+(?:_[A-Z]+)+)[` =]", text), known.__contains__, at_least=50)

    def test_fields_and_counters(self):
        """Parameters, result fields and the counters of `annal stats` are words of the product's sources."""
        layers = [f"{layer}/**/*.[ch]" for layer in ("base", "storage", "raft", "node", "client")]
        code = sources(*layers, "client/python/annal/**/*.py", "client/typescript/src/**/*.ts", "cluster/**/*")
        known = set(re.findall(r"\w+", code + output("annald", "--print-stats-markdown")))
        self.check(lambda text: re.findall(r"`([a-z]+(?:_[a-z]+)+)\??`", text), known.__contains__, at_least=300)

    def test_make_targets(self):
        known = set(re.findall(r"^([a-z][\w.-]*):", sources("Makefile", "tests/**/*.mk"), re.M))

        def mentioned(text):
            lines = [line for line in spans(text) + shell_lines(text) if line.startswith(("make ", "sudo make "))]
            return [found[1] for line in lines if (found := re.search(r"make ([a-z][\w.-]*)(?: |$)", line))]

        self.check(mentioned, known.__contains__, at_least=30)


if __name__ == "__main__":
    unittest.main()
