"""The features of Kafka 4.4: the levels that a node supports, and the initial levels of a cluster of each release.

Levels of metadata.version: 7 = 3.3-IV3 ... 33 = 4.4-IV2. klamm writes metadata from level 22 (4.0-IV0) on, and reads it
from level 17 (3.7-IV2) on.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from klamm.tuples import NamedTuple


class VersionRange(NamedTuple):
    """The supported levels of a feature, including both ends."""

    min_version: int
    max_version: int


METADATA_VERSION = "metadata.version"
KRAFT_VERSION = "kraft.version"
TRANSACTION_VERSION = "transaction.version"
GROUP_VERSION = "group.version"
ELR_VERSION = "eligible.leader.replicas.version"
SHARE_VERSION = "share.version"
STREAMS_VERSION = "streams.version"

METADATA_VERSION_MIN = 7
METADATA_VERSION_LATEST = 33
METADATA_VERSION_WRITABLE_MIN = 22
METADATA_VERSION_READABLE_MIN = 17
CORDONED_LOG_DIRS_SINCE = 30
UNREGISTERED_CONTROLLERS_SINCE = 33
BOOTSTRAP_SNAPSHOTS_SINCE = 31
"""The first level of Kafka 4.4, which reads the first feature levels from the bootstrap snapshot."""

SUPPORTED: dict[str, VersionRange] = {
    GROUP_VERSION: VersionRange(0, 1),
    KRAFT_VERSION: VersionRange(0, 1),
    METADATA_VERSION: VersionRange(METADATA_VERSION_MIN, METADATA_VERSION_LATEST),
    SHARE_VERSION: VersionRange(0, 2),
    STREAMS_VERSION: VersionRange(0, 1),
    TRANSACTION_VERSION: VersionRange(0, 2),
    ELR_VERSION: VersionRange(0, 1),
}
"""The features in the registration of a node. They are those of Kafka 4.4, whose nodes must be able to join."""

VERSION_NAMES: dict[int, str] = {
    7: "3.3-IV3",
    8: "3.4-IV0",
    9: "3.5-IV0",
    10: "3.5-IV1",
    11: "3.5-IV2",
    12: "3.6-IV0",
    13: "3.6-IV1",
    14: "3.6-IV2",
    15: "3.7-IV0",
    16: "3.7-IV1",
    17: "3.7-IV2",
    18: "3.7-IV3",
    19: "3.7-IV4",
    20: "3.8-IV0",
    21: "3.9-IV0",
    22: "4.0-IV0",
    23: "4.0-IV1",
    24: "4.0-IV2",
    25: "4.0-IV3",
    26: "4.1-IV0",
    27: "4.1-IV1",
    28: "4.2-IV0",
    29: "4.2-IV1",
    30: "4.3-IV0",
    31: "4.4-IV0",
    32: "4.4-IV1",
    33: "4.4-IV2",
}
"""metadata.version level -> the name in the output of tools."""


_DEFAULTS: Final[Mapping[str, tuple[tuple[int, int], ...]]] = {
    ELR_VERSION: ((26, 1),),
    GROUP_VERSION: ((22, 1),),
    SHARE_VERSION: ((28, 1), (31, 2)),
    STREAMS_VERSION: ((29, 1),),
    TRANSACTION_VERSION: ((24, 2),),
}
"""Feature -> (lowest metadata.version, initial level of a cluster with it)."""

DEPENDENCIES: Final[Mapping[tuple[str, int], Mapping[str, int]]] = {(ELR_VERSION, 1): {METADATA_VERSION: 23}}
"""(feature, level) -> the minimum levels of other features (KIP-1022)."""

_CHANGES_RECORDS: Final = frozenset((7, 8, 11, 13, 14, 15, 17, 23, 30, 32, 33))
"""The levels of metadata.version with new records or new fields."""


def default_levels(metadata_version: int) -> dict[str, int]:
    """The levels of a new cluster with `metadata_version`, except features at level 0."""
    levels = {METADATA_VERSION: metadata_version}
    for name, steps in _DEFAULTS.items():
        reached = [level for since, level in steps if metadata_version >= since]
        if reached:
            levels[name] = reached[-1]
    return levels


def levels_of_new_cluster(chosen: Mapping[str, int]) -> dict[str, int]:
    """The chosen levels, and the defaults of the chosen metadata.version (or the newest one) for the others."""
    levels = {**default_levels(chosen.get(METADATA_VERSION, METADATA_VERSION_LATEST)), **chosen}
    return dict(sorted(levels.items(), key=lambda item: (item[0] != METADATA_VERSION, item[0])))


def metadata_version_of(release: str) -> int:
    """The level for "4.1-IV0", or the newest level of a release for "4.1" or "4.1.2". Raises ValueError."""
    version = ".".join(release.split(".")[:2])
    supported = (item for item in VERSION_NAMES.items() if item[0] <= METADATA_VERSION_LATEST)
    levels = [level for level, name in supported if version in (name, name.partition("-")[0])]
    if not levels:
        known = f"{VERSION_NAMES[METADATA_VERSION_MIN]} to {VERSION_NAMES[METADATA_VERSION_LATEST]}"
        raise ValueError(f"unknown metadata.version {release}; supported are {known}")
    return levels[-1]


def level_name(metadata_version: int) -> str:
    """The name of a level, such as "4.1-IV0", or the number if klamm does not know it."""
    return VERSION_NAMES.get(metadata_version, str(metadata_version))


def is_lossless(metadata_version: int, other: int) -> bool:
    """Whether metadata.version can change between two levels, in both directions, without loss of metadata."""
    low, high = sorted((metadata_version, other))
    return not any(low < level <= high for level in _CHANGES_RECORDS)


def unmet_dependency(name: str, level: int, levels: Mapping[str, int]) -> str | None:
    """Why the feature cannot have that level if the others have `levels`; None if it can (KIP-1022)."""
    for needed, needed_level in DEPENDENCIES.get((name, level), {}).items():
        if levels.get(needed, 0) < needed_level:
            return f"{name} could not be set to {level} because it depends on {needed} level {needed_level}"
    return None


def reason_not_readable(metadata_version: int) -> str | None:
    """Why klamm cannot read the metadata of a cluster at that level; None if it can."""
    if METADATA_VERSION_READABLE_MIN <= metadata_version <= METADATA_VERSION_LATEST:
        return None
    low, high = level_name(METADATA_VERSION_READABLE_MIN), level_name(METADATA_VERSION_LATEST)
    return f"the cluster is at metadata.version {level_name(metadata_version)}; klamm reads {low} to {high}"


def reason_not_writable(metadata_version: int) -> str | None:
    """Why klamm cannot be the active controller of a cluster at that level; None if it can."""
    if METADATA_VERSION_WRITABLE_MIN <= metadata_version <= METADATA_VERSION_LATEST:
        return None
    low, high = level_name(METADATA_VERSION_WRITABLE_MIN), level_name(METADATA_VERSION_LATEST)
    return f"the cluster is at metadata.version {level_name(metadata_version)}; klamm writes {low} to {high}"


def unsupported_level(levels: Mapping[str, int]) -> str | None:
    """Which of a cluster's levels klamm does not support; None if it supports all."""
    for name, level in levels.items():
        supported = SUPPORTED.get(name, VersionRange(0, 0))
        if not supported.min_version <= level <= supported.max_version:
            limit = f"up to level {supported.max_version}" if name in SUPPORTED else "no level"
            return f"the cluster has {name} at level {level}; klamm supports {limit}"
    return None


