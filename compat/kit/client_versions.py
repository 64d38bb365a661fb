"""The API versions that common client libraries pick with a given server. The data is in `clients.toml`."""

from __future__ import annotations

import tomllib
from collections.abc import Mapping, Sequence
from functools import cache
from pathlib import Path
from typing import Any

Ranges = Mapping[str, Sequence[int]]
"""The lowest and the highest version of each API, by its name."""


@cache
def clients() -> dict[str, Any]:
    return tomllib.loads(Path(__file__).with_name("clients.toml").read_text(encoding="utf-8"))


def negotiated(client: Ranges, server: Ranges) -> dict[str, int]:
    """Return the highest version of each API that both client and server support. APIs without one are left out."""
    picked = {}
    for api, (low, high) in client.items():
        server_low, server_high = server.get(api, (0, -1))
        if min(high, server_high) >= max(low, server_low):
            picked[api] = min(high, server_high)
    return picked
