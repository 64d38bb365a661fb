"""What an operation yields to its driver. The docstring of the package lists what it gets back."""

from __future__ import annotations

from collections.abc import Callable, Generator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final, TypeVar

from klamm.kproto.errors import KafkaError
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.kproto.schema import Message

R = TypeVar("R")
Operation = Generator[Any, Any, R]

ANY_BROKER: Final = -2
CONTROLLER: Final = -3
"""Destinations besides the ids of brokers. A driver can send a request for the controller to a broker that forwards."""
TIMEOUT_MS: Final = 30_000
"""How long a broker may work on a request that has a timeout."""
_PAUSE_FIRST_MS, _PAUSE_MAX_MS = 2.0, 100.0


class Send(NamedTuple):
    """A request, in the newest version that both sides support, but at most `newest`.

    The driver's errors: UNSUPPORTED_VERSION if there is no such version or it lacks a field that is set;
    BROKER_NOT_AVAILABLE if the request was certainly not sent; otherwise NETWORK_EXCEPTION or REQUEST_TIMED_OUT.
    """

    destination: int
    request: Message
    newest: int | None = None


class FindLeaders(NamedTuple):
    """Where the partitions of topics are. `is_creating`: create missing topics if auto.create.topics.enable is set."""

    topics: Sequence[str]
    is_creating: bool = False


class TopicLeaders(NamedTuple):
    """`leaders`: partition -> the id of its leader, or -1."""

    topic_id: bytes
    leaders: Mapping[int, int]


class FindCoordinator(NamedTuple):
    """The broker that coordinates a group.

    Unless `is_creating`, a driver that knows that the cluster has no groups yet can raise GROUP_ID_NOT_FOUND instead of
    creating the topic of the offsets.
    """

    group_id: str
    is_creating: bool = False


class FindCoordinators:
    """The brokers that may coordinate groups."""


class Backoff:
    """The pauses between the attempts of one loop: `if not (yield backoff): raise`. The driver sets the time limit."""

    def __init__(self) -> None:
        self._first_ms: float | None = None

    def pause_ms(self, now_ms: float, timeout_ms: float) -> float | None:
        """For drivers: how long to pause, or None if the first failure was `timeout_ms` ago. The pauses double."""
        if self._first_ms is None:
            self._first_ms = now_ms
        waited_ms = now_ms - self._first_ms
        return None if waited_ms >= timeout_ms else min(max(waited_ms, _PAUSE_FIRST_MS), _PAUSE_MAX_MS)


class Offload(NamedTuple):
    """A computation that is too long for one step."""

    function: Callable[[], Any]


def check(*parts: Any) -> None:
    """Raise the first error of responses or their parts."""
    for part in parts:
        if part.error_code:
            raise error_of(part)


def error_of(part: Any) -> KafkaError:
    """The error of a response or one of its parts, with the broker's message if it has sent one."""
    return KafkaError(part.error_code, getattr(part, "error_message", None) or None)
