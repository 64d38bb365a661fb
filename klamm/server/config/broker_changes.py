"""The broker's part of AlterConfigs and IncrementalAlterConfigs, for broker settings and log levels.

Only a broker knows whether it can apply a setting at run time, so it validates changes before it forwards them to the
controller. Log level changes are applied locally and not forwarded.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.metadata.controller.config_changes import (
    DELETE,
    OPERATION_NAMES,
    SET,
    Alteration,
    malformed,
    parse_node_id,
    value_after,
)
from klamm.metadata.image.image import BROKER_RESOURCE
from klamm.server.config import log_levels
from klamm.server.config.alter import check_dynamic_broker_settings
from klamm.server.config.config_rules import ServerConfigRules
from klamm.server.config.definitions import BROKER, TOPIC, definitions
from klamm.server.config.layers import Layers, inherited_values
from klamm.server.config.listener_settings import security_key
from klamm.server.config.listeners import LISTENERS, PROTOCOL_MAP
from klamm.server.config.no_effect import refuse_protection
from klamm.server.config.resource_rules import check_copy_lag, check_tiered_retention
from klamm.server.config.values import ConfigError

if TYPE_CHECKING:
    from klamm.server.broker import Broker

BROKER_LOGGER_RESOURCE = 8


def check_incremental(broker: Broker, name: str, changes: Sequence[Alteration]) -> None:
    """Validate IncrementalAlterConfigs for broker `name`, or for all brokers if it is empty. Raises KafkaError."""
    _check_form(changes)
    _check_broker_id(broker, name)
    current, rules = broker.metadata.image.config(BROKER_RESOURCE, name), ServerConfigRules(broker.config)
    for key, operation, _ in changes:
        if operation in OPERATION_NAMES and not rules.is_list(BROKER_RESOURCE, key):
            message = f"Config value {OPERATION_NAMES[operation].lower()} is not allowed for config key: {key}"
            is_known = key in definitions(BROKER)
            raise KafkaError(errors.INVALID_CONFIG, message if is_known else f"Unknown config name: {key}")
    changed = {change.key: value_after(rules, BROKER_RESOURCE, current, change) for change in changes}
    after = {key: value for key, value in {**current, **changed}.items() if value is not None}
    _check_settings(broker, name, after, changed)


def check_replacement(broker: Broker, name: str, changes: Sequence[Alteration]) -> None:
    """Validate AlterConfigs for a broker resource, where `changes` replace all its settings. Raises KafkaError."""
    _check_form(changes)
    _check_broker_id(broker, name)
    settings = {key: value for key, _, value in changes if value is not None}
    _check_settings(broker, name, settings, settings)


def _check_form(changes: Sequence[Alteration]) -> None:
    failure = malformed(changes)
    if failure is not None:
        raise KafkaError(failure.code, failure.message or "")


def _check_settings(broker: Broker, name: str, after: Mapping[str, str], named: Mapping[str, str | None]) -> None:
    """Validate a change of broker settings.

    `after` holds all of the resource's settings after the change. `named` holds only the settings in the request.
    """
    check_dynamic_broker_settings(after, per_broker=bool(name))
    refuse_protection(broker.config.static, named)
    cluster_defaults, own = (broker.metadata.image.config(BROKER_RESOURCE, one) for one in ("", str(broker.node_id)))
    dynamic = (cluster_defaults, after) if name else (after, own)
    try:
        changed = broker.config.changed(*dynamic)
        before = broker.setting_texts()
        differing = {key for key, _ in before.items() ^ changed.static.items()}
        if differing & {LISTENERS, PROTOCOL_MAP} or any(map(security_key, differing)):
            from klamm.server.security.listener_changes import check_listener_changes

            check_listener_changes(broker, changed)
    except ConfigError as error:
        raise KafkaError(errors.INVALID_REQUEST, error.sent) from None
    if reason := _refused_change(broker.config.layers({}, cluster_defaults, own), broker.config.layers({}, *dynamic)):
        exception = f"org.apache.kafka.common.config.ConfigException: {reason}"
        raise KafkaError(
            errors.INVALID_REQUEST, f"Invalid value {exception} for configuration Invalid dynamic configuration"
        )


_THREADS: Final = (
    "background.threads", "log.cleaner.threads", "num.io.threads", "num.network.threads", "num.replica.fetchers",
    "num.recovery.threads.per.data.dir", "remote.log.reader.threads", "remote.log.manager.copier.thread.pool.size",
    "remote.log.manager.expiration.thread.pool.size", "remote.log.manager.follower.thread.pool.size",
)  # fmt: skip
"""The thread count settings. A single change can at most halve or double a count.

