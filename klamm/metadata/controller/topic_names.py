"""Checks topic names, and finds names that collide.

Two topic names collide if they differ only in '.' and '_', because both become the same character in metric names. If a
broker's file system ignores case, two names also collide if they differ only in case, because their partitions would
share a directory.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from klamm.metadata.image.image import MetadataImage

NAME_LENGTH_MAX = 249
CLUSTER_METADATA = "__cluster_metadata"
SCHEMAS_TOPIC = "_schemas"
"""The topic in which the Schema Registry stores schemas."""
IGNORES_CASE = "klamm.ignores.case"
"""The name of a pseudo-feature with which a broker reports that one of its log directories is case-insensitive.

The broker lists the feature in its registration. Its level is always 0.
"""
_RESERVED = (CLUSTER_METADATA, "__consumer_offsets", "__transaction_state", "__share_group_state", SCHEMAS_TOPIC)
_LEGAL = re.compile(r"[a-zA-Z0-9._-]+\Z")


def invalid_name_reason(name: str) -> str | None:
    """Return Kafka's message for an invalid topic name, or None if the name is valid."""
    if not name:
        return "Topic name is invalid: the empty string is not allowed"
    if name in (".", ".."):
        return f"Topic name is invalid: '{name}' is not allowed"
    if len(name) > NAME_LENGTH_MAX:
        return f"Topic name is invalid: the length of '{name}' is longer than the max allowed length {NAME_LENGTH_MAX}"
    if _LEGAL.match(name) is None:
        return (
            f"Topic name is invalid: '{name}' contains one or more characters other than "
            "ASCII alphanumerics, '.', '_' and '-'"
        )
    return None


def has_collision_chars(name: str) -> bool:
    return "." in name or "_" in name


def unify_collision_chars(name: str) -> str:
    """Normalize a name so that colliding names become equal."""
    return name.replace(".", "_")


class CaseCollisions:
    """Detects topic names that differ only in case, if any broker has a case-insensitive file system."""

    def __init__(self, image: MetadataImage) -> None:
        brokers = image.cluster.brokers.values()
        self._broker_id = next((broker.broker_id for broker in brokers if IGNORES_CASE in broker.features), None)
        names = () if self._broker_id is None else (*_RESERVED, *image.topics.by_name)
        self._names = {name.lower(): name for name in names}

    def add(self, name: str) -> None:
        if self._broker_id is not None:
            self._names[name.lower()] = name

    def reason(self, name: str) -> str | None:
        """Return the error message if `name` collides with another topic, or else None."""
        other = self._names.get(name.lower(), name)
        if other == name:
            return None
        return (
            f"Topic '{name}' collides with topic '{other}': the file system of broker {self._broker_id} ignores the "
            "case of names"
        )
