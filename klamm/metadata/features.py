"""The features of Kafka 4.4: the levels that a node supports, and the levels with which each release starts a new
cluster.

The levels of metadata.version range from 7 (3.3-IV3) to 33 (4.4-IV2). klamm can write metadata from level 22 (4.0-IV0)
on, and can read it from level 17 (3.7-IV2) on.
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
"""The first metadata.version level of Kafka 4.4.

Since that release, Kafka reads a new cluster's feature levels from the bootstrap snapshot.
"""

SUPPORTED: dict[str, VersionRange] = {
    GROUP_VERSION: VersionRange(0, 1),
    KRAFT_VERSION: VersionRange(0, 1),
    METADATA_VERSION: VersionRange(METADATA_VERSION_MIN, METADATA_VERSION_LATEST),
    SHARE_VERSION: VersionRange(0, 2),
    STREAMS_VERSION: VersionRange(0, 1),
    TRANSACTION_VERSION: VersionRange(0, 2),
    ELR_VERSION: VersionRange(0, 1),
}
"""The features and levels that a node lists in its registration.

They are the same as in Kafka 4.4, so that Kafka nodes can join the cluster.
"""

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
"""The default level of each feature in a new cluster, as pairs of (minimum metadata.version, feature level)."""

DEPENDENCIES: Final[Mapping[tuple[str, int], Mapping[str, int]]] = {(ELR_VERSION, 1): {METADATA_VERSION: 23}}
"""(feature, level) -> the minimum levels of other features (KIP-1022)."""

_CHANGES_RECORDS: Final = frozenset((7, 8, 11, 13, 14, 15, 17, 23, 30, 32, 33))
"""The levels of metadata.version with new records or new fields."""


def default_levels(metadata_version: int) -> dict[str, int]:
    """Return the non-zero feature levels of a new cluster with `metadata_version`."""
    levels = {METADATA_VERSION: metadata_version}
    for name, steps in _DEFAULTS.items():
        reached = [level for since, level in steps if metadata_version >= since]
        if reached:
            levels[name] = reached[-1]
    return levels


def levels_of_new_cluster(chosen: Mapping[str, int]) -> dict[str, int]:
    """Return the feature levels of a new cluster: the `chosen` levels, and defaults for the other features.

    The defaults depend on the chosen metadata.version, or on the newest one if none is chosen.
    """
    levels = {**default_levels(chosen.get(METADATA_VERSION, METADATA_VERSION_LATEST)), **chosen}
    names = sorted(levels, key=lambda name: (name != METADATA_VERSION, name))
    return {name: levels[name] for name in names}


def metadata_version_of(release: str) -> int:
    """Return the level for "4.1-IV0", or the newest level of a release for "4.1" or "4.1.2". Raises ValueError."""
    version = ".".join(release.split(".")[:2])
    supported = {level: name for level, name in VERSION_NAMES.items() if level <= METADATA_VERSION_LATEST}
    levels = [level for level, name in supported.items() if version in (name, name.partition("-")[0])]
    if not levels:
        known = f"{VERSION_NAMES[METADATA_VERSION_MIN]} to {VERSION_NAMES[METADATA_VERSION_LATEST]}"
        raise ValueError(f"unknown metadata.version {release}; supported are {known}")
    return levels[-1]


def level_name(metadata_version: int) -> str:
    """Return a level's name, such as "4.1-IV0", or its number if klamm does not know it."""
    return VERSION_NAMES.get(metadata_version, str(metadata_version))


def is_lossless(metadata_version: int, other: int) -> bool:
    """Return whether metadata.version can move between two levels in both directions without losing metadata."""
    low, high = sorted((metadata_version, other))
    return not any(low < level <= high for level in _CHANGES_RECORDS)


def unmet_dependency(name: str, level: int, levels: Mapping[str, int]) -> str | None:
    """Return an error message if feature `name` at `level` requires a level of another feature that `levels` does not
    have (KIP-1022).

    Return None if all dependencies are met.
    """
    for needed, needed_level in DEPENDENCIES.get((name, level), {}).items():
        if levels.get(needed, 0) < needed_level:
            return f"{name} could not be set to {level} because it depends on {needed} level {needed_level}"
    return None


