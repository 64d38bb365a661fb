"""Types for a node's setting and for where its value came from."""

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
    """Where a setting's value came from.

    `layer` is one of this module's layer constants, and `place` names the file line, environment variable or profile.
    """

    layer: str
    place: str


class Setting(NamedTuple):
    """A setting with its unparsed `text` and parsed `value`. `value` is None for names that Kafka does not define."""

    name: str
    text: str
    value: Value | None
    origin: Origin
