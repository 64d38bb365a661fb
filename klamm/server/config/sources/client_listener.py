"""Applies `--host` and `--port` to the first client listener.

The functions edit the unparsed settings. The advertised address is changed too, if it was the same as the listener's
address.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from klamm.kproto.request import LOCALHOST, LOOPBACK
from klamm.server.config.listeners import ADVERTISED, ANY_HOST, CONTROLLER_NAMES, LISTENERS
from klamm.system.addresses import PORT_MAX, address_parts, address_text, is_loopback, parse_address
from klamm.tuples import NamedTuple

OLD_ADVERTISED: Final = ("advertised.host.name", "advertised.port")


class _Entry(NamedTuple):
    name: str
    host: str
    port: str

    def __str__(self) -> str:
        return f"{self.name}://{address_text(self.host, self.port)}"


def with_address(settings: Mapping[str, str], host: str | None, port: int | None) -> dict[str, str]:
    """Return `listeners`, and `advertised.listeners` if set, with a new address for the first client listener.

    An advertised host or port that differs from the listener's is kept, because it belongs to a proxy or port mapping.
    """
    entries = _entries(settings.get(LISTENERS, ""))
    index = next(iter(_for_clients(entries, settings)), 0)
    if not entries or (old := entries[index]) is None:
        return {}
    new = old._replace(
        host=old.host if host is None else host.strip("[]"), port=old.port if port is None else str(port)
    )
    changed = {LISTENERS: _replaced(settings[LISTENERS], index, new)}
    for position, entry in enumerate(_entries(settings.get(ADVERTISED, ""))):
        if entry is not None and entry.name.upper() == old.name.upper():
            advertised = entry._replace(
                host=new.host if host is not None and _is_obsolete(entry.host, old.host, new.host) else entry.host,
                port=new.port if entry.port == old.port else entry.port,
            )
            changed[ADVERTISED] = _replaced(settings[ADVERTISED], position, advertised)
    return changed


def advertised_at(settings: Mapping[str, str], host: str | None, port: str | None) -> str:
    """Return `advertised.listeners` for the only client listener, with another host or port.

    The result is "" if there are several client listeners, or if the address cannot be advertised.
    """
    entries = _entries(settings.get(LISTENERS, ""))
    indexes = _for_clients(entries, settings)
    if len(indexes) != 1 or (own := entries[indexes[0]]) is None:
        return ""
    entry = _Entry(own.name, (host or advertised_host(own.host)).strip("[]"), port or own.port)
    address = parse_address(address_text(entry.host, entry.port))
    if address is None or address.host in ANY_HOST or address.host.count(":") == 1:  # IPv6 has several colons
        return ""
    return str(entry) if port is None or 0 < address.port <= PORT_MAX else ""


def _for_clients(entries: list[_Entry | None], settings: Mapping[str, str]) -> list[int]:
    """Return the indexes of the listeners that are not for controllers."""
    controllers = {name.strip().upper() for name in settings.get(CONTROLLER_NAMES, "").split(",")}
    return [index for index, entry in enumerate(entries) if entry and entry.name.upper() not in controllers]


def _is_obsolete(advertised: str, old: str, new: str) -> bool:
    """Return whether the advertised host no longer reaches a listener that has moved from host `old` to `new`."""
    return new not in ANY_HOST and (advertised == old or (advertised in LOOPBACK and new not in LOOPBACK))


def advertised_host(advertised: str, bound: str = "") -> str:
    """Return the host to register for a listener.

    This is the first of `advertised` and `bound` that is not a wildcard address, or localhost if both are wildcards.
    """
    return next((host for host in (advertised, bound) if host not in ANY_HOST), LOCALHOST)


def listeners_for(advertised: str, *, keeps_loopback: bool) -> str:
    """Derive `listeners` from `advertised.listeners`, with the same ports on all interfaces, as Kafka's images do.

    With `keeps_loopback`, a listener that is advertised on loopback is bound there: no other machine can use it.
    """
    entries = [entry for entry in _entries(advertised) if entry is not None]
    return ",".join(
        str(entry if keeps_loopback and is_loopback(entry.host) else entry._replace(host="0.0.0.0"))
        for entry in entries
    )


def _entries(text: str) -> list[_Entry | None]:
    """Split a listener list into entries. Invalid entries become None, and are rejected by later validation."""
    entries: list[_Entry | None] = []
    if text.strip():
        for part in text.split(","):
            name, scheme, address = part.strip().partition("://")
            entries.append(_Entry(name, *address_parts(address)) if scheme and ":" in address else None)
    return entries


def _replaced(text: str, index: int, entry: _Entry) -> str:
    parts = [part.strip() for part in text.split(",")]
    parts[index] = str(entry)
    return ",".join(parts)
