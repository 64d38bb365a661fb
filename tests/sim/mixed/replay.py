"""Replays each state machine's log into a new instance, and compares that with the live one.

The check reads a copy of the files, as a kill would leave them, so it does not affect the simulated nodes. It needs no
model. `stored_state.py` lists what it leaves out.
"""

import random
from types import SimpleNamespace

from klamm.coordinators.groups.group_shard import GroupShard
from klamm.coordinators.runtime.coordinator_log import read_batches
from klamm.coordinators.runtime.coordinator_record import EndTransaction
from klamm.coordinators.runtime.loading import load
from klamm.coordinators.shares.share_shard import ShareShard
from klamm.kproto.formats.group_records import GroupMetadataKey
from klamm.log.disk.log_dir import LogDir
from klamm.log.disk.memory_disk import MemoryDisk
from klamm.log.partition.recovery import open_log
from klamm.metadata.image import snapshot_records
from klamm.metadata.log_replay import LogReplay, log_batches
from klamm.metadata.raft.log_index import OffsetAndEpoch
from klamm.metadata.snapshot_file import decode_snapshot, encode_snapshot, file_name, find_snapshots
from klamm.runtime.entropy import SeededEntropy
from klamm.runtime.io_thread import InlineIo
from klamm.runtime.steps import run_to_completion
from klamm.server.replication.coordinator_partition import LocalCoordinatorPartition
from tests.disk.unsynced import FileNode
from tests.sim.checks.history import Violation
from tests.sim.mixed.model.partition import DAY_MS
from tests.sim.mixed.stored_state import difference, group_states, plain, producer_states, stores_producers

_ROUNDS = 50
"""The number of checks during the faults. The later phases have the same interval."""
_ROUNDS_PER_FULL_CHECK = 10


class ReplayChecker:
    def __init__(self, world):
        self._world = world
        self._draw = random.Random(f"{world.seed} replay")
        self._rounds = 0
        self._next_round_ms = 0
        self._checked = {}
        """The state of each log's files at its last check."""

    def check_regularly(self):
        """Check the coordinators more often than the other logs, because their states change sooner."""
        now_ms = self._world.cluster.loop.now_ms
        if now_ms >= self._next_round_ms:
            self._next_round_ms = now_ms + self._world.choices.duration_ms / _ROUNDS
            self._rounds += 1
            self.check(only_coordinators=self._rounds % _ROUNDS_PER_FULL_CHECK != 0)

    def check(self, *, only_coordinators=False):
        """Check the logs that have changed since their last check. Raises Violation."""
        may_have_expired = self._world.model.advanced_ms >= DAY_MS
        for machine in self._world.cluster.machines.values():
            if not machine.is_serving or machine.is_stopping:
                continue
            log_dirs = machine.node.log_dirs
            if not only_coordinators and self._is_due(machine, log_dirs.metadata_log):
                self._check_metadata(machine)
            shards = _active_shards(machine)
            for key, log in log_dirs.logs.items():
                if (only_coordinators and key not in shards) or not self._is_due(machine, log):
                    continue
                recovered = _recovered_copy(log)
                name = f"{log.topic}-{log.partition} on {machine.name}"
                compacted_below = self._world.storage.compacted_below.get(
                    (machine.node_id, log.topic_id, log.partition), 0
                )
                if stores_producers(_files(log.log_dir.disk, log.directory), compacted_below):
                    producers = producer_states(log, recovered, may_have_expired=may_have_expired)
                    self._compare("producer state", name, *producers)
                if key in shards:
                    self._check_shard(name, *shards[key], recovered, self._world.storage.refused_batches.get(log, ()))

    def _is_due(self, machine, log):
        if machine.is_lost(log) or log.has_pending_writes or log.truncation.cuts:
            return False
        state = (log, log.log_start_offset, log.log_end_offset, log.size_bytes, log.recovery_point)
        key = (machine.node_id, log.directory)
        has_changed = self._checked.get(key) != state
        self._checked[key] = state
        return has_changed

    def _compare(self, kind, name, live, replayed):
        self._world.history.counts[f"replays of {kind}"] += 1
        if found := difference(live, replayed):
            raise Violation(f"{kind} of {name}: {found}")

    # -- the controller --

    def _check_metadata(self, machine):
        metadata = machine.node.metadata
        # The active controller has also applied the records that are not committed yet.
        image = metadata.image if metadata.active is None else metadata.active.controller.state()
        if image.offset < 0:
            return  # a restarted controller applies nothing until it learns what is committed
        log = _recovered_copy(machine.node.log_dirs.metadata_log)
        live = plain(image)
        if log.log_start_offset == 0:
            self._compare("the metadata log", machine.name, live, _replayed_image(LogReplay(), log, image.offset))
        stored = [each for each in find_snapshots(log.log_dir.disk, log.directory) if 0 < each.offset <= image.offset]
        if stored and stored[-1].offset >= log.log_start_offset:
            data = log.log_dir.disk.read(f"{log.directory}/{file_name(stored[-1])}")
            replayed = _replayed_image(_from_snapshot(stored[-1], data), log, image.offset)
            self._compare("a stored metadata snapshot", machine.name, live, replayed)
        data = encode_snapshot(snapshot_records.image_records(image), image.metadata_version, timestamp_ms=0)
        replay = _from_snapshot(OffsetAndEpoch(image.offset + 1, image.epoch), data)
        self._compare("a new metadata snapshot", machine.name, live, plain(replay.build()))

    # -- the coordinators --

    def _check_shard(self, name, runtime, shard, log, refused_batches):
        unstored = _groups_in(refused_batches, runtime._settings.record_types)
        partition = LocalCoordinatorPartition(SimpleNamespace(log=log), None)
        kind = type(shard).__name__
        loaded = runtime._new_shard(log.partition, partition)
        run_to_completion(load(loaded, partition, runtime._settings))
        self._compare(f"a {kind}", name, *_shard_states(shard, loaded, unstored))

        entries = _entries(partition, runtime._settings.record_types)
        if isinstance(shard, ShareShard):
            kept = {offset: entry for offset, entry in entries.items() if offset >= shard.first_needed_offset}
        else:
            end_offset = self._draw.choice((log.last_stable_offset, self._draw.randint(0, log.last_stable_offset)))
            kept = _compacted(entries, end_offset, keeps_tombstones=self._draw.random() < 0.5)
        cleaned = runtime._new_shard(log.partition, partition)
        for offset, entry in kept.items():
            cleaned.begin_batch(offset, offset + 1)
            cleaned.apply(entry)
        self._compare(f"a cleaned {kind}", name, *_shard_states(shard, cleaned, unstored))


