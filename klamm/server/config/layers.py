"""Resolves effective values from the layers of settings on a running node.

Each layer maps names to unparsed strings. The precedence is Kafka's, highest first: this broker's dynamic settings,
cluster-wide dynamic settings, static settings, defaults. The functions are pure; `settings.py` reads the layers from
the metadata.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from functools import cache
from types import MappingProxyType
from typing import Final

from klamm.server.config.definitions import BROKER, GROUP, TOPIC, Kind, definitions
from klamm.server.config.keys import ConfigKey, Required, Value
from klamm.server.config.values import parse
from klamm.tuples import NamedTuple

_UNITS_MS: Final = (("minutes", 60_000), ("hours", 3_600_000))
# A dynamic value overrides static synonyms in other units: Kafka removes those from its properties.
HIDDEN_BY: Final[Mapping[str, str]] = MappingProxyType(
    {
        "log.roll.hours": "log.roll.ms",
        "log.roll.jitter.hours": "log.roll.jitter.ms",
        "log.retention.minutes": "log.retention.ms",
        "log.retention.hours": "log.retention.ms",
        "log.flush.scheduler.interval.ms": "log.flush.interval.ms",
    }
)
_NOTHING: Final[Mapping[str, str]] = MappingProxyType({})


class Layers(NamedTuple):
    """The layers of unparsed settings.

    `resource` holds the overrides of one topic, group or client metrics subscription.
    """

    static: Mapping[str, str] = _NOTHING
    dynamic_default: Mapping[str, str] = _NOTHING
    dynamic_broker: Mapping[str, str] = _NOTHING
    resource: Mapping[str, str] = _NOTHING

    def broker_text(self, name: str) -> str | None:
        """Return the effective unparsed value of a broker key, or None if the default applies."""
        for layer in (self.dynamic_broker, self.dynamic_default):
            if name in layer:
                return layer[name]
        hiding = HIDDEN_BY.get(name)
        if hiding is not None and (hiding in self.dynamic_broker or hiding in self.dynamic_default):
            return None
        return self.static.get(name)

    def broker_value(self, name: str) -> Value | None:
        """Return the effective value of a broker key, or None if it is unset and has no default."""
        key = definitions(BROKER)[name]
        text = self.broker_text(name)
        if text is not None:
            return parse(key, text)
        return None if isinstance(key.default, Required) else key.default

    def keys_set_by_broker(self, kind: Kind) -> list[ConfigKey]:
        """Return the topic or group keys that have a synonym in one of the broker's layers."""
        names = {*self.static, *self.dynamic_default, *self.dynamic_broker}
        return [key for key in definitions(kind).values() if not names.isdisjoint(key.synonyms)]

    def integer(self, name: str) -> int:
        value = self.broker_value(name)
        assert isinstance(value, int)
        return value


def first_with_unit(names: Iterable[str], get: Callable[[str], Value | None]) -> Value | None:
    """Return the value of the first setting in `names` that has a value. Minutes and hours are converted to ms."""
    for name in names:
        value = get(name)
        if value is not None:
            return value * unit_ms(name) if isinstance(value, int) and not isinstance(value, bool) else value
    return None


def unit_ms(name: str) -> int:
    """Return the milliseconds per unit for a key that ends in `.minutes` or `.hours`, and 1 for any other key."""
    return next((unit for suffix, unit in _UNITS_MS if name.endswith(f".{suffix}")), 1)


def inherited_values(kind: Kind, layers: Layers) -> dict[str, Value | None]:
    """Return the values that a topic or group would have without overrides.

    A key inherits its value from the corresponding broker settings (its synonyms). A key that has no synonyms gets its
    default.
    """
    return _default_values(kind) | {key.name: _inherited(key, layers) for key in layers.keys_set_by_broker(kind)}


@cache
def _default_values(kind: Kind) -> dict[str, Value | None]:
    return {key.name: _inherited(key, Layers()) for key in definitions(kind).values()}


def _inherited(key: ConfigKey, layers: Layers) -> Value | None:
    value = first_with_unit(key.synonyms, layers.broker_value) if key.synonyms else key.default
    if key.name == "retention.ms" and isinstance(value, int):
        return max(value, -1)  # brokers accept any negative value for "no limit", topics only -1
    assert not isinstance(value, Required)
    return value


def resource_values(kind: Kind, layers: Layers) -> dict[str, Value | None]:
    """Return all effective values of a topic or group. Raises ConfigError if one of its overrides is invalid."""
    keys = definitions(kind)
    values = inherited_values(kind, layers)
    values.update({name: parse(keys[name], text) for name, text in layers.resource.items() if name in keys})
    return values


def topic_values(layers: Layers) -> dict[str, Value | None]:
    """Return all effective values of the topic whose overrides are `layers.resource`."""
    return resource_values(TOPIC, layers)


def group_values(layers: Layers) -> dict[str, Value | None]:
    """Return all effective values of the group whose overrides are `layers.resource`.

    Values outside the broker's limits are clamped, as in Kafka's GroupConfig.evaluate, so that groups keep working when
    an operator narrows the limits.
    """
    values = resource_values(GROUP, layers)
    for name in layers.resource.keys() & values.keys():
        low_name, high_name = group_bounds(name)
        value = values[name]
        if isinstance(value, int) and low_name is not None:
            value = max(value, layers.integer(low_name))
        if isinstance(value, int) and high_name is not None:
            value = min(value, layers.integer(high_name))
        values[name] = value
    return values


def group_bounds(name: str) -> tuple[str | None, str | None]:
    """Return the broker keys that hold the minimum and maximum of a group key. None means no limit."""
    key = definitions(GROUP).get(name)
    if key is None or not key.synonyms:
        return None, None
    prefix, rest = key.synonyms[0].split(".", 2)[:2], key.synonyms[0].split(".", 2)[2]
    # group.streams.num.standby.replicas only has an upper limit, group.streams.max.standby.replicas.
    low, high = (f"{'.'.join(prefix)}.{bound}.{rest.removeprefix('num.')}" for bound in ("min", "max"))
    known = definitions(BROKER)
    return (low if low in known else None), (high if high in known else None)
