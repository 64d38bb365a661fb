"""`kafka-leader-election`: starts preferred or unclean leader elections."""

from __future__ import annotations

import argparse
import sys
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any, Final

from klamm.cli.kafka_tools.options import (
    CONNECTION_OPTIONS,
    ToolError,
    ToolParser,
    connect,
    exception_name,
    integer,
    is_given,
)
from klamm.client.blocking import failure_text
from klamm.client.elections import PREFERRED, UNCLEAN, elect_leaders
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.request import TopicPartition
from klamm.system.nesting import parse_json
from klamm.system.text_files import read_text

OPTIONS: Final = {
    **CONNECTION_OPTIONS,
    "election-type": ("TYPE", "preferred, or unclean for partitions without a leader"),
    "topic": ("TOPIC", "the topic of --partition"),
    "partition": ("N", "the partition"),
    "all-topic-partitions": (None, "all partitions that need an election"),
    "path-to-json-file": ("FILE", 'the partitions, as in {"partitions": [{"topic": "orders", "partition": 0}]}'),
    "admin.config": ("FILE", "the same as --command-config"),
}
_TYPES: Final = {"PREFERRED": PREFERRED, "UNCLEAN": UNCLEAN}
_SCOPES: Final = ("topic", "all-topic-partitions", "path-to-json-file")


def run(name: str, arguments: Sequence[str]) -> int:
    parser = ToolParser(name, "This tool elects preferred or unclean leaders for partitions.", OPTIONS)
    args = parser.parse(arguments)
    _check(parser, args)
    kind = args.election_type.upper()
    try:
        partitions = _partitions(args)
        if is_given(args, "admin.config"):
            parser.warn_of_old_name("admin.config", "command-config", "has been")
        with connect(name, args.bootstrap_server, args.command_config or getattr(args, "admin.config")) as client:
            results = client.run(elect_leaders(_TYPES[kind], partitions))
    except (ToolError, KafkaError, ProtocolError) as error:
        if isinstance(error, KafkaError) and error.code == errors.CLUSTER_AUTHORIZATION_FAILED:
            print("Not authorized to perform leader election")
        print(failure_text(error), file=sys.stderr)
        return 1
    return _report(kind, results)


def _check(parser: ToolParser, args: argparse.Namespace) -> None:
    if missing := [option for option in ("bootstrap-server", "election-type") if not is_given(args, option)]:
        parser.error(f"Missing required option(s): {', '.join(missing)}")
    parser.exclude(args, "admin.config", ["command-config"])
    if sum(is_given(args, option) for option in _SCOPES) != 1:
        parser.error(f"One and only one of the following options is required: {', '.join(_SCOPES)}")
    if args.topic is not None and args.partition is None:
        parser.error("Missing required option(s): partition")
    if args.topic is None and args.partition is not None:
        parser.error("Option partition is only allowed if topic is used")
    if args.election_type.upper() not in _TYPES:
        parser.error(f"Cannot parse argument '{args.election_type}' of option election-type")


def _partitions(args: argparse.Namespace) -> list[TopicPartition] | None:
    if args.all_topic_partitions:
        return None
    if args.topic is not None:
        return [(args.topic, integer(args.partition, "partition", 32))]
    try:
        return _listed(parse_json(read_text(args.path_to_json_file, errors="replace")))
    except ToolError:
        raise
    except (OSError, ValueError) as error:
        raise ToolError(f"--path-to-json-file {args.path_to_json_file}: {failure_text(error)}") from None


def _listed(content: Any) -> list[TopicPartition]:
    """Return the partitions in the JSON of --path-to-json-file. Raises ValueError."""
    if isinstance(content, dict) and "partitions" not in content:
        raise ToolError('Replica election data is missing "partitions" field')
    if not isinstance(content, dict) or not isinstance(content["partitions"], list):
        raise ValueError('it must be an object with the list "partitions"')
    partitions = []
    for entry in content["partitions"]:
        match entry:
            case {"topic": str(topic), "partition": int(index)} if not isinstance(index, bool):
                partitions.append((topic, integer(str(index), "path-to-json-file", 32)))
            case _:
                raise ValueError('each entry of "partitions" needs the string "topic" and the number "partition"')
    if repeated := [partition for partition, count in Counter(partitions).items() if count > 1]:
        raise ToolError(f"Replica election data contains duplicate partitions: [{_names(repeated)}]")
    return partitions


def _report(kind: str, results: Mapping[TopicPartition, KafkaError | None]) -> int:
    refused = {partition: error for partition, error in results.items() if error is not None}
    failed = {partition: error for partition, error in refused.items() if error.code != errors.ELECTION_NOT_NEEDED}
    if elected := sorted(results.keys() - refused.keys()):
        print(f"Successfully completed leader election ({kind}) for partitions {_names(elected)}")
    if unchanged := sorted(refused.keys() - failed.keys()):
        print(f"Valid replica already elected for partitions {_names(unchanged)}")
    for partition, error in sorted(failed.items()):
        reason = f"{exception_name(error.code)}: {error.message}"
        print(f"Error completing leader election ({kind}) for partition: {_names([partition])}: {reason}")
    if failed:
        print(f"{len(failed)} replica(s) could not be elected", file=sys.stderr)
    return 1 if failed else 0


def _names(partitions: Sequence[TopicPartition]) -> str:
    return ", ".join(f"{name}-{index}" for name, index in partitions)
