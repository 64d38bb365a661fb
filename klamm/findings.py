"""The kinds of mistakes that klamm recognizes, and the one way to go on in spite of one.

A judge returns a `Finding` if it has evidence of a mistake that klamm cannot put right. The caller passes all findings
to `Allowed.enforce` before it changes anything.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import Enum
from typing import Final

from klamm.tuples import NamedTuple

_STOPS: Final = True
_WARNS: Final = False


class Kind(Enum):
    """The table of kinds, which the manual lists. A kind only warns if correct use can look the same."""

    # Writing records
    FOREIGN_SCHEMA = _STOPS, "A record's schema id is missing in the target's registry, or means another schema there."
    UNENCODED = _STOPS, "The topic has a schema, but the record is not encoded with it."
    OTHER_MESSAGE = _STOPS, "A Protobuf value would be written as another message than the topic's records."
    KEY_PLACEMENT = _STOPS, "A key would get records in two partitions."
    ORDER = _STOPS, "A key's old value could arrive after its new one."
    OWN_RECORDS = _STOPS, "A topic would get its own records again."
    RETENTION = _STOPS, "Records are so old that the topic's next retention check could delete them."
    INPUT_FORMAT = _STOPS, "The input has another format than the options say."
    UNCHECKED_SCHEMA = _WARNS, "A record has a schema id, but klamm cannot confirm what it means in the target."

    # Reading records
    FILTER = _STOPS, "A filter is evidently mistaken, and the command would write or commit by it."
    LOSSY_OUTPUT = _WARNS, "Plain lines hide a tombstone or split a value, which harms only some of their readers."
    INCOMPLETE = _STOPS, "A result lacks a part. It is still printed."

    # Checking a schema
    SIMILAR_SUBJECT = _STOPS, "A schema is checked against a missing subject whose name is almost that of another."

    # Starting a broker
    RESEEDING = _STOPS, "A seed's records have changed, and seeding the topic again would delete other records."
    PUBLIC_PASSWORDS = _STOPS, "Other machines could log in with the passwords that the manual publishes."
    MISSING_PROTECTION = _STOPS, "A setting asks for an authorizer or a policy that klamm cannot run."

    def __init__(self, stops: bool, meaning: str) -> None:
        self.stops, self.meaning = stops, meaning

    def __str__(self) -> str:
        """Return the name that users write, such as `foreign-schema`."""
        return self.name.lower().replace("_", "-")


IN_SEEDS: Final = (Kind.FOREIGN_SCHEMA, Kind.KEY_PLACEMENT, Kind.RETENTION, Kind.UNCHECKED_SCHEMA, Kind.RESEEDING)
"""The kinds that a seed's key `allow` accepts."""
AT_STARTUP: Final = (*IN_SEEDS, Kind.PUBLIC_PASSWORDS, Kind.MISSING_PROTECTION)
"""The kinds that the cluster option `allow` accepts."""


class Finding(NamedTuple):
    """`text` states the evidence and, where there is one, the remedy. It has no final full stop."""

    kind: Kind
    text: str


class Refusal(ValueError):
    """Findings have stopped an action. The message has each one's cause and way out."""

    def __init__(self, message: str, findings: list[Finding]) -> None:
        super().__init__(message)
        self.findings = findings


AS_OPTION: Final = "--allow {}"
AS_ARGUMENT: Final = 'allow=["{}"]'
AS_JSON: Final = '"allow": ["{}"]'


class Allowed(NamedTuple):
    """The kinds that a user has allowed. `syntax` shows how to allow one in the interface that is in use."""

    kinds: frozenset[Kind] = frozenset()
    syntax: str = AS_OPTION

    def enforce(self, findings: Iterable[Finding]) -> list[Finding]:
        """Return the findings that only warn. Raises Refusal for those that stop. Allowed ones do neither."""
        remaining = [each for each in findings if each.kind not in self.kinds]
        if stopping := [each for each in remaining if each.kind.stops]:
            raise Refusal("\n".join(map(self.with_way_out, stopping)), stopping)
        return remaining

    def with_way_out(self, finding: Finding) -> str:
        purpose = "To go on anyway" if finding.kind.stops else "To hide this warning"
        return f"{finding.text}. {purpose}: {self.syntax.format(finding.kind)}"


def parse_kinds(names: Iterable[str], possible: Iterable[Kind]) -> frozenset[Kind]:
    """Parse names of kinds, which commas may join. Raises ValueError for one that is not `possible` in this place."""
    by_name = {str(kind): kind for kind in possible}
    wanted = [name.strip() for text in names for name in text.split(",")]
    for name in wanted:
        if name not in by_name:
            raise ValueError(f"{name!r} is not a kind of finding that can be allowed here: use {', '.join(by_name)}")
    return frozenset(by_name[name] for name in wanted)
