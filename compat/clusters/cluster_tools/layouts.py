"""Defines the cluster layouts, and which parts of the scenario run on each.

Later parts use what earlier parts have created. A part that stops two brokers cannot run on combined broker and
controller nodes, because the quorum would lose its majority.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple

from compat.clusters.cluster_tools import broker_steps, voters
from compat.clusters.cluster_tools.scenario import Scenario

Part = Callable[[Scenario], None]


class Layout(NamedTuple):
    """What a cluster is made with, the parts, settings of all nodes, and nodes that a part starts."""

    cluster: Mapping[str, Any]
    parts: tuple[Part, ...]
    settings: Mapping[str, str] = {}
    late: frozenset[int] = frozenset()


LAYOUTS: Final[dict[str, Layout]] = {
    "combined": Layout(
        {"nodes": 3},
        (
            broker_steps.topics, broker_steps.quorum, broker_steps.cluster, broker_steps.features,
            broker_steps.settings, broker_steps.a_broker_down, broker_steps.elections, broker_steps.reassignments,
            broker_steps.at_the_controllers, broker_steps.unregister,
        ),
    ),
    "separate": Layout(
        {"nodes": 3, "controllers": 3},
        (
            broker_steps.topics, broker_steps.quorum, broker_steps.cluster, broker_steps.a_broker_down,
            broker_steps.elections, broker_steps.unclean, broker_steps.at_the_controllers, broker_steps.unregister,
        ),
    ),
    "voters": Layout(
        {
            "nodes": 1, "controllers": 4, "spare_controllers": 3,
            "node_overrides": {voters.JOINER: {"controller.quorum.auto.join.enable": "true"}},
        },
        (
            voters.voters, voters.a_late_controller, voters.a_controller_that_moves, voters.a_new_disk,
            voters.records_of_voters, voters.without_the_leader,
        ),
        settings={
            "metadata.log.max.record.bytes.between.snapshots": "3000",
            "controller.quorum.fetch.snapshot.max.bytes": "700",  # a snapshot comes in several pieces
        },
        late=frozenset({voters.LATE}),
    ),
    "static": Layout(
        {"nodes": 3, "static_voters": True},
        (
            voters.kraft_version, voters.records_of_voters, voters.a_former_static_voter,
            broker_steps.placed_while_one_is_away,
        ),
    ),
}  # fmt: skip
"""Three nodes, brokers and controllers both; three brokers beside three controllers; one broker, a voter and three
controllers that may become voters; three nodes whose settings name the voters.
"""
