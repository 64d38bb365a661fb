"""`Seed`: the topics, schemas and records that a cluster starts with. `topic_data/seeding.py` creates them."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.client.producing import NewRecord

_FORM: Final = "NAME[:PARTITIONS[:REPLICAS[:CLEANUP_POLICY]]], such as orders:6"

UNUSED_TOPIC: Final = "klamm.validated-only"
"""The name in a request that only asks what a new topic would get. No topic is created with it."""
DECODED_LINE_ADVICE: Final = (
    "a seed in JSON Lines has no schemas: export the raw bytes with 'klamm consume --json --registry=', "
    "or declare the schema and the records in a TOML seed"
)


class NewTopic(NamedTuple):
    """A topic to create. If `partitions` or `replication_factor` is -1, the broker's default applies."""

    name: str
    partitions: int = -1
    replication_factor: int = -1
    config: Mapping[str, str] = {}


class Seed(NamedTuple):
    """The initial content of a cluster.

    `schemas` has (subject, request body) pairs in the order of registration. `records` is keyed by topic. A record that
    uses a schema is kept as a dict in the format of `klamm produce --json`, because it can only be encoded once the
    schema is registered. If the seed is in JSON Lines, `line_numbers` has the line of each record, by topic,
    and `guessed_counts` names the topics whose partition count only follows from those lines.
    """

    topics: Sequence[NewTopic] = ()
    records: Mapping[str, Sequence[NewRecord | dict[str, Any]]] = {}
    schemas: Sequence[tuple[str, Mapping[str, Any]]] = ()
    line_numbers: Mapping[str, Sequence[int]] = {}
    guessed_counts: Sequence[str] = ()


def parse_topic(text: str, source: str = "--topic") -> NewTopic:
    """Parse a topic declaration such as "orders:6:3:compact". Raises ValueError, which names `source`."""
    name, *rest = (part.strip() for part in text.split(":"))
    count, factor, policy = (*rest, "", "", "")[:3]
    is_valid = re.fullmatch(r"[\w.-]+", name, re.ASCII) and len(rest) <= 3
    if not is_valid or not all(re.fullmatch("(0*[1-9][0-9]{0,8})?", number) for number in (count, factor)):
        raise ValueError(f"{source} must have the form {_FORM}, not {text!r}")
    return NewTopic(name, int(count or -1), int(factor or -1), {"cleanup.policy": policy.lower()} if policy else {})
