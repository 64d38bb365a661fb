"""Releases of real Kafka as targets, with their differences in formatting, quorum and logging."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from compat.harness import kafka_jars
from compat.harness.targets import KafkaTarget
from klamm.kproto.release import KAFKA_VERSION


@dataclass(frozen=True)
class Release:
    """A release of Kafka and its set of jars (compat/harness/pom/)."""

    version: str
    jars: str
    has_dynamic_quorum: bool = True
    """Whether the voters are in the metadata log (KIP-853, since 3.9) instead of a setting."""
    has_log4j2: bool = True


RELEASES: Final[Mapping[str, Release]] = {
    "4.4": Release(KAFKA_VERSION, kafka_jars.KAFKA),
    "4.3": Release("4.3.2", "kafka-4.3.2"),
    "4.2": Release("4.2.1", "kafka-4.2.1"),
    "4.1": Release("4.1.2", "kafka-4.1.2"),
    "4.0": Release("4.0.2", "kafka-4.0.2"),
    "3.9": Release("3.9.1", "kafka-3.9.1", has_log4j2=False),
    "3.7": Release("3.7.2", "kafka-3.7.2", has_dynamic_quorum=False, has_log4j2=False),
}
"""The releases that `kafka-<key>` starts."""

_LOG4J1 = """\
log4j.rootLogger=INFO, out
log4j.appender.out=org.apache.log4j.ConsoleAppender
log4j.appender.out.layout=org.apache.log4j.PatternLayout
log4j.appender.out.layout.ConversionPattern=[%d] %p %m (%c)%n
"""
_NEWER_ONLY = ("share.",)
"""Prefixes of settings that releases before 4.0 do not have."""


class ReleaseTarget(KafkaTarget):
    """A combined node of any release with KRaft."""

    def __init__(
        self, release: Release, overrides: Mapping[str, str] | None = None, directory: Path | None = None
    ) -> None:
        self.jars = release.jars
        self.name = f"kafka-{release.version}"
        super().__init__(overrides, directory=directory)
        self._release = release
        if not release.has_log4j2:
            self.log4j = _LOG4J1
            self.properties = {k: v for k, v in self.properties.items() if not k.startswith(_NEWER_ONLY)}
        if not release.has_dynamic_quorum:
            controller = self.properties.pop("controller.quorum.bootstrap.servers")
            self.properties["controller.quorum.voters"] = f"{self.properties['node.id']}@{controller}"

    def _log4j_option(self, file: Path) -> str:
        return super()._log4j_option(file) if self._release.has_log4j2 else f"-Dlog4j.configuration=file:{file}"

    def _format_arguments(self) -> Sequence[str]:
        return ["--standalone"] if self._release.has_dynamic_quorum else []