BOOTSTRAP: Final[Mapping[str, int]] = default_levels(METADATA_VERSION_LATEST)
"""The levels that `kafka-storage format` of 4.4 finalizes, in its order. kraft.version is not a metadata record."""


KLAMM_FEATURE: Final = "klamm"
"""Tells klamm from Kafka. A node lists it in ApiVersions, but only for a client whose software is `ASKING_SOFTWARE`."""
ASKING_SOFTWARE: Final = "klamm-cluster"
_LEAVING: Final = "klamm.leaving."


def leaving_setting(node_id: int) -> str:
    """The default setting of all brokers that marks a node which a hand-over replaces.

    The id is in the name, because Kafka shows the names of settings that it does not know, but not their values.
    """
    return f"{_LEAVING}{node_id}"


def leaving_ids(defaults: Iterable[str]) -> set[int]:
    """The marked nodes, from the names of the defaults of all brokers."""
    ids = (name.removeprefix(_LEAVING) for name in defaults if name.startswith(_LEAVING))
    return {int(text) for text in ids if text.isascii() and text.isdigit()}


def is_delegation_token_supported(metadata_version: int) -> bool:
    """Whether there are records for delegation tokens: from 3.6-IV2 on."""
    return metadata_version >= 14


def is_elr_supported(metadata_version: int) -> bool:
    """Whether the records have fields for eligible leader replicas (KIP-966): from 4.0-IV1 on."""
    return metadata_version >= 23


def is_cordoned_log_dirs_supported(metadata_version: int) -> bool:
    """Whether registrations have the log directories that get no new replicas (KIP-1066): from 4.3-IV0 on."""
    return metadata_version >= CORDONED_LOG_DIRS_SINCE


def is_acl_address_range_supported(metadata_version: int) -> bool:
    """Whether the host of an ACL can be a range of addresses: from 4.4-IV1 on."""
    return metadata_version >= 32


def is_unregistering_controllers_supported(metadata_version: int) -> bool:
    """Whether registrations of controllers can be removed (KIP-1312): from 4.4-IV2 on."""
    return metadata_version >= UNREGISTERED_CONTROLLERS_SINCE
