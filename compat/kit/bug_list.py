"""The bugs that `injected_bugs.py` can inject into klamm to test the kit. Each patches a handler or its helpers.

The entries of `FAULTS` check that the comparison with a live Kafka notices a wrong response. Those of `BUGS` are
typical mistakes of Kafka-compatible servers, and measure how well the kit finds them, groups them and rates their
severity. They were chosen and rated without looking at the kit's cases or rules. If the kit misses or misjudges one,
fix the kit and leave the bug as it is.
"""

from __future__ import annotations

import pkgutil
from collections.abc import Callable, Generator, Iterator, Mapping
from functools import partial
from types import SimpleNamespace
from typing import Any, Final, Literal, NamedTuple

from klamm.kproto import errors
from klamm.runtime.reply import mapped
from klamm.runtime.steps import Work

Patch = Callable[[], None]
_HANDLERS: Final = "klamm.server.handlers"


class Fault(NamedTuple):
    """A patch that corrupts a response, and the name of the test case that must detect it."""

    patch: Patch
    case: str


class Bug(NamedTuple):
    """A bug to inject into klamm. `grade` is the severity that the kit must report for it, and `why` the reason."""

    patch: Patch
    grade: Literal["serious", "cosmetic"]
    why: str


def _around(target: str, wrapper: Callable[..., Any]) -> Patch:
    """Return a patch that calls `wrapper(original, ...)` in place of `target`, such as "module:Class.method"."""

    def patch() -> None:
        cut = max(target.rfind(":"), target.rfind("."))
        owner, name = pkgutil.resolve_name(target[:cut]), target[cut + 1 :]
        original = getattr(owner, name)
        setattr(owner, name, lambda *arguments, **keywords: wrapper(original, *arguments, **keywords))

    return patch


def _on_request(handler: str, change: Callable[[Any], None]) -> Patch:
    """Return a patch that changes each request in place before the handler gets it."""

    def handle(original: Callable[..., Any], broker: Any, context: Any, request: Any) -> Any:
        change(request)
        return original(broker, context, request)

    return _around(f"{_HANDLERS}.{handler}:handle", handle)


def _on_response(handler: str, change: Callable[[Any], None], *, since: int = 0) -> Patch:
    """Return a patch that applies `change` to each immediate or delayed response of version `since` or later."""

    def changed(response: Any) -> Any:
        if response is not None:  # Produce with acks=0 has no response
            change(response)
        return response

    def in_steps(work: Work[Any]) -> Work[Any]:
        return mapped((yield from work), changed)

    def handle(original: Callable[..., Any], broker: Any, context: Any, request: Any) -> Any:
        result = original(broker, context, request)
        if context.api_version < since:
            return result
        return in_steps(result) if isinstance(result, Generator) else mapped(result, changed)

    return _around(f"{_HANDLERS}.{handler}:handle", handle)


def _partitions(topics: Any, field: str = "partitions") -> Iterator[Any]:
    return (partition for topic in topics for partition in getattr(topic, field))


def _offset_partitions(response: Any) -> Iterator[Any]:
    """Iterate over the partitions of an OffsetFetch response of any version."""
    return _partitions([*response.topics, *(topic for group in response.groups for topic in group.topics)])


# Faults


def _wrong_error_code(response: Any) -> None:
    for partition in _partitions(response.topics):
        if partition.error_code == errors.UNKNOWN_TOPIC_OR_PARTITION:
            partition.error_code = errors.LEADER_NOT_AVAILABLE


def _missing_field(response: Any) -> None:
    response.supported_features = []  # an empty tagged field is not sent


def _wrong_order(response: Any) -> None:
    response.topics.reverse()


def _counts_topics(response: Any) -> None:
    """Set a wrong error code on the last topic, but only if the response has two or more topics.

    This tests how the kit minimizes a failing random request: the result must still have two topics.
    """
    if len(response.topics) > 1:
        response.topics[-1].error_code = errors.TOPIC_AUTHORIZATION_FAILED


FAULTS: Final[Mapping[str, Fault]] = {
    "wrong-error-code": Fault(_on_response("describe_producers", _wrong_error_code), "metadata.describe_producers"),
    "missing-field": Fault(_on_response("api_versions", _missing_field), "api_versions.advertised"),
    "wrong-order": Fault(_on_response("describe_topic_partitions", _wrong_order), "metadata.describe_topic_partitions"),
    "two-topics": Fault(
        _on_response("describe_topic_partitions", _counts_topics), "metadata.describe_topic_partitions"
    ),
}


