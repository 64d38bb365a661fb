"""Measures the broker's CPU time when real client libraries send one record at a time (see ../senders/)."""

from __future__ import annotations

import json
import select
import subprocess
import sys
import tempfile
from collections import Counter
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from compat.bench import protection
from compat.bench.metrics import Sender
from compat.bench.side import RUN_TIMEOUT_S, Side
from compat.bench.subject import Figures, Length, Subject
from compat.clients.drive.build import go_program
from compat.clients.java.jvm import compiled
from compat.features.proxy.running import RunningProxy
from compat.harness import kafka_jars
from klamm.kproto import compression
from klamm.kproto.apis import APIS
from klamm.kproto.messages.header import RequestHeader
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.records import batches

VALUE: Final = json.dumps(
    {"order": 1042, "items": [{"article": f"A-{number}", "quantity": 1, "currency": "EUR"} for number in range(5)]}
)
"""About 300 bytes. Some libraries only compress a batch if that makes it smaller."""
_SOURCES: Final = Path(__file__).resolve().parents[1] / "senders"
_FIRST_S: Final = 0.2
"""Steps that do not count: the client connects, and gets its producer id."""


def _program(library: str) -> list[str]:
    if library == "franz-go":
        return [str(go_program(_SOURCES / "franz"))]
    if main := {"java": "Sender", "relay": "Relay"}.get(library):
        classpath = kafka_jars.classpath(kafka_jars.KAFKA, compiled(main, kafka_jars.KAFKA, _SOURCES))
        # With its second compiler, the client would take a core for the whole measurement.
        return [kafka_jars.program("java"), "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", classpath, main]
    return [sys.executable, "-m", "compat.bench.senders", library]


class SenderProcess:
    """The running program of a sender."""

    def __init__(self, sender: Sender, bootstrap: str, topic: str) -> None:
        self._label = sender.label
        command = [*_program(sender.library), bootstrap, topic, str(sender.partitions), VALUE, *sender.settings]
        self._process = subprocess.Popen(command, cwd=kafka_jars.ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def steps(self, seconds: float) -> int:
        """Send for that long. Returns the number of steps."""
        assert self._process.stdin is not None and self._process.stdout is not None
        with suppress(BrokenPipeError):
            self._process.stdin.write(f"{seconds}\n".encode())
            self._process.stdin.flush()
        is_done = select.select([self._process.stdout], [], [], seconds + RUN_TIMEOUT_S)[0]
        line = self._process.stdout.readline() if is_done else b"no progress"
        if not line.strip().isdigit():
            raise RuntimeError(f"{self._label}: {line.decode().strip() or 'the program has ended'}")
        return int(line)

    def close(self) -> None:
        try:
            self._process.communicate(timeout=10)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.communicate()


class ClientSends(Subject):
    """Each side has its own process of the client, which stays connected between its rounds."""

    def __init__(self, sender: Sender, has_acls: bool = False) -> None:
        self.sender = sender
        self._key = f"{sender.key}_acls" if has_acls else sender.key
        self.name = self._key.replace("_", "-")
        self.protection = protection.ACLS if has_acls else None
        self.sides = Subject.sides if has_acls else (*Subject.sides, "kfake")

    def prepare(self, side: Side, length: Length) -> None:
        topic = side.create(self.sender.partitions)
        sending = SenderProcess(self.sender, side.bootstrap, topic)
        side.state[self.name] = topic, sending
        sending.steps(_FIRST_S)

    def measure(self, side: Side, length: Length) -> Figures:
        before = side.cpu_s()
        steps = side.state[self.name][1].steps(length.seconds / 2)
        return {f"{self._key}_cpu_us": (side.cpu_s() - before) / steps * 1e6}

    def clean(self, side: Side) -> None:
        topic, sending = side.state.pop(self.name)
        sending.close()
        side.delete(topic)


def sent_by(sender: Sender, side: Side) -> dict[str, Any]:
    """What a sender's Produce requests are like, as a proxy records them."""
    topic = side.create(sender.partitions)
    with tempfile.TemporaryDirectory(prefix="compat-bench-") as directory:
        trace = Path(directory) / "trace.jsonl"
        with RunningProxy(side.bootstrap, Path(directory), "--show", "none", "--record", str(trace)) as proxy:
            sending = SenderProcess(sender, proxy.address, topic)
            try:
                steps = sum(sending.steps(0) for _ in range(50))
            finally:
                sending.close()
        events = [json.loads(line) for line in trace.read_text(encoding="utf-8").splitlines()]
    side.delete(topic)
    requests = [event for event in events if event.get("event") == "request" and event["api"] == "Produce"]
    version, acks, codec, has_producer_id = Counter(map(_form, requests)).most_common(1)[0][0]
    return {
        "version": version,
        "acks": acks,
        "compression": codec,
        "has_producer_id": has_producer_id,
        "requests_per_step": round(len(requests) / steps, 1),
    }


def _form(event: dict[str, Any]) -> tuple[int, int, str, bool]:
    frame, version = bytes.fromhex(event["hex"]), event["version"]
    header_version = APIS[ProduceRequest.__schema__.key].request_header_version(version)
    request = ProduceRequest.decode_from(frame, RequestHeader.decode_from(frame, 0, header_version)[1], version)[0]
    batch = next(batches(request.topic_data[0].partition_data[0].records or b""))
    return version, request.acks, compression.NAMES[batch.compression], batch.producer_id >= 0
