"""The images that klamm imitates: how to recognize each, and which programs it has."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Final

from klamm.testcontainers import companions, kafka, redpanda, tools
from klamm.testcontainers.docker_requests import repository_of
from klamm.testcontainers.kafka_settings import configure
from klamm.testcontainers.shell.interpreter import Program, Shell, Streams
from klamm.testcontainers.shell.utilities import UTILITIES, returning
from klamm.testcontainers.skipping import SKIPPED
from klamm.tuples import NamedTuple

_CONFLUENT: Final = "/etc/confluent/docker"
_RUN: Final = f"{_CONFLUENT}/run"
_STEPS: Final = ("bash-config", "configure", "ensure")
"""The scripts that Confluent's `run` calls before `launch`. Here they are empty, unless a test has written them."""
_OTHER_STARTS: Final = (
    "/etc/kafka/docker/run", "/etc/kafka/docker/launch", "/opt/bitnami/scripts/kafka/run.sh", "/run.sh", "start-kafka",
)  # fmt: skip
"""The scripts with which the images of Apache, Bitnami and wurstmeister start the broker."""
_ENTRY_POINTS: Final = ("/__cacert_entrypoint.sh", "/opt/bitnami/scripts/kafka/entrypoint.sh", "/entrypoint.sh")


class Image(NamedTuple):
    """A kind of image. `names` is a regular expression for the end of a repository's name."""

    names: str
    programs: Mapping[str, Program]
    ports: Sequence[int]
    command: Sequence[str] = (_RUN,)
    entry_point: Sequence[str] = ()


async def _run(shell: Shell, words: list[str], streams: Streams) -> int:
    """Run the start script of Confluent's images. The modules append commands to its first step."""
    await configure(shell, words, streams)  # a test may have replaced that step by appending to it
    script = ". " + " && ".join(f"{_CONFLUENT}/{name}" for name in (*_STEPS, "launch"))
    return await shell.run_process(lambda child: child.run_text(script, streams))


async def _configure_and_launch(shell: Shell, words: list[str], streams: Streams) -> int:
    await configure(shell, words, streams)
    return await kafka.launch(shell, words, streams)


def _programs(launch: Program) -> dict[str, Program]:
    steps = {f"{_CONFLUENT}/{name}": returning(0) for name in _STEPS}
    return {
        **UTILITIES,
        **steps,
        f"{_CONFLUENT}/configure": configure,
        "cub": tools.run_tool,
        "ub": tools.run_tool,
        _RUN: _run,
        f"{_CONFLUENT}/launch": launch,
    }


_KAFKA_PROGRAMS: Final = {
    **_programs(kafka.launch),
    **kafka.TOOL_PROGRAMS,
    **dict.fromkeys(_OTHER_STARTS, _configure_and_launch),
    **dict.fromkeys(_ENTRY_POINTS, UTILITIES["exec"]),
    "zookeeper-shell": companions.zookeeper_shell,
    "kafka-metadata-shell": tools.metadata_shell,
    "zookeeper-server-start": companions.zookeeper,
}
_ZOOKEEPER_PROGRAMS: Final = {
    **_programs(companions.zookeeper),
    "zkServer": companions.zookeeper_status,
    "zookeeper-shell": companions.zookeeper_shell,
}
IMAGES: Final = {
    "kafka": Image(
        r"confluentinc/(cp-kafka|cp-server|confluent-local)|apache/kafka(-native)?|(bitnami\w*|wurstmeister)/kafka|klamm",
        _KAFKA_PROGRAMS,
        [9092],
    ),
    "redpanda": Image(
        r"(redpandadata|vectorized)/redpanda",
        {**UTILITIES, **dict.fromkeys(("rpk", "redpanda", "/entrypoint.sh"), redpanda.run_rpk)},
        [8081, 8082, 9092, 9644],
        ["redpanda", "start"],
        ["/entrypoint.sh"],
    ),
    "zookeeper": Image(r"confluentinc/cp-zookeeper", _ZOOKEEPER_PROGRAMS, [2181]),
    "registry": Image(r"confluentinc/cp-schema-registry", _programs(companions.schema_registry), [8081]),
    "ryuk": Image(r"testcontainers/ryuk", _programs(companions.ryuk), [8080]),
    SKIPPED: Image(r"(?!)", {}, [], ["skipped"]),  # no name leads to it
}
_OTHER_ZOOKEEPERS: Final = "zookeeper"
"""These images also serve tests of ZooKeeper itself, so klamm imitates them only if there is no real engine."""


def kind_of(image: str, more: Mapping[str, str], *, has_real_engine: bool) -> str | None:
    """Return an image's key in `IMAGES`, or None if klamm does not imitate it. `more` has the user's own names."""
    repository = repository_of(image)
    names = {re.escape(name): kind for name, kind in more.items()} | {each.names: kind for kind, each in IMAGES.items()}
    if not has_real_engine:
        names[_OTHER_ZOOKEEPERS] = "zookeeper"
    return next((kind for pattern, kind in names.items() if re.fullmatch(f"(.*/)?({pattern})", repository)), None)
