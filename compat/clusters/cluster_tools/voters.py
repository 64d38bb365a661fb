"""The scenario's parts for the quorum: changing its voters, and upgrading kraft.version on a static quorum.

Controller ids are masked where the output depends on which controller wins an election.
"""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Final

from compat.clients.java.tools import has_caught_up
from compat.clusters.cluster_tools.scenario import BROKERS, CONTROLLERS, Scenario
from compat.clusters.cluster_tools.voter_records import last_leader, voter_records
from compat.harness.cluster import NodeTarget
from compat.harness.data_dir import directory_id, log_begins, snapshots, write_own_settings

FIRST, SPARE, JOINER, LATE = 101, 102, 103, 104
"""The first voter; controllers that do not vote in the beginning: one of them joins by itself (`auto.join`), one is
started when the others have snapshots.
"""
_TOOL: Final = "kafka-metadata-quorum"
_STATUS: Final = {r"(LeaderId|LeaderEpoch|HighWatermark|MaxFollowerLag|MaxFollowerLagTimeMs): -?\d+": r"\1: <n>"}
_LEVELS: Final = {r"Epoch: \d+": "Epoch: <n>", r"[Cc]ontroller \d+": "controller <n>"}
_ROWS: Final = {
    r"^(\d+) <id> \d+ \d+ [\d-]+ [\d-]+ (Leader|Follower)$": r"\1 <id> <n> <n> <time> <time> <voter>",
    r"^(\d+) <id> \d+ \d+ [\d-]+ [\d-]+ Observer$": r"\1 <id> <n> <n> <time> <time> Observer",
}
_SOME: Final = {r"\b10\d\b": "<one>"}


def voters(scenario: Scenario) -> None:
    """kafka-metadata-quorum add-controller and remove-controller; a controller joins by itself."""
    cluster, tell = scenario.cluster, scenario.tell
    scenario.settle("the joiner votes", lambda: _voting(scenario) == {FIRST, JOINER})
    tell(_TOOL, "describe", "--status", hide=_STATUS)
    spare = _own_settings(scenario, cluster.nodes[SPARE])
    scenario.settle("the spare one has caught up", lambda: has_caught_up(scenario.run, SPARE))
    tell(_TOOL, "--command-config", spare, "add-controller", "--dry-run")
    tell(_TOOL, "--command-config", spare, "add-controller")
    scenario.settle("the spare one votes", lambda: SPARE in _voting(scenario))
    tell(_TOOL, "describe", "--status", hide=_STATUS)
    tell(_TOOL, "--command-config", spare, "add-controller")
    tell(_TOOL, "--command-config", _own_settings(scenario, cluster.brokers[0]), "add-controller")
    _remove(scenario, SPARE, directory=cluster.nodes[JOINER])
    _remove(scenario, SPARE, extra=("--dry-run",))
    _remove(scenario, SPARE)
    scenario.settle("the spare one is out", lambda: SPARE not in _voting(scenario))
    tell(_TOOL, "describe", "--status", hide=_STATUS, via=CONTROLLERS)
    _remove(scenario, SPARE)
    cluster.kill(SPARE)
    tell(_TOOL, "--command-config", spare, "add-controller")
    cluster.start([SPARE])
    # The leader asks nobody again at once who has not answered.
    tell(_TOOL, "--command-config", spare, "add-controller", via=CONTROLLERS, until=lambda run: run.status == 0)
    scenario.settle("the spare one votes again", lambda: SPARE in _voting(scenario))


def a_late_controller(scenario: Scenario) -> None:
    """A controller without anything, which gets a snapshot of its leader, not the log from its beginning."""
    cluster, tell = scenario.cluster, scenario.tell
    for number in range(3):
        tell("kafka-topics", "--create", "--topic", f"before-{number}", "--partitions", 20)
    scenario.settle("the leader has a snapshot", lambda: bool(snapshots(cluster.nodes[_leader(scenario)])))
    cluster.start([LATE])
    scenario.settle("the late one observes", lambda: LATE in _observing(scenario))
    scenario.settle("it has a snapshot", lambda: bool(snapshots(cluster.nodes[LATE])))
    tell(_TOOL, "describe", "--status", hide=_STATUS)
    tell(_TOOL, "describe", "--replication", hide=_ROWS, any_order=True)
    begins = log_begins(cluster.nodes[LATE])
    scenario.found("its log begins behind a snapshot", str(begins > 0 and begins in snapshots(cluster.nodes[LATE])))
    scenario.settle("the late one has caught up", lambda: has_caught_up(scenario.run, LATE))
    tell(_TOOL, "--command-config", _own_settings(scenario, cluster.nodes[LATE]), "add-controller")
    scenario.settle("the late one votes", lambda: LATE in _voting(scenario))
    tell(_TOOL, "describe", "--replication", hide=_ROWS, any_order=True)
    _remove(scenario, LATE)
    scenario.settle("the late one is out", lambda: LATE not in _voting(scenario))


