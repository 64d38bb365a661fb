"""Data classes for a hand-over: the user's options, and the planned nodes."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from klamm.engine.installation import Installation

KAFKA: Final = "kafka"
KLAMM: Final = "klamm"


@dataclass(frozen=True)
class HandOverOptions:
    engine: str
    directory: Path
    """The absolute path of the hand-over directory (`--dir`)."""
    is_local: bool = False
    """Whether the command starts the nodes itself (`--start`)."""
    release: str | None = None
    """The Kafka release of the new nodes, if known."""
    installation: Installation | None = None
    """The Kafka installation to run, or None to take `release` from the cache."""
    brokers: int | None = None
    controllers: int | None = None
    """The number of dedicated controllers, or 0 if the brokers are also the controllers.

    None keeps the old cluster's number.
    """
    replication_factor: int | None = None
    hosts: Sequence[str] = ()
    port: int | None = None
    overrides: Mapping[str, str] = field(default_factory=dict, repr=False)
    """The `--override` settings. A name with the prefix `ID:` applies only to that node."""
    old_settings: Mapping[str, str] = field(default_factory=dict, repr=False)
    """An old node's `server.properties`, for the values that DescribeConfigs hides."""
    secure_dirs: Sequence[Path] = ()
    """The directories to search for the files of `klamm start --secure`."""
    node_secret: str = field(default="", repr=False)
    registry_port: int | None = None
    """The Schema Registry port of the first broker on each machine."""

    def overrides_of(self, node_id: int) -> dict[str, str]:
        prefix = f"{node_id}:"
        own = {name.removeprefix(prefix): text for name, text in self.overrides.items() if name.startswith(prefix)}
        return {name: text for name, text in self.overrides.items() if ":" not in name} | own


@dataclass(frozen=True)
class NewNode:
    node_id: int
    roles: list[str]
    address: str
    """The address for clients, or "" for a dedicated controller."""
    controller_listener: tuple[str, str, int] | None
    """The controller listener's name, host and port."""
    config: Path
    log_dirs: list[Path]
    settings: Mapping[str, str] = field(repr=False)
    registry_port: int | None = None


@dataclass
class TargetCluster:
    """The planned new nodes, together with notes for the user and "obstacles", which are problems that prevent the
    hand-over.
    """

    cluster_id: str
    nodes: list[NewNode] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    obstacles: list[str] = field(default_factory=list)
    client_listener: str = ""
    """The name of the listener that the command uses."""
    old_controllers: list[str] = field(default_factory=list)
    """The addresses of the old controllers."""

    def note(self, sentence: str) -> None:
        if sentence not in self.notes:
            self.notes.append(sentence)

    def refuse(self, sentence: str) -> None:
        if sentence not in self.obstacles:
            self.obstacles.append(sentence)
