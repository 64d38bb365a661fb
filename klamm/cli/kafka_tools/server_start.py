"""`kafka-server-start FILE [--override KEY=VALUE]...`: runs `klamm start` with that config file."""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence

from klamm.cli.ready_file import announce

_USAGE = "USAGE: {} server.properties [--override property=value]* [--allow KIND]*"


def run(name: str, arguments: Sequence[str]) -> int:
    from klamm.cli.main import main
    from klamm.launch.image import check_protection
    from klamm.launch.runner import error_text
    from klamm.server.config.broker_config import parse_overrides

    if arguments and arguments[0] == "-daemon":
        print(f"{name}: -daemon is not supported: start it in the background with &", file=sys.stderr)
        return 1
    if not arguments or arguments[0].startswith("-"):
        print(_USAGE.format(name), file=sys.stderr)
        return 1
    settings, *rest = arguments
    if any(word not in ("--override", "--allow") for word in rest[::2]) or len(rest) % 2:
        print(_USAGE.format(name), file=sys.stderr)
        return 1
    overrides = [value for option, value in zip(rest[::2], rest[1::2], strict=True) if option == "--override"]
    try:
        if os.path.isfile(settings):  # a pipe can be read only once
            check_protection(settings, os.environ, os.environ, parse_overrides(overrides), is_named=True)
    except (ValueError, OSError) as error:
        print(f"klamm: {error_text(error)}", file=sys.stderr)
        return 1
    return main(["start", "--config", settings, *rest, "--as-kafka-server-start"])


def print_started(node_id: int) -> None:
    announce(started_lines(node_id), sys.stdout)


def started_lines(node_id: int) -> str:
    """Return the Kafka log lines that startup scripts and Testcontainers wait for."""
    return (
        f"[BrokerLifecycleManager id={node_id}] The broker has been unfenced. Transitioning from RECOVERY to RUNNING.\n"
        f"[KafkaServer id={node_id}] started (kafka.server.KafkaServer)\n"
        f"[KafkaRaftServer nodeId={node_id}] Kafka Server started (kafka.server.KafkaRaftServer)\n"
    )