# Serious bugs


def _report_last_offset() -> None:
    def accept(original: Callable[..., None], result: Any, appended: Any) -> None:
        original(result, appended)
        result.base_offset = appended.last_offset

    # One module serves immediate appends, and the other serves delayed appends.
    for module in (f"{_HANDLERS}.produce", "klamm.server.replication.pending_produce"):
        _around(f"{module}:accept", accept)()


def _read_within_limit(read_log: Callable[..., Any], fetch: Any, log: Any, cached: Any, end: int) -> Any:
    def read(*arguments: Any, **keywords: Any) -> Any:
        return log.read(*arguments, **{**keywords, "min_one": False})

    return read_log(fetch, SimpleNamespace(read=read), cached, end)


def _search_after_timestamp(request: Any) -> None:
    for partition in _partitions(request.topics):
        if partition.timestamp >= 0:
            partition.timestamp += 1


def _overlook_duplicate(check: Callable[..., Any], *arguments: Any) -> None:
    check(*arguments)  # returns the original batch for a duplicate


def _omit_aborted_transactions(response: Any) -> None:
    for partition in _partitions(response.responses):
        if partition.aborted_transactions:
            partition.aborted_transactions = []


def _always_commit(end: Callable[..., None], table: Any, producer_id: int, commit: bool, *rest: Any) -> None:
    end(table, producer_id, True, *rest)


def _hide_rebalance(response: Any) -> None:
    if response.error_code == errors.REBALANCE_IN_PROGRESS:
        response.error_code = errors.NONE


def _zero_for_no_offset(response: Any) -> None:
    for partition in _offset_partitions(response):
        if partition.committed_offset == -1 and not partition.error_code:
            partition.committed_offset = 0


def _allow_auto_creation(request: Any) -> None:
    request.allow_auto_topic_creation = True


def _drop_configs(request: Any) -> None:
    for topic in request.topics:
        topic.configs = []


# Cosmetic bugs


def _zero_offset_on_error(response: Any) -> None:
    for partition in _partitions(response.responses, "partition_responses"):
        if partition.error_code:
            partition.base_offset = 0


def _empty_for_null_aborted(response: Any) -> None:
    for partition in _partitions(response.responses):
        if partition.aborted_transactions is None:
            partition.aborted_transactions = []


def _epoch_without_match(response: Any) -> None:
    for partition in _partitions(response.topics):
        if partition.offset == -1 and not partition.error_code:
            partition.leader_epoch = 0


def _explain_sequence_error(response: Any) -> None:
    for partition in _partitions(response.responses, "partition_responses"):
        if partition.error_code == errors.OUT_OF_ORDER_SEQUENCE_NUMBER:
            partition.error_message = "unexpected sequence number"


def _zero_producer_on_error(response: Any) -> None:
    if response.error_code:
        response.producer_id = response.producer_epoch = 0


def _strip_slash(response: Any) -> None:
    for group in response.groups:
        for member in group.members:
            member.client_host = member.client_host.removeprefix("/")


def _null_message_on_success(response: Any) -> None:
    for result in (response, *response.coordinators):
        if not result.error_code:
            result.error_message = None


def _null_metadata_for_no_offset(response: Any) -> None:
    for partition in _offset_partitions(response):
        if partition.committed_offset == -1:
            partition.metadata = None


def _zero_operations(
    describe: Callable[..., Work[Any]], topic: Any, cluster: Any, version: int, listener: str, operations: bool
) -> Work[Any]:
    """Inject a bug: Metadata reports a topic's authorized operations as 0 if the client did not ask for them.

    The value is changed before the handler caches the topic's entry.
    """
    described = yield from describe(topic, cluster, version, listener, operations)
    if version >= 8 and not operations:
        described.topic_authorized_operations = 0
    return described


def _reword_topic_exists(response: Any) -> None:
    for topic in response.topics:
        if topic.error_code == errors.TOPIC_ALREADY_EXISTS:
            topic.error_message = "The topic has already been created"


_serious = partial(Bug, grade="serious")
_cosmetic = partial(Bug, grade="cosmetic")

