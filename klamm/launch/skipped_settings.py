"""Applies the cluster option `skip_unsupported`: settings that klamm would reject by name only cause a warning.

A protection that klamm cannot provide still stops the startup, unless the user allows that.
"""

from __future__ import annotations

import logging
from typing import Final

from klamm.findings import Finding, Kind
from klamm.launch.spec import ClusterSpec
from klamm.server.config import third_party
from klamm.server.config.definitions import BROKER, definitions, unknown
from klamm.server.config.listener_settings import prefixed_key
from klamm.server.config.unsupported import refusals

log = logging.getLogger(__name__)

_ALLOW: Final = "allow"
"""`@EmbeddedKafka` has no cluster options, so it passes this one among its settings."""


def supported_settings(spec: ClusterSpec) -> dict[str, str]:
    """Return the spec's settings without unknown names and without Java classes that klamm lacks. Raises ValueError."""
    kept = dict(spec.settings)
    allowed = spec._replace(allow=[*spec.allow, *filter(None, [kept.pop(_ALLOW, "")])]).allowed
    for name in list(kept):
        key = prefixed_key(name)
        if (key is None or key.name not in definitions(BROKER)) and third_party.warning_for(name) is None:
            log.warning("ignored: %s", unknown(BROKER, name, "settings"))
            del kept[name]
    own = {"listeners": spec.listeners[0]} if spec.listeners else {}  # most classes only matter on a secured listener
    findings = []
    # Removing a listener's own setting can uncover the general one, so look again after each removal.
    while refusal := next(refusals(kept | own), None):
        if refusal.value.startswith("${") or kept.pop(refusal.name, None) is None:
            break  # a config provider's variable, which planning resolves later
        findings.append(Finding(Kind.MISSING_PROTECTION, "{}={} cannot take effect: {}".format(*refusal)))
    allowed._replace(syntax="add allow={} to the settings, such as brokerProperties").enforce(findings)
    return kept
