"""Warns about settings that have no effect in klamm, at startup and after a change.

Settings that have no effect for the same reason share one log line. A setting with its default value causes no warning.
The tables in `manual/`, which record each setting's effect, are imported only when there is something to look up.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.server.config.definitions import BROKER, Kind, definitions
from klamm.server.config.listener_settings import prefixed_key, security_key
from klamm.server.config.unsupported import refusals
from klamm.server.config.values import ConfigError, parse

log = logging.getLogger(__name__)

MAY_HAVE_NO_EFFECT: Final = (
    "alter.", "background.", "client.quota.", "controller.performance.", "controller.quorum.append.", "create.",
    "delete.records.", "early.", "fetch.purgatory.", "follower.", "group.consumer.assignor.", "group.coordinator.",
    "group.share.assignor.", "group.share.dlq.", "group.share.persister.", "group.streams.assignor.",
    "group.streams.max.", "group.streams.num.", "group.streams.topology.", "internal.", "kafka.", "listener.name.",
    "log.local.", "log.remote.", "metric", "num.io.", "num.network.", "num.replica.alter.", "principal.",
    "producer.purgatory.", "queued.", "remote.", "replica.socket.", "sasl.", "security.providers", "server.",
    "share.coordinator.append.", "share.coordinator.cached.", "share.coordinator.threads", "share.fetch.", "socket.",
    "ssl.", "telemetry.", "transaction.two.", "unstable.",
)  # fmt: skip
"""Every broker setting without an effect begins with one of these prefixes.

A node that has no setting with such a prefix does not need to import `manual/` at startup.
"""


def warnings(settings: Mapping[str, str]) -> Iterator[str]:
    """Yield warnings about those of a node's `settings` that have no effect, with one warning per reason."""
    names = sorted(name for name in settings if name.startswith(MAY_HAVE_NO_EFFECT))
    candidates = [name for name in names if not _is_default(BROKER, name, settings[name])]
    if candidates:
        yield from _without_effect(BROKER, candidates)


def _without_effect(kind: Kind, names: Iterable[str]) -> Iterator[str]:
    """Yield warnings for the settings in `names` that have no effect, grouped by reason."""
    from klamm.server.config.manual.lookup import row_of
    from klamm.server.config.manual.row import EFFECTIVE

    reasons: dict[str, list[str]] = {}
    for name in names:
        effect = row_of(kind, name)
        if effect is not None and effect.state != EFFECTIVE and not effect.is_harmless:
            reasons.setdefault(effect.reason, []).append(name)
    for reason, ineffective in reasons.items():
        yield _sentence(ineffective, reason)


def _sentence(names: Iterable[str], reason: str) -> str:
    listed = ", ".join(names)
    return f"{listed} {'have' if ', ' in listed else 'has'} no effect: {reason}"


def _is_default(kind: Kind, name: str, text: str) -> bool:
    key = prefixed_key(name) if kind == BROKER else definitions(kind).get(name)
    if key is None:
        return False
    try:
        value = parse(key, text)
    except ConfigError:
        return False
    return value == key.default or (key.default is None and value in ("", ()))


def warn_of_change(kind: Kind, resource: str, changes: Mapping[str, str | None]) -> None:
    """Log which of the changed settings have no effect. A value of None means that the setting was deleted.

    `resource` names the topic, group, broker or quota entity.
    """
    from klamm.server.config.manual.lookup import row_of
    from klamm.server.config.manual.row import EFFECTIVE

    texts = {name: text for name, text in changes.items() if text is not None and not _is_default(kind, name, text)}
    where = f"{kind} {resource}" if resource else f"all {kind}s"
    for sentence in _without_effect(kind, texts):
        log.warning("settings of %s: %s", where, sentence)
    if kind == BROKER:
        for name in texts:
            effect = row_of(kind, name)
            if effect is None or effect.state != EFFECTIVE or effect.is_live:
                continue
            if security_key(name):
                log.warning("settings of %s: %s does not apply to listeners that are already open", where, name)
            else:
                log.warning(
                    "settings of %s: %s has no effect here: set it in the configuration of the node, and restart it",
                    where,
                    name,
                )


def refuse_protection(static: Mapping[str, str], changes: Mapping[str, str | None]) -> None:
    """Raise INVALID_CONFIG if a change of broker settings asks for a security feature that klamm does not support.

    `changes` are checked together with `static`, the node's static settings.
    """
    texts = {name: text for name, text in changes.items() if text is not None}
    for name, value, reason in refusals({**static, **texts}):
        raise KafkaError(errors.INVALID_CONFIG, f"{name}: {value!r} is not supported: {reason}")
