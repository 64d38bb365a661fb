"""The options of `klamm testcontainers`, as its endpoint gets them."""

from __future__ import annotations

from collections.abc import Mapping

from klamm.tuples import NamedTuple


class Options(NamedTuple):
    images: Mapping[str, str]
    """The kind of each further image that klamm imitates."""
    docker_host: str | None
    profile: str | None
    overrides: Mapping[str, str]
    """The settings that the user has given for all brokers."""
    socket: str | None
    has_command: bool
    has_console: bool
    has_control: bool
    skips_others: bool = False
    advertises_localhost: bool = False
