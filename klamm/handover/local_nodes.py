"""Formats and starts the new nodes as detached processes (`--start`), or prints the commands for doing so by hand."""

from __future__ import annotations

import os
import re
import sys
from typing import Final

from klamm.engine.installation import Installation, log4j_settings
from klamm.handover.options import KAFKA, HandOverOptions, NewNode
from klamm.kproto.release import KAFKA_VERSION
from klamm.log.dirs.meta_properties import FILE
from klamm.server.config.sources.environment import JAAS_FILE
from klamm.system import detached
from klamm.system.command_lines import join_command

_LOG: Final = "node.log"
_PID: Final = "pid"
_LOG_TAIL_BYTES: Final = 1 << 16
_LAST_LINES: Final = 40
"""How many log lines, not counting stack traces, are searched for the reason why a node exited."""
_HEAP: Final = "1g"
"""The JVM heap size for Kafka nodes. It is the default of `kafka-server-start.sh`."""
_JAVA_VARIABLES: Final = ("KAFKA_HEAP_OPTS", "KAFKA_JVM_PERFORMANCE_OPTS", "KAFKA_OPTS")


def commands(node: NewNode, options: HandOverOptions, cluster_id: str) -> list[str]:
    """Return the shell commands that format and start the node."""
    if options.engine != KAFKA:
        return [join_command(["klamm", *arguments]) for arguments in _klamm_arguments(node, cluster_id)]
    start = join_command(["kafka-server-start.sh", str(node.config)])
    if jvm_options := _java_options(node):
        start = f"{_java_variable(jvm_options)} {start}"
    return [join_command(["kafka-storage.sh", *_format_arguments(node, cluster_id)]), start]


def _java_variable(jvm_options: list[str]) -> str:
    """Return the assignment of a shell variable that passes these options to Kafka's JVM."""
    if any(" " in option for option in jvm_options):
        # Kafka's scripts split KAFKA_OPTS at each space, even within quotes. Java reads this variable itself.
        return f"JDK_JAVA_OPTIONS={join_command([join_command(jvm_options)])}"
    return f"KAFKA_OPTS={join_command([' '.join(jvm_options)])}"


def missing_programs(options: HandOverOptions) -> list[str]:
    """Check that this machine has the programs that `ensure_running` needs.

    Returns a list with an error message if one is missing, and otherwise []. This check downloads nothing.
    """
    if options.engine != KAFKA or options.installation is not None:
        return []
    try:
        Installation.check_release(options.release or KAFKA_VERSION)
    except ValueError as error:
        return [f"--start cannot start the new nodes: {error}"]
    return []


def ensure_running(node: NewNode, options: HandOverOptions, cluster_id: str) -> None:
    """Format and start the node unless it is running, without waiting for it. Raises ValueError or OSError."""
    folder = node.config.parent
    if detached.is_running(folder / _LOG):
        return
    if options.engine == KAFKA:
        kafka = options.installation or Installation.of_release(options.release or KAFKA_VERSION)
        log4j = folder / "log4j2.properties"
        if not log4j.exists():
            log4j.write_text(log4j_settings("SYSTEM_OUT", "info", org_apache_kafka_common_config="warn"))
        jvm_options = list(_java_options(node))
        for name in _JAVA_VARIABLES:
            jvm_options += os.environ.get(name, "").split()
        steps = [
            kafka.java("kafka.tools.StorageTool", *_format_arguments(node, cluster_id), log4j=log4j,
                       options=["-XX:TieredStopAtLevel=1"]),
            kafka.java("kafka.Kafka", str(node.config), log4j=log4j, heap=_HEAP, options=jvm_options),
        ]  # fmt: skip
    else:
        steps = [[sys.executable, "-m", "klamm", *each] for each in _klamm_arguments(node, cluster_id)]
    if all((path / FILE).exists() for path in node.log_dirs):
        steps = steps[1:]  # the first step formats the directories
    # KAFKA_* variables that configured the old node would override a new klamm node's config file.
    environment = {
        name: text for name, text in os.environ.items() if name == "KAFKA_OPTS" or not name.startswith("KAFKA_")
    }
    detached.start(steps, folder / _LOG, folder / _PID, environment)


def failure(node: NewNode) -> str | None:
    """Return why the node has exited, according to its log.

    Returns None if the node is running, or if `ensure_running` never started it.
    """
    log = node.config.parent / _LOG
    if not log.exists() or detached.is_running(log):
        return None
    with open(log, "rb") as file:
        file.seek(max(log.stat().st_size - _LOG_TAIL_BYTES, 0))
        tail = file.read().decode(errors="replace")
    unindented = [line for line in tail.splitlines() if line and not line[0].isspace()]  # without stack frames
    lines = unindented[-_LAST_LINES:]
    causes = [
        line for line in lines if re.match(r"klamm: |(Caused by: |Exception in .*)?[\w.$]+(Exception|Error)\b", line)
    ]
    candidates = causes or lines
    reason = candidates[-1].strip() if candidates else "no output"
    return f"{reason[:500]} (see {log})"


def _format_arguments(node: NewNode, cluster_id: str) -> list[str]:
    # Use `--cluster-id=ID`, because an id can begin with a hyphen.
    arguments = ["format", "--config", str(node.config), f"--cluster-id={cluster_id}", "--ignore-formatted"]
    return [*arguments, "--no-initial-controllers"]


def _klamm_arguments(node: NewNode, cluster_id: str) -> list[list[str]]:
    """Return the arguments for `klamm format` and `klamm start`.

    Both use `--profile kafka`, because the config file is written relative to Kafka's defaults.
    """
    start = ["start", "--config", str(node.config), "--profile", "kafka"]
    if node.registry_port is not None:
        start += ["--registry", str(node.registry_port)]
    return [[*_format_arguments(node, cluster_id), "--profile", "kafka"], start]


def _java_options(node: NewNode) -> list[str]:
    """Return the JVM options for the JAAS file and the allowed OAuth URLs, which Kafka reads from system properties."""
    names = ("sasl.oauthbearer.jwks.endpoint.url", "sasl.oauthbearer.token.endpoint.url")
    urls = ",".join(sorted({text for name, text in node.settings.items() if name.endswith(names)}))
    properties = {"org.apache.kafka.sasl.oauthbearer.allowed.urls": urls, JAAS_FILE: node.settings.get(JAAS_FILE)}
    return [f"-D{name}={text}" for name, text in properties.items() if text]
