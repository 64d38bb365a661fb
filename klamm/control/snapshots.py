"""The `snapshot` and `restore` controls.

A snapshot is a copy of all nodes' in-memory disks, taken at one moment. `restore` kills the nodes and starts them on
copies of these disks. Client requests are held meanwhile, because clients remember state that the nodes have just lost:
see `restore_fixups.py`.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Protocol, cast

from klamm.control import restore_fixups, sequences
from klamm.control.advance import Aged, remember_ages
from klamm.control.call import ControlCall, ControlledCluster, Node
from klamm.control.client_connections import ClientConnections
from klamm.control.deletion_report import report_deletion
from klamm.control.errors import CONFLICT, NOT_FOUND, ControlError, NotYet
from klamm.control.hold import hold_requests, released_at_exit
from klamm.control.open_transactions import GRACE_MS, abort_transactions, drain_transactions
from klamm.control.replicas import await_replication
from klamm.control.schema_ids import reserve_schema_ids
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.request import TopicPartition
from klamm.log.disk.log_ages import LogAges
from klamm.log.disk.memory_disk import MemoryDisk
from klamm.metadata.image.image import MetadataImage
from klamm.server.broker import Broker
from klamm.server.topic_listing import INTERNAL_TOPICS
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.coordinators.transactions.transaction import Transaction
    from klamm.server.node import Node as Server


class NodeInMemory(Node, Protocol):
    """The further attributes of a `NodeInProcess` that snapshots need. `node` is the server of its latest run."""

    disk: MemoryDisk
    node: Server


class Snapshot(NamedTuple):
    """One snapshot. `disks` is keyed by node id. A restore uses copies, so the snapshot can be restored again."""

    disks: Mapping[int, MemoryDisk]
    image: MetadataImage
    ages: LogAges


class Snapshots:
    """The snapshots of a cluster, numbered from 1. `epochs` has the highest leader epochs that clients may know."""

    def __init__(self) -> None:
        self.taken: list[Snapshot] = []
        self.epochs: dict[TopicPartition, int] = {}


async def snapshot(order: ControlCall) -> dict[str, Any]:
    nodes = await _nodes_in_memory(order, "snapshot")

    async def take() -> Snapshot:
        """Copy the disks without awaiting, so that no node changes anything in between."""
        if down := [node.serving.node_id for node in nodes if not node.is_ready]:
            raise ControlError(CONFLICT, f"node {down[0]} is not running: a snapshot needs all nodes")
        _check_transactions(nodes)
        for node in nodes:
            node.node.log_dirs.checkpoint_log_start_offsets()
            node.node.log_dirs.checkpoint_high_watermarks()
        disks = {node.serving.node_id: node.disk.copy() for node in nodes}
        return Snapshot(disks, _latest_image(nodes), order.cluster.singleton(Aged).ages)

    taken = order.cluster.singleton(Snapshots).taken
    async with released_at_exit(order):
        await _drain(order)
        await hold_requests(order, None)
        await _await_no_transaction(order, nodes)
        await order.wait_for_metadata()
        await await_replication(order)
        taken.append(await order.retry(take))
    return {"id": len(taken)}


async def restore(order: ControlCall, *, id: int, details: bool = False) -> dict[str, Any]:
    nodes, snapshots = await _nodes_in_memory(order, "restore"), order.cluster.singleton(Snapshots)
    if not 1 <= id <= len(snapshots.taken):
        ids = f"the ids are 1 to {len(snapshots.taken)}" if snapshots.taken else "none has been taken"
        raise ControlError(NOT_FOUND, f"there is no snapshot {id}: {ids}")
    wanted = snapshots.taken[id - 1]
    stopped = [node for node in nodes if not node.is_ready]

    async def replace_nodes() -> restore_fixups.Known:
        known = await _end_all(order, nodes, connections)
        restore_fixups.raise_epochs(snapshots.epochs, known.image, wanted.image)
        remember_ages(order, wanted.ages)
        for node in nodes:
            node.disk = wanted.disks[node.serving.node_id].copy()
        order.waits_for("the nodes are starting")
        await _start_all(order.cluster, nodes)
        connections.attach(_brokers(nodes))
        await restore_fixups.continue_metadata(order, known, wanted.image, snapshots.epochs)
        await restore_fixups.continue_producers(order, known)
        await refusing_fetches.enter_async_context(members.expelled(order))
        return known

    async with contextlib.AsyncExitStack() as refusing_fetches:
        with ClientConnections() as connections:
            async with released_at_exit(order):
                await (drain_transactions(order, GRACE_MS, GRACE_MS) if stopped else _drain(order))
                await connections.pause(order, _brokers(nodes))
                await hold_requests(order, None)
                if stopped:
                    await order.uninterrupted(_start_stopped(order, stopped))
                await _await_no_transaction(order, nodes)
                members = await restore_fixups.FormerMembers.of(order)
                await reserve_schema_ids(order)
                known = await order.uninterrupted(replace_nodes())
        result = {"rejoined_members": await members.await_aware(order)}
    newer = [topic.name for key, topic in known.image.topics.by_id.items() if key not in wanted.image.topics.by_id]
    deletion = report_deletion(
        order, "restore", f"all changes since snapshot {id}", topics=set(newer) - INTERNAL_TOPICS
    )
    return result | deletion if details else result


async def _start_stopped(order: ControlCall, stopped: Sequence[Node]) -> None:
    """Start the stopped nodes on their own data, because only they know some sequences, epochs, members and schema ids.

    Client requests are held, so transactions that the outage has left open cannot finish. They are aborted.
    """
    order.waits_for("the stopped nodes are starting")
    await _start_all(order.cluster, stopped)
    await order.wait_for_metadata()
    await order.require_all_brokers(includes_stopped=True)
    await abort_transactions(order)


async def _drain(order: ControlCall) -> None:
    """Give open transactions half of the timeout to finish. The rest of the control needs the other half."""
    await drain_transactions(order, 500 * order.timeout_s, math.inf)


async def _await_no_transaction(order: ControlCall, nodes: Sequence[NodeInMemory]) -> None:
    """Wait until all transactions have ended. Raises ControlError if one is open."""

    async def check() -> None:
        _check_transactions(nodes)

    await order.retry(check)


async def _end_all(
    order: ControlCall, nodes: Sequence[NodeInMemory], connections: ClientConnections
) -> restore_fixups.Known:
    """Kill all nodes, and return their last state."""
    watchers: list[sequences.BrokerSequences] = await order.cluster.run_on_running_brokers(sequences.watcher)

    async def attempt() -> dict[str, Transaction]:
        _check_transactions(nodes)
        transactions = restore_fixups.transactions_of(_brokers(nodes))
        for broker in _brokers(nodes):
            connections.detach(broker)
        await asyncio.gather(*(order.cluster.end_node(node, is_clean=False) for node in nodes))
        return transactions

    transactions = await order.retry(attempt)
    return restore_fixups.Known(_latest_image(nodes), transactions, sequences.merged(each.read() for each in watchers))


async def _nodes_in_memory(order: ControlCall, control: str) -> list[NodeInMemory]:
    """Return all nodes. Raises ControlError unless they all run in this process and have their data in memory."""
    for node_id, node in order.cluster.nodes.items():
        disk = getattr(node, "disk", None)
        if not isinstance(disk, MemoryDisk):
            reason = "runs in a process of its own" if disk is None else "has its data on disk"
            message = f"{control} needs all nodes in the memory of one process, but node {node_id} {reason}"
            raise ControlError(CONFLICT, message)
    if order.cluster.running_brokers:
        await order.require_all_brokers(includes_stopped=True)
    return [cast(NodeInMemory, node) for node in order.cluster.nodes.values()]


def _brokers(nodes: Sequence[NodeInMemory]) -> list[Broker]:
    return [node.node.broker for node in nodes if node.is_ready and "broker" in node.serving.roles]


def _latest_image(nodes: Sequence[NodeInMemory]) -> MetadataImage:
    return max((node.node.metadata.image for node in nodes), key=lambda image: image.offset)


def _check_transactions(nodes: Sequence[NodeInMemory]) -> None:
    """Raise ControlError if a transaction is open, and a retriable error if one is completing or not loaded yet."""
    brokers = _brokers(nodes)
    if any(broker.has_transactions and broker.transactions.runtime.is_loading for broker in brokers):
        raise KafkaError(errors.COORDINATOR_LOAD_IN_PROGRESS)
    for name, transaction in restore_fixups.transactions_of(brokers).items():
        if transaction.is_ending:
            raise NotYet(f"the transaction of {name} has not ended")
        if transaction.state.text == "Ongoing":
            raise ControlError(CONFLICT, f"the transaction of {name} is open: end it, or let it time out with advance")


async def _start_all(cluster: ControlledCluster, nodes: Sequence[Node]) -> None:
    """Start the nodes concurrently, because each needs the quorum. Raises ControlError."""
    try:
        async with asyncio.TaskGroup() as starts:
            for node in nodes:
                starts.create_task(cluster.start_node(node))
    except ExceptionGroup as failures:
        raise ControlError(CONFLICT, f"a node did not start for the restore: {failures.exceptions[0]}") from None
