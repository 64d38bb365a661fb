"""Splits `host:port` strings, for clients and tools. Kafka's stricter grammar is in `server/config/addresses.py`."""

from __future__ import annotations


def split_address(text: str) -> tuple[str, int]:
    """Return the host and port of "host:9092" or "[::1]:9092". Raises ValueError if the port is not a number."""
    host, _, port = text.rpartition(":")
    return host.strip("[]"), int(port)
