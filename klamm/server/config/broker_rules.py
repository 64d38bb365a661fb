"""Checks that a node's settings are consistent with each other, as Kafka does.

There is one function for each group of related settings. The listener checks are in `listeners.py`. Each check raises
`ConfigError` for the first invalid setting.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from klamm.server.config import no_effect
from klamm.server.config.authorizer_settings import authorizer_settings, authorizer_warning
from klamm.server.config.definitions import TOPIC
from klamm.server.config.layers import inherited_values
from klamm.server.config.resource_rules import check_tiered_retention
from klamm.server.config.setting import DYNAMIC, PROFILE
from klamm.server.config.unsupported import UnsupportedSettingError, refusals
from klamm.server.config.values import REQUIREMENT, ConfigError
from klamm.system.addresses import is_host

if TYPE_CHECKING:
    from klamm.server.config.broker_config import BrokerConfig

# Pairs: the first value must not exceed the second.
_ORDERED: Final = (
    *(
        pair
        for group, key in (
            ("consumer", "heartbeat.interval.ms"),
            ("consumer", "session.timeout.ms"),
            ("consumer", "assignment.interval.ms"),
            ("share", "heartbeat.interval.ms"),
            ("share", "session.timeout.ms"),
            ("share", "assignment.interval.ms"),
            ("share", "delivery.count.limit"),
            ("share", "partition.max.record.locks"),
            ("share", "record.lock.duration.ms"),
            ("streams", "heartbeat.interval.ms"),
            ("streams", "session.timeout.ms"),
            ("streams", "assignment.interval.ms"),
        )
        for pair in (
            (f"group.{group}.min.{key}", f"group.{group}.{key}"),
            (f"group.{group}.{key}", f"group.{group}.max.{key}"),
        )
    ),
    ("group.streams.num.standby.replicas", "group.streams.max.standby.replicas"),
    ("group.streams.num.warmup.replicas", "group.streams.max.warmup.replicas"),
    ("group.streams.min.task.offset.interval.ms", "group.streams.task.offset.interval.ms"),
    ("group.share.max.size", "group.share.max.share.sessions"),
    ("replica.fetch.wait.max.ms", "replica.socket.timeout.ms"),
    ("replica.fetch.wait.max.ms", "replica.lag.time.max.ms"),
    ("log.cleaner.min.compaction.lag.ms", "log.cleaner.max.compaction.lag.ms"),
)

_REPLICA_SELECTORS: Final = (
    "org.apache.kafka.common.replica.LeaderSelector",
    "org.apache.kafka.common.replica.RackAwareReplicaSelector",
)

_ASSIGNOR_PACKAGE: Final = "org.apache.kafka.coordinator.group.assignor."
_CONSUMER_ASSIGNORS: Final = ("uniform", "range", "UniformAssignor", "RangeAssignor")
_SIMPLE_ASSIGNOR: Final = "org.apache.kafka.coordinator.group.assignor.SimpleAssignor"
_STICKY_ASSIGNOR: Final = "org.apache.kafka.coordinator.group.streams.assignor.StickyTaskAssignor"

# Pairs: the first value must be less than the second.
_BELOW: Final = (
    ("group.consumer.heartbeat.interval.ms", "group.consumer.session.timeout.ms"),
    ("group.share.heartbeat.interval.ms", "group.share.session.timeout.ms"),
    ("group.streams.heartbeat.interval.ms", "group.streams.session.timeout.ms"),
)


def check(config: BrokerConfig) -> tuple[str, ...]:
    """Run all checks, and return the warnings. Raises ConfigError."""
    for low, high in _ORDERED:
        if config.int(low) > config.int(high):
            # `sent` is Kafka's message. Only the assignment intervals are dynamic, so only they can cause it.
            is_low = low.startswith("group.") and ".min." in low
            sent = (
                f"{high} must be greater than or equal to {low}"
                if is_low
                else f"{low} must be less than or equal to {high}"
            )
            raise ConfigError(low, config.int(low), f"at most {high}, which is {config.int(high)}", sent=sent)
    for low, high in _BELOW:
        if config.int(low) >= config.int(high):
            raise ConfigError(low, config.int(low), f"less than {high}, which is {config.int(high)}")
    _check_protection(config)
    authorizer_settings(config.static)
    _check_identity(config)
    _check_quorum(config)
    _check_logs(config)
    _check_network(config)
    _check_groups(config)
    return tuple(_warnings(config))


def _check_protection(config: BrokerConfig) -> None:
    """Raise UnsupportedSettingError if a dynamic change asks for a security feature that klamm does not support.

    The same settings would also be rejected at startup.
    """
    if any(config.origin(name).layer == DYNAMIC for name in config.static):
        for name, value, reason in refusals(config.static):
            raise UnsupportedSettingError(name, value, reason, config.origin(name).place)


def _check_identity(config: BrokerConfig) -> None:
    if config.int("broker.id") != config.node_id:
        raise ConfigError("node.id", config.node_id, f"the same as broker.id, which is {config.int('broker.id')}")


def _check_quorum(config: BrokerConfig) -> None:
    voters = config.quorum_voters
    if not voters and not config.quorum_bootstrap_servers:
        expected = "host:port entries, as controller.quorum.voters is not set"
        raise ConfigError("controller.quorum.bootstrap.servers", "", expected)
    listed = ",".join(config.strings("controller.quorum.voters"))
    if config.is_controller:
        if voters and config.node_id not in voters:
            expected = f"an entry for node {config.node_id}, as it is a controller"
            raise ConfigError("controller.quorum.voters", listed, expected)
        return
    if config.node_id in voters:
        raise ConfigError(
            "controller.quorum.voters", listed, f"no entry for node {config.node_id}, as it is not a controller"
        )
    if config.bool("controller.quorum.auto.join.enable"):
        raise ConfigError("controller.quorum.auto.join.enable", True, "false on a node that is not a controller")


def _check_logs(config: BrokerConfig) -> None:
    if config.log_roll_ms < 1:
        sent = f"{REQUIREMENT}log.roll.ms must be greater than or equal to 1"
        raise ConfigError("log.roll.ms", config.log_roll_ms, "at least 1", sent=sent)
    if config.log_roll_jitter_ms < 0:
        sent = f"{REQUIREMENT}log.roll.jitter.ms must be greater than or equal to 0"
        raise ConfigError("log.roll.jitter.ms", config.log_roll_jitter_ms, "at least 0", sent=sent)
    if config.log_retention_ms == 0:
        sent = f"{REQUIREMENT}log.retention.ms must be unlimited (-1) or, greater than or equal to 1"
        raise ConfigError("log.retention.ms", 0, "at least 1, or -1 to keep records forever", sent=sent)
    threads = config.int("log.cleaner.threads")
    buffer_size = config.int("log.cleaner.dedupe.buffer.size")
    # Kafka uses integer division too. Without cleaner threads, any size is valid.
    if threads and buffer_size // threads <= 1024 * 1024:
        sent = f"{REQUIREMENT}log.cleaner.dedupe.buffer.size must be at least 1MB per cleaner thread."
        raise ConfigError(
            "log.cleaner.dedupe.buffer.size", buffer_size, f"more than 1 MiB for each of {threads} threads", sent=sent
        )
    if config.bool("remote.log.storage.system.enable"):
        check_tiered_retention(inherited_values(TOPIC, config.layers()))
    cordoned = config.strings("cordoned.log.dirs")
    if not config.is_broker or cordoned == ("*",):
        return
    if missing := [path for path in cordoned if path not in config.log_dirs]:
        sent = "All entries in cordoned.log.dirs must be present in log.dirs or log.dir. Missing entries : "
        sent += ", ".join(missing)
        if "*" in cordoned:
            sent = "When cordoned.log.dirs is set to *, it must not contain other values"
        expected = "only *, or directories of log.dirs"
        raise ConfigError("cordoned.log.dirs", ",".join(cordoned), expected, sent=REQUIREMENT + sent)


def _check_network(config: BrokerConfig) -> None:
    queued, largest = config.int("queued.max.request.bytes"), config.int("socket.request.max.bytes")
    if 0 < queued < largest:
        raise ConfigError("queued.max.request.bytes", queued, f"at least socket.request.max.bytes ({largest}), or -1")
    overrides = connection_overrides(config.string("max.connections.per.ip.overrides"))
    if config.int("max.connections.per.ip") == 0 and not overrides:
        sent = "max.connections.per.ip can be set to zero only if max.connections.per.ip.overrides property is set."
        expected = "more than 0, as max.connections.per.ip.overrides is empty"
        raise ConfigError("max.connections.per.ip", 0, expected, sent=REQUIREMENT + sent)
    idle_ms, delay_ms = config.int("connections.max.idle.ms"), config.int("connection.failed.authentication.delay.ms")
    if 0 <= idle_ms <= delay_ms:
        expected = f"less than connections.max.idle.ms, which is {idle_ms}"
        raise ConfigError("connection.failed.authentication.delay.ms", delay_ms, expected)
    names = {endpoint.name for endpoint in config.listeners.broker + config.listeners.controller}
    early = config.strings("early.start.listeners")
    if not {name.upper() for name in early} <= names:
        raise ConfigError(
            "early.start.listeners", ",".join(early), f"only names of listeners: {', '.join(sorted(names))}"
        )
    mechanism = config.string("sasl.mechanism.inter.broker.protocol")
    inter_broker = config.listeners.inter_broker
    if config.listeners.inter_broker_security_protocol.startswith("SASL_") and config.is_broker:
        enabled = config.strings("sasl.enabled.mechanisms", inter_broker)
        if mechanism not in enabled:
            expected = f"a mechanism of sasl.enabled.mechanisms: {', '.join(enabled)}"
            sent = (
                f"{REQUIREMENT}sasl.mechanism.inter.broker.protocol must be included in sasl.enabled.mechanisms when "
                "SASL is used for inter-broker communication"
            )
            raise ConfigError("sasl.mechanism.inter.broker.protocol", mechanism, expected, sent=sent)


def connection_overrides(text: str) -> dict[str, int]:
    """Parse the `host:count` pairs of max.connections.per.ip.overrides. Raises ConfigError."""
    overrides = {}
    for pair in filter(None, (part.strip() for part in text.split(","))):
        host, _, count = pair.rpartition(":")
        if not host or not is_host(host.strip()) or not count.strip().isdecimal():
            sent = f"max.connections.per.ip.overrides contains invalid addresses : {host.strip()}"
            if host and not count.strip().isdecimal():
                sent = f'For input string: "{count.strip()}"'
            expected = "pairs of the form host:count"
            raise ConfigError("max.connections.per.ip.overrides", pair, expected, sent=sent if host else "")
        overrides[host.strip()] = int(count)
    return overrides


def _check_groups(config: BrokerConfig) -> None:
    protocols = config.strings("group.coordinator.rebalance.protocols")
    if "classic" not in protocols:
        raise ConfigError("group.coordinator.rebalance.protocols", ",".join(protocols), "a list that includes classic")
    for name in config.strings("group.consumer.assignors"):
        if name.removeprefix(_ASSIGNOR_PACKAGE) not in _CONSUMER_ASSIGNORS:
            expected = "uniform or range, as other Java classes are not available"
            raise ConfigError("group.consumer.assignors", name, expected)
    for name in config.strings("group.streams.assignors"):
        if name not in ("sticky", _STICKY_ASSIGNOR):
            raise ConfigError("group.streams.assignors", name, "sticky, as other Java classes are not available")
    assignors = config.strings("group.share.assignors")
    if len(assignors) != 1:
        raise ConfigError("group.share.assignors", ",".join(assignors), "exactly one assignor")
    if assignors[0] not in ("simple", _SIMPLE_ASSIGNOR):
        raise ConfigError("group.share.assignors", assignors[0], "simple, as other Java classes are not available")


def _warnings(config: BrokerConfig) -> Iterator[str]:
    heartbeat_ms, session_ms = config.int("broker.heartbeat.interval.ms"), config.int("broker.session.timeout.ms")
    if heartbeat_ms * 2 > session_ms:
        yield (
            f"broker.heartbeat.interval.ms ({heartbeat_ms}) should be at most half of broker.session.timeout.ms "
            f"({session_ms}): otherwise a single lost heartbeat fences the broker"
        )
    selector = config.get("replica.selector.class")
    if selector is not None and selector not in _REPLICA_SELECTORS:
        yield f"replica.selector.class: {selector} is not available, and consumers read from the leader"
    if (warning := authorizer_warning(config.static)) is not None:
        yield warning
    user_settings = {
        name: text for name, text in config.static.items() if config.origin(name).layer not in (PROFILE, DYNAMIC)
    }
    yield from no_effect.warnings(user_settings)
