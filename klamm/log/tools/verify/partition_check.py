"""Checks a partition directory: its segments in order, and all files that depend on them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import cache
from typing import TYPE_CHECKING, Final

from klamm.kproto.records import MAGIC
from klamm.log.disk import checkpoint
from klamm.log.partition import epoch_checkpoint, partition_metadata
from klamm.log.partition.epoch_checkpoint import LeaderEpochs
from klamm.log.segment.segment_file import LOG_SUFFIX, SNAPSHOT_SUFFIX, file_stem
from klamm.log.tools.dump import data_files
from klamm.log.tools.dump.batch_walk import BatchAt
from klamm.log.tools.dump.data_files import data_file
from klamm.log.tools.verify.findings import ERROR, INFO, WARNING, Damage, Finding, Hole, Report, WrongEpoch
from klamm.log.tools.verify.producer_check import ProducerCheck
from klamm.log.tools.verify.segment_check import OFFSET_MAX, SegmentCheck, SegmentInfo
from klamm.log.tools.verify.trial_startup import Startup, try_startup
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.kproto.records import Batch
    from klamm.log.disk.disk import Disk

_INDEXES: Final = (data_files.OFFSET_INDEX, data_files.TIME_INDEX, data_files.TXN_INDEX)
_EPOCHS_REBUILT: Final = "Kafka takes the log directory offline; klamm rebuilds the epochs from the batches"


@dataclass(frozen=True)
class PartitionSettings:
    """The inputs of a partition's check, which come from the command's options and from the log directory's checkpoint
    files.
    """

    is_clean: bool = False
    """Whether the last shutdown was clean."""
    is_running: bool = False
    is_deep: bool = False
    recovery_point: int = 0
    high_watermark: int = 0
    log_start_offset: int = 0
    cleaned_offset: int = 0
    lost_start_offset: int = 0
    """The log start offset, if startup will not find it in the checkpoint."""
    is_alone: bool = False
    """Whether the partition is outside a data directory, so that nothing is known about the last shutdown."""
    progress: Callable[[int], None] | None = None
    has_lost_segments: bool = False


@dataclass
class PartitionChecked:
    """The result of checking a partition, for `repair`."""

    settings: PartitionSettings = field(default_factory=PartitionSettings)
    start_offset: int = 0
    end_offset: int = 0
    known_end_offset: int = 0
    """The offset that the log had reached. It is above `end_offset` if the log has lost its end."""
    base_offsets: list[int] = field(default_factory=list)
    topic_id: bytes | None = None
    holes: list[Hole] = field(default_factory=list)
    lost_gaps: list[Hole] = field(default_factory=list)
    """The gaps between segments that compaction does not explain. `check_gaps` fills this."""
    is_sparse: bool = False
    """Whether offsets are missing inside a batch or between two batches of a segment, as after compaction."""
    orphan_offsets: set[int] = field(default_factory=set)
    """The base offsets of the indexes that have no segment."""
    repaired_segments: set[str] = field(default_factory=set)
    """The paths of the segments that have a quarantine file."""
    wrong_files: list[str] = field(default_factory=list)
    """Files that must be rebuilt or removed."""
    is_index_wrong: bool = False
    wrong_epochs: list[WrongEpoch] = field(default_factory=list)
    has_lost_segments: bool = False

    @property
    def damages(self) -> list[Damage]:
        return [damage for hole in self.holes for damage in hole.damages]

    @property
    def losses(self) -> list[Hole]:
        """The holes that are not from compaction."""
        return [hole for hole in self.holes if hole.damages or hole.is_log_end or hole in self.lost_gaps]

    @property
    def needs_repair(self) -> bool:
        return bool(self.losses or self.wrong_files or self.is_index_wrong or self.wrong_epochs)


class _EpochStart(NamedTuple):
    """The first batch of a leader epoch."""

    epoch: int
    first_offset: int
    previous_end: int
    """The end offset of the batch before it."""


class _EpochRaise(NamedTuple):
    """Where a batch is stored that has a higher epoch than the batch before it."""

    path: str
    position: int
    previous_epoch: int


class PartitionCheck:
    """One check of a partition directory. Raises OSError."""

    def __init__(self, disk: Disk, directory: str, settings: PartitionSettings, report: Report) -> None:
        self._disk = disk
        self._directory = directory
        self._settings = settings
        self._report = report
        self._names = disk.list_directory(directory)
        self._checked = PartitionChecked(settings)
        self._startup = cache(self._try_startup)
        self._epochs: list[_EpochStart] = []
        self._batch_end = 0
        """The next offset after the last batch. After compaction, the next segment can begin at a higher one."""
        self._raised: _EpochRaise | None = None
        """Set if the last batch has a higher leader epoch than the batch before it, and otherwise None."""
        self._right_epochs: dict[int, int] = {}
        """The corrected leader epochs, by the offset after their batch."""
        self._next_offset = 0

    def run(self) -> PartitionChecked:
        checked = self._checked
        checked.base_offsets = sorted(
            int(stem)
            for name in self._names
            if name.endswith(LOG_SUFFIX) and (stem := name[: -len(LOG_SUFFIX)]).isdecimal() and len(stem) == 20
        )
        self._check_names()
        bases = checked.base_offsets
        checked.known_end_offset = self._known_end_offset()
        self._next_offset = bases[0] if bases else self._settings.log_start_offset
        checked.start_offset = max(self._next_offset, self._settings.log_start_offset, self._settings.lost_start_offset)
        producers = ProducerCheck(self._disk, self._directory, self._names, self._next_offset, self._report)

        leader_epoch = -1
        for index, base_offset in enumerate(bases):
            following = bases[index + 1] if index + 1 < len(bases) else OFFSET_MAX
            segment = self._segment(base_offset, following)
            check = SegmentCheck(segment, self._next_offset, leader_epoch, self._report)

            def on_batch(step: BatchAt, path: str = segment.path(), check: SegmentCheck = check) -> None:
                self._take_epoch(step, path)
                producers.on_batch(step.batch)
                is_after_hole = bool(check.holes) and check.holes[-1].end == step.position
                if _is_sparse(step.batch) or (step.batch.base_offset > check.expected and not is_after_hole):
                    checked.is_sparse = True

            check.run(self._disk, on_batch, self._settings.progress)
            producers.on_segment_end(base_offset)
            checked.holes += check.holes
            checked.is_index_wrong = checked.is_index_wrong or check.needs_rebuild
            self._next_offset, leader_epoch = check.expected, check.leader_epoch
        checked.holes = [
            hole._replace(leader_epoch=self._right_epochs.get(hole.first_offset, hole.leader_epoch))
            for hole in checked.holes
        ]
        if not checked.damages:
            producers.finish()
        checked.end_offset = self._next_offset
        checked.known_end_offset = max(checked.known_end_offset, checked.end_offset)
        if self._settings.log_start_offset > checked.known_end_offset:
            checked.start_offset = bases[0]  # no other file confirms the checkpoint, so a repair drops it
        checked.wrong_files += producers.wrong
        self._check_epochs()
        self._check_partition_metadata()
        return checked

    def _segment(self, base_offset: int, following: int) -> SegmentInfo:
        settings = self._settings
        is_reread = not settings.is_clean and following > settings.recovery_point
        return SegmentInfo(
            self._directory,
            base_offset,
            following,
            is_reread=is_reread,
            is_clean=settings.is_clean,
            is_running=settings.is_running,
            is_deep=settings.is_deep,
            log_start_offset=settings.log_start_offset,
            known_end_offset=self._checked.known_end_offset,
            startup=self._startup,
        )

    def _try_startup(self) -> Startup:
        settings = self._settings
        if settings.is_alone:
            return Startup({}, "not known without the data directory: only a start after a crash may remove it")
        return try_startup(
            self._directory,
            is_clean=settings.is_clean,
            recovery_point=settings.recovery_point,
            log_start_offset=settings.log_start_offset,
        )

    def _known_end_offset(self) -> int:
        """Return the highest offset that the checkpoints and the names of the producer snapshots show."""
        settings = self._settings
        if settings.is_running:
            return 0  # the log may have been truncated since the checkpoints were read
        stems = [name.removesuffix(SNAPSHOT_SUFFIX) for name in self._names if name.endswith(SNAPSHOT_SUFFIX)]
        snapshot_offset = max((int(stem) for stem in stems if stem.isdecimal()), default=0)
        checkpointed = settings.recovery_point, settings.high_watermark
        # A clean shutdown writes both checkpoints and a snapshot, so a checkpoint that is ahead alone is wrong.
        return max(snapshot_offset, min(checkpointed) if settings.is_clean else max(checkpointed))

    # -- names --

    def _check_names(self) -> None:
        stems = {file_stem(offset) for offset in self._checked.base_offsets}
        pending: Counter[str] = Counter()
        for name in self._names:
            path = f"{self._directory}/{name}"
            file = data_file(path)
            if name.endswith(".quarantine"):
                self._report(Finding(INFO, "quarantine", path, "moved aside by a repair", "ignored"))
                self._checked.repaired_segments.add(f"{self._directory}/{name.partition('.')[0]}{LOG_SUFFIX}")
            elif file is None:
                continue
            elif file.pending is not None:
                pending[file.pending] += 1
            elif file.kind in _INDEXES and name.partition(".")[0] not in stems:
                self._report(Finding(WARNING, "index_without_segment", path, "there is no such segment", "deleted"))
                self._checked.wrong_files.append(path)
                if (stem := name.partition(".")[0]).isdecimal():
                    self._checked.orphan_offsets.add(int(stem))
            elif file.kind == data_files.LOG and name.partition(".")[0] not in stems:
                self._report(
                    Finding(ERROR, "odd_name", path, "this is not the name of a segment", "ignored, or an error")
                )

        for suffix, count in pending.items():
            recovery = "the compaction is finished" if suffix == ".swap" else "deleted"
            message = f"{count} files have the suffix {suffix}"
            self._report(Finding(INFO, "pending", self._directory, message, recovery))

    # -- epochs --

    def _take_epoch(self, step: BatchAt, path: str) -> None:
        epoch, offset = step.batch.partition_leader_epoch, step.batch.base_offset
        latest = self._epochs[-1].epoch if self._epochs else -1
        before_offset, self._batch_end = self._batch_end, step.batch.next_offset
        if epoch < 0:
            return
        if epoch > latest:
            self._epochs.append(_EpochStart(epoch, offset, before_offset))
            self._raised = _EpochRaise(path, step.position, latest)
        elif epoch < latest:
            if self._is_previous_wrong(epoch):
                assert self._raised is not None
                # Only the batch before this one has that epoch, so it is the wrong one.
                path, position, before = self._raised
                wrong, first, previous_end = self._epochs.pop()
                right = self._epoch_between(first, before, epoch)
                if right < 0:  # no earlier batch has an epoch
                    right = epoch
                self._wrong_epoch(WrongEpoch(path, position, wrong, right), first, before_offset)
                if epoch > before and right == epoch:
                    self._epochs.append(_EpochStart(epoch, first, previous_end))
                elif epoch > before:
                    self._epochs.append(_EpochStart(epoch, offset, before_offset))
            else:
                right = self._epoch_between(offset, latest, latest)
                self._wrong_epoch(WrongEpoch(path, step.position, epoch, right), offset, self._batch_end)
            self._raised = None
        else:
            self._raised = None

    def _is_previous_wrong(self, epoch: int) -> bool:
        """Return whether the previous batch's epoch is too high, as opposed to `epoch` being too low."""
        if self._raised is None:
            return False
        if self._raised.previous_epoch >= 0:
            return epoch >= self._raised.previous_epoch
        # The log's first epoch has no predecessor to compare with, so it counts only if the checkpoint confirms it.
        first_epoch, first_offset, _ = self._epochs[-1]
        return self._epoch_between(first_offset, -1, first_epoch) != first_epoch

    def _epoch_between(self, offset: int, low: int, high: int) -> int:
        """Return the epoch that the leader epoch checkpoint gives for `offset`.

        If that epoch is not within [low, high], return `low`.
        """
        path = f"{self._directory}/{epoch_checkpoint.FILE}"
        try:
            known = LeaderEpochs.decode(self._disk.read(path), path).epoch_for(offset)
        except (FileNotFoundError, checkpoint.MalformedCheckpoint):
            return low
        return known if low <= known <= high else low

    def _wrong_epoch(self, wrong: WrongEpoch, offset: int, next_offset: int) -> None:
        self._right_epochs[next_offset] = wrong.neighbours_epoch
        message = f"leader epoch {wrong.epoch} next to batches of epoch {wrong.neighbours_epoch}"
        recovery = "none: the epoch is used, as no checksum covers it"
        self._report(Finding(ERROR, "wrong_epoch", wrong.path, message, recovery, offset, wrong.position))
        self._checked.wrong_epochs.append(wrong)

    def _check_epochs(self) -> None:
        path = f"{self._directory}/{epoch_checkpoint.FILE}"
        checked, settings = self._checked, self._settings
        try:
            epochs = LeaderEpochs.decode(self._disk.read(path), path)
        except FileNotFoundError:
            if self._epochs and (settings.is_clean or self._epochs[0].first_offset < settings.recovery_point):
                self._wrong_epochs(path, WARNING, "missing_epochs", "the file is missing", "rebuilt from the batches")
            return
        except checkpoint.MalformedCheckpoint as error:
            self._wrong_epochs(path, ERROR, "malformed_epochs", error.reason, _EPOCHS_REBUILT)
            return
        entries = epochs.entries()
        if epochs.dirty:
            self._wrong_epochs(
                path, ERROR, "epochs_mismatch", "epochs and offsets do not increase", "entries are removed"
            )
            return
        if checked.damages:
            return
        if entries:
            last_epoch, last_start = entries[-1]
            if last_start > checked.end_offset:
                message = f"epoch {last_epoch} begins at {last_start}, the log ends at {checked.end_offset}"
                self._wrong_epochs(path, WARNING, "epochs_beyond_log", message, "the entry is removed", last_start)
        starts = dict(entries)
        for epoch, first, previous_end in self._epochs:
            start = starts.get(epoch)
            if entries:
                oldest_epoch, oldest_start = entries[0]
                if epoch <= oldest_epoch and first < oldest_start:
                    # Epochs are removed when the log start offset advances, and a crash may have set that back.
                    message = f"the file starts with offset {oldest_start}, the batches with {first}"
                    self._report(Finding(INFO, "epochs_begin_later", path, message, "none needed", first))
                    continue
            if start is None:
                if first >= settings.recovery_point and not settings.is_clean:
                    continue  # the file is written on flush, and startup reads the rest from the batches
                message = f"epoch {epoch} is missing, the batches have it from offset {first} on"
                self._wrong_epochs(path, ERROR, "epochs_mismatch", message, "none", first)
            elif not (start <= first and (start >= previous_end or previous_end <= checked.start_offset)):
                message = f"epoch {epoch} begins at {start}, in the batches at {first} (after {previous_end})"
                self._wrong_epochs(path, ERROR, "epochs_mismatch", message, "none", start)

    def _wrong_epochs(
        self, path: str, severity: str, code: str, message: str, recovery: str, offset: int | None = None
    ) -> None:
        self._report(Finding(severity, code, path, message, recovery, offset))
        if path not in self._checked.wrong_files:
            self._checked.wrong_files.append(path)

    # -- identity --

    def _check_partition_metadata(self) -> None:
        path = f"{self._directory}/{partition_metadata.FILE}"
        try:
            self._checked.topic_id = partition_metadata.read_topic_id(self._disk, path)
        except partition_metadata.InconsistentTopicId as error:
            recovery = "the log directory is taken offline; 'klamm log repair' writes the id from the metadata"
            self._report(Finding(ERROR, "malformed_partition_metadata", path, str(error), recovery))
            self._checked.wrong_files.append(path)
            return
        if self._checked.topic_id is None:
            recovery = "written again from the metadata; Kafka treats a partition without it as a stray"
            self._report(Finding(WARNING, "missing_partition_metadata", path, "the file is missing", recovery))


def _is_sparse(batch: Batch) -> bool:
    """Return whether compaction has removed some of the batch's records. An empty batch can also be a `gap`."""
    return batch.magic == MAGIC and 0 < batch.count <= batch.last_offset_delta


def check_partition(disk: Disk, directory: str, settings: PartitionSettings, report: Report) -> PartitionChecked:
    """Check everything in a partition directory. Raises OSError."""
    if settings.has_lost_segments:
        message = "there is no segment, although the recovery point shows synced records"
        recovery = "if the checkpoint is intact, klamm refetches the records or refuses to start"
        report(Finding(ERROR, "missing_segments", directory, message, recovery))
        return PartitionChecked(settings, has_lost_segments=True)
    return PartitionCheck(disk, directory, settings, report).run()
