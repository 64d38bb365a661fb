"""Lets a control catch up with what clients have been told, before it reads the cluster.

Kafka acknowledges three things before every reader can see them:

- a change of the metadata, before all brokers have applied it;
- the end of a transaction, before its markers are written;
- a write with acks=1, and a marker, before the followers have copied it.

A control waits for these, in that order. It does not wait for an open transaction or for a stalled follower
(`stalled_followers.py`), because the test itself is the one that would have to release them. If it cannot finish
waiting, it warns, and continues with what is visible.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Collection, Mapping
from typing import TYPE_CHECKING, Final, TypeAlias

from klamm.control.engine_interface import NodeProgress
from klamm.control.node_context import per_engine
from klamm.findings import Kind
from klamm.kproto.errors import KafkaError
from klamm.runtime.tasks import spawn

if TYPE_CHECKING:
    from klamm.control.call import ControlCall
    from klamm.control.controlled_nodes import ControlledNode
    from klamm.control.node_context import NodeContext
    from klamm.kproto.request import TopicPartition

PartitionFinder: TypeAlias = "Callable[[ControlCall], Awaitable[Collection[TopicPartition]]]"

_LEAST_S: Final = 0.25
"""The time for catching up if the control has less left. Otherwise `timeout=0` would warn on any busy cluster."""
_LAST_STEP_S: Final = 0.5
"""How long the last attempt may overrun the deadline. The control itself needs the rest of its own extra time."""
_AFTERWARDS_S: Final = 3.0
"""The time that a control gets for its own work if catching up has timed out."""
_SILENT_S: Final = 2.0
"""The time after which a node that has not responded counts as dead, such as a process that got SIGSTOP."""


async def catch_up(call: ControlCall, *finders: PartitionFinder) -> set[TopicPartition]:
    """Wait until the metadata, and the partitions that each of the `finders` returns, show what was acknowledged.

    A finder runs after the partitions of the previous one have caught up, and only if the cluster is not idle.
    Returns the partitions in which a stalled follower keeps records hidden.
    """
    cluster = call.cluster
    if not cluster.available_brokers:
        return set()
    waiting = cluster.new_call(max(call.remaining_ms / 1000, _LEAST_S * cluster.slowness))
    hidden: set[TopicPartition] = set()
    try:
        async with asyncio.timeout(waiting.timeout_s + _LAST_STEP_S):
            progress = await _progress_of_nodes(waiting)
            if _is_idle(progress, len(cluster.nodes)):
                return hidden
            if not waiting.findings and cluster.has_quorum():  # a silent node would block this wait
                await waiting.wait_for_metadata()
            absent = cluster.nodes.keys() - progress.keys()
            for find in finders:
                from klamm.control.catching_up.in_flight import await_partitions

                hidden |= await await_partitions(waiting, await find(waiting), absent)
    except TimeoutError:
        call.extend(min(call.timeout_s, _AFTERWARDS_S))
        if waiting.missing is not None:  # the control's own requests will probably wait for the same reason
            call.silence = waiting.missing.reason
        waiting.add_finding(Kind.STALE_RESULT, f"after {waiting.timeout_s:.2g} s, {call.silence}")
    except KafkaError as error:
        waiting.add_finding(Kind.STALE_RESULT, str(error))
    for kind, reason in dict.fromkeys(waiting.findings):
        call.add_finding(kind, f"the result may lack the latest writes or commits: {reason}")
    return hidden


class _Questions:
    """The questions that nodes have not answered yet, each with the time at which it was asked."""

    def __init__(self) -> None:
        self.unanswered: dict[asyncio.Task[None], tuple[ControlledNode, float]] = {}

    def is_silent(self, node: ControlledNode, now_ms: float) -> bool:
        """Return whether a node has been silent for so long that another control need not wait for it again."""
        return any(
            each is node and now_ms - asked_ms >= 1000 * _SILENT_S for each, asked_ms in self.unanswered.values()
        )


async def _progress_of_nodes(call: ControlCall) -> dict[int, NodeProgress]:
    """Return the progress of each node that responds, by its id. Warns of a running node that stays silent."""
    progress: dict[int, NodeProgress] = {}
    questions, now_ms = call.cluster.singleton(_Questions), call.cluster.clock.monotonic_ms()

    async def ask(node: ControlledNode) -> None:
        with contextlib.suppress(KafkaError):  # the node has just stopped
            progress[node.serving.node_id] = await node.call(_progress, [list(call.cluster.nodes)])

    tasks = []
    for node in call.available:
        if not questions.is_silent(node, now_ms):
            task = spawn(ask(node), "ask a node for its progress")
            questions.unanswered[task] = node, now_ms
            task.add_done_callback(questions.unanswered.pop)
            tasks.append(task)
    if tasks:
        await asyncio.wait(tasks, timeout=min(_SILENT_S, call.timeout_s))
    for node, _ in questions.unanswered.values():
        if node.serving.node_id not in progress:
            call.add_finding(Kind.STALE_RESULT, f"node {node.serving.node_id} does not respond")
    return dict(progress)  # a late answer must not change the result


def _is_idle(progress: Mapping[int, NodeProgress], node_count: int) -> bool:
    has_one_version = len({each.metadata_offset for each in progress.values()}) == 1
    return len(progress) == node_count and has_one_version and all(each.is_idle for each in progress.values())


# -- inside a node --


@per_engine(lambda engine: engine.progress)
def _progress(context: NodeContext, own_ids: Collection[int]) -> NodeProgress:
    broker = context.broker
    offset = broker.metadata.current_offset
    if not broker.config.is_broker:
        return NodeProgress(offset, is_idle=True)
    has_foreign_broker = any(node_id not in own_ids for node_id in broker.metadata.image.cluster.unfenced)
    is_applying = broker.replicas.applied_offset(offset) < offset
    is_replicating = any(led.log.high_watermark < led.log.next_offset for led in broker.replicas)
    is_ending = broker.has_transactions and broker.transactions.may_have_unwritten_markers
    return NodeProgress(offset, is_idle=not (has_foreign_broker or is_applying or is_replicating or is_ending))
