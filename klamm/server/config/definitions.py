"""Looks up configuration keys by kind (broker, topic, group, ...) and name.

The key tables are imported on first use, which keeps startup fast.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from functools import cache
from types import MappingProxyType
from typing import Final, Literal

from klamm.server.config.keys import READ_ONLY, ConfigKey, Value
from klamm.server.config.values import ConfigError
from klamm.server.config.values import parse as parse_key

Kind = Literal["broker", "topic", "group", "client-metrics", "broker-quota", "client-quota", "user-quota", "ip-quota"]
BROKER: Final = "broker"
TOPIC: Final = "topic"
GROUP: Final = "group"
CLIENT_METRICS: Final = "client-metrics"
BROKER_QUOTA: Final = "broker-quota"
CLIENT_QUOTA: Final = "client-quota"
USER_QUOTA: Final = "user-quota"
IP_QUOTA: Final = "ip-quota"

# `listener.name.NAME.KEY` and `listener.name.NAME.MECHANISM.KEY` set KEY for a single listener.
_LISTENER_PREFIX: Final = r"listener\.name\.([^.]*)\.(.*)"
_LISTENER_MECHANISM_KEYS: Final = (
    "sasl.jaas.config",
    "sasl.login.callback.handler.class",
    "sasl.login.class",
    "sasl.server.callback.handler.class",
    "connections.max.reauth.ms",
)


class UnknownConfigError(ConfigError):
    """The error for a key that Kafka does not define. `similar` holds the names for a "did you mean" hint."""

    def __init__(self, name: str, kind: str, similar: Iterable[str], origin: str = "") -> None:
        self.similar = tuple(similar)
        hint = f"; did you mean {' or '.join(self.similar)}?" if self.similar else ""
        place = f" ({origin})" if origin else ""
        super().__init__(name, None, f"the name of a {kind} setting", origin)
        # For topics, clients match on Kafka's exact wording.
        start = f"Unknown topic config name: {name}" if kind == TOPIC else f"{name}: unknown {kind} setting"
        self.args = (f"{start}{place}{hint}",)


@cache
def definitions(kind: Kind) -> Mapping[str, ConfigKey]:
    """Return a cached, read-only mapping of the keys of `kind` by name."""
    return MappingProxyType({key.name: key for key in _tables(kind)})


def parse(kind: Kind, name: str, text: str) -> Value:
    """Parse and check `text`. Raises ConfigError, and UnknownConfigError for an unknown key."""
    key = definitions(kind).get(name)
    if key is None:
        raise unknown(kind, name)
    return parse_key(key, text)


def unknown(kind: Kind, name: str, origin: str = "") -> UnknownConfigError:
    """Return the error for an unknown key, with suggestions of similar names."""
    from difflib import get_close_matches

    return UnknownConfigError(name, kind, get_close_matches(name, definitions(kind), n=2, cutoff=0.75), origin)


def broker_key(name: str) -> ConfigKey | None:
    """Return the definition of broker setting `name`, which may have a listener prefix, or None if it is unknown.

    Broker quota keys are included, although they can only be set dynamically.
    """
    keys = definitions(BROKER)
    key = keys.get(name) or definitions(BROKER_QUOTA).get(name)
    if key is None and (base := listener_base_name(name)) is not None:
        key = keys.get(base)
    return key


def listener_base_name(name: str) -> str | None:
    """Return KEY from `listener.name.NAME.KEY` or `listener.name.NAME.MECHANISM.KEY`, or None for other names."""
    match = re.fullmatch(_LISTENER_PREFIX, name)
    if match is None:
        return None
    rest = match[2]
    return next((key for key in _LISTENER_MECHANISM_KEYS if rest.endswith(key)), rest)


def is_dynamic(name: str) -> bool:
    """Return whether this key can be changed on a running broker (Kafka's ALL_DYNAMIC_CONFIGS)."""
    key = definitions(BROKER).get(name)
    return key.update_mode != READ_ONLY if key is not None else name in definitions(BROKER_QUOTA)


def _tables(kind: Kind) -> Iterable[ConfigKey]:
    if kind == BROKER:
        from klamm.server.config.tables.broker import BROKER_KEYS

        return BROKER_KEYS
    if kind == TOPIC:
        from klamm.server.config.tables.topic import TOPIC_KEYS

        return TOPIC_KEYS
    if kind == GROUP:
        from klamm.server.config.tables.group import GROUP_KEYS

        return GROUP_KEYS
    if kind == CLIENT_METRICS:
        from klamm.server.config.tables.client_metrics import CLIENT_METRICS_KEYS

        return CLIENT_METRICS_KEYS
    from klamm.server.config.tables import quotas

    return {
        BROKER_QUOTA: quotas.BROKER_QUOTA_KEYS,
        CLIENT_QUOTA: quotas.CLIENT_QUOTA_KEYS,
        USER_QUOTA: quotas.CLIENT_QUOTA_KEYS + quotas.SCRAM_KEYS,
        IP_QUOTA: quotas.IP_QUOTA_KEYS,
    }[kind]