def _active_shards(machine):
    """Return the loaded shards of a node with their runtimes, by topic and partition."""
    broker = machine.node.broker
    runtimes = []
    if machine.is_broker and broker.has_groups:
        runtimes.append(broker.groups.runtime)
    if machine.is_broker and broker.has_transactions:
        runtimes.append(broker.transactions.runtime)
    if machine.is_broker and broker.has_share_coordinator:
        runtimes.append(broker.share_coordinator.runtime)
    return {
        (runtime._settings.topic, index): (runtime, led.active.shard)
        for runtime in runtimes
        for index, led in runtime._led.items()
        if led.active is not None
    }


def _groups_in(batches, record_types):
    """Return the ids of the classic groups whose records are in these batches."""
    entries = [entry for data in batches for batch in read_batches(data, 0, record_types) for entry in batch.entries]
    records = [entry for entry in entries if not isinstance(entry, EndTransaction)]
    return {record.key.group for record in records if isinstance(record.key, GroupMetadataKey)}


def _shard_states(live, replayed, unstored_groups):
    if isinstance(live, GroupShard):
        return group_states(live, replayed, unstored_groups)
    return plain(live), plain(replayed)


def _recovered_copy(log):
    """Copy a log's files, and open them as a startup after a kill does."""
    disk = MemoryDisk()
    disk.make_directory(log.directory)
    for name, data in _files(log.log_dir.disk, log.directory).items():
        disk.write_atomic(f"{log.directory}/{name}", data)
    log_dir = LogDir(log.log_dir.path, disk, log.log_dir.clock, SeededEntropy(0), writer=InlineIo(), flusher=InlineIo())
    return open_log(
        log_dir,
        log.directory,
        log.topic,
        log.partition,
        log.config,
        recovery_point=log.recovery_point,
        log_start_offset=log.log_start_offset,
        high_watermark=log.high_watermark,
    )


def _files(disk, directory):
    """Read a directory's files. A disk's own methods would count as operations, between which faults are injected."""
    if isinstance(disk, MemoryDisk):
        return {name: disk.read(f"{directory}/{name}") for name in disk.list_directory(directory)}
    nodes = disk._node(directory).names
    return {name: bytes(node.data) for name, node in nodes.items() if isinstance(node, FileNode)}


def _from_snapshot(snapshot_id, data):
    replay = LogReplay()
    replay.load_snapshot(snapshot_id, decode_snapshot(data, "the snapshot"))
    return replay


def _replayed_image(replay, log, last_offset):
    for batch in log_batches(log, replay.offset + 1):
        if batch.last_offset > last_offset:
            break
        replay.add_batch(batch)
    return plain(replay.build())


def _entries(partition, record_types):
    """Return a coordinator's records and markers by offset."""
    entries = {}
    offset = partition.log_start_offset
    while data := partition.read(offset, 1 << 20):
        for batch in read_batches(data, offset, record_types):
            # Compaction may have removed records of the batch, but only their order matters then.
            entries.update(enumerate(batch.entries, max(batch.base_offset, offset)))
            offset = batch.next_offset
    return entries


def _compacted(entries, end_offset, *, keeps_tombstones):
    """Return what Kafka's cleaner keeps if it compacts the entries below `end_offset`."""
    is_committed = {}
    seen_keys = set()
    kept = {}
    for offset, entry in reversed(entries.items()):
        if isinstance(entry, EndTransaction):
            is_committed[entry.producer.id] = entry.is_commit
        elif offset < end_offset:
            if entry.producer is not None and not is_committed[entry.producer.id]:
                continue
            key = entry.encode_key()
            is_overwritten = key in seen_keys
            seen_keys.add(key)
            if is_overwritten or (entry.value is None and not keeps_tombstones):
                continue
        kept[offset] = entry
    return dict(reversed(kept.items()))