def reason_not_readable(metadata_version: int) -> str | None:
    """Return why klamm cannot read metadata at this level, or None if it can."""
    if METADATA_VERSION_READABLE_MIN <= metadata_version <= METADATA_VERSION_LATEST:
        return None
    low, high = level_name(METADATA_VERSION_READABLE_MIN), level_name(METADATA_VERSION_LATEST)
    return f"the cluster is at metadata.version {level_name(metadata_version)}; klamm reads {low} to {high}"


def reason_not_writable(metadata_version: int) -> str | None:
    """Return why klamm cannot be the active controller at this level, or None if it can."""
    if METADATA_VERSION_WRITABLE_MIN <= metadata_version <= METADATA_VERSION_LATEST:
        return None
    low, high = level_name(METADATA_VERSION_WRITABLE_MIN), level_name(METADATA_VERSION_LATEST)
    return f"the cluster is at metadata.version {level_name(metadata_version)}; klamm writes {low} to {high}"


def unsupported_level(levels: Mapping[str, int]) -> str | None:
    """Return a message about the first of `levels` that klamm does not support, or None."""
    for name, level in levels.items():
        supported = SUPPORTED.get(name, VersionRange(0, 0))
        if not supported.min_version <= level <= supported.max_version:
            limit = f"up to level {supported.max_version}" if name in SUPPORTED else "no level"
            return f"the cluster has {name} at level {level}; klamm supports {limit}"
    return None


BOOTSTRAP: Final[Mapping[str, int]] = default_levels(METADATA_VERSION_LATEST)
"""The feature levels that `kafka-storage format` of Kafka 4.4 finalizes, in the order in which it writes them.

kraft.version is not included, because it is not stored in a metadata record.
"""


KLAMM_FEATURE: Final = "klamm"
"""The name of a pseudo-feature by which a client can tell klamm from Kafka.

ApiVersions lists it only if the client's software name is `ASKING_SOFTWARE`.
"""
ASKING_SOFTWARE: Final = "klamm-cluster"
_LEAVING: Final = "klamm.leaving."


def leaving_setting(node_id: int) -> str:
    """Return the name of the cluster-wide broker config that marks a node as being replaced by `klamm cluster
    hand-over`.

    The node id is part of the config's name instead of its value, because Kafka shows the names of unknown configs but
    hides their values.
    """
    return f"{_LEAVING}{node_id}"


def leaving_ids(defaults: Iterable[str]) -> set[int]:
    """Return the ids of the nodes marked by `leaving_setting`, given the names of the cluster-wide broker configs."""
    ids = (name.removeprefix(_LEAVING) for name in defaults if name.startswith(_LEAVING))
    return {int(text) for text in ids if text.isascii() and text.isdigit()}


def is_delegation_token_supported(metadata_version: int) -> bool:
    """Return whether delegation token records exist at this level (3.6-IV2 and later)."""
    return metadata_version >= 14


def is_elr_supported(metadata_version: int) -> bool:
    """Return whether records have fields for eligible leader replicas (KIP-966, 4.0-IV1 and later)."""
    return metadata_version >= 23


def is_cordoned_log_dirs_supported(metadata_version: int) -> bool:
    """Return whether broker registrations list cordoned log directories (KIP-1066, 4.3-IV0 and later)."""
    return metadata_version >= CORDONED_LOG_DIRS_SINCE


def is_acl_address_range_supported(metadata_version: int) -> bool:
    """Return whether an ACL's host can be a CIDR range (4.4-IV1 and later)."""
    return metadata_version >= 32


def is_unregistering_controllers_supported(metadata_version: int) -> bool:
    """Return whether controllers can be unregistered (KIP-1312, 4.4-IV2 and later)."""
    return metadata_version >= UNREGISTERED_CONTROLLERS_SINCE
