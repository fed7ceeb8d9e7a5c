"""Kafka: three nodes that are brokers and controllers (KRaft), one topic with one partition."""

from __future__ import annotations

import os
import socket
import struct
import subprocess
import uuid
from base64 import urlsafe_b64encode

from store import NODES, Store, StoreError, wait_until

TOPIC = "events"
CREATE_TOPICS, DELETE_TOPICS, METADATA = (19, 4), (20, 3), (3, 1)  # number and version in the protocol
TOPIC_EXISTS = 36
TIMEOUT_MS = 10000
NEVER = 2**63 - 1  # the default of flush.messages
RENEWED_WARM_UP_SECONDS = 2
# As its own scripts start it.
JAVA_OPTIONS = ["-Xmx1G", "-Xms1G", "-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20"]
JAVA_OPTIONS += ["-XX:InitiatingHeapOccupancyPercent=35", "-XX:+ExplicitGCInvokesConcurrent"]
JAVA_OPTIONS += ["-Djava.awt.headless=true", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"]


def text(value: str) -> bytes:
    return struct.pack(">h", len(value)) + value.encode()


class Answer:
    """Fields one after the other."""

    def __init__(self, data: bytes) -> None:
        self.data = data
        self.at = 0

    def take(self, form: str) -> int:
        (value,) = struct.unpack_from(">" + form, self.data, self.at)
        self.at += struct.calcsize(">" + form)
        return int(value)

    def skip_text(self) -> None:
        size = self.take("h")
        self.at += max(0, size)


class Kafka(Store):
    name = "kafka"
    program = "kafka"
    promise = (
        "In the memory of all in-sync replicas (`acks=all`, at least two), with an idempotent producer. **No expected "
        "version**, and no reads by stream"
    )
    syncs = False
    compression = "zstd level 3 in the producer, for each batch"
    data_directory = f"{TOPIC}-0"
    warm_up_seconds = 20  # until its code is compiled
    lacks = ("read-stream-1", "read-stream-16", "failover")
    more_settings: dict[str, object] = {}

    def java(self, *arguments: str) -> list[str]:
        return ["java", *JAVA_OPTIONS, "-cp", os.path.join(self.programs.built("kafka", "jars"), "*"), *arguments]

    def version(self) -> str:
        for name in os.listdir(self.programs.built("kafka", "jars")):
            if name.startswith("kafka-clients-"):
                return "Kafka " + name.removeprefix("kafka-clients-").removesuffix(".jar")
        raise StoreError("kafka: there is no kafka-clients")

    def settings_file(self, node: int) -> str:
        return self.node_folder(node) + ".properties"

    def write_settings(self, node: int) -> None:
        settings = {
            "process.roles": "broker,controller",
            "node.id": node,
            "controller.quorum.voters": ",".join(f"{n}@{self.address(n, 1)}" for n in NODES),
            "listeners": f"PLAINTEXT://{self.address(node)},CONTROLLER://{self.address(node, 1)}",
            "advertised.listeners": f"PLAINTEXT://{self.address(node)}",
            "controller.listener.names": "CONTROLLER",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
            "log.dirs": self.node_folder(node),
            "min.insync.replicas": 2,
            "log.segment.delete.delay.ms": 1000,  # for renew()
            "log.initial.task.delay.ms": 1000,
            **self.more_settings,
        }
        with open(self.settings_file(node), "w", encoding="utf-8") as file:
            file.writelines(f"{name}={value}\n" for name, value in settings.items())

    def start(self) -> None:
        cluster = urlsafe_b64encode(uuid.uuid4().bytes).decode().rstrip("=")
        formats = []
        for node in NODES:
            self.write_settings(node)
            command = self.java(
                "kafka.tools.StorageTool", "format", f"--cluster-id={cluster}", "-c", self.settings_file(node)
            )
            formats.append(subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True))
        for process in formats:
            said, _ = process.communicate()
            if process.returncode != 0:
                raise StoreError(f"kafka: cannot format: {said.strip()[-300:]}")
        for node in NODES:
            self.launch(node, self.java("kafka.Kafka", self.settings_file(node)))
        self.open_topic()

    def open_topic(self) -> None:
        wait_until(self.create_topic, "kafka: no topic can be made")
        wait_until(self.is_replicated, "kafka: not all replicas are in sync")

    def renew(self, kind: type[Store], compresses: bool) -> bool:
        """Replaces the topic, and keeps the JVMs with their compiled code. Compression is up to the producer."""
        if not issubclass(kind, Kafka):
            return False
        self.request(0, DELETE_TOPICS, struct.pack(">i", 1) + text(TOPIC) + struct.pack(">i", TIMEOUT_MS))
        wait_until(self.has_no_topic, "kafka: the topic's files are still there")
        self.syncs = kind.syncs
        self.warm_up_seconds_left = max(self.warm_up_seconds_left, RENEWED_WARM_UP_SECONDS)
        self.open_topic()
        return True

    def has_no_topic(self) -> bool:
        return not any(name.startswith(TOPIC) for node in NODES for name in os.listdir(self.node_folder(node)))

    def request(self, node: int, kind: tuple[int, int], body: bytes) -> Answer:
        message = struct.pack(">hhi", *kind, 0) + text("setup") + body
        with socket.create_connection(("127.0.0.1", self.port(node)), timeout=5) as connection:
            file = connection.makefile("rwb")
            file.write(struct.pack(">i", len(message)) + message)
            file.flush()
            (size,) = struct.unpack(">i", file.read(4).ljust(4, b"\0"))
            answer = Answer(file.read(size))
        answer.take("i")
        return answer

    def create_topic(self) -> bool:
        self.check_alive()
        topic = text(TOPIC) + struct.pack(">ihii", 1, len(NODES), 0, 1)
        topic += text("flush.messages") + text(str(1 if self.syncs else NEVER))
        answer = self.request(0, CREATE_TOPICS, struct.pack(">i", 1) + topic + struct.pack(">i?", TIMEOUT_MS, False))
        answer.take("i")
        answer.take("i")
        answer.skip_text()
        return answer.take("h") in (0, TOPIC_EXISTS)

    def partition(self) -> tuple[int, int]:
        """The node that leads, and how many replicas are in sync."""
        answer = self.request(0, METADATA, struct.pack(">i", 1) + text(TOPIC))
        for _ in range(answer.take("i")):
            answer.take("i")
            answer.skip_text()
            answer.take("i")
            answer.skip_text()
        for form in "iih":  # the controller, one topic, its error
            answer.take(form)
        answer.skip_text()
        answer.take("?")  # is it internal
        if answer.take("i") == 0:  # this node has not heard of the topic's partition yet
            return -1, 0
        for form in "hi":  # its error, its number
            answer.take(form)
        leader = answer.take("i")
        for _ in range(answer.take("i")):
            answer.take("i")
        return leader, answer.take("i")

    def is_replicated(self) -> bool:
        return self.partition()[1] == len(NODES)

    def leader(self) -> int | None:
        leader, _ = self.partition()
        return leader if leader >= 0 else None


class KafkaSynced(Kafka):
    name = "kafka-sync"
    promise = "As for kafka, but synced on each replica (`log.flush.interval.messages=1`)"
    syncs = True
    same_as = "kafka"
    same_rows = ("read-all",)
    more_settings = {"log.flush.interval.messages": 1}

    def version(self) -> str:
        return super().version() + ", synced"
