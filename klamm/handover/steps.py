"""The steps of a hand-over. Each inspects the cluster, takes the next action and raises `Waiting` until it is complete.

No step relies on state in memory from an earlier step, so the command can be interrupted anywhere and run again.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Final, TypeVar

from klamm.client import configs, membership, topics
from klamm.client.blocking import BlockingClock, Refused, Unreachable, failure_text
from klamm.client.cluster import BROKER, ClusterState, QuorumReplica, describe_cluster
from klamm.coordinators.transactions import TRANSACTION_STATE_TOPIC
from klamm.handover import cordons, folder, members, new_nodes, preflight, throttle
from klamm.handover.members import nodes_text, partitions_on, serving_brokers
from klamm.handover.options import KAFKA, HandOverOptions
from klamm.handover.plan import Plan, bytes_to_copy, make_plan, next_moves, replica_sizes
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.request import TopicPartition
from klamm.metadata import features
from klamm.system.humanize import counted, duration_text, size_text
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.client.blocking import Client

R = TypeVar("R")

JOIN, REPLICAS, CONTROLLERS, LEAVE = "join", "replicas", "controllers", "leave"
STEPS: Final = (JOIN, REPLICAS, CONTROLLERS, LEAVE)
MOVING_MAX: Final = 500
"""The maximum number of concurrent partition reassignments."""
_PAUSE_FIRST_S, _PAUSE_MAX_S = 0.05, 0.5
_GONE_S: Final = 2.0
"""The time without a metadata fetch after which a node is considered down. Running nodes fetch twice a second."""
_RATE_WINDOW_S: Final = 30.0
_TRANSIENT_ERRORS: Final = frozenset({errors.BROKER_NOT_AVAILABLE, errors.UNKNOWN_SERVER_ERROR})
"""Errors that occur while nodes join or leave, and are retried in addition to Kafka's retriable ones."""
_STALE_METADATA_ERRORS: Final = frozenset({errors.UNKNOWN_TOPIC_OR_PARTITION, errors.INVALID_REPLICATION_FACTOR})
"""The errors that a reassignment gets if the partition has changed since the broker described it."""


class _Sample(NamedTuple):
    time_s: float
    bytes_left: int


class Waiting(Exception):
    """Raised while a step is incomplete.

    `left` is the amount of remaining work, so a decrease means progress. `facts` are extra fields for the JSON output.
    """

    def __init__(self, reason: str, left: float = float("inf"), *, is_progress: bool = False, **facts: Any) -> None:
        super().__init__(reason)
        self.left, self.is_progress, self.facts = left, is_progress, facts


class Stopped(Exception):
    """Raised when the hand-over cannot continue. It can be run again once the `reasons` are fixed."""

    def __init__(self, *reasons: str) -> None:
        super().__init__("; ".join(reasons))
        self.reasons = reasons


