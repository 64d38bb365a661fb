"""Looks up the effect of a setting. The tables are imported when needed."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import cache
from typing import Final

from klamm.server.config.definitions import (
    BROKER,
    BROKER_QUOTA,
    CLIENT_METRICS,
    GROUP,
    TOPIC,
    Kind,
)
from klamm.server.config.effects.effect import EFFECTIVE, NO_EFFECT, Effect, Group
from klamm.server.config.listener_settings import prefixed_key, security_key

_PER_LISTENER: Final = ("max.connections", "max.connection.creation.rate")


def effect_of(kind: Kind, name: str) -> Effect | None:
    """The effect of a setting, also of one with a listener prefix. None if the setting is unknown."""
    table = effects(kind)
    key = prefixed_key(name) if kind == BROKER else None
    if key is None or key.name == name:
        return table.get(name) or (effects(BROKER_QUOTA).get(name) if kind == BROKER else None)
    effect = table.get(key.name)
    # `ignored_forms` warns of the forms of TLS and SASL settings that have no effect.
    if effect is None or effect.state != EFFECTIVE or key.name in _PER_LISTENER or security_key(name):
        return effect
    return Effect(NO_EFFECT, "only limits of connections, TLS and SASL can be set for a single listener")


@cache
def effects(kind: Kind) -> Mapping[str, Effect]:
    """The effects of all settings of a kind by name."""
    return {name: effect for effect, names in _table(kind) for name in names}


def _table(kind: Kind) -> Iterable[Group]:
    if kind == BROKER:
        from klamm.server.config.effects.broker import BROKER_EFFECTS
        from klamm.server.config.effects.security import SECURITY_EFFECTS

        return (*BROKER_EFFECTS, *SECURITY_EFFECTS)
    from klamm.server.config.effects import resources

    if kind == TOPIC:
        return resources.TOPIC_EFFECTS
    if kind == GROUP:
        return resources.GROUP_EFFECTS
    if kind == CLIENT_METRICS:
        return resources.CLIENT_METRICS_EFFECTS
    return resources.BROKER_QUOTA_EFFECTS if kind == BROKER_QUOTA else resources.CLIENT_QUOTA_EFFECTS
