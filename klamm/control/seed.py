"""`Seed`: the topics, groups, schemas and records of a new cluster. `topic_data/seed_startup.py` applies it."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.client.producing import NewRecord
    from klamm.findings import Kind
    from klamm.schemas.files.loading import LoadedSchema

_FORM: Final = "NAME[:PARTITIONS[:REPLICAS[:CLEANUP_POLICY]]], such as orders:6"
_NO_OBJECTS: Final = frozenset({type(None), str, bytes})
"""The usual types of keys and values that are no objects. Asking `Mapping` about them is slow."""
_GROUP_TYPES: Final = ("classic", "consumer", "share", "streams")
_TYPE_BY_PREFIX: Final = {"consumer": "consumer", "share": "share", "errors": "share", "streams": "streams"}
"""The group type that uses a setting, by the first word of its name. "errors" is for a dead-letter topic."""

UNUSED_TOPIC: Final = "klamm.validated-only"
"""The name in a request that only asks what a new topic would get. No topic is created with it."""
DECODED_LINE_ADVICE: Final = (
    "a seed in JSON Lines has no schemas: export the raw bytes with 'klamm consume --json --registry=' and "
    "without a .proto file, or declare the schema and the records in a TOML seed"
)


class NewTopic(NamedTuple):
    """A topic to create. If `partitions` or `replication_factor` is -1, the broker's default applies."""

    name: str
    partitions: int = -1
    replication_factor: int = -1
    config: Mapping[str, str] = {}


class NewGroup(NamedTuple):
    """A group to create, without members or offsets."""

    name: str
    type: str
    config: Mapping[str, str] = {}


class Seed(NamedTuple):
    """The initial content of a cluster.

    `schemas` has each subject with a request body or with files, in the order of registration. `records` is keyed by
    topic. A record that may use a schema is kept as a dict in the format of `klamm produce --json`, because it can only
    be encoded once the schema is registered. If the seed is in JSON Lines, `line_numbers` has the line of each record,
    by topic, and `guessed_counts` names the topics whose partition count only follows from those lines.

    `in_tables` names the topics that a table declares. A table can have settings and records, so leaving them out
    removes them, whereas `--topic orders` says nothing about them.
    """

    topics: Sequence[NewTopic] = ()
    records: Mapping[str, Sequence[NewRecord | dict[str, Any]]] = {}
    schemas: Sequence[tuple[str, dict[str, Any] | LoadedSchema]] = ()
    line_numbers: Mapping[str, Sequence[int]] = {}
    guessed_counts: Sequence[str] = ()
    groups: Sequence[NewGroup] = ()
    in_tables: Collection[str] = ()
    allowed: frozenset[Kind] = frozenset()

    @property
    def subjects(self) -> list[str]:
        """The subjects that the seed registers, including those of the files that its schemas refer to."""
        return [
            name
            for subject, schema in self.schemas
            for name in (
                [subject] if isinstance(schema, dict) else [*(each.subject for each in schema.files[:-1]), subject]
            )
        ]


def implied_schema_parts(fields: Mapping[str, Any]) -> list[str]:
    """Return which of "key" and "value" a topic's subject would encode: objects for which no schema is chosen."""
    return [
        part
        for part in ("key", "value")
        if type(data := fields.get(part)) not in _NO_OBJECTS
        and f"{part}_schema" not in fields
        and isinstance(data, (dict, list, tuple, Mapping))
        and not (len(data) == 1 and isinstance(data, Mapping) and "base64" in data)
    ]


def new_group(name: str, group_type: str | None, config: Mapping[str, str]) -> NewGroup:
    """Check a group declaration. The default type is the one that uses the settings, or classic. Raises ValueError."""
    if not name.strip():
        raise ValueError("a group's name must not be empty")
    if group_type is not None and group_type.lower() not in _GROUP_TYPES:
        raise ValueError(f"the type of group {name} must be one of {', '.join(_GROUP_TYPES)}, not {group_type!r}")
    owners = {key: owner for key in config if (owner := _TYPE_BY_PREFIX.get(str(key).partition(".")[0]))}
    chosen = group_type.lower() if group_type else next(iter(owners.values()), "classic")
    for key, owner in owners.items():
        if owner != chosen:
            raise ValueError(f"group {name} is a {chosen} group, but {key} is a setting of {owner} groups")
    return NewGroup(name, chosen, config)


def parse_group(text: str) -> NewGroup:
    """Parse a group declaration such as "workers:share". A name with a colon needs the type. Raises ValueError."""
    name, colon, group_type = text.rpartition(":")
    return new_group(name, group_type, {}) if colon else new_group(text, None, {})


def parse_topic(text: str, source: str = "--topic") -> NewTopic:
    """Parse a topic declaration such as "orders:6:3:compact". Raises ValueError, which names `source`."""
    name, *rest = (part.strip() for part in text.split(":"))
    count, factor, policy = (*rest, "", "", "")[:3]
    is_valid = re.fullmatch(r"[\w.-]+", name, re.ASCII) and len(rest) <= 3
    if not is_valid or not all(re.fullmatch("(0*[1-9][0-9]{0,8})?", number) for number in (count, factor)):
        raise ValueError(f"{source} must have the form {_FORM}, not {text!r}")
    return NewTopic(name, int(count or -1), int(factor or -1), {"cleanup.policy": policy.lower()} if policy else {})
