"""Creates the server to test from its name: a process, a container, or a connection to a running server.

The names are `klamm`, `kafka` (the newest release), `kafka-4.3` and the other releases in `releases.py`, or HOST:PORT.
Kafka runs from its jars if Java is installed, and otherwise in a container. If neither is possible, the error says what
is missing.
"""

from __future__ import annotations

import shutil
from collections.abc import Mapping, Sequence
from typing import Final, Protocol

from compat.harness.access import Access
from compat.harness.external import ExternalTarget
from compat.harness.kafka_jars import MissingTool
from compat.harness.ports import free_port
from compat.harness.releases import RELEASES, ContainerTarget, ReleaseTarget
from compat.harness.targets import KAFKA_DEFAULTS, KafkaTarget, KlammTarget, Target
from klamm.engine.container import engine_is_missing

NEWEST: Final = "4.4"
PROVIDERS: Final = ("auto", "jars", "containers")


class OwnedTarget(Target, Protocol):
    """The interface of a broker that the kit manages. It extends `Target` with cleanup and access to the log."""

    @property
    def node_id(self) -> int:
        """The id of the broker under test."""

    @property
    def controller_port(self) -> int:
        """The port of the broker's controller listener on 127.0.0.1."""

    def remove(self) -> None:
        """Kill the target if it is running, and delete its files."""

    def log_tail(self) -> str:
        """Return the last part of the target's log."""


KLAMM_PROFILES = {"klamm": "kafka", "klamm-default": "test"}
"""Maps the server names "klamm" and "klamm-default" to the configuration profile with which klamm is started."""


class PlainKlamm(KlammTarget):
    """A klamm process that also has a controller listener, as a Kafka node does.

    The configuration profile `kafka` gives it the same settings as Kafka.
    """

    def __init__(self, overrides: Mapping[str, str], profile: str = "kafka") -> None:
        super().__init__(overrides)
        self._profile = profile
        self.controller_port = free_port()
        self.overrides["listeners"] = f"PLAINTEXT://{self.bootstrap},CONTROLLER://127.0.0.1:{self.controller_port}"
        self.overrides["controller.listener.names"] = "CONTROLLER"

    def _command(self) -> Sequence[str]:
        return [*super()._command(), "--profile", self._profile]


def names() -> list[str]:
    """Return the names of all targets that can be started."""
    return [*KLAMM_PROFILES, "kafka", *(f"kafka-{release}" for release in RELEASES if release != NEWEST)]


def klamm_defaults() -> dict[str, str]:
    """Return the broker settings that the tests use for Kafka, so that klamm can be started with the same ones.

    `process.roles` is left out, because klamm then configures itself as a single node.
    """
    return {key: value for key, value in KAFKA_DEFAULTS.items() if key != "process.roles"}


def make(
    name: str, settings: Mapping[str, str], provider: str = "auto", access: Access | None = None, *,
    is_disposable: bool = False,
) -> OwnedTarget:  # fmt: skip
    """Create the server that `name` selects, such as "klamm", "kafka-4.3" or HOST:PORT, without starting it.

    `access` (TLS and SASL) and `is_disposable` apply only to HOST:PORT.
    """
    if ":" in name:
        return ExternalTarget(name, access, is_disposable=is_disposable)
    if name in KLAMM_PROFILES:
        return PlainKlamm({**klamm_defaults(), **settings}, KLAMM_PROFILES[name])
    if name.startswith("kafka"):
        release = name.removeprefix("kafka").removeprefix("-") or NEWEST
        if release not in RELEASES:
            raise ValueError(f"no release of Kafka is called {name}; known are {', '.join(names())}")
        return _kafka(release, settings, provider)
    raise ValueError(f"{name!r} is neither {', '.join(names())} nor HOST:PORT")


def _has_java() -> bool:
    return bool(shutil.which("java") and shutil.which("mvn"))


def why_no_kafka() -> str:
    """Return the reason if real Kafka cannot be started on this machine, or else ""."""
    if _has_java() or not (why := engine_is_missing()):
        return ""
    return f"a live Kafka needs either Java and Maven on the path, or a container, but {why}"


def _kafka(release: str, settings: Mapping[str, str], provider: str) -> OwnedTarget:
    if provider == "auto":
        if why := why_no_kafka():
            raise MissingTool(why)
        provider = "jars" if _has_java() else "containers"
    if provider == "containers":
        return ContainerTarget(RELEASES[release], settings)
    if missing := [program for program in ("java", "mvn") if shutil.which(program) is None]:
        raise MissingTool(f"real Kafka from its jars needs {' and '.join(missing)} on the path")
    return KafkaTarget(settings) if release == NEWEST else ReleaseTarget(RELEASES[release], settings)
