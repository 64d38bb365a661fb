"""Routes requests to partition leaders, coordinators and the controller, and retries when these have moved."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from typing import TYPE_CHECKING, Any, Final, TypeVar

from klamm.client.operation import (
    ANY_BROKER,
    CONTROLLER,
    Backoff,
    FindCoordinator,
    FindLeaders,
    Operation,
    Send,
    TopicLeaders,
    check,
    error_of,
    naming,
)
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.kproto.request import TopicPartition
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.kproto.schema import Message

T = TypeVar("T")

LEADER_MOVED: Final = frozenset(
    {
        errors.UNKNOWN_TOPIC_OR_PARTITION,
        errors.LEADER_NOT_AVAILABLE,
        errors.NOT_LEADER_OR_FOLLOWER,
        errors.BROKER_NOT_AVAILABLE,
        errors.REPLICA_NOT_AVAILABLE,
        errors.FENCED_LEADER_EPOCH,
        errors.UNKNOWN_LEADER_EPOCH,
        errors.KAFKA_STORAGE_ERROR,
        errors.OFFSET_NOT_AVAILABLE,
    }
)
"""Errors that mean the broker is not, or not yet, the leader. A retry after a new lookup may succeed."""
COORDINATOR_MOVED: Final = frozenset(
    {
        errors.NOT_COORDINATOR,
        errors.COORDINATOR_NOT_AVAILABLE,
        errors.COORDINATOR_LOAD_IN_PROGRESS,
        errors.BROKER_NOT_AVAILABLE,
    }
)
NO_RESPONSE: Final = frozenset({errors.NETWORK_EXCEPTION, errors.REQUEST_TIMED_OUT})
"""Errors after which the request may or may not have been applied. Only idempotent requests are retried."""
_PARTITIONS_PER_STEP: Final = 250


class NoSuchPartition(KafkaError):
    """A topic or partition is not in the metadata.

    This error is not retried. It needs its own class because a former leader responds with the same code,
    UNKNOWN_TOPIC_OR_PARTITION, and that response is retried.
    """

    def __init__(self, topic: str, index: int | None = None) -> None:
        reason = "does not exist" if index is None else f"has no partition {index}"
        super().__init__(errors.UNKNOWN_TOPIC_OR_PARTITION, f"topic {topic} {reason}")


class LeaderRequest(NamedTuple):
    """Describes how to split a request by partition leader.

    - `row(topic, index)` builds the request entry of one partition.
    - `request` builds a request from these entries, grouped by topic.
    - `results` yields the (partition, entry) pairs of a response.
    """

    row: Callable[[str, int], Any]
    request: Callable[[dict[str, list[Any]]], Message]
    results: Callable[[Any], Iterable[tuple[TopicPartition, Any]]]
    newest: int | None = None


def send_to_leaders(
    partitions: Collection[TopicPartition], plan: LeaderRequest, retried: Collection[int] = LEADER_MOVED | NO_RESPONSE
) -> Operation[dict[TopicPartition, Any]]:
    """Send a request to the partitions' leaders, and return each partition's response entry or KafkaError.

    Partitions with an error code in `retried` are retried until the driver's timeout.
    """
    results: dict[TopicPartition, Any] = {}
    backoff = Backoff()
    while True:
        latest = yield from send_once(partitions, plan)
        results |= latest
        partitions = [partition for partition, result in latest.items() if is_retried(result, retried)]
        if not partitions or not (yield backoff):
            return results


def is_retried(result: Any, retried: Collection[int]) -> bool:
    return isinstance(result, KafkaError) and result.code in retried and not isinstance(result, NoSuchPartition)


def send_once(partitions: Collection[TopicPartition], plan: LeaderRequest) -> Operation[dict[TopicPartition, Any]]:
    """Make one attempt of `send_to_leaders`, sending to all leaders concurrently."""
    topics = yield FindLeaders(list(dict.fromkeys(name for name, _ in partitions)))
    results: dict[TopicPartition, Any] = {}
    led: dict[int, list[TopicPartition]] = {}
    rows: dict[int, dict[str, list[Any]]] = {}
    for number, partition in enumerate(partitions, 1):
        leader = _leader(topics[partition[0]], *partition)
        if isinstance(leader, KafkaError):
            results[partition] = leader
        else:
            led.setdefault(leader, []).append(partition)
            name, index = partition
            rows.setdefault(leader, {}).setdefault(name, []).append(plan.row(name, index))
        if not number % _PARTITIONS_PER_STEP:
            yield
    responses = (yield [Send(leader, plan.request(rows[leader]), plan.newest) for leader in led]) if led else []
    for sent, response in zip(led.values(), responses, strict=True):
        if getattr(response, "error_code", errors.NONE):
            results |= dict.fromkeys(sent, error_of(response))
        elif isinstance(response, KafkaError):
            results |= dict.fromkeys(sent, response)
        else:
            for number, (partition, row) in enumerate(plan.results(response), 1):
                results[partition] = naming(error_of(row), topic=partition[0]) if row.error_code else row
                if not number % _PARTITIONS_PER_STEP:
                    yield
    return results


def _leader(topic: TopicLeaders | KafkaError, name: str, index: int) -> int | KafkaError:
    if isinstance(topic, KafkaError):
        return NoSuchPartition(name) if topic.code == errors.UNKNOWN_TOPIC_OR_PARTITION else topic
    leader = topic.leaders.get(index)
    if leader is None:
        return NoSuchPartition(name, index)
    return leader if leader >= 0 else no_leader(name, index)


def no_leader(name: str, index: int) -> KafkaError:
    return KafkaError(errors.LEADER_NOT_AVAILABLE, f"{name}-{index} has no leader")


def checked(results: dict[TopicPartition, T | KafkaError]) -> dict[TopicPartition, T]:
    """Raise the first KafkaError among the results, or return them unchanged."""
    for result in results.values():
        if isinstance(result, KafkaError):
            raise result
    return results  # type: ignore[return-value]


def find_topic(name: str, *, is_creating: bool = False) -> Operation[TopicLeaders]:
    """Return a topic's partition leaders. With `is_creating`, let the broker auto-create the topic and wait for it."""
    backoff = Backoff()
    while True:
        topic: TopicLeaders | KafkaError = (yield FindLeaders([name], is_creating))[name]
        if not isinstance(topic, KafkaError):
            return topic
        is_unknown = topic.code == errors.UNKNOWN_TOPIC_OR_PARTITION
        is_final = not is_creating if is_unknown else topic.code not in LEADER_MOVED | NO_RESPONSE
        if is_final or not (yield backoff):
            raise NoSuchPartition(name) if is_unknown else topic


