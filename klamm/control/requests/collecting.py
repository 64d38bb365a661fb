"""Collects the raw request logs of a cluster's brokers, wherever they run and whether or not they are running.

A broker in this process keeps its recorder across restarts, and the recorder is read directly. The log of a broker in a
child process is copied over the pipe one block at a time, and is moved here before that process is stopped. So the
requests during its shutdown are missing, and the log is lost if the process crashes or is killed from outside.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from typing import TYPE_CHECKING, Final

from klamm.control.node_context import per_engine
from klamm.kproto.errors import KafkaError
from klamm.server.network.request_log import Block, Entry, RequestRecorder
from klamm.system import real_time
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Collection

    from klamm.control.call import ControlledCluster
    from klamm.control.controlled_nodes import ControlledNode
    from klamm.control.node_context import NodeContext

_CLOCK_STEP_MS: Final = 100.0
_NAMES_MAX: Final = 100_000


class NodeLog(NamedTuple):
    """A copy of some rings of one broker. Each list of entries is in order of arrival.

    The requests that arrived after `complete_since_s` are all there. `dropped` counts the evicted ones.
    """

    node_id: int
    rings: list[list[Entry]]
    dropped: int
    topic_names: dict[bytes, str]
    complete_since_s: float = -math.inf


class _Overview(NamedTuple):
    """The state of a child process's recorder. `blocks` and `dropped` have an item for each ring."""

    blocks: list[list[int]]
    dropped: list[int]
    topic_names: dict[bytes, str]


class _Saved(RequestRecorder):
    """The log of a broker's earlier child processes."""

    def __init__(self) -> None:
        self.names: dict[bytes, str] = {}
        super().__init__(lambda: self.names)


class Collector:
    """A cluster's singleton that reads, saves and clears the logs of all brokers."""

    def __init__(self) -> None:
        self._saved: dict[int, _Saved] = {}
        self._moving = asyncio.Lock()
        """Held while entries move from a child process, so that a reader sees each entry exactly once."""
        self._epoch_ms = _epoch_ms()
        self.stopped_s = 0.0
        """When a control has last stopped or killed a broker, on the recorders' clock."""

    def epoch_ms(self) -> float:
        """Return the wall time at which the recorders' clock was 0.

        The result changes only with a reset or if the system's time jumps, so that the times of two calls compare.
        """
        if abs((now_ms := _epoch_ms()) - self._epoch_ms) > _CLOCK_STEP_MS:
            self._epoch_ms = now_ms
        return self._epoch_ms

    def _recorder(self, node: ControlledNode) -> RequestRecorder:
        """Return the part of a broker's log that is in this process."""
        own: RequestRecorder | None = getattr(node, "request_recorder", None)
        return own or self._saved.get(node.serving.node_id) or self._saved.setdefault(node.serving.node_id, _Saved())

    def _is_in_child(self, node: ControlledNode) -> bool:
        return node.is_ready and isinstance(self._recorder(node), _Saved)

    async def read(self, node: ControlledNode, rings: Collection[int]) -> NodeLog:
        """Return the entries in a broker's rings with these indexes."""
        async with self._moving:
            here = self._recorder(node)
            entries = {ring: [each for block in here.rings[ring].blocks for each in block.entries] for ring in rings}
            dropped, names = sum(here.rings[ring].dropped for ring in rings), dict(here.topic_names())
            starts_s = [_first_s(entries[ring]) for ring in rings if here.rings[ring].dropped]
            if self._is_in_child(node):
                with contextlib.suppress(KafkaError):  # it has crashed
                    overview: _Overview = await node.call(_overview, ())
                    names |= overview.topic_names
                    for ring in rings:
                        copied, evicted = await _copy_ring(node, ring, overview)
                        entries[ring] += copied
                        dropped += evicted
                        starts_s += [_first_s(copied)] if evicted else []
        return NodeLog(node.serving.node_id, list(entries.values()), dropped, names, max(starts_s, default=-math.inf))

    async def newest_s(self, node: ControlledNode) -> float | None:
        """Return the arrival time of a broker's newest entry, on the recorders' clock."""
        async with self._moving:
            if self._is_in_child(node):
                with contextlib.suppress(KafkaError):
                    newest: float | None = await node.call(_newest_in_child, ())
                    if newest is not None:
                        return newest
            return _newest_s(self._recorder(node))

    async def open_connections(self, node: ControlledNode) -> set[int]:
        """Return the numbers that a broker's open client connections have in its log."""
        try:
            numbers: set[int] = await node.call(_open_connections, ())
        except KafkaError:  # it is not running
            numbers = set()
        return numbers

    async def save(self, node: ControlledNode) -> None:
        """Move the log of a broker in a child process to this process. Raises KafkaError if the child has exited."""
        self.stopped_s = real_time.monotonic()
        if not isinstance(saved := self._recorder(node), _Saved):
            return
        async with self._moving:
            overview: _Overview = await node.call(_overview, ())
            saved.names = dict(list((saved.names | overview.topic_names).items())[-_NAMES_MAX:])
            for index, ring in enumerate(saved.rings):
                is_last = False
                while not is_last:
                    block, dropped, is_last = await node.call(_take_block, (index,))
                    ring.dropped += dropped
                    if block.size_bytes:
                        ring.add_block(block.entries, block.size_bytes)

    async def clear(self, cluster: ControlledCluster) -> None:
        async with self._moving:
            self._epoch_ms = _epoch_ms()
            for node in cluster.brokers:
                _clear(self._recorder(node))
                if self._is_in_child(node):
                    with contextlib.suppress(KafkaError):
                        await node.call(_clear_in_child, ())


