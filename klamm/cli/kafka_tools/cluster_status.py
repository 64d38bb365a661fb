"""`kafka-cluster cluster-id` and `kafka-metadata-quorum describe --status`, which health checks run."""

from __future__ import annotations

import json
import sys
from collections.abc import Sequence
from typing import Final

from klamm.cli.kafka_tools.options import CONNECTION_OPTIONS, ToolError, ToolParser, connect
from klamm.client.blocking import failure_text
from klamm.client.cluster import Quorum, describe_quorum
from klamm.kproto.errors import KafkaError, ProtocolError

OPTIONS: Final = CONNECTION_OPTIONS
_COMMANDS: Final = {"kafka-cluster": ("cluster-id",), "kafka-metadata-quorum": ("describe", "--status")}
_ALIASES: Final = {"-b": "--bootstrap-server", "-c": "--command-config", "--config": "--command-config"}


def run(name: str, arguments: Sequence[str]) -> int:
    command = _COMMANDS[name]
    text = f"Only `{name} {' '.join(command)}` is supported."
    parser = ToolParser(name, text, OPTIONS)
    args = parser.parse([_ALIASES.get(word, word) for word in arguments if word not in command])
    if not all(word in arguments for word in command):
        parser.error(text)
    try:
        with connect(name, args.bootstrap_server, args.command_config) as client:
            cluster_id = client.metadata().cluster_id
            if name == "kafka-cluster":
                print(f"Cluster ID: {cluster_id}")
            else:
                _print_status(cluster_id, client.run(describe_quorum()))
        return 0
    except (ToolError, ProtocolError, KafkaError) as error:
        print(failure_text(error), file=sys.stderr)
        return 1


def _print_status(cluster_id: str | None, quorum: Quorum) -> None:
    rows = {
        "ClusterId:": cluster_id,
        "LeaderId:": quorum.leader_id,
        "LeaderEpoch:": quorum.leader_epoch,
        "HighWatermark:": quorum.high_watermark,
        "MaxFollowerLag:": max(voter.lag for voter in quorum.voters),
        "CurrentVoters:": json.dumps([{"id": each.node_id} for each in quorum.voters]),
        "CurrentObservers:": json.dumps([{"id": each.node_id} for each in quorum.observers]),
    }
    for title, value in rows.items():
        print(f"{title:24}{value}")
