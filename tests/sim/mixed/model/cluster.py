"""All that the clients have been promised. It is plain data, so that a snapshot can copy it."""

import math
from collections import defaultdict
from contextlib import contextmanager

from klamm.metadata.image.image import TOPIC_RESOURCE
from tests.sim.checks.history import Violation
from tests.sim.mixed.model.partition import DAY_MS, Cleanup, PartitionModel
from tests.sim.mixed.model.register import Register, Write

RETENTION_MS = 7 * DAY_MS
"""Kafka's default for records, committed offsets and transactional ids."""


class Refused(Exception):
    """The cluster has refused an operation with an error that the other operations can explain."""


class Model:
    def __init__(self):
        self._ticks = 0
        self._registers = {}
        self._wipes = []
        """The writes to all registers whose key has a prefix, as (prefix, write)."""
        self._partitions = {}
        self.cleanups = defaultdict(Cleanup)
        self.partition_counts = {}
        """The acknowledged number of partitions, by topic id."""
        self.pending_deletions = defaultdict(list)
        """The offsets of unacknowledged DeleteRecords requests, by topic name and partition index."""
        self.sent = {}
        self.sent_by_key = defaultdict(list)
        self.commit_topics = {}
        """The id of the topic for which each offset was committed. The committed offsets are unique."""
        self.maybe_for_predecessor = set()
        """The offsets that were committed by name while a broker still knew a deleted topic of that name."""
        self.committed_by_id = set()
        """The offsets whose request had that id. The others may have reached a later topic of the same name."""
        self.accepted = {}
        """The ticks of the ShareFetch request and of the acknowledgement, by partition and offset."""
        self.released = {}
        """The same ticks for each acknowledgement that has released a record."""
        self.tokens = []
        self.time_ms = 0
        self.advanced_ms = 0

    def tick(self):
        self._ticks += 1
        return self._ticks

    @property
    def latest_time_ms(self):
        """The latest time that a broker can assume."""
        return self.time_ms + self.advanced_ms

    def partition(self, partition):
        if partition not in self._partitions:
            self._partitions[partition] = PartitionModel(partition, self)
        return self._partitions[partition]

    def send(self, sent):
        self.sent[sent.number] = sent
        self.sent_by_key[sent.topic, sent.index, sent.key].append(sent)

    def allow_cleanup(self, image):
        """Note what the topics' settings in a metadata image allow the brokers to remove."""
        for topic in image.topics.by_id.values():
            settings = image.config(TOPIC_RESOURCE, topic.name)
            cleanup = self.cleanups[topic.topic_id]
            policy = settings.get("cleanup.policy", "delete")
            if "compact" in policy:
                cleanup.compacts = True
                lag_ms = int(settings.get("min.compaction.lag.ms", 0))
                cleanup.compaction_lag_ms = min(cleanup.compaction_lag_ms, lag_ms)
                tombstone_ms = int(settings.get("delete.retention.ms", DAY_MS))
                cleanup.tombstone_retention_ms = min(cleanup.tombstone_retention_ms, tombstone_ms)
            if "delete" in policy:
                retention_ms = int(settings.get("retention.ms", RETENTION_MS))
                cleanup.retention_ms = min(cleanup.retention_ms, math.inf if retention_ms < 0 else retention_ms)
                cleanup.has_size_limit |= int(settings.get("retention.bytes", -1)) >= 0

    # -- registers, whose keys are tuples such as ("offset", group, topic, index) --

    def register(self, key):
        if key not in self._registers:
            self._registers[key] = Register()
            self._registers[key].writes += [write for prefix, write in self._wipes if _matches(key, prefix)]
        return self._registers[key]

    def keys(self, *prefix):
        return [key for key in self._registers if _matches(key, prefix)]

    @contextmanager
    def writing(self, values, *, began=None, is_certain=True):
        """Write registers with the request in the block. A key that ends in `...` stands for all that begin like it.

        If `is_certain` is false, even a successful request may leave the registers as they are.
        """
        writes = []
        for key, value in values.items():
            write = Write(value, began or self.tick())
            writes.append(write)
            if key[-1] is ...:
                self._wipe(key[:-1], write)
            else:
                self.register(key).writes.append(write)
        try:
            yield
        except Refused:  # a broker repeats a forwarded request, so its first attempt may have taken effect
            self._end(writes, is_acknowledged=False)
            raise
        self._end(writes, is_acknowledged=is_certain)

    def allow_expiry(self, *prefix):
        """Allow the registers whose keys have this prefix to be None from now on."""
        self._wipe(prefix, Write(None, self.tick()))

    def _wipe(self, prefix, write):
        for key in self.keys(*prefix):
            self._registers[key].writes.append(write)
        self._wipes.append((prefix, write))

    def _end(self, writes, *, is_acknowledged):
        for write in writes:
            write.ended = self.tick()
            write.is_acknowledged = is_acknowledged

    def check(self, key, value, read_began):
        register = self.register(key)
        if not register.allows(value, read_began):
            raise Violation(f"{key} is {value!r}, but must be one of {register.values(read_began)}")

    def may_have_changed(self, key, since):
        return any(write.ended > since for write in self.register(key).writes)


def _matches(key, prefix):
    return key[: len(prefix)] == prefix
