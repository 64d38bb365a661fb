"""Computes DescribeConfigs entries: each setting's value, its source, and the values that it overrides.

Clients compare these details, so they follow Kafka's ConfigHelper. That includes the order of synonyms, and the cases
where an explicitly set value is reported with the source DEFAULT_CONFIG.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import cache
from typing import Final

from klamm.metadata.hash_order import in_hash_order
from klamm.server.config.definitions import (
    BROKER,
    CLIENT_METRICS,
    GROUP,
    TOPIC,
    Kind,
    broker_key,
    definitions,
    is_dynamic,
    listener_base_name,
)
from klamm.server.config.keys import TYPE_CODES, ConfigKey, Required, Value
from klamm.server.config.layers import Layers, inherited_values, unit_ms
from klamm.server.config.values import parse, render
from klamm.tuples import NamedTuple

# ConfigSource of DescribeConfigs.
DYNAMIC_TOPIC_CONFIG: Final = 1
DYNAMIC_BROKER_CONFIG: Final = 2
DYNAMIC_DEFAULT_BROKER_CONFIG: Final = 3
STATIC_BROKER_CONFIG: Final = 4
DEFAULT_CONFIG: Final = 5
DYNAMIC_BROKER_LOGGER_CONFIG: Final = 6
CLIENT_METRICS_CONFIG: Final = 7
GROUP_CONFIG: Final = 8

_OWN_SOURCE: Final[dict[str, int]] = {
    TOPIC: DYNAMIC_TOPIC_CONFIG,
    GROUP: GROUP_CONFIG,
    CLIENT_METRICS: CLIENT_METRICS_CONFIG,
}

# Broker keys for the same setting in different units, in order of precedence.
_BROKER_SYNONYMS: Final = (
    ("log.roll.ms", "log.roll.hours"),
    ("log.roll.jitter.ms", "log.roll.jitter.hours"),
    ("log.retention.ms", "log.retention.minutes", "log.retention.hours"),
)
_FLUSH_SYNONYMS: Final = ("log.flush.interval.ms", "log.flush.scheduler.interval.ms")


class Synonym(NamedTuple):
    name: str
    value: str | None
    source: int


class ConfigEntry(NamedTuple):
    """One setting in a DescribeConfigs response.

    `value` is None if the setting has no value or is secret. `type` is the protocol's ConfigType. `synonyms` are in
    order of precedence, starting with the effective one. An unset topic key with no matching broker key has no
    synonyms.
    """

    name: str
    value: str | None
    source: int
    type: int
    is_sensitive: bool
    read_only: bool
    synonyms: tuple[Synonym, ...]


def describe(kind: Kind, name: str, layers: Layers) -> ConfigEntry:
    """Describe one setting of a broker, topic, group or client metrics subscription. Raises KeyError if unknown."""
    if kind == BROKER:
        return _describe_broker(name, layers)
    return _describe_resource(kind, definitions(kind)[name], layers, inherited_values(kind, layers))


def describe_all(kind: Kind, layers: Layers, names: Iterable[str] | None = None) -> list[ConfigEntry]:
    """Describe all settings that Kafka lists, or only `names` if that is not empty.

    The order is that of a Java HashMap, as in Kafka, because kafka-topics prints settings in response order. Internal
    keys are listed only if they are set. For a broker, names that are set but unknown to Kafka are listed too.
    """
    requested = set(names or ())
    if kind == BROKER:
        listed = {key.name for key in definitions(BROKER).values() if not key.internal}
        listed |= layers.static.keys() | layers.dynamic_default.keys() | layers.dynamic_broker.keys()
        # Leave out klamm's own settings, because tools copy this list to Kafka or compare it with Kafka's.
        listed = {name for name in listed if not name.startswith("klamm.")}
        return [_describe_broker(name, layers) for name in _in_order(listed) if not requested or name in requested]
    values = inherited_values(kind, layers)
    keys = definitions(kind)
    return [
        _describe_resource(kind, keys[name], layers, values)
        for name in _in_order(name for name, key in keys.items() if not key.internal or name in layers.resource)
        if not requested or name in requested
    ]


_DEFINED_EARLY: Final = (
    "segment.bytes", "flush.messages", "retention.bytes", "max.compaction.lag.ms", "index.interval.bytes",
    "retention.ms",
)  # fmt: skip
"""The topic settings that come first within their bucket of Kafka's HashMap, because Kafka defines them earlier.

