"""CIDR ranges as ACL hosts, such as `10.0.0.0/8` and `2001:db8::/32`."""

from __future__ import annotations

import re
from ipaddress import IPv4Network, IPv6Address, IPv6Network, ip_address
from typing import Final, TypeAlias

AddressRange: TypeAlias = IPv4Network | IPv6Network

_IPV4: Final = re.compile(r"(\d{1,3})\.(\d{1,3})\.(\d{1,3})\.(\d{1,3})/(\d{1,2})", re.ASCII)


def parse_range(text: str) -> AddressRange:
    """Parse a CIDR range. As in Kafka, the host bits need not be zero. Raises ValueError with Kafka's message."""
    if ":" in text:
        return _ipv6(text)
    match = _IPV4.fullmatch(text)
    if match is None:
        raise ValueError(f"Could not parse [{text}]")
    numbers = [int(part) for part in match.groups()]
    for number, highest in zip(numbers, (255, 255, 255, 255, 32), strict=True):
        if number > highest:
            raise ValueError(f"Value [{number}] not in range [0,{highest}]")
    return IPv4Network((bytes(numbers[:4]), numbers[4]), strict=False)


def _ipv6(text: str) -> IPv6Network:
    host, _, length = text.partition("/")
    if not re.fullmatch(r"[-+]?\d{1,9}", length, re.ASCII):
        raise ValueError(f"Could not parse [{text}] - invalid prefix length")
    if not 0 <= int(length) <= 128:
        raise ValueError(f"Could not parse [{text}] - prefix length must be between 0 and 128")
    try:
        address = IPv6Address(host[1:-1] if host.startswith("[") and host.endswith("]") else host)
    except ValueError:
        raise ValueError(f"Could not parse [{host}]") from None
    if address.ipv4_mapped is not None:
        raise ValueError(f"Could not parse [{host}] - not an IPv6 address")
    return IPv6Network((address.packed, int(length)), strict=False)


def is_in_range(host: str, addresses: AddressRange) -> bool:
    """Return whether a client's IP address is in the range."""
    try:
        return ip_address(host) in addresses
    except ValueError:
        return False