def partitions_of(
    topics: Iterable[str], indexes: Collection[int] = (), *, is_creating: bool = False
) -> Operation[list[TopicPartition]]:
    """Return all partitions of the topics, or only those in `indexes`. Raises NoSuchPartition if one is missing."""
    partitions = []
    for name in topics:
        leaders = (yield from find_topic(name, is_creating=is_creating)).leaders
        for index in indexes:
            if index not in leaders:
                raise NoSuchPartition(name, index)
        partitions += [(name, index) for index in sorted(set(indexes or leaders))]
    return partitions


def by_topic(rows: Mapping[TopicPartition, T]) -> dict[str, list[T]]:
    """Group per-partition values by topic, as requests do."""
    topics: dict[str, list[T]] = {}
    for (name, _), row in rows.items():
        topics.setdefault(name, []).append(row)
    return topics


def send_to_coordinator(
    group_id: str,
    request: Message,
    parts: Callable[[Any], Iterable[Any]] = lambda response: [response],
    newest: int | None = None,
    *,
    is_creating: bool = False,
) -> Operation[Any]:
    """Send a request to the group's coordinator, with retries. Raises the first error in `parts(response)`."""
    backoff = Backoff()
    while True:
        response = None
        try:
            response = yield Send((yield FindCoordinator(group_id, is_creating)), request, newest)
            check(*parts(response))
            return response
        except KafkaError as error:
            if error.code in (errors.TOPIC_AUTHORIZATION_FAILED, errors.GROUP_AUTHORIZATION_FAILED):
                raise naming(error, topic=_denied_topic(response), group=group_id) from None
            if error.code not in COORDINATOR_MOVED | NO_RESPONSE or not (yield backoff):
                raise


def _denied_topic(response: Any) -> str | None:
    """Return the first topic whose offsets a coordinator's response denies."""
    for topic in getattr(response, "topics", None) or getattr(response, "responses", ()):
        if any(row.error_code == errors.TOPIC_AUTHORIZATION_FAILED for row in getattr(topic, "partitions", ())):
            return getattr(topic, "name", None) or getattr(topic, "topic_name", None)
    return None


def send_to_controller(
    request: Message, parts: Callable[[Any], Iterable[Any]], newest: int | None = None
) -> Operation[list[Any]]:
    """Send a request to the controller, and return `parts(response)` without checking them for errors.

    A KRaft broker forwards the request. A broker of an older cluster responds with NOT_CONTROLLER, and the request is
    retried at the controller named in the metadata.
    """
    destination, backoff = CONTROLLER, Backoff()
    while True:
        results = list(parts((yield Send(destination, request, newest))))
        if all(result.error_code != errors.NOT_CONTROLLER for result in results) or not (yield backoff):
            return results
        controller_id = (yield Send(ANY_BROKER, MetadataRequest(topics=[]))).controller_id
        destination = controller_id if controller_id >= 0 else CONTROLLER