def a_controller_that_moves(scenario: Scenario) -> None:
    """A voter that comes back with another address tells the leader, who tells everybody."""
    cluster, node = scenario.cluster, scenario.cluster.nodes[SPARE]
    cluster.stop([SPARE])
    node.move_controller()
    cluster.start([SPARE])
    scenario.settle(
        "the new address is known", lambda: node.quorum_address in scenario.quorum().get("CurrentVoters", "")
    )
    scenario.tell(_TOOL, "describe", "--status", hide=_STATUS)
    scenario.tell(_TOOL, "describe", "--status", hide=_STATUS, via=CONTROLLERS)


def a_new_disk(scenario: Scenario) -> None:
    """A voter that comes back with an empty disk is another one: who joins by itself takes the old one out first."""
    cluster, node = scenario.cluster, scenario.cluster.nodes[JOINER]
    cluster.stop([JOINER])
    before = directory_id(node)
    node.replace_disk()
    cluster.start([JOINER])
    now = directory_id(node)
    scenario.found("it is another directory", str(now != before))
    scenario.settle("the new directory votes", lambda: now in scenario.quorum().get("CurrentVoters", ""))
    scenario.tell(_TOOL, "describe", "--status", hide=_STATUS)


def records_of_voters(scenario: Scenario) -> None:
    """Every voter set that was written into the metadata, and its kraft.version."""
    first = scenario.cluster.controllers[0]
    scenario.found("records of voters", "\n".join(voter_records(first.log_dirs[0])))


def without_the_leader(scenario: Scenario) -> None:
    """The leader is taken out: the others elect one of them."""
    tell, leader = scenario.tell, _leader(scenario)
    _remove(scenario, leader, hide=_SOME)
    scenario.settle("another leads", lambda: scenario.quorum().get("LeaderId", str(leader)) != str(leader))
    tell("kafka-topics", "--create", "--topic", "after-the-leader", "--partitions", 2)
    tell("kafka-topics", "--list")
    next_leader = _leader(scenario)
    scenario.found("how the next leader was elected", last_leader(scenario.cluster.data_dir(next_leader)))


def kraft_version(scenario: Scenario) -> None:
    """kraft.version from 0 to 1 in a quorum with static voters, and what can be done before and after."""
    tell = scenario.tell
    tell("kafka-features", "describe", hide=_LEVELS)
    tell(_TOOL, "describe", "--status", hide=_STATUS)
    one = scenario.cluster.controllers[0]
    _remove(scenario, one.node_id, hide=_SOME)
    tell("kafka-features", "upgrade", "--feature", "kraft.version=2", hide=_LEVELS)
    # The leader hears of the directories of the other voters seconds after the start.
    tell("kafka-features", "upgrade", "--feature", "kraft.version=1", "--dry-run", until=lambda run: run.status == 0)
    tell("kafka-features", "upgrade", "--feature", "kraft.version=1", via=CONTROLLERS)
    tell("kafka-features", "describe", hide=_LEVELS,
         until=lambda run: re.search(r"kraft\.version.*FinalizedVersionLevel: 1", run.out) is not None)  # fmt: skip
    tell(_TOOL, "describe", "--status", hide=_STATUS)
    tell("kafka-features", "upgrade", "--feature", "kraft.version=1")
    tell("kafka-features", "downgrade", "--feature", "kraft.version=0")


def a_former_static_voter(scenario: Scenario) -> None:
    """A voter of a quorum that was static goes, and comes again."""
    tell = scenario.tell
    followers = [node for node in scenario.cluster.controllers if str(node.node_id) != scenario.quorum()["LeaderId"]]
    _remove(scenario, followers[0].node_id, hide={r"\b\d\b": "<one>"})
    scenario.settle("two vote", lambda: len(_voting(scenario)) == 2)
    again = _own_settings(scenario, followers[0])
    scenario.settle("it has caught up", lambda: has_caught_up(scenario.run, followers[0].node_id))
    tell(_TOOL, "--command-config", again, "add-controller", hide={r"\b\d\b": "<one>", r"<controller .>": "<at>"})
    scenario.settle("three vote", lambda: len(_voting(scenario)) == 3)
    tell("kafka-topics", "--create", "--topic", "after-the-upgrade", "--replication-factor", 3)


def _voting(scenario: Scenario) -> set[int]:
    told = scenario.quorum().get("CurrentVoters", "[]")
    return {voter["id"] for voter in json.loads(told)}


def _observing(scenario: Scenario) -> set[int]:
    told = scenario.quorum().get("CurrentObservers", "[]")
    return {observer["id"] for observer in json.loads(told)}


def _leader(scenario: Scenario) -> int:
    return int(scenario.quorum()["LeaderId"])


def _own_settings(scenario: Scenario, node: NodeTarget) -> Path:
    """The settings with which the tool finds out what a controller is: where it listens, whose directory it has."""
    return write_own_settings(node, scenario.directory / f"{node.node_id}.properties")


def _remove(
    scenario: Scenario,
    node_id: int,
    *,
    directory: NodeTarget | None = None,
    extra: tuple[str, ...] = (),
    hide: dict[str, str] | None = None,
) -> None:
    where = directory or scenario.cluster.nodes[node_id]
    scenario.tell(
        _TOOL, "remove-controller", "--controller-id", node_id, "--controller-directory-id", directory_id(where),
        *extra, via=BROKERS, hide=hide,
    )  # fmt: skip