They are needed to list settings in the same order as Kafka does.
"""


def _in_order(names: Iterable[str]) -> list[str]:
    listed = set(names)
    return in_hash_order([*(name for name in _DEFINED_EARLY if name in listed), *sorted(listed)])


def describe_default_broker(layers: Layers, names: Iterable[str] | None = None) -> list[ConfigEntry]:
    """Describe the cluster-wide dynamic broker settings, which belong to the broker resource with an empty name."""
    requested = set(names or ())
    entries = []
    for name in sorted(layers.dynamic_default):
        if not requested or name in requested:
            entry = _describe_broker(name, Layers(dynamic_default=layers.dynamic_default))
            own = tuple(s for s in entry.synonyms if s.source == DYNAMIC_DEFAULT_BROKER_CONFIG)
            source = own[0].source if own else DEFAULT_CONFIG
            value = None if entry.is_sensitive else layers.dynamic_default[name]
            entries.append(entry._replace(synonyms=own, source=source, value=value))
    return entries


def created_topic_configs(layers: Layers) -> list[ConfigEntry]:
    """Return a new topic's settings for the CreateTopics response (KIP-525), sorted by name and without synonyms.

    The source of a setting is determined differently than in DescribeConfigs: all synonyms are tried in one config
    layer before the next layer is tried. For example, retention.ms has the source STATIC_BROKER_CONFIG if
    log.retention.hours is set in the properties file.
    """
    keys = definitions(TOPIC)
    changed = [*layers.keys_set_by_broker(TOPIC), *(keys[name] for name in layers.resource if name in keys)]
    entries = _default_topic_configs() | {key.name: _created_entry(key, layers) for key in changed}
    return [entry for name, entry in entries.items() if not keys[name].internal or name in layers.resource]


@cache
def _default_topic_configs() -> dict[str, ConfigEntry]:
    return {name: _created_entry(key, Layers()) for name, key in sorted(definitions(TOPIC).items())}


def _created_entry(key: ConfigKey, layers: Layers) -> ConfigEntry:
    return ConfigEntry(key.name, *_first_layer(key, layers), TYPE_CODES[key.type], False, False, ())


def _first_layer(key: ConfigKey, layers: Layers) -> tuple[str | None, int]:
    if key.name in layers.resource:
        return layers.resource[key.name], DYNAMIC_TOPIC_CONFIG
    for source, settings in _broker_layers(layers):
        for synonym in key.synonyms:
            if synonym in settings:
                unit = unit_ms(synonym)
                text = settings[synonym]
                return (text if unit == 1 else str(int(text) * unit)), source
    return _default_text(key), DEFAULT_CONFIG


def _describe_resource(kind: Kind, key: ConfigKey, layers: Layers, values: Mapping[str, Value | None]) -> ConfigEntry:
    own = layers.resource.get(key.name)
    value = render(parse(key, own) if own is not None else values[key.name], key.type)
    synonyms: list[Synonym] = []
    if own is not None:
        synonyms.append(Synonym(key.name, value, _OWN_SOURCE[kind]))
    if key.synonyms:
        synonyms += _broker_chain(key.synonyms[0], layers)
    elif kind == GROUP:
        synonyms.append(Synonym(key.name, _default_text(key), DEFAULT_CONFIG))
    source = synonyms[0].source if synonyms else DEFAULT_CONFIG
    return ConfigEntry(key.name, value, source, TYPE_CODES[key.type], False, False, tuple(synonyms))


def _describe_broker(name: str, layers: Layers) -> ConfigEntry:
    key = broker_key(name)
    text = layers.broker_text(name)
    hidden = key is None or key.is_sensitive  # Kafka treats unknown names as secrets
    synonyms = _chain(name, layers, hidden)
    source = synonyms[0].source if synonyms else DEFAULT_CONFIG
    if key is None:
        if text is None:
            raise KeyError(name)
        return ConfigEntry(name, None, source, 0, True, True, synonyms)
    if text is None:
        value = _default_text(key) if key.name == name else None
    else:
        value = render(parse(key, text), key.type) if key.name == name else text
    type_ = TYPE_CODES[key.type]
    return ConfigEntry(name, None if hidden else value, source, type_, hidden, not is_dynamic(name), synonyms)


def _broker_chain(name: str, layers: Layers) -> tuple[Synonym, ...]:
    return _chain(name, layers, definitions(BROKER)[name].is_sensitive)


def _chain(name: str, layers: Layers, hidden: bool) -> tuple[Synonym, ...]:
    """Return all values of a broker key and its synonyms, in order of precedence.

    The list starts at the first entry that has the key's own name, and earlier entries are dropped. Kafka does this to
    keep a listener's value out of the general key's synonyms. As a side effect, a topic's retention.ms has no synonyms
    if it comes from log.retention.hours.
    """
    names = broker_synonyms(name)
    chain = [
        Synonym(synonym, None if hidden else settings[synonym], source)
        for source, settings in _broker_layers(layers)
        for synonym in names
        if synonym in settings
    ]
    for synonym in names:
        key = definitions(BROKER).get(synonym)
        default = _default_text(key) if key is not None else None
        if default is not None:
            chain.append(Synonym(synonym, None if hidden else default, DEFAULT_CONFIG))
    first = next((index for index, synonym in enumerate(chain) if synonym.name == name), len(chain))
    return tuple(chain[first:])


def broker_synonyms(name: str) -> tuple[str, ...]:
    """Return `name` and the other broker keys for the same setting, in order of precedence."""
    for synonyms in _BROKER_SYNONYMS:
        if name in synonyms:
            return synonyms
    if name == _FLUSH_SYNONYMS[0]:
        return _FLUSH_SYNONYMS
    base = listener_base_name(name)
    return (name,) if base is None else (name, base)


def _broker_layers(layers: Layers) -> tuple[tuple[int, Mapping[str, str]], ...]:
    return (
        (DYNAMIC_BROKER_CONFIG, layers.dynamic_broker),
        (DYNAMIC_DEFAULT_BROKER_CONFIG, layers.dynamic_default),
        (STATIC_BROKER_CONFIG, layers.static),
    )


def _default_text(key: ConfigKey) -> str | None:
    return None if isinstance(key.default, Required) else render(key.default, key.type)


def documentation_of(kind: Kind, name: str) -> str | None:
    """Return a setting's documentation for DescribeConfigs, or None for a name that Kafka does not define."""
    from klamm.server.config.manual.lookup import rows

    if kind == BROKER and name not in definitions(BROKER):
        return None
    return rows(kind)[name].sentence
