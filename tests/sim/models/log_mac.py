"""The log simulation with macOS's two kinds of sync, on one or several devices.

Logs share their full syncs when they are created and closed, so this also cuts the power during a clean shutdown, and
checks the topic ids.
"""

from __future__ import annotations

from tests.sim.models.log import TOPIC_ID, World
from tests.sim.models.log_busy import BusyCompactingWorld, BusyWorld
from tests.sim.models.log_compaction import CompactingWorld


class MacWorld(World):
    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        # A partition's directory can be a link to another device.
        places = [*self.paths, *(f"{path}/{topic}-0" for path in self.paths for topic in self.configs)]
        self.disk.imitate_macos([place for place in places if self.rng.random() < 0.4])
        self._synced_ids: set[str] = set()
        """The topics whose `partition.metadata` must survive, if their directory does."""

    def _load(self) -> None:
        super()._load()
        for topic, ledger in self.ledgers.items():
            log = self.dirs.get(topic, 0)
            if log is None:
                self._synced_ids.discard(topic)
            elif topic in self._synced_ids and log.topic_id != TOPIC_ID:
                ledger.fail("the topic id is lost")

    def _start(self) -> None:
        super()._start()
        for topic in self.configs:
            self._watch_topic_id(topic)

    def _watch_topic_id(self, topic: str) -> None:
        log = self.dirs.get(topic, 0)
        if log is None or (log.topic_id is not None and not log.jobs.running):
            return
        log.assign_topic_id(TOPIC_ID)

        def written(_: Exception | None) -> None:
            if not log.is_offline and not log.jobs.retries:
                self._synced_ids.add(topic)
                self.counts["topic ids synced"] += 1

        log.jobs.finished().then(written)

    def _close(self) -> None:
        if self.rng.random() < 0.5:
            self.counts["cuts planned during a stop"] += 1
            self.disk.cut_power_after(self.rng.randrange(60 * len(self.configs)))
        super()._close()
        self.disk.heal()


class MacCompactingWorld(MacWorld, CompactingWorld):
    pass


class MacBusyWorld(MacWorld, BusyWorld):
    pass


class MacBusyCompactingWorld(MacWorld, BusyCompactingWorld):
    pass
