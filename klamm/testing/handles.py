"""The fault rules and snapshots that a test passes back to a control. Each cluster numbers its own from 1."""

from __future__ import annotations

from typing import Any

from klamm.findings import Kind
from klamm.testing.doubts import warn
from klamm.testing.faults import Fault


class Snapshot(dict[str, int]):
    """A `SnapshotId` that knows its cluster."""

    owner = 0
    """The `id` of the `Cluster`. A reference to it would keep the snapshot from being copied or pickled."""


def plain_argument(cluster: object, control: str, value: Any) -> Any:
    """Return what a control takes in place of a handle, and warn if the handle belongs to another cluster."""
    __tracebackhide__ = True
    if isinstance(value, Fault):
        kind, number, is_own = "fault rule", value.id, value.cluster is cluster
    elif isinstance(value, Snapshot):
        kind, number, is_own = "snapshot", value["id"], value.owner == id(cluster)
    else:
        return value
    if not is_own:
        text = f"{control}: this {kind} belongs to another cluster, so it stands for this cluster's {kind} {number}"
        warn(Kind.FOREIGN_HANDLE, text)
    return number if isinstance(value, Fault) else dict(value)
