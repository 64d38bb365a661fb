"""Cordons joining and leaving brokers, so that no new topics are placed on them (KIP-1066).

The new nodes are cordoned because the user can still abort and stop them until partitions begin to move, so no
partition may depend on them before that. Their ids are recorded in the cluster-wide default configs, because a node
that is down cannot report which software it runs.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from klamm.client import configs, topics
from klamm.client.operation import Operation
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.metadata import features

CORDONED: Final = "cordoned.log.dirs"
_JOINING: Final = "klamm.joining."


def are_supported(levels: Mapping[str, int]) -> bool:
    return features.is_cordoned_log_dirs_supported(levels[features.METADATA_VERSION])


def cordon(node_id: int, *, is_on: bool = True) -> Operation[None]:
    """Set or delete the cordon of a running broker. The controller learns of it with the broker's next heartbeat."""
    yield from configs.alter_configs(configs.BROKER, str(node_id), [(CORDONED, "*" if is_on else None)])


def controller_sees(node_id: int, *, is_on: bool) -> Operation[bool]:
    """Return whether the controller has learned that the broker is cordoned, or uncordoned if `is_on` is False.

    The check is a validate-only request to create a topic on that broker. If the user may not create topics, this
    returns True, because there is no other way to ask the controller.
    """
    try:
        yield from topics.create_topic("klamm-hand-over-probe", assignments=[(0, [node_id])], validate_only=True)
    except KafkaError as error:
        if errors.info(error.code).retriable:
            raise
        return is_on or error.code != errors.INVALID_REPLICA_ASSIGNMENT
    return not is_on


def joining_ids(defaults: Iterable[str]) -> set[int]:
    """Return the ids of the nodes that a hand-over has added, given the names of the cluster-wide default configs."""
    ids = (name.removeprefix(_JOINING) for name in defaults if name.startswith(_JOINING))
    return {int(text) for text in ids if text.isascii() and text.isdigit()}


def mark_joining(node_ids: Iterable[int], *, is_on: bool = True) -> Operation[None]:
    if changes := [(f"{_JOINING}{node_id}", "true" if is_on else None) for node_id in sorted(node_ids)]:
        yield from configs.alter_configs(configs.BROKER, "", changes)
