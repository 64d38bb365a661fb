"""The base class for simulated members of consumer, share and streams groups, which all use heartbeats with epochs."""

from __future__ import annotations

from abc import ABC, abstractmethod
from functools import partial
from typing import Any

from compat.kit.differential.sequences.sequence import Sequence
from klamm.kproto import errors
from klamm.proxy.normalize import Json

_MUST_JOIN = (
    errors.UNKNOWN_MEMBER_ID,
    errors.FENCED_MEMBER_EPOCH,
    errors.FENCED_INSTANCE_ID,
    errors.GROUP_ID_NOT_FOUND,
)


class EpochMember(ABC):
    """A simulated member of a consumer, share or streams group, for random request sequences.

    It mostly acts like a real client, but sometimes loses a response, sends a wrong epoch or restarts.
    """

    api: str

    def __init__(self, sequence: Sequence, name: str, instance: str | None = None) -> None:
        self.sequence, self.name, self.instance = sequence, name, instance
        self.id, self.epoch, self._starts = name, 0, 0

    @abstractmethod
    def joining(self) -> dict[str, Any]:
        """Drop the member's assignment, and return the fields for its first heartbeat."""

    @abstractmethod
    def staying(self) -> dict[str, Any]:
        """Return the request fields for a regular heartbeat, which the member sends after it has joined."""

    @abstractmethod
    def changed(self) -> dict[str, Any]:
        """Return heartbeat fields that change something, such as the subscription or the rack."""

    @abstractmethod
    def take(self, response: Json) -> None:
        """Update the member's state, such as its assignment, from a successful heartbeat response."""

    def beat(self) -> None:
        sequence = self.sequence
        match sequence.pick({"stay": 14, "change": 3, "leave": 2, "join": 1, "wrong": 1}) if self.epoch else "join":
            case "join":
                if sequence.chance(0.3 if self.instance is None else 0.7):
                    self._starts += 1
                    self.id = f"{self.name}{self._starts}"
                self._send(0, self.joining())
            case "leave":
                self._send(-2 if self.instance is not None and sequence.chance(0.7) else -1, {})
            case "change":
                self._send(self.epoch, {**self.staying(), **self.changed()})
            case "wrong":
                self._send(max(1, self.epoch + sequence.random.choice([-2, -1, 1])), self.staying())
            case _:
                self._send(self.epoch, self.staying())

    def _send(self, epoch: int, fields: dict[str, Any]) -> None:
        sequence = self.sequence
        if self.instance is not None:
            fields["instance_id"] = self.instance
        received = partial(self.received, fields, is_lost=sequence.chance(0.08))
        sequence.send(
            self.name, self.api, 1, received, group_id=sequence.name, member_id=self.id, member_epoch=epoch, **fields
        )

    def received(self, request: dict[str, Any], response: Json, *, is_lost: bool) -> None:
        if is_lost:
            self.sequence.steps.append(f"{self.name} loses that response")
        elif response["error_code"] in _MUST_JOIN:
            self.epoch = 0
        elif not response["error_code"]:
            self.epoch = max(response["member_epoch"], 0)
            self.take(response)
