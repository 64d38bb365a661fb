"""Defines the servers that the benchmarks compare, and the names that select them."""

from __future__ import annotations

import hashlib
import os
import subprocess
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final

from compat.harness.kafka_jars import ROOT, cache_dir, cache_lock, program
from compat.harness.targets import PYTHON, KafkaTarget, KlammTarget, ProcessTarget, answers_api_versions
from compat.kit.kfake.target import Kfake

ON_DISK: Final = ("klamm", "pure", "before", "before-pure")
"""klamm with and without native code, from this checkout and from another one."""
IN_MEMORY: Final = tuple(f"{name}-memory" for name in ON_DISK)
"""klamm with `--memory`, for the comparison with kfake."""
NAMES: Final = (*ON_DISK, "kafka", *IN_MEMORY, "kfake", "floor", "asyncio")

# What bin/kafka-server-start.sh gives the JVM.
KAFKA_HEAP: Final = "1g"
KAFKA_JVM: Final = (
    "-server", "-Xms1g", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:+ExplicitGCInvokesConcurrent",
    "-XX:-UseDynamicNumberOfCompilerThreads",  # not in the script: their CPU time must stay readable
)  # fmt: skip

OVERRIDES: Final[Mapping[str, str]] = {
    # The gigabytes that a run writes are deleted at once, lest one round's dirty pages are the next one's disk.
    "log.segment.delete.delay.ms": "100",
    "group.streams.initial.rebalance.delay.ms": "0",
    "group.share.max.size": "1000",
    # A transaction that begins at once waits for this pause in Kafka, whose default is 20 ms.
    "add.partitions.to.txn.retry.backoff.ms": "1",
    # Kafka's default, which the test profile would drop.
    **{f"group.{kind}.assignment.interval.ms": "1000" for kind in ("consumer", "share", "streams")},
}


def is_pure(name: str) -> bool:
    return "pure" in name.split("-")


def is_before(name: str) -> bool:
    return name.startswith("before")


def environment_of(name: str) -> dict[str, str]:
    """Return the environment variables of a klamm side."""
    others = {key: value for key, value in os.environ.items() if key != "KLAMM_PURE_PYTHON"}
    return others | ({"KLAMM_PURE_PYTHON": "1"} if is_pure(name) else {})


def has_native_code(tree: Path) -> bool:
    """Return whether a broker from this checkout can load its C extension."""
    command = [PYTHON, "-c", "import sys, klamm.native; sys.exit(not klamm.native.IS_ON)"]
    return not subprocess.run(
        command, cwd=tree, env=environment_of("klamm"), capture_output=True, timeout=60, check=False
    ).returncode


class Klamm(KlammTarget):
    """klamm from the checkout `tree`. Like the other servers, it is ready with its first response."""

    def __init__(self, name: str = "klamm", tree: Path = ROOT) -> None:
        super().__init__(OVERRIDES)
        self.name, self.tree = name, tree
        self.options: list[str] = []
        """Further options of `klamm start`."""
        self.environment = environment_of(name)

    def _command(self) -> Sequence[str]:
        command = [*super()._command(), *self.options]
        if self.name in IN_MEMORY:
            at = command.index("--data-dir")
            command[at : at + 2] = ["--memory"]
        return command

    def _is_ready(self) -> bool:
        return answers_api_versions(self.port)

    def native_modules(self) -> list[str]:
        """The files of klamm/native that the process has loaded."""
        mapped = Path(f"/proc/{self.pid}/maps").read_text().splitlines()
        return sorted({line.rpartition("/")[2] for line in mapped if "/klamm/native/" in line})


class Floor(ProcessTarget):
    """floor.c: what the system calls of a Produce request cost. It has no topics, and one file for all batches."""

    name = "floor"

    def _command(self) -> Sequence[str]:
        return [str(_compiled(Path(__file__).with_name("floor.c"))), str(self.port), str(self.data_dir)]

    def _is_ready(self) -> bool:
        return answers_api_versions(self.port)


def _compiled(source: Path) -> Path:
    place = cache_dir() / f"{source.stem}-{hashlib.sha256(source.read_bytes()).hexdigest()[:16]}"
    with cache_lock(source.stem):
        if not place.exists():
            built = place.with_suffix(".new")
            subprocess.run([program("cc"), "-O2", "-Wall", "-o", str(built), str(source)], check=True, timeout=120)
            built.rename(place)
    return place


_ASYNCIO_SERVER: Final = """
import asyncio, sys

async def respond(reader, writer):
    request = await reader.read(100)
    writer.write(bytes([0, 0, 0, 6]) + request[8:12] + bytes(2))
    writer.close()

async def main():
    await (await asyncio.start_server(respond, "127.0.0.1", int(sys.argv[1]))).serve_forever()

asyncio.run(main())
"""


class Asyncio(ProcessTarget):
    """Python with asyncio alone, which responds to one request: the floor of a start."""

    name = "asyncio"

    def _command(self) -> Sequence[str]:
        return [PYTHON, "-c", _ASYNCIO_SERVER, str(self.port)]

    def _is_ready(self) -> bool:
        return answers_api_versions(self.port)


def kafka() -> KafkaTarget:
    """With the JVM's own compilers and Kafka's heap."""
    return KafkaTarget(overrides=OVERRIDES, heap=KAFKA_HEAP, jvm_options=KAFKA_JVM)


Make = Callable[[], ProcessTarget]
"""Returns a new server that is not started yet."""


def makers(before: Path | None = None) -> dict[str, Make]:
    """By name, in the order of NAMES. The sides "before" exist if there is a checkout for them."""
    known: dict[str, Make] = {"kafka": kafka, "kfake": Kfake, "floor": Floor, "asyncio": Asyncio}
    for name in (*ON_DISK, *IN_MEMORY):
        if tree := before if is_before(name) else ROOT:
            known[name] = partial(Klamm, name, tree)
    return {name: known[name] for name in NAMES if name in known}
