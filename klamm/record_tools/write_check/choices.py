"""Decides how to write records so that they keep their meaning, where the facts settle that. This module has no I/O."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from klamm.client.key_placement import TELLING_KEYS, KeyPlacement

_KAFKA_RETENTION_MS: Final = 7 * 86_400_000


def learn_partitioner(target: KeyPlacement, source: KeyPlacement | None = None, keys: Iterable[bytes] = ()) -> str:
    """Return the partitioner for `keys` and the source's keys: the source's or Java's, unless the target shows another.

    Without a `source`, nothing is known about the input, and the one that explains the target's keys best is returned.
    """
    if source is None:
        return target.best()
    preferred = source.fitting or source.fitting_other_count() or [source.best()]
    usual, best = preferred[0], target.best(preferred)
    if target.favors(best, usual):
        return best
    # A few keys may fit by chance, as after `produce -p` or added partitions. They count only if the input has them.
    written = {*keys, *(key for key, _ in source.keys)}
    return best if target.moves_any(usual, written) and not target.moves_any(best, written) else usual


def partitions_fit(kept: KeyPlacement, target: KeyPlacement) -> bool:
    """Return whether records may keep their source's partitions. `kept` has their keys, with the target's count.

    Keys that no partitioner explains keep their partitions too, because a custom partitioner looks like that.
    """
    if kept.highest_index >= kept.partition_count or kept.contradicts(target):
        return False
    if any(target.other_partition(key, index) is not None for key, index in kept.keys):
        return False
    if kept.fitting:
        return True
    if target.confirms_partition_count:  # the target's producers use a usual partitioner, and the source's did not
        return False
    if kept.highest_index + 1 == kept.partition_count:
        # The source seems to have as many partitions. A few keys would fit a larger count by chance.
        return kept.key_count < TELLING_KEYS or not kept.fitting_other_count()
    # Among many keys of a smaller source, some may have been placed by hand, or before it has grown.
    return not kept.fitting_other_count() and kept.unexplained(kept.best()) > kept.key_count // TELLING_KEYS


def settings_for_load(oldest_ms: int | None, now_ms: int, retention_ms: int | None = None) -> dict[str, str]:
    """Return the settings with which a new topic keeps its records. `retention_ms` is its default, if known."""
    retention_ms = _KAFKA_RETENTION_MS if retention_ms is None else retention_ms
    is_too_old = oldest_ms is not None and 0 <= retention_ms < now_ms - oldest_ms
    return {"retention.ms": "-1"} if is_too_old else {}
