"""Makes brokers lose acknowledged records, for the tests of the checks that must find such a loss."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from pathlib import Path

from compat.chaos.load import TOPIC, Load
from compat.chaos.loop import Row
from klamm.kproto import records


class LossyLoad(Load):
    """A load for one round with a loss. List it before `BrokerLoad` or `ClusterLoad`, and end it with `abandon`.

    After the fault, it neither waits for its producers nor flushes them, because a loss can block them for ever.
    """

    def forget(self, log_dirs: Iterable[Path]) -> None:
        """Truncate one partition before the batch with the highest acknowledged offset. The brokers must be down.

        A cut at a fixed share of the file would not do: while replication lags, it can miss all acknowledged records.
        """
        with self.ledger.lock:
            places = [write.place for write in self.ledger.promised if write.place]
        offset, partition = max((place.offset or 0, place.partition) for place in places)
        for log_dir in log_dirs:
            (segment,) = (log_dir / f"{TOPIC}-{partition}").glob("*.log")
            batches = records.batches(segment.read_bytes())
            segment.write_bytes(b"".join(batch.view for batch in batches if batch.last_offset < offset))

    def finish(self) -> Row:
        return {}

    def _wait_for(self, condition: Callable[[], bool], what: str) -> None:
        if not self.ledger.marked:  # the fault has not been injected yet
            super()._wait_for(condition, what)
