"""Checks the settings of topics, groups and client metrics subscriptions when they are created or altered.

Each check receives all settings that the resource will have, not only the changed ones. It raises `KafkaError` with
Kafka's code and message.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.log.log_config import is_true
from klamm.metadata.hash_order import in_hash_order
from klamm.server.config.definitions import CLIENT_METRICS, GROUP, TOPIC, definitions
from klamm.server.config.keys import Value
from klamm.server.config.layers import Layers, group_bounds, resource_values
from klamm.server.config.values import ConfigError, invalid_value, parse, split_list

_SESSIONS: Final = tuple(
    (f"{group}.session.timeout.ms", f"{group}.heartbeat.interval.ms") for group in ("consumer", "share", "streams")
)

_DEAD_LETTERS: Final = "errors.deadletterqueue.topic.name"
_ASSIGNOR: Final = "streams.assignor.name"
_TAGS: Final = "streams.rack.aware.assignment.tags"

PUSH_INTERVAL_MS_MIN: Final = 100
PUSH_INTERVAL_MS_MAX: Final = 3_600_000
CLIENT_SELECTORS: Final = frozenset(
    {
        "client_instance_id",
        "client_id",
        "client_software_name",
        "client_software_version",
        "client_source_address",
        "client_source_port",
    }
)


def check_topic(layers: Layers, existing: Mapping[str, str]) -> dict[str, Value | None]:
    """Validate a topic's new settings, `layers.resource`, and return its effective values.

    `existing` holds the previous settings. Raises INVALID_CONFIG for unknown names, invalid values and contradictions.
    """
    for name in in_hash_order(layers.resource):
        if name not in definitions(TOPIC):
            raise _invalid(f"Unknown topic config name: {name}")
    try:
        values = resource_values(TOPIC, layers)
        low, high = _integer(values, "min.compaction.lag.ms"), _integer(values, "max.compaction.lag.ms")
        if low > high:
            raise _invalid(
                f"conflict topic config setting min.compaction.lag.ms ({low}) > max.compaction.lag.ms ({high})"
            )
        if values["remote.storage.enable"]:
            _check_tiered(values, bool(layers.broker_value("remote.log.storage.system.enable")))
        elif is_true(existing.get("remote.storage.enable")) and not values["remote.log.delete.on.disable"]:
            raise _invalid(
                "It is invalid to disable remote storage without deleting remote data. If you want to keep the remote "
                "data and turn to read only, please set `remote.storage.enable=true,remote.log.copy.disable=true`. If "
                "you want to disable remote storage and delete all remote data, please set "
                "`remote.storage.enable=false,remote.log.delete.on.disable=true`."
            )
    except ConfigError as error:
        raise _invalid(error.sent) from None
    return values


def _check_tiered(values: Mapping[str, Value | None], system_enabled: bool) -> None:
    if not system_enabled:
        raise _invalid(
            "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log "
            "storage."
        )
    if values["cleanup.policy"] not in ((), ("delete",)):
        raise _invalid(
            "Remote log storage only supports topics with cleanup.policy=delete or cleanup.policy being an empty list."
        )
    check_tiered_retention(values)
    check_copy_lag(values)
    if values["remote.log.copy.disable"]:
        for unit in ("bytes", "ms"):
            if values[f"local.retention.{unit}"] not in (-2, values[f"retention.{unit}"]):
                raise _invalid(
                    f"When `remote.log.copy.disable` is set to true, the `local.retention.{unit}` and "
                    f"`retention.{unit}` must be set to the identical value because there will be no more logs copied "
                    "to the remote storage."
                )


def check_tiered_retention(values: Mapping[str, Value | None], prefix: str = "") -> None:
    """Raise ConfigError if the local retention of a topic exceeds its total retention.

    Pass "log." as `prefix` to report the names of the broker-level defaults.
    """
    for unit in ("bytes", "ms"):
        local, total = _integer(values, f"local.retention.{unit}"), _integer(values, f"retention.{unit}")
        if total >= 0 and local != -2 and (local == -1 or local > total):
            name, limit = f"{prefix}local.retention.{unit}", f"{prefix}retention.{unit}"
            reason = f"Value must not be more than {limit} property value: {total}"
            if local == -1:
                reason = f"Value must not be -1 as {limit} value is set as {total}."
            sent = invalid_value(name, local, reason)
            raise ConfigError(name, local, f"at most {limit}, which is {total}", sent=sent)


def check_copy_lag(values: Mapping[str, Value | None], prefix: str = "") -> None:
    """Raise ConfigError if segments would be deleted before they are copied to remote storage."""
    for unit in ("bytes", "ms"):
        local, lag = _integer(values, f"local.retention.{unit}"), _integer(values, f"remote.copy.lag.{unit}")
        if local == -2:
            local = _integer(values, f"retention.{unit}")
        if lag > local >= 0:
            name, limit = f"{prefix}remote.copy.lag.{unit}", f"{prefix}local.retention.{unit}"
            sent = invalid_value(name, lag, f"Value must not exceed {limit} (effective value: {local})")
            raise ConfigError(name, lag, f"at most {limit}, which is {local}", sent=sent)


def check_group(layers: Layers) -> dict[str, Value | None]:
    """Check the settings of a group, `layers.resource`, against each other and the limits of the broker.

    Returns the effective values. Raises INVALID_CONFIG.
    """
    for name in in_hash_order(layers.resource):
        if name not in definitions(GROUP):
            raise _invalid(f"Unknown group config name: {name}")
    tags = split_list(layers.resource.get(_TAGS, "").rstrip(", "))
    if len(set(tags)) < len(tags):
        raise _invalid(f"{_TAGS} must not contain duplicate tag keys.")
    try:
        values = resource_values(GROUP, layers)
    except ConfigError as error:
        raise _invalid(error.sent) from None
    for name, value in values.items():
        if name in layers.resource and isinstance(value, int):
            _check_bounds(layers, name, value)
    assignor, registered = values[_ASSIGNOR], layers.broker_value("group.streams.assignors")
    assert isinstance(registered, tuple)
    if _ASSIGNOR in layers.resource and assignor not in registered:
        raise _invalid(
            f"{_ASSIGNOR} '{assignor}' is not a registered task assignor. Registered assignors are: "
            f"[{', '.join(registered)}]."
        )
    for session, heartbeat in _SESSIONS:
        if _integer(values, session) <= _integer(values, heartbeat):
            raise _invalid(f"{session} must be greater than {heartbeat}")
    if str(values[_DEAD_LETTERS]).startswith("__"):
        raise _invalid(f"{_DEAD_LETTERS}: DLQ topic name must not start with '__'")
    return values


def _check_bounds(layers: Layers, name: str, value: int) -> None:
    low, high = (None if bound is None else layers.integer(bound) for bound in group_bounds(name))
    if low is not None and high is not None and not low <= value <= high:
        raise _invalid(f"{name} must be in the range {low} to {high} inclusive.")
    if low is not None and value < low:
        raise _invalid(f"{name} must be greater than or equal to {low}")
    if high is not None and value > high:
        raise _invalid(f"{name} must be less than or equal to {high}")


def check_client_metrics(name: str, settings: Mapping[str, str]) -> None:
    """Validate a client metrics subscription (KIP-714).

    Raises INVALID_REQUEST for an empty name, an unknown setting or an interval out of range, and INVALID_CONFIG for
    other invalid values.
    """
    if not name:
        raise KafkaError(errors.INVALID_REQUEST, "Subscription name can't be empty")
    keys = definitions(CLIENT_METRICS)
    for setting in in_hash_order(settings):
        if setting not in keys:
            raise KafkaError(errors.INVALID_REQUEST, f"Unknown client metrics configuration: {setting}")
    try:
        values = {setting: parse(keys[setting], text) for setting, text in settings.items()}
    except ConfigError as error:
        raise _invalid(error.sent) from None
    if "interval.ms" in values and not PUSH_INTERVAL_MS_MIN <= _integer(values, "interval.ms") <= PUSH_INTERVAL_MS_MAX:
        raise KafkaError(
            errors.INVALID_REQUEST,
            f"Invalid value {values['interval.ms']} for interval.ms, interval must be between {PUSH_INTERVAL_MS_MIN} "
            f"and {PUSH_INTERVAL_MS_MAX} (1 hour)",
        )
    for entry in values.get("match", ()):  # type: ignore[union-attr]
        if not _is_selector(entry):
            raise _invalid(f"Illegal client matching pattern: {entry}")


def _is_selector(entry: str) -> bool:
    selector, _, pattern = entry.partition("=")
    # Kafka splits at every "=" and requires two parts, so a pattern cannot contain "=".
    if not pattern or "=" in pattern or selector.strip() not in CLIENT_SELECTORS:
        return False
    try:
        re.compile(pattern.strip())
    except re.error:
        return False
    return True


def _integer(values: Mapping[str, Value | None], name: str) -> int:
    value = values[name]
    assert isinstance(value, int)
    return value


def _invalid(message: str) -> KafkaError:
    return KafkaError(errors.INVALID_CONFIG, message)
