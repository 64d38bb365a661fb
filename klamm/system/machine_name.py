"""Finds the host name under which other machines can reach this one. Both functions can block on DNS."""

from __future__ import annotations

import socket


def machine_name() -> str:
    """Return the canonical host name, which Kafka would advertise, unless it is a name of the loopback interface.

    For example, if /etc/hosts maps the host name to 127.0.0.1, the canonical name is localhost. That is useless to
    other machines, so the plain host name is returned instead.
    """
    name = socket.getfqdn()
    is_useless = name.startswith(("localhost", "ip6-")) or name.endswith(".arpa")
    return socket.gethostname() if is_useless else name


def resolvable_machine_name() -> str | None:
    """Return `machine_name()`, or None if not even this machine can resolve it, as on many laptops."""
    name = machine_name()
    try:
        socket.getaddrinfo(name, None)
    except (OSError, UnicodeError):
        return None
    return name
