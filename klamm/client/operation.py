"""The values that an operation yields to its driver.

The package docstring lists what the driver returns for each value.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final, TypeVar

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.kproto.schema import Message

R = TypeVar("R")
Operation = Generator[Any, Any, R]

ANY_BROKER: Final = -2
CONTROLLER: Final = -3
"""The special destinations of a request, which are used in place of a broker id.

A driver may send a request for CONTROLLER to a broker, which then forwards it.
"""
TIMEOUT_MS: Final = 30_000
"""The value for the `timeout_ms` field of requests."""
LOOKUP_CLIENT_ID: Final = "klamm-node-lookup"
"""Fault rules, the request log and the report ignore this client id, like those of the nodes and the controls."""
_PAUSE_FIRST_MS, _PAUSE_MAX_MS = 2.0, 100.0


class Send(NamedTuple):
    """Asks the driver to send a request.

    The driver uses the newest version that both sides support, but none above `newest`. On failure, it raises
    KafkaError with one of these codes:

    - UNSUPPORTED_VERSION if there is no such version, or if the request sets a field that the version lacks.
    - BROKER_NOT_AVAILABLE if the request was certainly not sent.
    - NETWORK_EXCEPTION or REQUEST_TIMED_OUT for other failures.
    """

    destination: int
    request: Message
    newest: int | None = None


class FindLeaders(NamedTuple):
    """Asks for the partition leaders of topics. With `is_creating`, the broker may auto-create missing topics."""

    topics: Sequence[str]
    is_creating: bool = False


class TopicLeaders(NamedTuple):
    """A topic's id and the leader id of each partition, which is -1 if it has no leader."""

    topic_id: bytes
    leaders: Mapping[int, int]


class FindCoordinator(NamedTuple):
    """Asks the driver for the broker id of a group's coordinator.

    In a cluster that has no groups yet, this lookup would create `__consumer_offsets`. Unless `is_creating` is set, a
    driver may avoid that and raise GROUP_ID_NOT_FOUND instead.
    """

    group_id: str
    is_creating: bool = False


class FindCoordinators:
    """Asks for the ids of all brokers that may coordinate groups."""


class Backoff:
    """The exponential backoff of one retry loop.

    An operation uses it as `if not (yield backoff): raise`. The driver pauses and returns True, or returns False once
    its retry timeout has passed.
    """

    def __init__(self) -> None:
        self._first_ms: float | None = None

    def pause_ms(self, now_ms: float, timeout_ms: float) -> float | None:
        """Return how long the driver should pause, or None if `timeout_ms` has passed since the first failure."""
        if self._first_ms is None:
            self._first_ms = now_ms
        waited_ms = now_ms - self._first_ms
        return None if waited_ms >= timeout_ms else min(max(waited_ms, _PAUSE_FIRST_MS), _PAUSE_MAX_MS)


class ReadClock:
    """Asks for the driver's monotonic time in milliseconds, so that an operation can limit its own duration."""


class Unobserved(NamedTuple):
    """Asks the driver to run an operation as the same user, but on other connections and with `LOOKUP_CLIENT_ID`.

    Use it for requests that only prepare a hint or a position, so that they cannot use up a test's fault rule.
    """

    operation: Operation[Any]


def unobserved(operation: Operation[R]) -> Operation[R]:
    """Run an operation as `Unobserved` describes, and return its result."""
    result: R = yield Unobserved(operation)
    return result


class Incomplete(NamedTuple):
    """Tells the driver what the operation's result leaves out, which fails a command. See `completeness.py`."""

    warning: str


class Notice(NamedTuple):
    """Asks the driver to show a warning, although the result is not known to lack anything."""

    warning: str


class WantsWarnings:
    """Asks whether the driver passes `Incomplete` on. If not, an operation skips the requests that only find gaps."""


class Offload(NamedTuple):
    """Asks the driver to run a computation that would block the event loop for too long."""

    function: Callable[[], Any]


_RESOURCE_KINDS: Final = {errors.TOPIC_AUTHORIZATION_FAILED: "topic", errors.GROUP_AUTHORIZATION_FAILED: "group"}


class Denied(KafkaError):
    """The user lacks a permission on the topic or group `name`.

    `str(error)` and `named_message` include that name. `message` stays Kafka's, for the REST API and Kafka's tools.
    """

    def __init__(self, code: int, message: str, name: str) -> None:
        super().__init__(code, message)
        self.name, self.named_message = name, f"{_RESOURCE_KINDS[code]} {name}: {message}"
        self.args = (f"{errors.name_of(code)}: {self.named_message}",)


class InvalidBatch(KafkaError):
    """A batch was refused because of single records. `reasons` has the message for each, by its index in the batch."""

    def __init__(self, code: int, message: str, record_errors: Iterable[Any]) -> None:
        super().__init__(code, message)
        self.reasons = {each.batch_index: each.batch_index_error_message or message for each in record_errors}


def naming(error: KafkaError, *, topic: str | None = None, group: str | None = None) -> KafkaError:
    """Return a `Denied` if the error denies access to this topic or group, and otherwise the error itself."""
    name = {"topic": topic, "group": group}.get(_RESOURCE_KINDS.get(error.code, ""))
    return Denied(error.code, error.message, name) if name else error


def check(*parts: Any) -> None:
    """Raise KafkaError for the first response, or part of one, that has an error code."""
    for part in parts:
        if part.error_code:
            raise error_of(part)


def error_of(part: Any) -> KafkaError:
    """Build the KafkaError for a response or a part of one, using the broker's error message if there is one."""
    error = KafkaError(part.error_code, getattr(part, "error_message", None) or None)
    if record_errors := getattr(part, "record_errors", None):
        return InvalidBatch(error.code, error.message, record_errors)
    name = getattr(part, "resource_name", None) or getattr(part, "name", None)
    return naming(error, topic=name, group=name)
