"""Runs a chosen release of Apache Kafka for tests, from its jars or in a container."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Final

from compat.harness.targets import KafkaTarget
from klamm.engine.cache import MissingTool
from klamm.engine.container import Container, engine_is_missing
from klamm.engine.machine import Machine
from klamm.engine.releases import VERSIONS, has_dynamic_quorum, numbers_of


@dataclass(frozen=True)
class Release:
    """A Kafka release. `jars` is the name to pass to `kafka_jars.jars` to download it."""

    version: str
    jars: str


RELEASES: Final[Mapping[str, Release]] = {key: Release(each, f"kafka-{each}") for key, each in VERSIONS.items()}
"""The Kafka releases that tests can start. For example, the target name `kafka-4.3` selects the key "4.3"."""


class ReleaseTarget(KafkaTarget):
    """A combined broker and controller from any Kafka release that has KRaft."""

    def __init__(
        self, release: Release, overrides: Mapping[str, str] | None = None, directory: Path | None = None
    ) -> None:
        self.jars = release.jars
        self.name = f"kafka-{release.version}"
        super().__init__(overrides, directory=directory)
        self._release = release
        if numbers_of(release.version) < (4, 0):
            self.properties = {k: v for k, v in self.properties.items() if not k.startswith("share.")}
        if not has_dynamic_quorum(release.version):
            controller = self.properties.pop("controller.quorum.bootstrap.servers")
            self.properties["controller.quorum.voters"] = f"{self.properties['node.id']}@{controller}"


class ContainerTarget(ReleaseTarget):
    """A Kafka release in a container, for machines that have a container engine but no Java."""

    def __init__(self, release: Release, overrides: Mapping[str, str] | None = None) -> None:
        if why := engine_is_missing():
            raise MissingTool(f"real Kafka in a container: {why}")
        super().__init__(release, overrides)

    @cached_property
    def machine(self) -> Machine:
        ports = re.findall(r":(\d+)", self.properties["listeners"])
        return Container(self._release.version, [self.directory], list(map(int, ports)))

    def remove(self) -> None:
        self.kill()
        if "machine" in vars(self):
            self.machine.close()
        super().remove()
