"""Finds a listener that one source of settings secures, but that would be served plain because another source wins."""

from __future__ import annotations

from collections.abc import Mapping

from klamm.server.config.listeners import ADVERTISED, LISTENERS, PLAINTEXT, PROTECTED, PROTOCOL_MAP, split_protocol_map
from klamm.server.config.values import split_list
from klamm.tuples import NamedTuple


class _Listener(NamedTuple):
    name: str
    port: str
    protocol: str

    def replaces(self, other: _Listener) -> bool:
        has_same_port = self.port == other.port and self.port != "0"
        return self.name == other.name or has_same_port


def lost_protection(
    sources: Mapping[str, Mapping[str, str]], merged: Mapping[str, str], overrides: Mapping[str, str]
) -> str | None:
    """Describe a listener that has TLS or SASL in one of `sources`, but neither in `merged`. Return None without one.

    `sources` has the settings of each source by its name. `overrides` are deliberate, so they count as part of each.
    """
    served = {**merged, **overrides}
    addresses = served.get(LISTENERS) or served.get(ADVERTISED) or "PLAINTEXT://:9092"
    binds_advertised = not served.get(LISTENERS)
    plain = [each for each in _listeners(served, addresses, binds_advertised=True) if each.protocol == PLAINTEXT]
    for source, settings in sources.items():
        for wanted in _listeners({**settings, **overrides}, addresses, binds_advertised=binds_advertised):
            if wanted.protocol in PROTECTED and any(each.replaces(wanted) for each in plain):
                return (
                    f"the listener {wanted.name} has the protocol {wanted.protocol} in {source}, but other settings "
                    f"make it PLAINTEXT. Give {LISTENERS} and {PROTOCOL_MAP} the same values in {' and '.join(sources)}"
                )
    return None


def _listeners(settings: Mapping[str, str], default: str, *, binds_advertised: bool) -> list[_Listener]:
    """List the listeners. The port is 0 for one that is only advertised, because it may be bound to any other."""
    has_ports = binds_advertised or bool(settings.get(LISTENERS))
    protocols = split_protocol_map(settings.get(PROTOCOL_MAP, ""))
    listeners = []
    for entry in split_list(settings.get(LISTENERS) or settings.get(ADVERTISED) or default):
        name = entry.partition("://")[0].upper()
        port = entry.rpartition(":")[2] if has_ports else "0"
        listeners.append(_Listener(name, port, protocols.get(name, name)))
    return listeners