BUGS: Final[Mapping[str, Bug]] = {
    "produce-reports-last-offset": _serious(
        _report_last_offset,
        why="Clients add a record's index to the base offset, so all delivery reports of a larger batch are wrong.",
    ),
    "fetch-withholds-large-batch": _serious(
        _around(f"{_HANDLERS}.fetch:_ConsumerFetch._read_log", _read_within_limit),
        why="The first batch must be sent even if it exceeds the fetch limits (KIP-74). The Java consumer never "
        "raises its limits, so it is stuck at that batch.",
    ),
    "time-lookup-is-exclusive": _serious(
        _on_request("list_offsets", _search_after_timestamp),
        why="A consumer that seeks with offsetsForTimes skips the records that have exactly the requested timestamp.",
    ),
    "retry-is-appended-again": _serious(
        _around("klamm.log.producers.producer_state:ProducerState.check", _overlook_duplicate),
        why="An idempotent producer resends a batch after a lost response, and consumers get the records twice.",
    ),
    "fetch-omits-aborted-transactions": _serious(
        _on_response("fetch", _omit_aborted_transactions),
        why="Clients filter by this list, so read_committed consumers deliver aborted records.",
    ),
    "abort-commits-offsets": _serious(
        _around("klamm.coordinators.groups.offsets.offset_table:OffsetTable.end_transaction", _always_commit),
        why="An exactly-once application resumes after the input of the aborted transaction, whose output is lost.",
    ),
    "heartbeat-hides-rebalance": _serious(
        _on_response("heartbeat", _hide_rebalance),
        why="Members learn of a rebalance only from this error. They do not rejoin, so a new member waits for the "
        "rebalance timeout, and they are then expelled.",
    ),
    "missing-offset-is-zero": _serious(
        _on_response("offset_fetch", _zero_for_no_offset),
        why="Clients take 0 for a committed offset and ignore auto.offset.reset, so a new group replays the topic.",
    ),
    "metadata-always-creates-topics": _serious(
        _on_request("metadata", _allow_auto_creation),
        why="Consumers and admin clients that forbid auto-creation, as librdkafka's consumer does by default, create "
        "the topics that they look up. Deleted topics come back, and a later CreateTopics fails.",
    ),
    "create-topics-drops-configs": _serious(
        _on_request("create_topics", _drop_configs),
        why="A compacted topic, such as a Streams changelog, gets the default retention and loses its records.",
    ),
    "failed-produce-has-offset-zero": _cosmetic(
        _on_response("produce", _zero_offset_on_error),
        why="Kafka sends -1. librdkafka copies the offset into its delivery report, but the report has the error too.",
    ),
    "aborted-transactions-never-null": _cosmetic(
        _on_response("fetch", _empty_for_null_aborted),
        why="Kafka sends null for read_uncommitted. Clients treat null and an empty list alike.",
    ),
    "unmatched-time-has-epoch": _cosmetic(
        _on_response("list_offsets", _epoch_without_match, since=4),
        why="Kafka sends leader epoch -1 if no record matches. Consumers drop the result because its offset is -1.",
    ),
    "sequence-error-has-message": _cosmetic(
        _on_response("produce", _explain_sequence_error, since=8),
        why="Kafka sends no message. Clients act on the error code, and only show the message.",
    ),
    "failed-init-has-producer-zero": _cosmetic(
        _on_response("init_producer_id", _zero_producer_on_error),
        why="Kafka sends -1 for the id and the epoch. Clients use neither after an error.",
    ),
    "client-host-without-slash": _cosmetic(
        _on_response("describe_groups", _strip_slash),
        why="Kafka sends Java's form of an address, '/127.0.0.1'. Admin clients only show it.",
    ),
    "found-coordinator-has-null-message": _cosmetic(
        _on_response("find_coordinator", _null_message_on_success, since=1),
        why="Kafka sends 'NONE' or an empty string. The field is nullable, and clients use it only after an error.",
    ),
    "missing-offset-has-null-metadata": _cosmetic(
        _on_response("offset_fetch", _null_metadata_for_no_offset),
        why="Kafka sends an empty string. The field is nullable, and clients ignore it if there is no offset.",
    ),
    "unrequested-operations-are-zero": _cosmetic(
        _around(f"{_HANDLERS}.metadata:_describe", _zero_operations),
        why="Kafka sends -2147483648 if a topic's authorized operations were not requested. A client that did not "
        "request them does not use them.",
    ),
    "topic-exists-is-reworded": _cosmetic(
        _on_response("create_topics", _reword_topic_exists),
        why="Clients choose TopicExistsException by the error code, and only show the message.",
    ),
}
