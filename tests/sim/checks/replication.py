"""The invariants of the replication simulation."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from tests.sim.models.replication import SimBroker, World
    from tests.sim.models.replication_controller import Metadata


class Violation(Exception):
    """What must never be."""


class Checker:
    """What is committed, for ever: one value an offset."""

    def __init__(self) -> None:
        self.committed: list[tuple[int, int]] = []
        self.is_due = False
        """Whether something has changed of which `look` makes sure."""
        self._same: dict[int, int] = {}
        """How much of each broker's log is known to be what was committed."""
        self.acks = 0
        self.elections = 0
        self.cuts = 0

    def committed_at(self, broker: SimBroker, before: int, high_watermark: int) -> None:
        entries, committed = broker.log.entries, self.committed
        if high_watermark < before:
            raise Violation(f"the high watermark of {broker.node_id} went back from {before} to {high_watermark}")
        if high_watermark > len(entries):
            raise Violation(f"{broker.node_id} has its high watermark at {high_watermark} of {len(entries)}")
        for offset in range(before, high_watermark):
            if offset == len(committed):
                committed.append(entries[offset])
                self.is_due = True
            elif committed[offset] != entries[offset]:
                raise Violation(
                    f"{broker.node_id} commits {entries[offset]} at {offset}, where {committed[offset]} was committed"
                )

    def acknowledged(self, offset: int, value: int) -> None:
        self.acks += 1
        if offset >= len(self.committed) or self.committed[offset][1] != value:
            raise Violation(f"{value} was acknowledged at {offset}, where it is not committed")

    def elected(self, broker: SimBroker, metadata: Metadata) -> None:
        self.elections += 1
        has = broker.log.entries[: len(self.committed)]
        if metadata.version == broker.world.controller.now.version and has != self.committed:
            first = next((i for i, row in enumerate(self.committed) if i >= len(has) or has[i] != row), 0)
            raise Violation(f"{broker.node_id} was elected without what is committed at {first}")

    def cut(self, broker: SimBroker, offset: int) -> None:
        log = broker.log
        self.cuts += offset < log.log_end_offset
        if offset < log.high_watermark:
            raise Violation(f"{broker.node_id} cuts its log to {offset}, its high watermark is {log.high_watermark}")
        self.log_lost(broker, offset)

    def log_lost(self, broker: SimBroker, offset: int) -> None:
        """A broker's log has ended at `offset` for a moment."""
        self._same[broker.node_id] = min(self._same.get(broker.node_id, 0), offset)
        self.is_due = True

    def look(self, world: World) -> None:
        """What is committed is on every in-sync replica.

        Those that are down, or have come back and are not registered yet, are only called in sync: the controller takes
        them out before they can lead.
        """
        self.is_due = False
        now, committed = world.controller.now, self.committed
        for i in now.isr:
            broker, known = world.brokers[i], now.brokers[i]
            if not broker.is_up or broker.is_disk_failed or broker.epoch != known.epoch:
                continue
            same = self._same.get(i, 0)
            has, must_have = broker.log.entries[same : len(committed)], committed[same:]
            if has != must_have:
                at = next((n for n, row in enumerate(has) if row != must_have[n]), len(has))
                there, due = has[at : at + 3], must_have[at : at + 3]
                raise Violation(f"{i} is in sync and has {there} from {same + at} on, committed is {due}")
            self._same[i] = len(committed)
