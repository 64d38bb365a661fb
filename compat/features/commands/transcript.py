"""Runs the steps of `transcript.txt`. As a program, it records their output for Kafka in that file.

A step begins with `$` and a command line, which can have pipes, and its standard input after `<<<`. A step that begins
with `!` is a function of `other_clients.py`. Below a step are its output, its errors and a status other than 0.
"""

from __future__ import annotations

import re
import shlex
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from compat.features.commands import other_clients
from compat.features.commands.in_process import klamm
from compat.harness.targets import KafkaTarget

FILE: Final = Path(__file__).with_name("transcript.txt")
SETTINGS: Final = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "auto.create.topics.enable": "true",
    "offsets.topic.num.partitions": "2",
    "transaction.state.log.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
    "group.streams.initial.rebalance.delay.ms": "0",
}
SETTLE_S: Final = 0.4
"""Kafka's broker applies a change some time after its controller has acknowledged it."""
_REPEAT_S: Final = 5.0


def steps() -> list[tuple[str, str]]:
    """Each step with its recorded output."""
    parts = re.split(r"^([$!] .*)\n", FILE.read_text(encoding="utf-8"), flags=re.MULTILINE)
    return list(zip(parts[1::2], parts[2::2], strict=True))


def only_reads(step: str) -> bool:
    """Such a step can be repeated until a broker has applied the change before it."""
    return bool(re.match(r"\$ klamm (\w+ (list|describe)|consume)\b(?!.*(\||--group|-g ))", step))


def output_of(step: str, server: str) -> str:
    if step.startswith("!"):
        name, *words = step[2:].split()
        if name == "write_transaction":
            outcome = {"commit": True, "abort": False, "open": None}[words[2]]
            other_clients.write_transaction(server, words[0], words[1], [w.encode() for w in words[3:]], outcome)
        else:
            getattr(other_clients, name)(server, *words)
        return ""
    line, _, stdin = step[2:].partition(" <<< ")
    out, errors = stdin.encode().decode("unicode_escape").encode("latin-1"), ""
    for command in line.split(" | "):
        done = klamm("-b", server, *shlex.split(command)[1:], stdin=out)
        out = done.out.encode(errors="surrogateescape")
        errors += done.err + (f"[status {done.status}]\n" if done.status else "")
    text = out.decode(errors="backslashreplace") + errors
    return re.sub(r'(, id |"topic_id": ")[\w-]{22}', r"\1ID", text)


def replay(server: str, settle_s: float = 0.0) -> Iterator[tuple[str, str, str]]:
    """Each step, its recorded output, and its output now. `settle_s`: a pause after each change."""
    for step, recorded in steps():
        deadline_s = time.monotonic() + _REPEAT_S
        while (output := output_of(step, server)) != recorded and only_reads(step) and time.monotonic() < deadline_s:
            time.sleep(0.1)
        yield step, recorded, output
        time.sleep(0 if only_reads(step) else settle_s)


def record() -> None:
    with KafkaTarget(SETTINGS) as kafka:
        text = "".join(f"{step}\n{output}" for step, _, output in replay(kafka.bootstrap, SETTLE_S))
    FILE.write_text(text, encoding="utf-8")


if __name__ == "__main__":
    record()