class HandOver:
    """Carries out a hand-over. Call `check`, and then `run` with each of `STEPS`.

    Both methods raise Stopped, KafkaError, ValueError or OSError.

    - `connect(addresses)` creates a client.
    - `on_waiting` is called before each retry.
    - `rate` is the replication throttle in bytes per second, or 0 for no throttle.
    - `timeout_s` is how long a step may go without progress.
    """

    plan: Plan

    def __init__(
        self,
        connect: Callable[[Sequence[str]], Client],
        servers: Sequence[str],
        options: HandOverOptions,
        clock: BlockingClock,
        on_waiting: Callable[[Waiting], None],
        *,
        rate: int,
        timeout_s: float,
    ) -> None:
        self._connect, self._options, self._clock, self._on_waiting = connect, options, clock, on_waiting
        self._rate, self._timeout_s = rate, timeout_s
        self._nodes = new_nodes.read(options, None)
        self._servers = [*servers, *(node.address for node in self._nodes if node.address)]
        self._client: Client | None = None
        self._throttled: set[str] = set()
        self._targets: dict[TopicPartition, list[int]] = {}
        self._cordons: dict[int, bool] = {}
        self._removed: set[int] = set()
        self._heard_s: dict[int, float] = {}
        self._samples: deque[_Sample] = deque()
        self.addresses: list[str] = []
        """The addresses of the staying brokers, set once they have joined."""

    def close(self) -> None:
        if self._client is not None:
            self._client.close()
            self._client = None

    @property
    def client(self) -> Client:
        if self._client is None:
            self._client = self._connect(self._servers)
            self._client.uses_advertised = bool(self._nodes or self.addresses)
        return self._client

    def require_named_cluster(self, servers: Sequence[str]) -> None:
        """Raise ValueError unless `servers` belong to the cluster whose hand-over this run would resume.

        Addresses that the hand-over has stored need not respond, because the old nodes exit in the last step. Any other
        address must respond with the stored cluster id.
        """
        if not self._nodes or {*folder.old_servers(self._options), *(one.address for one in self._nodes)} >= {*servers}:
            return
        try:
            with self._connect(servers) as client:
                new_nodes.read(self._options, client.run(describe_cluster()).cluster_id)
        except Unreachable as error:
            own = ",".join(node.address for node in self._nodes if node.address)
            raise ValueError(
                f"no broker responds: {error}. {self._options.directory} has a hand-over of cluster "
                f"{folder.cluster_of(self._options)}: to continue that one, use -b {own}"
            ) from None

    def check(self, *, is_dry: bool) -> list[str]:
        """Make the plan, and return the obstacles that prevent it.

        If this run resumes an earlier hand-over, it waits for nodes that are down.
        """

        def attempt() -> list[str]:
            try:
                plan = self.plan = make_plan(self.client, self._options)
                if plan.unknown and plan.is_resumed and not is_dry:
                    raise Waiting(f"no response from {nodes_text(plan.unknown)}", nodes=sorted(plan.unknown))
                checked = preflight.before_start(self.client, plan, self._options, is_throttled=bool(self._rate))
                return [*checked, *plan.target.obstacles]
            except KafkaError:
                if self._options.is_local and not is_dry:  # the quorum may need these nodes
                    self._start_nodes([node for node in self._nodes if new_nodes.failure(node)])
                raise

        if not self._nodes or is_dry:
            try:
                return attempt()
            except Waiting as waiting:
                self._on_waiting(waiting)
        return self._until(attempt)

    def run(self, step: str) -> None:
        {JOIN: self._join, REPLICAS: self._replicas, CONTROLLERS: self._controllers, LEAVE: self._leave}[step]()

    # -- join

    def _join(self) -> None:
        if self._is_reversible:
            self._until(lambda: self.client.run(cordons.mark_joining(node.node_id for node in self.plan.nodes)))
        if self._options.is_local:
            self._start_nodes(self.plan.nodes)
        state = self._repeat(self._admit_members)
        self.addresses = [node.address for node in state.nodes if node.node_id in self.plan.racks]
        self.close()
        self._servers = self.addresses  # an old broker may exit, or have stale metadata
        if reasons := self._repeat(self._check_members):
            raise Stopped(*reasons)

    @property
    def _is_reversible(self) -> bool:
        """Whether the user can still abort the hand-over. That is the case until a run starts moving partitions."""
        return not features.leaving_ids(self.plan.defaults)

    def _admit_members(self, state: ClusterState) -> ClusterState:
        """Cordon each new broker as soon as it serves, and wait for the other new nodes."""
        if self._is_reversible:
            self._set_cordons(self.plan.own_cordons.intersection(serving_brokers(state)), is_on=True)
        return self._await_members(state)

    def _set_cordons(self, node_ids: Collection[int], *, is_on: bool) -> None:
        """Set or remove the brokers' cordons. Raises Waiting until the controller sees the change."""
        if not cordons.are_supported(self.plan.levels):
            return
        for node_id in node_ids:
            if self._cordons.get(node_id) != is_on:
                self.client.run(cordons.cordon(node_id, is_on=is_on))
                self._cordons[node_id] = is_on
        if late := [one for one in node_ids if not self.client.run(cordons.controller_sees(one, is_on=is_on))]:
            text = f"waiting for {nodes_text(late)} to {'refuse' if is_on else 'accept'} partitions"
            raise Waiting(text, len(late), is_progress=True)

    def _await_members(self, state: ClusterState) -> ClusterState:
        serving, fetching = serving_brokers(state), _fetching(state)
        missing = (self.plan.racks.keys() - serving) | (self.plan.controllers.keys() - fetching.keys())
        if missing:
            raise Waiting(f"waiting for {nodes_text(missing)} to join", len(missing), nodes=sorted(missing))
        return state

    def _check_members(self, state: ClusterState) -> list[str]:
        self._await_members(state)
        targets = self.client.run(next_moves(state, self.plan.racks, self._options.replication_factor)).targets
        lacking = bytes_to_copy(targets, self.client.run(replica_sizes(state)))
        return self.client.run(preflight.after_joining(self.plan, state, lacking))

    def _start_nodes(self, nodes: Sequence[new_nodes.NewNode]) -> None:
        for node in nodes:
            new_nodes.ensure_running(node, self._options, folder.cluster_of(self._options))

    # -- replicas

    def _replicas(self) -> None:
        # Remove the cordons before changing the markers, which identify the cordons left by an undone hand-over.
        self._until(lambda: self._set_cordons(self.plan.own_cordons, is_on=False))
        self._until(lambda: self._mark(self.plan.old))
        joining = cordons.joining_ids(self.plan.defaults) | {node.node_id for node in self.plan.nodes}
        self._until(lambda: self.client.run(cordons.mark_joining(joining, is_on=False)))
        if is_throttled := bool(self._rate and self.plan.moves.targets):
            self._until(lambda: self.client.run(throttle.set_rate(self._rate)))
        else:
            self._repeat(self._remove_throttle)
        self._repeat(lambda state: self._move(state, is_throttled=is_throttled))
        self._repeat(self._remove_throttle)

    def _mark(self, leaving: Collection[int]) -> None:
        """Record the leaving nodes in the cluster-wide configs, so that a later run knows them even if they
        are down.
        """
        others = (self.plan.old | features.leaving_ids(self.plan.defaults)).difference(leaving)
        changes = {**dict.fromkeys(others), **dict.fromkeys(leaving, "true")}
        settings = [(features.leaving_setting(node_id), value) for node_id, value in changes.items()]
        self.client.run(configs.alter_configs(configs.BROKER, "", settings))

    def _remove_throttle(self, state: ClusterState) -> None:
        if self._throttled or throttle.MARK in self.client.run(members.default_settings()):
            self.client.run(throttle.remove({one.topic for one in state.partitions}, self._throttled))
            self._throttled.clear()

    def _move(self, state: ClusterState, *, is_throttled: bool = False) -> None:
        """Start the next batch of reassignments. Raises Waiting while an old node has a replica."""
        if not (left := partitions_on(state, self.plan.old)):
            return
        factor = self._options.replication_factor
        _, targets, moving = self.client.run(next_moves(state, self.plan.racks, factor))
        # Stale metadata may not show that a partition has arrived. Keep its target, so that it is not moved again.
        targets = self._targets = {
            key: ids if key in moving else self._targets.get(key, ids) for key, ids in targets.items()
        }
        room = max(MOVING_MAX - len(moving), 0)
        starting = [key for key in self._due(targets) if key not in moving][:room]
        if is_throttled:
            self._throttle({topic for topic, _ in (*moving, *starting)})
        if starting:
            request = topics.reassign({key: targets[key] for key in starting}, keeps_count=factor is None)
            for (topic, index), error in self.client.run(request).items():
                if error.code not in _STALE_METADATA_ERRORS:
                    raise KafkaError(error.code, f"{topic}-{index} cannot move: {error.message}")
                del targets[topic, index]
        with_offline_data = {node_id for partition in left if partition.is_offline for node_id in partition.replicas}
        needed = self.plan.racks.keys() | with_offline_data
        if down := needed - set(serving_brokers(state)):
            text = f"waiting for {nodes_text(down)}: {counted(len(left), 'partition')} cannot move otherwise"
            raise Waiting(text, nodes=sorted(down))
        lacking = bytes_to_copy(targets, self.client.run(replica_sizes(state)))
        raise self._progress(len(left), sum(lacking.values()))

    def _throttle(self, names: set[str]) -> None:
        if unthrottled := names - self._throttled:
            self.client.run(throttle.apply_to(sorted(unthrottled)))
            self._throttled |= unthrottled

    def _due(self, left: Collection[TopicPartition]) -> Collection[TopicPartition]:
        """Return the partitions that may move now.

        `__transaction_state` moves last if the target is Kafka, and first if the target is klamm, so that klamm is the
        transaction coordinator for as much of the hand-over as possible.

        The reason is that Kafka's coordinator drops the transaction marker for a partition without a leader. If an old
        node died with a partition's only replica, the transaction would stay open in that partition forever.
        """
        if self._options.engine == KAFKA:
            early = [(topic, index) for topic, index in left if topic != TRANSACTION_STATE_TOPIC]
        else:
            early = [(topic, index) for topic, index in left if topic == TRANSACTION_STATE_TOPIC]
        return early if any(key in self.plan.moves.targets for key in early) else left

    def _progress(self, partitions: int, size: int) -> Waiting:
        now_s, samples = self._clock.monotonic(), self._samples
        samples.append(_Sample(now_s, size))
        while samples[0].time_s < now_s - _RATE_WINDOW_S:
            samples.popleft()
        oldest = samples[0]
        span_s, copied = now_s - oldest.time_s, oldest.bytes_left - size
        text, seconds = f"{counted(partitions, 'partition')} and {size_text(size)} left", None
        if span_s >= 1 and copied > 0:
            seconds = round(size * span_s / copied)
            text += f", {size_text(int(copied / span_s))}/s, about {duration_text(seconds)}"
        elif span_s >= _RATE_WINDOW_S / 2 and size and self._throttled:
            text += "; the copies do not catch up: --throttle must be above what producers write"
        return Waiting(text, size + partitions, is_progress=True, partitions=partitions, bytes=size, seconds=seconds)

    # -- controllers

    def _controllers(self) -> None:
        self._repeat(self._change_voter)

    def _change_voter(self, state: ClusterState) -> None:
        """Add or remove one voter. Raises Waiting until the quorum has only new voters.

        All new voters are added before an old one is removed, and the quorum leader is removed last.
        """
        voters, fetching = {row.node_id: row for row in state.quorum.voters}, _fetching(state)
        joining, leaving = sorted(self.plan.controllers.keys() - voters.keys()), self.plan.old & voters.keys()
        if not (left := len(joining) + len(leaving)):
            return
        node_id = (
            joining[0] if joining else min(leaving, key=lambda one: (one == state.quorum.leader_id, one in fetching))
        )
        after = voters.keys() ^ {node_id}
        down = self.plan.controllers.keys() - fetching.keys()
        if down or 2 * len(after & fetching.keys()) <= len(after):
            down |= after - fetching.keys()
            raise Waiting(f"waiting for {nodes_text(down)}: the quorum needs it", left, nodes=sorted(down))
        if not joining:
            # A former leader may still list a removed voter, so only a second successful removal proves that it
            # rejoined.
            was_voter = self.client.run(
                membership.remove_voter(state.cluster_id, node_id, voters[node_id].directory_id)
            )
            if was_voter and node_id in self._removed:
                raise Stopped(f"node {node_id} has become a voter again: switch off controller.quorum.auto.join.enable")
            self._removed.add(node_id)
        elif (listener := self.plan.controllers[node_id]) is not None:
            self.client.run(membership.add_voter(state.cluster_id, node_id, fetching[node_id].directory_id, listener))
        raise Waiting(f"node {node_id} {'votes' if joining else 'no longer votes'}", left, is_progress=True)

    # -- leave

    def _leave(self) -> None:
        self._repeat(self._let_go)
        if features.is_unregistering_controllers_supported(self.plan.levels[features.METADATA_VERSION]):
            for node_id in sorted(self.plan.old):
                self._until(partial(self._unregister_controller, node_id))
        if self.plan.nodes:
            new_nodes.forget_old_controllers(self.plan.nodes, self._options)
        self._until(lambda: self._mark(()))

    def _unregister_controller(self, node_id: int) -> None:
        self.client.run(membership.unregister_controller(node_id))

    def _let_go(self, state: ClusterState) -> None:
        """Unregister the old brokers once they are empty. Raises Waiting until all old nodes have exited."""
        old = self.plan.old
        serving = old.intersection(serving_brokers(state))
        if cordons.are_supported(self.plan.levels):
            for node_id in serving - self._cordons.keys():  # so that no further topic is placed on it
                self.client.run(cordons.cordon(node_id))
                self._cordons[node_id] = True
        self._move(state)
        self._change_voter(state)
        for node_id in serving:
            if stored := self.client.run(topics.log_sizes(node_id, is_strict=True)):
                raise Waiting(f"node {node_id} still stores {counted(len(stored), 'partition')}", nodes=[node_id])
        running = self._running(state)
        registered = {node.node_id for node in state.nodes if node.node_id in old and BROKER in node.roles}
        # klamm exits when it is unregistered. Kafka must stop first, or its controlled shutdown would never finish.
        ends_itself = self._options.engine == KAFKA
        for node_id in (registered - running - serving) | (serving if ends_itself else set()):
            self.client.run(membership.unregister_broker(node_id))
        left = running | registered
        if not ends_itself and (alive := running | serving):
            text = f"stop {nodes_text(old)} now: the new nodes have everything"
            raise Waiting(text, len(left), nodes=sorted(alive))
        if left:
            raise Waiting(f"waiting for {nodes_text(left)} to end", len(left), is_progress=True)

    def _running(self, state: ClusterState) -> set[int]:
        """Return the old nodes that may still be running.

        This method remembers when each node was last seen fetching, because a newly elected quorum leader does not list
        its observers immediately.
        """
        now_s, fetching = self._clock.monotonic(), _fetching(state)
        for node_id in self.plan.old:
            heard_s = self._heard_s.setdefault(node_id, now_s)
            if node_id in fetching:
                self._heard_s[node_id] = max(heard_s, now_s - (fetching[node_id].fetched_ms_ago or 0) / 1000)
        return {node_id for node_id, heard_s in self._heard_s.items() if now_s - heard_s < _GONE_S}

    # -- retries

    def _repeat(self, attempt: Callable[[ClusterState], R]) -> R:
        """Retry `attempt` like `_until`, passing it a fresh cluster state each time."""

        def with_state() -> R:
            if self._options.is_local:
                for node in self.plan.nodes:
                    if cause := new_nodes.failure(node):
                        raise Stopped(f"node {node.node_id} has ended: {cause}")
            self.client.metadata()  # a node can come back at another address
            return attempt(self.client.run(describe_cluster()))

        return self._until(with_state)

    def _until(self, attempt: Callable[[], R]) -> R:
        """Retry `attempt` while it raises Waiting or a transient error.

        Raises Stopped if the attempts make no progress within the timeout.
        """
        least, deadline_s, pause_s = float("inf"), self._clock.monotonic() + self._timeout_s, _PAUSE_FIRST_S
        while True:
            try:
                return attempt()
            except Waiting as raised:
                waiting = raised
            except KafkaError as error:
                if isinstance(error, Refused) or not (
                    error.code in _TRANSIENT_ERRORS or errors.info(error.code).retriable
                ):
                    raise
                waiting = Waiting(f"trying again: {failure_text(error)}")
                self.close()
                self._servers = [*self._servers[1:], self._servers[0]]
            self._on_waiting(waiting)
            if waiting.left < least:
                least, deadline_s = waiting.left, self._clock.monotonic() + self._timeout_s
            elif self._clock.monotonic() > deadline_s:
                raise Stopped(f"no progress in {duration_text(self._timeout_s)} (--timeout): {waiting}")
            self._clock.sleep(pause_s)
            pause_s = min(pause_s * 2, _PAUSE_MAX_S)


def _fetching(state: ClusterState) -> dict[int, QuorumReplica]:
    """Return the nodes that currently fetch the metadata log.

    Stale quorum entries are skipped, such as the former entry of a node that has lost its disk.
    """
    rows = (*state.quorum.voters, *state.quorum.observers)
    return {row.node_id: row for row in rows if row.fetched_ms_ago is not None and row.fetched_ms_ago < _GONE_S * 1000}
