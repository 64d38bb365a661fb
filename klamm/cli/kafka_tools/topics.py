"""`kafka-topics`: list, create, describe, alter and delete topics."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Iterable, Sequence
from typing import Final

from klamm.cli.kafka_tools.options import (
    CONNECTION_OPTIONS,
    InvalidArgument,
    ToolError,
    ToolParser,
    connect,
    integer,
    is_given,
    topic_pattern,
)
from klamm.client.blocking import Client
from klamm.client.configs import DEFAULT_SOURCE, TOPIC, describe_configs
from klamm.client.topics import (
    Partition,
    Topic,
    add_partitions,
    create_topic,
    delete_topics,
    list_topics,
    list_with_eligible,
)
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError, ProtocolError

_ACTIONS: Final = ("list", "describe", "create", "alter", "delete")
OPTIONS: Final = {
    **CONNECTION_OPTIONS,
    "list": (None, "list the topics"),
    "describe": (None, "describe topics and their partitions"),
    "create": (None, "create a topic"),
    "alter": (None, "add partitions to a topic"),
    "delete": (None, "delete a topic"),
    "topic": ("TOPIC", "the topic; a regular expression except with --create"),
    "topic-id": ("ID", "describe the topic with this id"),
    "partitions": ("N", "number of partitions (default: the broker's)"),
    "replication-factor": ("N", "number of replicas (default: the broker's)"),
    "replica-assignment": ("LIST", "the brokers of each partition, as in 1:2,2:3"),
    "config": ("KEY=VALUE...", "a setting of the new topic; can be repeated"),
    "delete-config": ("KEY...", "has no effect, as in Kafka 4"),
    "if-exists": (None, "do nothing if the topic does not exist"),
    "if-not-exists": (None, "do nothing if the topic exists"),
    "exclude-internal": (None, "leave internal topics out"),
    "topics-with-overrides": (None, "only topics with config overrides"),
    "under-replicated-partitions": (None, "only partitions with replicas that are out of sync"),
    "unavailable-partitions": (None, "only partitions without a leader"),
    "under-min-isr-partitions": (None, "only partitions with less than min.insync.replicas in sync"),
    "at-min-isr-partitions": (None, "only partitions with exactly min.insync.replicas in sync"),
    "partition-size-limit-per-response": ("N", "has no effect"),
}
_FILTERS: Final = (
    "under-replicated-partitions",
    "unavailable-partitions",
    "under-min-isr-partitions",
    "at-min-isr-partitions",
)
_ONLY_WITH: Final = {
    "topic-id": ("describe",),
    "partitions": ("create", "alter"),
    "replication-factor": ("create",),
    "replica-assignment": ("create", "alter"),
    "config": ("create",),
    "if-exists": ("describe", "alter", "delete"),
    "if-not-exists": ("create",),
    "exclude-internal": ("list", "describe"),
    "topics-with-overrides": ("describe",),
    **dict.fromkeys(_FILTERS, ("describe",)),
}


def run(name: str, arguments: Sequence[str]) -> int:
    parser = ToolParser(name, "This tool helps to create, delete, describe, or change a topic.", OPTIONS)
    args = parser.parse(arguments)
    action = _checked_action(parser, args)
    try:
        with connect(name, args.bootstrap_server, args.command_config) as client:
            _RUN[action](client, args)
        return 0
    except KafkaError as error:
        message: object = error.message
    except InvalidArgument as error:
        print(error, file=sys.stderr)
        return 1
    except (ToolError, ProtocolError) as error:
        message = error
    print(f"Error while executing topic command : {message}")
    return 1


def _checked_action(parser: ToolParser, args: argparse.Namespace) -> str:
    chosen = [action for action in _ACTIONS if getattr(args, action)]
    if len(chosen) != 1:
        parser.error("Command must include exactly one action: --list, --describe, --create, --alter or --delete")
    (action,) = chosen
    for option, actions in _ONLY_WITH.items():
        parser.exclude(args, option, set(_ACTIONS) - set(actions))
    if action in ("create", "delete"):
        parser.require(args, "topic")
    if action == "alter":
        parser.require(args, "topic", "partitions")
    if action == "create":
        parser.exclude(args, "replica-assignment", ("partitions", "replication-factor"))
    return action


def _list(client: Client, args: argparse.Namespace) -> None:
    for topic in _matching(client, args, is_required=False):
        print(topic.name)


def _create(client: Client, args: argparse.Namespace) -> None:
    config = {}
    for entry in args.config:
        key, equals, value = entry.partition("=")
        if not equals:
            raise ToolError(
                'requirement failed: Invalid topic config: all configs to be added must be in the format "key=val".'
            )
        config[key.strip()] = value.strip()
    if "." in args.topic or "_" in args.topic:
        print(
            "WARNING: Due to limitations in metric names, topics with a period ('.') or underscore ('_') could "
            "collide. To avoid issues it is best to use either, but not both."
        )
    if args.delete_config:
        print("delete-config option is no longer supported and has no effect.", file=sys.stderr)
    try:
        client.run(
            create_topic(
                args.topic,
                partitions=_number(args, "partitions", "The partitions must be greater than 0"),
                replication_factor=_number(
                    args, "replication-factor", "The replication factor must be between 1 and 32767 inclusive", 32767
                ),
                config=config.items(),
                assignments=_assignments(args.replica_assignment).items(),
            )
        )
    except KafkaError as error:
        if error.code != errors.TOPIC_ALREADY_EXISTS or not args.if_not_exists:
            raise
    else:
        print(f"Created topic {args.topic}.")


def _describe(client: Client, args: argparse.Namespace) -> None:
    topics = _matching(client, args)
    names = [topic.name for topic in topics]
    settings = client.run(describe_configs(TOPIC, names))
    try:
        topics = client.run(list_with_eligible(names)) if names else []
    except KafkaError as error:
        if error.code != errors.UNSUPPORTED_VERSION:
            raise
    has_filter = any(is_given(args, option) for option in _FILTERS)
    for topic in topics:
        rows = settings.get(topic.name, [])
        changed = [f"{row.name}={row.value}" for row in rows if row.config_source != DEFAULT_SOURCE]
        min_isr = next((int(row.value or 1) for row in rows if row.name == "min.insync.replicas"), 1)
        if not has_filter and (changed or not args.topics_with_overrides):
            print(
                f"Topic: {topic.name}\tTopicId: {topic.topic_id}\tPartitionCount: {len(topic.partitions)}"
                f"\tReplicationFactor: {topic.replication_factor}\tConfigs: {','.join(changed)}"
            )
        if not args.topics_with_overrides:
            for partition in topic.partitions:
                if not has_filter or _is_selected(args, partition, min_isr):
                    print(f"\tTopic: {topic.name}\t{_partition_text(partition)}")


def _is_selected(args: argparse.Namespace, partition: Partition, min_isr: int) -> bool:
    in_sync = len(partition.isr)
    return (
        (args.under_replicated_partitions and in_sync < len(partition.replicas))
        or (args.unavailable_partitions and partition.leader_id < 0)
        or (args.under_min_isr_partitions and in_sync < min_isr)
        or (args.at_min_isr_partitions and in_sync == min_isr)
    )


def _partition_text(partition: Partition) -> str:
    def ids(values: Iterable[int] | None) -> str:
        return "N/A" if values is None else ",".join(map(str, values))

    leader = str(partition.leader_id) if partition.leader_id >= 0 else "none"
    cells = {
        "Partition": partition.index,
        "Leader": leader,
        "Replicas": ids(partition.replicas),
        "Isr": ids(partition.isr),
        "Elr": ids(partition.eligible),
        "LastKnownElr": ids(partition.last_known_eligible),
    }
    return "\t".join(f"{name}: {value}" for name, value in cells.items())


def _alter(client: Client, args: argparse.Namespace) -> None:
    count = _number(args, "partitions", "The partitions must be greater than 0")
    assignments = _assignments(args.replica_assignment)
    for topic in _matching(client, args):
        added = [replicas for index, replicas in assignments.items() if index >= len(topic.partitions)]
        client.run(add_partitions(topic.name, count, added))


def _delete(client: Client, args: argparse.Namespace) -> None:
    for topic in _matching(client, args):
        client.run(delete_topics([topic.name]))


_RUN: Final = {"list": _list, "describe": _describe, "create": _create, "alter": _alter, "delete": _delete}


def _matching(client: Client, args: argparse.Namespace, *, is_required: bool = True) -> list[Topic]:
    """Return the topics that the options select."""
    topics = [topic for topic in client.run(list_topics()) if not (args.exclude_internal and topic.is_internal)]
    if args.topic_id is not None:
        selected = [topic for topic in topics if topic.topic_id == args.topic_id]
        what = f"TopicId '{args.topic_id}'"
    elif args.topic is not None:
        pattern = topic_pattern(args.topic)
        selected = [topic for topic in topics if pattern.fullmatch(topic.name)]
        what = f"Topic '{args.topic}'"
    else:
        return topics
    if not selected and is_required and not args.if_exists:
        raise ToolError(f"{what} does not exist as expected")
    return selected


def _number(args: argparse.Namespace, option: str, message: str, largest: int = (1 << 31) - 1) -> int:
    text = getattr(args, option.replace("-", "_"))
    if text is None:
        return -1
    value = integer(text, option)
    if not 0 < value <= largest:
        raise ToolError(message)
    return value


def _assignments(text: str | None) -> dict[int, list[int]]:
    """Parse a replica assignment such as `1:2,2:3` into a dict from partition to replicas."""
    if text is None:
        return {}
    assignments = {}
    for index, entry in enumerate(text.split(",")):
        try:
            replicas = [int(broker) for broker in entry.split(":")]
        except ValueError:
            raise ToolError(f"--replica-assignment must have the form 1:2,2:3, not {text!r}") from None
        if twice := {str(broker) for broker in replicas if replicas.count(broker) > 1}:
            raise ToolError(f"Partition replica lists may not contain duplicate entries: {', '.join(sorted(twice))}")
        assignments[index] = replicas
    return assignments
