"""The `snapshot` and `restore` controls.

A snapshot is a copy of all nodes' in-memory disks, taken at one moment. `restore` kills the nodes and starts them on
copies of these disks. Client requests are held meanwhile, because clients remember state that the nodes have just lost:
see `rollback/restore_fixups.py`.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Protocol, cast

from klamm.control import results
from klamm.control.call import ControlCall, ControlledCluster
from klamm.control.controlled_nodes import ControlledNode
from klamm.control.disruptions.advance import ClusterAges, remember_ages
from klamm.control.disruptions.recovery import keep_wider_failures, recover
from klamm.control.disruptions.replicas import await_replication
from klamm.control.errors import CONFLICT, NOT_FOUND, ControlError, NotYet
from klamm.control.node_context import NodeContext
from klamm.control.rollback import restore_fixups, sequences
from klamm.control.rollback.client_connections import ClientConnections
from klamm.control.rollback.deletion_report import report_deletion
from klamm.control.rollback.former_topics import definitions_in, note_deletion
from klamm.control.rollback.hold import hold_requests, released_at_exit
from klamm.control.rollback.open_transactions import GRACE_MS, abort_transactions, drain_transactions
from klamm.control.rollback.schema_ids import reserve_schema_ids
from klamm.control.rollback.transaction_fence import fenced_transactions
from klamm.control.tracking.creations import keep_definitions
from klamm.control.tracking.group_events import SavedEvents
from klamm.control.tracking.settlement_logs import forget_settlements
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.request import TopicPartition
from klamm.log.disk.log_ages import LogAges
from klamm.log.disk.memory_disk import MemoryDisk
from klamm.metadata.image.image import MetadataImage
from klamm.runtime.steps import Work
from klamm.server.broker import Broker
from klamm.server.config.log_levels import replace_levels
from klamm.server.topic_listing import INTERNAL_TOPICS
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.coordinators.transactions.transaction import Transaction
    from klamm.server.node import Node as Server


class NodeInMemory(ControlledNode, Protocol):
    """A `ControlledNode` with the additional attributes of `NodeInProcess` that snapshots need.

    `node` is the `Server` object that was created when the node last started.
    """

    disk: MemoryDisk
    node: Server


class Snapshot(NamedTuple):
    """One snapshot. `disks` and `log_levels` are keyed by node id. A restore uses copies, so it can be repeated."""

    disks: Mapping[int, MemoryDisk]
    image: MetadataImage
    ages: LogAges
    log_levels: Mapping[int, Mapping[str, int]]


class Snapshots:
    """The snapshots of a cluster, numbered from 1. `epochs` has the highest leader epochs that clients may know."""

    def __init__(self) -> None:
        self.taken: list[Snapshot] = []
        self.epochs: dict[TopicPartition, int] = {}


async def snapshot(call: ControlCall) -> results.SnapshotId:
    nodes = await _nodes_in_memory(call, "snapshot")
    _require_all_nodes(call.cluster)

    async def take() -> Snapshot:
        """Copy the disks of all nodes. This never awaits, so that no node can write while the copies are made."""
        _require_all_nodes(call.cluster)
        _check_transactions(nodes)
        for node in nodes:
            node.node.log_dirs.checkpoint_log_start_offsets()
            node.node.log_dirs.checkpoint_high_watermarks()
        disks = {node.serving.node_id: node.disk.copy() for node in nodes}
        levels = {node.serving.node_id: node.node.broker.log_levels for node in nodes}
        return Snapshot(disks, _latest_image(nodes), call.cluster.singleton(ClusterAges).ages, levels)

    taken = call.cluster.singleton(Snapshots).taken
    async with released_at_exit(call):
        await _drain(call)
        await hold_requests(call, None)
        await _await_no_transaction(call, nodes)
        await call.wait_for_metadata()
        await call.run_on_brokers(_store_share_starts)
        await await_replication(call)
        taken.append(await call.retry(take))
    return {"id": len(taken)}


def _require_all_nodes(cluster: ControlledCluster) -> None:
    for node_id in cluster.unavailable_ids:
        node = cluster.nodes[node_id]
        state = cluster.state_of(node) if node.is_ready else "not running"
        raise ControlError(CONFLICT, f"node {node_id} is {state}: a snapshot needs all nodes")


def _store_share_starts(context: NodeContext) -> Work[None]:
    """Store where new share groups begin. Otherwise one that starts at `latest` would skip records after a restore."""
    if context.broker.has_shares:
        for partition in list(context.broker.shares.partitions):
            yield from partition.store_start()


async def restore(call: ControlCall, *, id: int) -> results.Restored:
    nodes, snapshots = await _nodes_in_memory(call, "restore"), call.cluster.singleton(Snapshots)
    if not 1 <= id <= len(snapshots.taken):
        ids = f"the ids are 1 to {len(snapshots.taken)}" if snapshots.taken else "none has been taken"
        raise ControlError(NOT_FOUND, f"there is no snapshot {id}: {ids}")
    wanted = snapshots.taken[id - 1]
    keep_wider_failures(call, "restore")
    await recover(call)
    stopped = [node for node in nodes if not node.is_ready]

    async def replace_nodes() -> restore_fixups.StateBeforeRestore:
        known = await _end_all(call, nodes, connections)
        restore_fixups.raise_epochs(snapshots.epochs, known.image, wanted.image)
        remember_ages(call, wanted.ages)
        await call.cluster.singleton(SavedEvents).forget(call)
        await forget_settlements(call)
        for node in nodes:
            node.disk = wanted.disks[node.serving.node_id].copy()
        call.waits_for("the nodes are starting")
        await _start_all(call.cluster, nodes)
        for node in nodes:
            replace_levels(node.node.broker, wanted.log_levels[node.serving.node_id])
        connections.attach(_brokers(nodes))
        await restore_fixups.continue_metadata(call, known, wanted.image, snapshots.epochs)
        await restore_fixups.continue_producers(call, known)
        await refusing_fetches.enter_async_context(members.expelled(call))
        return known

    async with contextlib.AsyncExitStack() as refusing_fetches, fenced_transactions(call) as transactions:
        with ClientConnections() as connections:
            async with released_at_exit(call):
                await (drain_transactions(call, GRACE_MS, GRACE_MS) if stopped else _drain(call))
                await connections.pause(call, _brokers(nodes))
                await hold_requests(call, None)
                if stopped:
                    await call.uninterrupted(_start_stopped(call, stopped))
                await _await_no_transaction(call, nodes)
                members = await restore_fixups.FormerMembers.of(call)
                await restore_fixups.fence_members(call)
                await transactions.reject(members.groups)
                await reserve_schema_ids(call)
                restored = definitions_in(wanted.image)
                deleted = {
                    key: each for key, each in definitions_in(_latest_image(nodes)).items() if key not in restored
                }
                await keep_definitions(call)
                await note_deletion(call, deleted, [each.name for each in restored.values()])
                known = await call.uninterrupted(replace_nodes())
        rejoined = await members.await_aware(call)
    newer = [topic.name for key, topic in known.image.topics.by_id.items() if key not in wanted.image.topics.by_id]
    deletion = report_deletion(call, "restore", f"all changes since snapshot {id}", topics=set(newer) - INTERNAL_TOPICS)
    return results.Restored(rejoined_members=rejoined, **deletion)


async def _start_stopped(call: ControlCall, stopped: Sequence[ControlledNode]) -> None:
    """Start the stopped nodes with their current data.

    This is needed because some producer sequences, epochs, members and schema ids may be known only to these nodes.
    Transactions that the outage has left open are aborted, because they cannot finish while client requests are paused.
    """
    call.waits_for("the stopped nodes are starting")
    await _start_all(call.cluster, stopped)
    await call.wait_for_metadata()
    await call.require_all_brokers(includes_stopped=True)
    await abort_transactions(call)


async def _drain(call: ControlCall) -> None:
    """Give open transactions half of the timeout to finish. The rest of the control needs the other half."""
    await drain_transactions(call, 500 * call.timeout_s, math.inf)


async def _await_no_transaction(call: ControlCall, nodes: Sequence[NodeInMemory]) -> None:
    """Wait until all transactions have ended. Raises ControlError if one is open."""

    async def check() -> None:
        _check_transactions(nodes)

    await call.retry(check)


async def _end_all(
    call: ControlCall, nodes: Sequence[NodeInMemory], connections: ClientConnections
) -> restore_fixups.StateBeforeRestore:
    """Kill all nodes, and return their last state."""
    watchers: list[sequences.BrokerSequences] = await call.cluster.run_unless_paused(sequences.watcher)

    async def attempt() -> dict[str, Transaction]:
        _check_transactions(nodes)
        transactions = restore_fixups.transactions_of(_brokers(nodes))
        for broker in _brokers(nodes):
            connections.detach(broker)
        await call.cluster.kill_nodes(nodes)
        return transactions

    transactions = await call.retry(attempt)
    return restore_fixups.StateBeforeRestore(
        _latest_image(nodes), transactions, sequences.merged(each.read() for each in watchers)
    )


async def _nodes_in_memory(call: ControlCall, control: str) -> list[NodeInMemory]:
    """Return all nodes. Raises ControlError unless they all run in this process and have their data in memory."""
    for node_id, node in call.cluster.nodes.items():
        disk = getattr(node, "disk", None)
        if not isinstance(disk, MemoryDisk):
            reason = "runs in a process of its own" if disk is None else "has its data on disk"
            message = f"needs all nodes in the memory of one process, but node {node_id} {reason}"
            raise ControlError(CONFLICT, message, prefix=f"{control} ")
    if call.cluster.available_brokers:
        await call.require_all_brokers(includes_stopped=True)
    return [cast(NodeInMemory, node) for node in call.cluster.nodes.values()]


def _brokers(nodes: Sequence[NodeInMemory]) -> list[Broker]:
    return [node.node.broker for node in nodes if node.is_ready and node.serving.is_broker]


def _latest_image(nodes: Sequence[NodeInMemory]) -> MetadataImage:
    return max((node.node.metadata.image for node in nodes), key=lambda image: image.offset)


def _check_transactions(nodes: Sequence[NodeInMemory]) -> None:
    """Check that no transaction is in progress.

    Raises ControlError if a transaction is open. Raises a retriable error if a transaction is completing, or if a
    coordinator is still loading.
    """
    brokers = _brokers(nodes)
    if any(broker.has_transactions and broker.transactions.runtime.is_loading for broker in brokers):
        raise KafkaError(errors.COORDINATOR_LOAD_IN_PROGRESS)
    for name, transaction in restore_fixups.transactions_of(brokers).items():
        if transaction.is_ending:
            raise NotYet(f"the transaction of {name} has not ended")
        if transaction.state.text == "Ongoing":
            raise ControlError(CONFLICT, f"the transaction of {name} is open: end it, or let it time out with advance")


async def _start_all(cluster: ControlledCluster, nodes: Sequence[ControlledNode]) -> None:
    """Start the nodes. Raises ControlError if one fails to start.

    They start concurrently, because no node becomes ready before the quorum has formed.
    """
    try:
        async with asyncio.TaskGroup() as starts:
            for node in nodes:
                starts.create_task(cluster.start_node(node))
    except ExceptionGroup as failures:
        raise ControlError(CONFLICT, f"a node did not start for the restore: {failures.exceptions[0]}") from None
