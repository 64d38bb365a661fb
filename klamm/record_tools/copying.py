"""Sends a topic's records to another topic, for the console and for `klamm copy`."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Mapping, Sequence
from itertools import groupby
from operator import attrgetter
from typing import TYPE_CHECKING, Any, Final, TypedDict

from klamm.client.group_starts import find_group_starts
from klamm.client.groups import commit_offsets
from klamm.client.key_placement import AUTO, SAME, find_placement
from klamm.client.offsets import Position, find_positions
from klamm.client.open_transactions import await_transactions, hidden_records_warning, list_stable_ends
from klamm.client.operation import unobserved
from klamm.client.partitioners import JAVA
from klamm.client.permissions import MAY_WRITE, with_permissions
from klamm.client.positions import Located, locate_in_log
from klamm.client.producing import NewRecord, Producer, cause_in, may_be_stored, record_size
from klamm.client.reading import BULK_STEP, SHORT_STEP, Consumed, Reader
from klamm.client.routing import partitions_of
from klamm.findings import Finding, Kind
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.record_tools.number_sets import EVERY_NUMBER, NumberSet, offsets_text
from klamm.record_tools.selection import EARLIER_OFFSETS
from klamm.record_tools.time_order import KeyTimes, MergingReader
from klamm.record_tools.write_check.check import WriteCheck
from klamm.record_tools.write_check.choices import learn_partitioner
from klamm.record_tools.write_check.facts import WritePlan
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.client.operation import Operation
    from klamm.kproto.request import TopicPartition
    from klamm.record_tools.selection import Selection
    from klamm.runtime.steps import Work

    _Offsets = dict[TopicPartition, int]

KINDS: Final = (Kind.FILTER, Kind.INCOMPLETE, Kind.KEY_PLACEMENT, Kind.ORDER, Kind.OWN_RECORDS, Kind.RETENTION)
"""What a copy can find."""
_CHUNK_RECORDS: Final = 2000
_CHUNK_BYTES: Final = 1024 * 1024
_WAIT_MS: Final = 500
_EXAMPLES: Final = 10
_ADVICE: Final = {
    Kind.RETENTION: "Raise retention.ms, or do not keep the timestamps",
    Kind.ORDER: "Its timestamps do not tell the order either. Copy one partition at a time, the older records first",
}


class CopyPlan(NamedTuple):
    source: str
    target: str
    partitions: Sequence[int] = ()
    start: Position = Position("earliest")
    end: Position = Position("latest")
    ends: Mapping[int, int] | None = None
    """The end offsets of an earlier dry run, by partition. They keep newer records out."""
    limit: int | None = None
    partitioner: str = AUTO
    keeps_timestamps: bool = False
    compression: int = 0
    is_dry_run: bool = False
    source_offsets: Mapping[int, NumberSet] | None = None
    """The only offsets to read, by partition, such as those that a stopped copy has left."""
    dropped_headers: frozenset[str] = frozenset()
    group_id: str | None = None
    """The group whose offsets say how far earlier copies have come."""


class SourceProgress(TypedDict):
    """The chosen records of a source partition are sent below `next_offset`, and so are `sent_later` beyond it."""

    partition: int
    next_offset: int
    end_offset: int
    sent_later: int


class CopyResult(TypedDict):
    """What was sent, or would be in a dry run. `unconfirmed` further records may have been stored.

    `unconfirmed_offsets` names these records, and `remaining_offsets` all that are not known to be stored. Both are in
    the form of `parse_offsets`.
    """

    records: int
    unconfirmed: int
    unconfirmed_offsets: str
    remaining_offsets: str
    dry_run: bool
    partitioner: str
    targets: list[dict[str, int]]
    sources: list[SourceProgress]
    warnings: list[str]
    error: str | None


class Copy:
    """One copy of committed records. `run` runs an operation.

    It reads its range twice, so that it is judged as a whole without keeping records. Call `begin`, `step` until it
    `is_done`, and `end_trial`. That is a dry run. To send, enforce the findings, call `begin_sending`, and step again.
    """

    def __init__(self, plan: CopyPlan, selection: Selection, run: Callable[[Operation[Any]], Work[Any]]) -> None:
        self._plan = plan
        self._selection = selection
        self._run = run
        self._sources: dict[int, SourceProgress] = {}
        self._sent = Counter[int]()
        self._sent_later: defaultdict[int, list[int]] = defaultdict(list)
        """The offsets of the stored records that follow a failed one, by source partition."""
        self._unconfirmed: list[Consumed] = []
        self._is_trial = True
        self._findings: list[Finding] = []
        # A group's limited copy must not take a key's new value from one partition, and leave its old one for later.
        self._is_merged = plan.group_id is not None and plan.limit is not None
        """Whether the partitions are merged by time. That also begins once a key is found in several."""
        self._key_times = KeyTimes()
        self._hidden = ""
        """Says which open transactions have cut the range short."""
        self._first_skipped: Consumed | None = None
        """The first record that the source offsets leave out, although the group would commit it."""
        self._committed: _Offsets = {}
        self.warnings: list[str] = []
        self.on_warning: Callable[[str], object] = lambda text: None
        self.examples: list[tuple[Consumed, int]] = []
        """The first records, each with its new partition."""
        self.error: str | None = None

    def begin(self, now_ms: int) -> Work[None]:
        """Find the offset ranges and the partitioner. Raises KafkaError or ValueError."""
        plan = self._plan
        if plan.start.kind == plan.end.kind and plan.start.value > plan.end.value:
            raise ValueError("the range ends before it begins")
        partitions = yield from self._run(partitions_of([plan.source], self._chosen_partitions()))
        if plan.source == plan.target:
            text = f"{plan.source} is the source too, so it would get records twice, and a deleted key may come back"
            self._findings.append(Finding(Kind.OWN_RECORDS, text))
        placement = yield from self._run(unobserved(find_placement(plan.target)))
        permitted = (yield from self._run(with_permissions(plan.target))).topic_authorized_operations
        if permitted > 0 and not permitted & MAY_WRITE:
            raise KafkaError(errors.TOPIC_AUTHORIZATION_FAILED, f"the user lacks WRITE on {plan.target}")
        self._partitioner = plan.partitioner
        if plan.partitioner == AUTO:
            of_source = None
            if len(placement.fitting) != 1 or not placement.fits_beyond_chance:
                of_source = yield from self._run(unobserved(find_placement(plan.source)))
            self._partitioner = learn_partitioner(placement, of_source)
        write = WritePlan(plan.target, placement.partition_count, self._partitioner)
        run = self._run  # the lambda must not hold `self`, which would be a reference cycle
        self._check = WriteCheck(write, lambda operation: run(unobserved(operation)), _ADVICE)
        self._check.target.placement = placement
        highest = max(index for _, index in partitions)
        if self._partitioner == SAME and highest >= placement.partition_count:
            raise ValueError(f"{plan.target} has no partition {highest}, so the records cannot keep their partitions")
        self._starts, self._ends = yield from self._find_ranges(partitions, now_ms)
        hashing = JAVA if self._partitioner == SAME else self._partitioner
        self._producer = Producer(
            plan.target, 0, partitioner=hashing, compression=plan.compression, stops_at_failure=True
        )
        self._rewind()
        if plan.group_id is not None and self._selection.has_filter and self.offsets_left:
            yield from self._study_earlier_records()

    def _study_earlier_records(self) -> Work[None]:
        """Show the filter the records before the group's position, which tell what is normal in the topic."""
        earlier = {each: Position("offset", max(start - EARLIER_OFFSETS, 0)) for each, start in self._starts.items()}
        starts = yield from self._run(find_positions(earlier))
        stable_ends = yield from self._run(list_stable_ends(list(starts)))
        ends = {each: min(start, stable_ends[each]) for each, start in self._starts.items()}
        reader = Reader(starts, ends, is_committed=True, step=SHORT_STEP)
        while not reader.is_done:
            yield from self._selection.study((yield from self._run(reader.read(_WAIT_MS))))

    def _rewind(self) -> None:
        for partition, start in self._starts.items():
            _, index = partition
            self._sources[index] = SourceProgress(
                partition=index, next_offset=start, end_offset=self._ends[partition], sent_later=0
            )
        self._sent.clear()
        self.examples.clear()
        step = SHORT_STEP if self._selection.has_filter else BULK_STEP  # a filter may apply a schema to each record
        self._reader: Reader | MergingReader = Reader(
            self._starts, self._ends, is_committed=True, reset=None, step=step
        )
        if self._is_merged:
            self._reader = MergingReader(self._starts, self._ends)

    def end_trial(self) -> list[Finding]:
        """Return what the first reading has found."""
        mistakes, doubts = self._selection.verdict(is_done=self._reader.is_done)
        for text in doubts:
            self._warn(text)
        is_ordered = self._key_times.is_in_order
        findings = [*mistakes, *(each for each in self._findings if each.kind is not Kind.ORDER or not is_ordered)]
        if self._hidden and self._sent.total() != self._plan.limit:
            findings.append(Finding(Kind.INCOMPLETE, self._hidden))
        if skipped := self._first_skipped:
            text = (
                f"the source offsets leave out {skipped.topic}-{skipped.partition_index}, offset "
                f"{skipped.record.offset}, but group {self._plan.group_id} would commit it, so no later copy would "
                "send it. Include the offsets from the group's position on, or leave out the group"
            )
            findings.append(Finding(Kind.INCOMPLETE, text))
        if not self._plan.is_dry_run:
            self._rewind()
        return findings

    def begin_sending(self) -> Work[None]:
        """Raises KafkaError, for example if the group has members."""
        self._is_trial = False
        yield from self._run(self._producer.make_idempotent())
        yield from self._commit()  # a group that refuses commits must do so before anything is sent

    def _commit(self) -> Work[None]:
        if self._plan.group_id is not None and not self._is_trial:
            offsets = {(self._plan.source, index): each["next_offset"] for index, each in self._sources.items()}
            try:
                yield from self._run(commit_offsets(self._plan.group_id, offsets))
            except KafkaError as error:
                cause = "it has members" if error.code == errors.UNKNOWN_MEMBER_ID else error.message
                raise KafkaError(error.code, f"group {self._plan.group_id} has refused a commit: {cause}") from None
            self._committed = offsets

    def _chosen_partitions(self) -> Sequence[int]:
        """Return the partitions to read, or none for all. Raises ValueError."""
        plan = self._plan
        if plan.source_offsets is None:
            return plan.partitions
        if plan.partitions and (others := plan.source_offsets.keys() - plan.partitions):
            raise ValueError(f"the source offsets name partition {min(others)}, which is not among the chosen ones")
        return list(plan.source_offsets)

    def _wanted_offsets(self, index: int) -> NumberSet:
        return EVERY_NUMBER if self._plan.source_offsets is None else self._plan.source_offsets[index]

    def _find_ranges(self, partitions: list[TopicPartition], now_ms: int) -> Work[tuple[_Offsets, _Offsets]]:
        """Return each partition's first offset and its end offset."""
        plan = self._plan
        if plan.ends is None:
            wanted_ends = yield from self._locate(partitions, plan.end, now_ms)
        else:
            limits = {(name, index): Position("offset", plan.ends.get(index, 0)) for name, index in partitions}
            wanted_ends = yield from self._run(find_positions(limits))
        last_wanted = {each: self._wanted_offsets(each[1]).ranges[-1].stop for each in partitions}
        wanted_ends = {each: min(end, last_wanted[each]) for each, end in wanted_ends.items()}
        yield from self._run(await_transactions(wanted_ends))
        starts = yield from self._find_starts(partitions, now_ms)
        stable_ends = yield from self._run(list_stable_ends(partitions))
        unread = {each: end for each, end in wanted_ends.items() if starts[each] < end}
        self._hidden = hidden_records_warning(stable_ends, unread)
        # An awaited transaction may have got more records, and these belong to it.
        is_open_ended = plan.ends is None and plan.end.kind == "latest"
        limits_by_partition = last_wanted if is_open_ended else wanted_ends
        ends = {each: min(limits_by_partition[each], stable_ends[each]) for each in partitions}
        for each in partitions if plan.source_offsets is not None else ():
            name, index = each
            first = self._wanted_offsets(index).ranges[0].start
            if first < starts[each]:
                self._warn(f"{name}-{index} is read from offset {starts[each]}, so earlier ones are left out")
            if first > ends[each]:
                self._warn(f"{name}-{index} is read up to offset {ends[each]}, so nothing of it is sent")
            if plan.group_id is None:  # a group commits what lies between, so the trial must see that
                starts[each] = max(starts[each], first)
        return starts, {each: max(starts[each], end) for each, end in ends.items()}

    def _find_starts(self, partitions: list[TopicPartition], now_ms: int) -> Work[_Offsets]:
        plan = self._plan
        if plan.group_id is None:
            return (yield from self._locate(partitions, plan.start, now_ms))
        located: Located = yield from self._run(find_group_starts(plan.group_id, partitions, plan.start, now_ms))
        for warning in located.warnings:
            self._warn(warning)
        positions = {each: Position("offset", offset) for each, offset in located.offsets.items()}
        starts: _Offsets = yield from self._run(find_positions(positions))
        for (name, index), start in starts.items():
            if start != located.offsets[name, index]:
                self._warn(f"{name}-{index} has no offset {located.offsets[name, index]}, so it is read from {start}")
        return starts

    def _locate(self, partitions: list[TopicPartition], position: Position, now_ms: int) -> Work[_Offsets]:
        located: Located = yield from self._run(locate_in_log(partitions, position, now_ms))
        for warning in located.warnings:
            self._warn(warning)
        return located.offsets

    @property
    def offsets_left(self) -> int:
        return sum(each["end_offset"] - each["next_offset"] for each in self._sources.values())

    @property
    def is_done(self) -> bool:
        return self.error is not None or self._reader.is_done or self._sent.total() == self._plan.limit

    def step(self, now_ms: int) -> Work[None]:
        """Read the next records, and judge or send them. A failure in the cluster sets `error`."""
        try:
            chosen = yield from self._read()
            if self._selection.has_undecoded:
                self.error = "the filter cannot judge a record that it could not decode"
                return
            self._count(chosen, (yield from self._send(chosen, now_ms)))
            if not self._is_merged and any(each.kind is Kind.ORDER for each in self._findings):
                self._is_merged = True
                self._rewind()
            yield from self._commit()
        except KafkaError as error:
            self.error = str(error)
        if self.error is None and self._reader.is_done and self.offsets_left:
            self.error = f"the end of {self._plan.source} could not be read"

    def _warn(self, text: str) -> None:
        self.warnings.append(text)
        self.on_warning(text)

    def _read(self) -> Work[list[Consumed]]:
        left = None if self._plan.limit is None else self._plan.limit - self._sent.total()
        chosen: list[Consumed] = []
        read_count = 0
        size = 0
        while not self._reader.is_done and len(chosen) != left and read_count < _CHUNK_RECORDS and size < _CHUNK_BYTES:
            records = read = yield from self._run(self._reader.read(_WAIT_MS, _CHUNK_RECORDS - len(chosen)))
            read_count += len(records)
            if (offsets := self._plan.source_offsets) is not None:
                records = [each for each in records if each.record.offset in offsets[each.partition_index]]
            matching = yield from self._selection.matching(records, None if left is None else left - len(chosen))
            chosen += matching
            if len(chosen) == left:
                taken = read.index(chosen[-1]) + 1
                self._reader.put_back(read[taken:])
                read = read[:taken]
            if offsets is not None and self._plan.group_id is not None and self._first_skipped is None:
                skipped = (each for each in read if each.record.offset not in offsets[each.partition_index])
                self._first_skipped = next(skipped, None)
            size += sum([record_size(each.record) for each in matching])
            yield
        return chosen

    def _check_records(self, chosen: list[Consumed], records: list[NewRecord], now_ms: int) -> Work[None]:
        """Find out what the records would lose. Their schema ids stay valid, because the cluster is the same."""
        if len(self._sources) > 1:
            for (topic, index), group in groupby(chosen, attrgetter("partition")):
                self._check.records.add_source_keys(topic, index, [each.record.key for each in group])
        if self._is_merged:
            self._key_times.add(chosen)
        self._findings += yield from self._check.before_writing(records, now_ms)

    def _send(self, chosen: list[Consumed], now_ms: int) -> Work[Sequence[int | KafkaError]]:
        """Return each record's new partition, or its error."""
        keeps_partitions = self._partitioner == SAME
        keeps_timestamps = self._plan.keeps_timestamps
        dropped = self._plan.dropped_headers
        records = []
        new = tuple.__new__  # faster than calling the class
        for (_, source_index), record, _ in chosen:
            index = source_index if keeps_partitions else None
            timestamp = record.timestamp if keeps_timestamps else None
            headers = tuple(each for each in record.headers if each[0] not in dropped) if dropped else record.headers
            records.append(new(NewRecord, (index, record.key, record.value, headers, timestamp)))
        if not records:
            return []
        if self._is_trial:
            yield from self._check_records(chosen, records, now_ms)
            if not self._plan.is_dry_run:  # only the number of the records matters
                return [0] * len(records)
            return list((yield from self._run(self._producer.place(records))))
        self._unconfirmed = chosen
        results = yield from self._run(self._producer.produce(records, now_ms))
        return [each if isinstance(each, KafkaError) else each.partition for each in results]

    def _count(self, chosen: list[Consumed], results: Sequence[int | KafkaError]) -> None:
        first_failed: dict[int, int] = {}
        unconfirmed = []
        targets = []
        for each, result in zip(chosen, results, strict=True):
            _, index = each.partition
            if isinstance(result, KafkaError):
                first_failed.setdefault(index, each.record.offset)
                if may_be_stored(result):
                    unconfirmed.append(each)
                continue
            targets.append(result)
            if index in first_failed:
                self._sources[index]["sent_later"] += 1
                self._sent_later[index].append(each.record.offset)
            if len(self.examples) < _EXAMPLES:
                self.examples.append((each, result))
        if first_failed and not self.error:
            position, error = cause_in(results)
            self.error = self._describe_failure(chosen[position], error)
        self._sent.update(targets)
        for (_, index), offset in self._reader.positions.items():
            self._sources[index]["next_offset"] = first_failed.get(index, offset)
        self._unconfirmed = unconfirmed

    def _describe_failure(self, failed: Consumed, error: KafkaError) -> str:
        topic, index = failed.partition
        text = f"the copy has failed at {topic}-{index}, offset {failed.record.offset}: {error}"
        if error.code == errors.MESSAGE_TOO_LARGE and not self._plan.compression:
            return f"{text} (it may fit with `klamm copy --compression gzip`)"
        return text

    def _remaining(self, index: int) -> NumberSet:
        source = self._sources[index]
        unread = self._wanted_offsets(index).within(source["next_offset"], source["end_offset"])
        return unread.without(self._sent_later[index])

    @property
    def rest_skips_offsets(self) -> bool:
        """Whether the remaining offsets leave out some that the group has not committed, such as those sent later."""
        if self._plan.group_id is None:
            return False
        # Before the first commit, only the start of the log is sure to be where the next copy begins too.
        positions = self._committed or (self._starts if self._plan.start.kind == "earliest" else {})
        rests = {index: self._remaining(index).ranges for index in self._sources}
        return any(
            len(ranges) > 1 or ranges[0].start != positions.get((self._plan.source, index))
            for index, ranges in rests.items()
            if ranges
        )

    def result(self) -> CopyResult:
        unconfirmed = defaultdict(list)
        for each in self._unconfirmed:
            unconfirmed[each.partition_index].append(each.record.offset)
        return CopyResult(
            records=self._sent.total(),
            unconfirmed=len(self._unconfirmed),
            unconfirmed_offsets=offsets_text({index: NumberSet.of(each) for index, each in unconfirmed.items()}),
            remaining_offsets=offsets_text({index: self._remaining(index) for index in self._sources}),
            dry_run=self._plan.is_dry_run,
            partitioner=self._partitioner,
            targets=[{"partition": index, "records": count} for index, count in sorted(self._sent.items())],
            sources=list(self._sources.values()),
            warnings=list(self.warnings),
            error=self.error,
        )
