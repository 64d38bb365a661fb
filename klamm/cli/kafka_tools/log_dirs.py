"""`kafka-log-dirs`: prints the log directories of each broker, with the sizes of their partitions."""

from __future__ import annotations

import json
import sys
from collections.abc import Sequence
from typing import Final

from klamm.cli.kafka_tools.options import CONNECTION_OPTIONS, ToolError, ToolParser, connect, integer
from klamm.client.blocking import failure_text
from klamm.client.completeness import warn_of_down_brokers
from klamm.client.operation import Operation, Send, check, error_of
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.messages.describe_log_dirs import DescribeLogDirsRequest

OPTIONS: Final = {
    **CONNECTION_OPTIONS,
    "describe": (None, "describe the log directories"),
    "broker-list": ("IDS", "broker ids, separated by commas (default: all)"),
    "topic-list": ("TOPICS", "topics, separated by commas (default: all)"),
}


def run(name: str, arguments: Sequence[str]) -> int:
    parser = ToolParser(name, "This tool helps to query log directory usage on the specified brokers.", OPTIONS)
    args = parser.parse(arguments)
    parser.require(args, "bootstrap-server", "describe")
    try:
        with connect(name, args.bootstrap_server, args.command_config) as client:
            existing = {broker.node_id for broker in client.metadata().brokers}
            wanted = {integer(each, "broker-list") for each in _items(args.broker_list)} or existing
            if missing := wanted - existing:
                raise ToolError(f"ERROR: The given brokers do not exist from --broker-list: {_joined(missing)}.")
            if not _items(args.broker_list):
                client.run(warn_of_down_brokers())
            print("Querying brokers for log directories information")
            brokers = [client.run(_describe(broker_id, _items(args.topic_list))) for broker_id in sorted(wanted)]
    except (ToolError, ProtocolError, KafkaError) as error:
        print(failure_text(error), file=sys.stderr)
        return 1
    print(f"Received log directory information from brokers {_joined(wanted)}")
    print(json.dumps({"brokers": brokers, "version": 1}, separators=(",", ":")))
    return 0


def _items(text: str | None) -> list[str]:
    return [each for each in (text or "").split(",") if each]


def _joined(broker_ids: set[int]) -> str:
    return ",".join(map(str, sorted(broker_ids)))


def _describe(broker_id: int, topics: list[str]) -> Operation[dict[str, object]]:
    response = yield Send(broker_id, DescribeLogDirsRequest(topics=None))
    check(response)
    directories = []
    for result in response.results:
        partitions = [
            {
                "partition": f"{topic.name}-{row.partition_index}",
                "size": row.partition_size,
                "offsetLag": row.offset_lag,
                "isFuture": row.is_future_key,
            }
            for topic in result.topics
            if not topics or topic.name in topics
            for row in topic.partitions
        ]
        error = str(error_of(result)) if result.error_code else None
        directories.append({"partitions": partitions, "error": error, "logDir": result.log_dir})
    return {"broker": broker_id, "logDirs": directories}
