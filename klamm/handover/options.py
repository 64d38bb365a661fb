"""What the user asks of the new nodes, and what they are."""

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
    """Absolute."""
    is_local: bool = False
    """Whether the command starts the nodes."""
    release: str | None = None
    """That of Kafka, if it is known."""
    installation: Installation | None = None
    """None: `release` from the cache."""
    brokers: int | None = None
    controllers: int | None = None
    """Separate ones; 0: the brokers have both roles. None, here and for `brokers`: as many as the old cluster has."""
    replication_factor: int | None = None
    hosts: Sequence[str] = ()
    port: int | None = None
    overrides: Mapping[str, str] = field(default_factory=dict, repr=False)
    """A name with `ID:` before it is for that node alone."""
    old_settings: Mapping[str, str] = field(default_factory=dict, repr=False)
    """The file of an old node, for the values that brokers hide."""
    secure_dirs: Sequence[Path] = ()
    """Where the folder of `--secure` may be."""
    node_secret: str = field(default="", repr=False)
    registry_port: int | None = None
    """That of the first broker on each machine."""

    def overrides_of(self, node_id: int) -> dict[str, str]:
        prefix = f"{node_id}:"
        own = {name.removeprefix(prefix): text for name, text in self.overrides.items() if name.startswith(prefix)}
        return {name: text for name, text in self.overrides.items() if ":" not in name} | own


@dataclass(frozen=True)
class NewNode:
    node_id: int
    roles: list[str]
    address: str
    """For clients; "" for a separate controller."""
    controller_listener: tuple[str, str, int] | None
    """Name, host and port."""
    config: Path
    log_dirs: list[Path]
    settings: Mapping[str, str] = field(repr=False)
    registry_port: int | None = None


@dataclass
class TargetCluster:
    cluster_id: str
    nodes: list[NewNode] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    obstacles: list[str] = field(default_factory=list)
    client_listener: str = ""
    """The name of the listener that the command uses."""
    old_controllers: list[str] = field(default_factory=list)
    """Their addresses."""

    def note(self, sentence: str) -> None:
        if sentence not in self.notes:
            self.notes.append(sentence)

    def refuse(self, sentence: str) -> None:
        if sentence not in self.obstacles:
            self.obstacles.append(sentence)