async def _copy_ring(node: ControlledNode, ring: int, overview: _Overview) -> tuple[list[Entry], int]:
    """Return the entries of a ring in a child process, and the number of requests that were evicted before them."""
    entries: list[Entry] = []
    dropped = overview.dropped[ring]
    for number in overview.blocks[ring]:
        block, dropped_now = await node.call(_copy_block, (ring, number))
        if block is None:  # evicted meanwhile, like the blocks before it
            entries, dropped = [], dropped_now
        else:
            entries += block.entries
    return entries, dropped


def _first_s(entries: list[Entry]) -> float:
    return entries[0].time_s if entries else real_time.monotonic()


def _epoch_ms() -> float:
    # A pause between the two readings makes the difference too large, so the smallest difference is the best.
    return min(-1000 * real_time.monotonic() + real_time.time_ns() / 1e6 for _ in range(3))


def _newest_s(recorder: RequestRecorder) -> float | None:
    times = (block.entries[-1].time_s for ring in recorder.rings for block in ring.blocks if block.entries)
    return max(times, default=None)


def _clear(recorder: RequestRecorder) -> None:
    for ring in recorder.rings:
        ring.clear()


# -- inside a broker --


@per_engine(lambda engine: engine.open_connections)
def _open_connections(context: NodeContext) -> set[int]:
    connections = (connection for _, connection in context.broker.listeners.connections())
    return {each.log.number for each in connections if each.log is not None and each.is_open and not each.has_eof}


# -- inside a broker in a child process --


def _recorder_of(context: NodeContext) -> RequestRecorder:
    recorder = context.broker.listeners.recorder
    assert recorder is not None
    return recorder


def _overview(context: NodeContext) -> _Overview:
    recorder = _recorder_of(context)
    return _Overview(
        [[block.number for block in ring.blocks] for ring in recorder.rings],
        [ring.dropped for ring in recorder.rings],
        dict(recorder.topic_names()),
    )


def _copy_block(context: NodeContext, index: int, number: int) -> tuple[Block | None, int]:
    ring = _recorder_of(context).rings[index]
    return next((block for block in ring.blocks if block.number == number), None), ring.dropped


def _take_block(context: NodeContext, index: int) -> tuple[Block, int, bool]:
    """Remove a ring's oldest block.

    Return the block, the number of requests that were evicted since the last call, and whether the ring is now empty.
    """
    ring = _recorder_of(context).rings[index]
    if is_last := not ring.full:
        ring.close_block()
    dropped, ring.dropped = ring.dropped, 0
    return ring.full.popleft(), dropped, is_last


def _newest_in_child(context: NodeContext) -> float | None:
    return _newest_s(_recorder_of(context))


def _clear_in_child(context: NodeContext) -> None:
    _clear(_recorder_of(context))
