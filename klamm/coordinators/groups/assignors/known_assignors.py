"""Maps the assignor names used in heartbeats and in group.consumer.assignors to their functions."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from klamm.coordinators.groups.assignors.group_spec import Assignor
from klamm.coordinators.groups.assignors.range_assignor import assign_ranges
from klamm.coordinators.groups.assignors.uniform_assignor import assign_uniformly

ASSIGNORS: Final[Mapping[str, Assignor]] = {"uniform": assign_uniformly, "range": assign_ranges}
