"""The part of a `GroupShard` that the consumer, share and streams packages depend on.

The shard imports those packages, so they refer to this protocol instead of the shard's class, to avoid an import cycle.
"""

from __future__ import annotations

from typing import Protocol

from klamm.coordinators.groups.classic.classic_rebalance import ClassicRebalance
from klamm.coordinators.groups.epoch_group import HiddenTopics
from klamm.coordinators.groups.group import Groups
from klamm.coordinators.groups.group_events import GroupEvents
from klamm.coordinators.groups.group_settings import GroupConfigCache, GroupSettings
from klamm.coordinators.groups.group_topics import GroupTopics
from klamm.runtime.entropy import Entropy
from klamm.runtime.runtime import Runtime


class ShardContext(Protocol):
    """The state and services that a shard provides to the commands of each group type."""

    groups: Groups
    topics: GroupTopics
    rebalances: ClassicRebalance
    events: GroupEvents
    settings: GroupSettings
    times: GroupConfigCache
    hidden_topics: HiddenTopics
    runtime: Runtime
    entropy: Entropy
