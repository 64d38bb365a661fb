"""Kafka's command-line tools without a JVM, for init containers, health checks and startup scripts.

A symlink to the `klamm` command runs the tool that it is named after, with or without `.sh`:

    ln -s "$(command -v klamm)" /usr/local/bin/kafka-topics

`klamm kafka-topics ...` runs the tool without a symlink. Arguments, output, messages and exit status match Kafka's. An
unsupported option is rejected by name. Begin with `options.py` and `get_offsets.py`.
"""

from __future__ import annotations

import importlib
import os
import sys
from collections.abc import Sequence
from types import ModuleType
from typing import Final

TOOLS: Final = {
    "kafka-topics": "topics",
    "kafka-broker-api-versions": "broker_api_versions",
    "kafka-configs": "configs",
    "kafka-console-producer": "console_producer",
    "kafka-console-consumer": "console_consumer",
    "kafka-consumer-groups": "consumer_groups",
    "kafka-console-share-consumer": "console_share_consumer",
    "kafka-share-groups": "share_groups",
    "kafka-leader-election": "leader_election",
    "kafka-acls": "acls",
    "kafka-get-offsets": "get_offsets",
    "kafka-delegation-tokens": "delegation_tokens",
    "kafka-log-dirs": "log_dirs",
    "kafka-cluster": "cluster_status",
    "kafka-metadata-quorum": "cluster_status",
    "kafka-storage": "storage",
    "kafka-server-start": "server_start",
    "cub": "cub",
    "ub": "cub",
    "zookeeper-server-start": "zookeeper_server_start",
}
"""The module that implements each tool. Each has `run(name, arguments)`, which returns the exit status.

The tools that connect to a cluster also define `OPTIONS`.
"""


def tool_name(path: str) -> str | None:
    """Return the name of the Kafka tool that `path` is named after, or None."""
    name = os.path.basename(path).removesuffix(".sh")
    return name if name in TOOLS else None


def tool_module(name: str) -> ModuleType:
    return importlib.import_module(f"klamm.cli.kafka_tools.{TOOLS[name]}")


def run_tool(name: str, arguments: Sequence[str]) -> int:
    """Run a tool. Returns its exit status."""
    from klamm.system.plain_text import plain_terminal

    tool = tool_module(name)
    try:
        if not hasattr(tool, "OPTIONS"):  # it talks to no cluster, and may draw a broker's progress
            return int(tool.run(name, list(arguments)))
        with plain_terminal("stdout"), plain_terminal("stderr"):
            return int(tool.run(name, list(arguments)))
    except KeyboardInterrupt:
        return 130
    except BrokenPipeError:
        sys.stderr.close()
        return 1
    except OSError as error:  # such as output to a full disk
        print(f"{name}: {error}", file=sys.stderr)
        return 1
