"""Profiles are sets of defaults that klamm applies before the user's settings.

Users can override each setting of a profile. DescribeConfigs reports a profile's settings as if they came from a file.
The `kafka` profile is empty, so Kafka's defaults apply. No profile changes the partition counts of the internal topics,
because Kafka nodes that join later assume the default counts.
"""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType
from typing import Final

from klamm.server.config.listeners import PLAINTEXT, SECURITY_PROTOCOLS

TEST: Final = "test"
KAFKA: Final = "kafka"

PROFILES: Final[Mapping[str, Mapping[str, str]]] = MappingProxyType(
    {
        KAFKA: {},
        TEST: {
            # Kafka's defaults for internal topics (3 replicas, 2 in sync) do not work with a single broker.
            "offsets.topic.replication.factor": "1",
            "transaction.state.log.replication.factor": "1",
            "transaction.state.log.min.isr": "1",
            "share.coordinator.state.topic.replication.factor": "1",
            "share.coordinator.state.topic.min.isr": "1",
            # Kafka waits three seconds for more members before the first rebalance of a group.
            "group.initial.rebalance.delay.ms": "0",
            "group.streams.initial.rebalance.delay.ms": "0",
            # docs/reference/test-profile.md lists what this relaxes.
            "klamm.lenient": "true",
        },
    }
)

CONTROLLER: Final = "CONTROLLER"
DEFAULT_HOST: Final = "127.0.0.1"
DEFAULT_PORT: Final = 9092


def single_node(given: Mapping[str, str]) -> dict[str, str]:
    """Return the settings that must be added to `given` to form a single-node cluster.

    Nothing is added if `given` sets process.roles. Kafka requires that setting, but klamm starts a combined broker and
    controller if it is missing. The controller listener then gets a free loopback port, and is added to `listeners` and
    to the protocol map if it is missing there. If another listener uses TLS or SASL, `NodeListeners` does not open the
    added listener.
    """
    if "process.roles" in given:
        return {}
    settings = {"process.roles": "broker,controller"}
    if "node.id" not in given and "broker.id" not in given:
        settings["node.id"] = "1"
    controller_names = given.get("controller.listener.names", CONTROLLER)
    if "controller.listener.names" not in given:
        settings["controller.listener.names"] = CONTROLLER
    name = controller_names.split(",")[0].strip()
    listeners = given.get("listeners", f"PLAINTEXT://{DEFAULT_HOST}:{DEFAULT_PORT}")
    if not _has_entry(listeners, f"{name}://"):
        settings["listeners"] = f"{listeners},{name}://{DEFAULT_HOST}:0"
    protocols = given.get("listener.security.protocol.map")
    names = [entry.partition("://")[0].strip().upper() for entry in listeners.split(",")]
    if protocols is None and set(names) - {PLAINTEXT, name.upper()}:
        # Without the map, the controller listener would have no protocol (KIP-978).
        protocols = ",".join(f"{protocol}:{protocol}" for protocol in SECURITY_PROTOCOLS)
    if protocols is not None and not _has_entry(protocols, f"{name}:"):
        settings["listener.security.protocol.map"] = f"{protocols},{name}:PLAINTEXT"
    for_controllers = {each.strip().upper() for each in controller_names.split(",")}
    for_clients = [each for each in names if each not in for_controllers]
    between = {"inter.broker.listener.name", "security.inter.broker.protocol"}
    if for_clients and PLAINTEXT not in names and not between & given.keys():
        settings["inter.broker.listener.name"] = for_clients[0]
        mechanisms = given.get("sasl.enabled.mechanisms", "").split(",")[0].strip()
        if mechanisms and "sasl.mechanism.inter.broker.protocol" not in given:
            settings["sasl.mechanism.inter.broker.protocol"] = mechanisms
    if "controller.quorum.voters" not in given and "controller.quorum.bootstrap.servers" not in given:
        # Port 0 means this node, whatever the port of its controller listener.
        settings["controller.quorum.bootstrap.servers"] = f"{DEFAULT_HOST}:0"
    return settings


def _has_entry(entries: str, start: str) -> bool:
    return any(entry.strip().upper().startswith(start.upper()) for entry in entries.split(","))
