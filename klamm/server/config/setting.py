"""A setting of a node with its source."""

from __future__ import annotations

from typing import Final

from klamm.server.config.keys import Value
from klamm.tuples import NamedTuple

DEFAULT: Final = "default"
PROFILE: Final = "profile"
PROPERTIES: Final = "properties"
ENVIRONMENT: Final = "environment"
OVERRIDE: Final = "override"
DYNAMIC: Final = "dynamic"


class Origin(NamedTuple):
    """`layer` is one of the constants above, `place` the line, variable or profile in it."""

    layer: str
    place: str


class Setting(NamedTuple):
    """`value` is None for names that Kafka does not define; only their text is kept."""

    name: str
    text: str
    value: Value | None
    origin: Origin