klamm enforces this rule of Kafka for all of these settings, even for those that have no effect in klamm.
"""


def _refused_change(before: Layers, after: Layers) -> str:
    """Return why a running Kafka broker would reject this change of valid settings, or "" if it would accept it."""
    for name in _THREADS:
        current, threads = before.integer(name), after.integer(name)
        if threads != current and (reason := _refused_threads(name, current, threads)):
            return reason
    for name in ("max.connections", "max.connection.creation.rate"):
        if before.integer(name) != after.integer(name) == 0:
            return f"Invalid {name} 0"
    if (defaults := inherited_values(TOPIC, after)) != inherited_values(TOPIC, before):
        try:
            check_tiered_retention(defaults, "log.")
            check_copy_lag(defaults, "log.")
        except ConfigError as error:
            return error.sent
    return ""


def _refused_threads(name: str, current: int, threads: int) -> str:
    """Return why a new thread count is rejected, or "". One change can at most halve or double the count."""
    if name == "log.cleaner.threads":
        start = "Log cleaner threads"
        too_few, too_many = "cannot be reduced to less than half", "cannot be increased to more than double"
    else:
        start = f"Dynamic thread count update validation failed for {name}={threads}, value"
        too_few, too_many = "should be at least half", "should not be greater than double"
    if threads < 1:
        return f"{start} should be at least 1"
    if not current // 2 <= threads <= current * 2:
        return f"{start} {too_few if threads < current else too_many} the current value {current}"
    return ""


def check_own_id(broker: Broker, name: str, kind: str, unexpected: str) -> None:
    """Raise KafkaError (INVALID_REQUEST) unless `name` is this broker's id.

    Kafka's error messages differ by API, so the caller supplies the wording. `kind` is "Node" or "Broker", and
    `unexpected` is a format string that takes the expected and the received id.
    """
    node_id = parse_node_id(name)
    if node_id is None:
        raise KafkaError(errors.INVALID_REQUEST, f"{kind} id must be an integer, but it is: {name}")
    if node_id != broker.node_id:
        raise KafkaError(errors.INVALID_REQUEST, unexpected.format(broker.node_id, name))


def _check_broker_id(broker: Broker, name: str) -> None:
    if name:
        check_own_id(broker, name, "Node", "Unexpected broker id, expected {}, but received {}")


def alter_loggers(broker: Broker, name: str, changes: Sequence[Alteration], validate_only: bool) -> None:
    """Set or reset the levels of this broker's loggers (KIP-412). Raises KafkaError."""
    _check_form(changes)
    check_own_id(broker, name, "Node", "Unexpected node id. Expected {}, but received {}")
    known = log_levels.loggers(broker)
    for logger, op, level in changes:
        if op in OPERATION_NAMES:
            message = f"{OPERATION_NAMES[op]} operation is not allowed for the BROKER_LOGGER resource"
            raise KafkaError(errors.INVALID_REQUEST, message)
        if logger not in known:
            raise KafkaError(errors.INVALID_CONFIG, f"Logger {logger} does not exist!")
        if op == SET and level not in log_levels.LEVELS:
            raise KafkaError(
                errors.INVALID_CONFIG,
                f"Cannot set the log level of {logger} to {level} as it is not a supported log level. Valid log levels "
                f"are {', '.join(sorted(log_levels.LEVELS))}",
            )
        if op == DELETE and logger == log_levels.ROOT:
            raise KafkaError(errors.INVALID_REQUEST, "Removing the log level of the root logger is not allowed")
    if not validate_only:
        for logger, op, level in changes:
            log_levels.set_level(broker, logger, level if op == SET else None)
