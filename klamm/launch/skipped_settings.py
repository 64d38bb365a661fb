"""Applies the cluster option `skip_unsupported`: settings that klamm would reject by name only cause a warning."""

from __future__ import annotations

import logging
from collections.abc import Mapping, Sequence

from klamm.server.config import third_party
from klamm.server.config.definitions import BROKER, definitions, unknown
from klamm.server.config.listener_settings import prefixed_key
from klamm.server.config.unsupported import refusals

log = logging.getLogger(__name__)


def supported_settings(settings: Mapping[str, str], listeners: Sequence[str]) -> dict[str, str]:
    """Return `settings` without unknown names and without Java classes that klamm lacks, and warn about each.

    `listeners` is the cluster option. It matters because most classes are only rejected on a secured listener.
    """
    kept = {}
    for name, text in settings.items():
        key = prefixed_key(name)
        if (key is None or key.name not in definitions(BROKER)) and third_party.warning_for(name) is None:
            log.warning("ignored: %s", unknown(BROKER, name, "settings"))
        else:
            kept[name] = text
    own = {"listeners": listeners[0]} if listeners else {}
    # Removing a listener's own setting can uncover the general one, so look again after each removal.
    while refusal := next(refusals(kept | own), None):
        if refusal.value.startswith("${") or kept.pop(refusal.name, None) is None:
            break  # a config provider's variable, which planning resolves later
        log.warning("ignored: %s=%s: %s", *refusal)
    return kept
