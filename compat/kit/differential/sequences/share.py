"""Generates random requests for share groups, whose members join, acquire records and acknowledge them."""

from __future__ import annotations

from collections import Counter
from functools import partial
from itertools import groupby
from typing import Any, Final

from compat.harness.waiting import wait_until
from compat.kit.differential.sequences.epoch_member import EpochMember
from compat.kit.differential.sequences.logs import LogSequence, contents
from compat.kit.differential.sequences.sequence import Move, Restart, Undecided
from compat.kit.differential.sequences.sides import LASTING, Side
from compat.kit.differential.sequences.transactions import Producer, states
from klamm.kproto import errors
from klamm.proxy.normalize import Json

_GAP, _ACCEPT, _RELEASE, _REJECT, _RENEW = range(5)
_ALL: Final = {"max_records": 5000, "batch_size": 5000}


class Sharer(EpochMember):
    """A share group member. It fetches one partition at a time, because the servers order partitions differently."""

    api = "ShareGroupHeartbeat"
    sequence: ShareSequence

    def __init__(self, sequence: ShareSequence, name: str) -> None:
        super().__init__(sequence, name)
        self.held: dict[int, list[int]] = {}
        """The offsets that this member has acquired and not yet acknowledged, by partition."""
        self._epochs = Counter[Side]()
        """The next share session epoch on each server. They can differ, because one server may need more fetches."""

    def joining(self) -> dict[str, Any]:
        return {"subscribed_topic_names": [self.sequence.topic]}

    def staying(self) -> dict[str, Any]:
        return {}

    def changed(self) -> dict[str, Any]:
        topic = self.sequence.topic
        names = self.sequence.random.choice([[topic], [topic, "missing"], ["missing"]])
        return {"subscribed_topic_names": names} if self.sequence.chance(0.7) else {"rack_id": "x"}

    def take(self, response: Json) -> None:
        """Ignore the assignment in a heartbeat response.

        Partition leaders do not enforce assignments, so this simulated member fetches from any partition.
        """

    def received(self, request: dict[str, Any], response: Json, *, is_lost: bool) -> None:
        super().received(request, response, is_lost=is_lost)
        self.sequence.is_initializing |= response["member_epoch"] > 0

    def _session(self, error: int = 0) -> dict[str, Any]:
        def next_epoch(side: Side) -> int:
            epoch = self._epochs[side]
            self._epochs[side] += not error
            return epoch + error

        return {"group_id": self.sequence.name, "member_id": self.name, "share_session_epoch": next_epoch}

    def _topics(self, partition: int, acknowledgements: list[Json]) -> list[Json]:
        rows = [{"partition_index": partition, "acknowledgement_batches": acknowledgements}]
        return [{"topic_id": self.sequence.topic, "partitions": rows}]

    def fetching(self, partition: int, **limits: int) -> dict[str, Any]:
        """Return the fields for a ShareFetch request."""
        others = [index for index in range(self.sequence.topics[self.sequence.topic]) if index != partition]
        return {
            **self._session(),
            "max_wait_ms": 0,
            "min_bytes": 1,
            "topics": self._topics(partition, []),
            "forgotten_topics_data": [{"topic_id": self.sequence.topic, "partitions": others}],
            **limits,
        }

    def fetch(self, partition: int, **limits: int) -> bool:
        """Fetch until records are acquired or the attempts are used up, and return whether any were acquired.

        Kafka needs an extra fetch for each range of offsets that it cannot deliver.
        """
        sequence = self.sequence

        def acquired(side: Side) -> Json:
            for attempt in range(sequence.empty_fetches_max):
                response = side[self.name].call("ShareFetch", 2, **self.fetching(partition, **limits))
                rows = [row for topic in response["responses"] for row in topic["partitions"]]
                if codes := [row["error_code"] for row in (response, *rows) if row["error_code"]]:
                    return {"error_codes": codes}
                if rows and rows[0]["acquired_records"]:
                    ranges = sorted(list(row.values()) for row in rows[0]["acquired_records"])
                    keys = {k: v for batch in contents(side, rows[0]["records"]) for k, v in batch["keys"].items()}
                    offsets = [offset for first, last, _ in ranges for offset in range(first, last + 1)]
                    return {"acquired": ranges, "gaps": [offset for offset in offsets if str(offset) not in keys]}
                if not attempt:
                    sequence.await_states(side)  # the leader may have to read the state first
            return {}

        ranges = sequence.both(f"{self.name}: fetch partition {partition} {limits}", acquired).get("acquired", ())
        self.hold(partition, ranges)
        return bool(ranges)

    def hold(self, partition: int, ranges: list[list[int]]) -> None:
        offsets = (offset for first, last, _ in ranges for offset in range(first, last + 1))
        self.held[partition] = sorted({*self.held.get(partition, ()), *offsets})

    def acknowledge(self, partition: int, kind: int | None = None) -> None:
        """Send ShareAcknowledge with the type `kind` for all records that this member holds in `partition`.

        Without `kind`, acknowledge some or all of them, with random types, and sometimes repeat an acknowledgement.
        """
        sequence, held = self.sequence, self.held.get(partition, [])
        types = dict.fromkeys(held, kind)
        if kind is None:
            first = sequence.random.randrange(len(held)) if held and sequence.chance(0.4) else 0
            weights = {_ACCEPT: 5, _RELEASE: 4, _REJECT: 1, _GAP: 0.3, _RENEW: 0.5}
            usual, is_mixed = sequence.pick(weights), sequence.chance(0.2)
            chosen = held[first : first + sequence.pick({1: 1, 5: 1, 5000: 3})]
            types = {offset: sequence.pick(weights) if is_mixed else usual for offset in chosen}
        if not types:
            return
        rows = []
        for _, run in groupby(enumerate(types), lambda pair: pair[1] - pair[0]):
            offsets = [offset for _, offset in run]
            kinds = [types[offset] for offset in offsets]
            rows.append(
                {
                    "first_offset": offsets[0],
                    "last_offset": offsets[-1],
                    "acknowledge_types": kinds if len(set(kinds)) > 1 else kinds[:1],
                }
            )
        is_wrong = kind is None and sequence.chance(0.04)
        if not is_wrong and (kind is not None or sequence.chance(0.93)):
            self.held[partition] = [offset for offset in held if types.get(offset, _RENEW) == _RENEW]
        elif not is_wrong:
            sequence.has_repeated = True  # it will acknowledge them again
        values: dict[str, Any] = {"is_renew_ack": _RENEW in types.values(), "topics": self._topics(partition, rows)}
        sequence.send(self.name, "ShareAcknowledge", 2, **self._session(error=is_wrong), **values)

    def close_session(self) -> None:
        """Add all partitions to the share session and close it, which releases all of the member's records."""
        sequence = self.sequence
        if any(self._epochs.values()):
            rows = [{"partition_index": index, "acknowledgement_batches": []} for index in self.held]
            values = {**self.fetching(0, max_records=0, batch_size=0), "forgotten_topics_data": []}
            values["topics"] = [{"topic_id": sequence.topic, "partitions": rows}]
            sequence.on_both(lambda side: side[self.name].call("ShareFetch", 2, **values))
            sequence.send(self.name, "ShareAcknowledge", 2, **{**self._session(), "share_session_epoch": -1}, topics=[])
            sequence.settle()
            sequence.on_both(sequence.await_states)
            for side in sequence.sides:
                side.disconnect(self.name)  # Kafka unloads a group without sessions only after a disconnect
            sequence.await_groups()
            self.forget_session()

    def forget_session(self) -> None:
        self.held, self._epochs = {}, Counter()
        self.sequence.has_closed_sessions = True


class ShareSequence(LogSequence):
    """Sends random requests from two or three members of one share group, while records are being produced.

    The share state is initialized by the group coordinator, as it is for real clients.
    """

    def begin(self) -> None:
        self.create_log(self.pick({1: 2, 2: 1}))
        self._reads_committed = self.chance(0.5)
        self._has_few_locks = self.chance(0.25)
        settings = {
            "share.auto.offset.reset": self.pick({"earliest": 3, "latest": 1}),
            "share.isolation.level": "read_committed" if self._reads_committed else "read_uncommitted",
            "share.partition.max.record.locks": 100 if self._has_few_locks else 2000,
            "share.delivery.count.limit": self.pick({2: 1, 3: 1, 5: 2}),
        }
        self.configure_group(settings)
        self._members = [Sharer(self, name) for name in "abc"[: self.random.randint(2, 3)]]
        self._producer = Producer(self, "p", self.name, is_modern=True, errs=0)
        self._initialized: list[int] = []
        self.has_closed_sessions = self.has_repeated = self._has_deleted = False
        self.is_initializing = False
        """Whether a heartbeat has just succeeded, so the coordinator may still be initializing share partitions."""
        self.empty_fetches_max = 4
        for _ in range(self.random.randrange(6)):
            self._write(0)
        self._beat(self._members[0])

    def move(self) -> None:
        member, partition = self.random.choice(self._members), self.partition()
        known = [index for index in self._initialized if index == partition or self.chance(0.3)]
        held = [index for index, offsets in member.held.items() if offsets]
        moves: dict[Move, float] = {
            partial(self._beat, member): 6,
            partial(self._write, partition): 6,
            lambda: self._fetch(member, self.random.choice(known)): 12 * bool(known),
            partial(self._acknowledge, member, held): 16 * bool(held),
            lambda: self._wait_for_records(member, self.random.choice(known)): bool(known),
            member.close_session: 2,
            self._close_sessions: 1,
            partial(self.compact, partition): 2,
            partial(self._delete_records, partition): 0.4,
            partial(self.add_partitions, self.topic): 0.7,
        }
        self.pick(moves)()

    def before_restart(self, restart: Restart) -> None:
        if not restart.is_kill:
            # A broker that shuts down releases its clients' records, but may stop before it has stored that.
            self._close_sessions()
        self.on_both(self.await_states)

    def after_restart(self) -> None:
        for member in self._members:
            member.forget_session()

    def _write(self, partition: int) -> None:
        if self.chance(0.7):
            for _ in self.burst():
                self.produce("admin", partition, self.keys())
            self.settle()
            return
        if self._producer.id is None:
            self._producer.init()
        commit = self.chance(0.5)
        for _ in self.burst():
            keys = self.keys()[: None if commit else 3]
            self._producer.write(partition, keys)
            if self._reads_committed and not commit:
                self.empty_fetches_max += len(keys)
        self._producer.end(commit=commit)
        self.settle()
        self.both("DescribeTransactions", lambda side: states(side, [self.name]))

    def _fetch(self, member: Sharer, partition: int) -> None:
        member.fetch(
            partition,
            max_records=self.random.choice([1, 4, 10, 25, 500]),
            batch_size=self.random.choice([1, 5, 500]),
            share_acquire_mode=self.chance(0.3),
        )

    def _acknowledge(self, member: Sharer, partitions: list[int]) -> None:
        for _ in self.burst():
            member.acknowledge(self.random.choice(partitions))

    def _close_sessions(self) -> None:
        """Close all share sessions, so that the leader unloads the group's state and has to read it again."""
        for member in self._members:
            member.close_session()

    def _delete_records(self, partition: int) -> None:
        """Send DeleteRecords at a batch boundary, after closing the share sessions so that no member holds records.

        This avoids two known differences. Kafka still delivers the deleted part of a partly deleted batch. And if
        acquired records are deleted, Kafka drops them later than klamm does.
        """
        self._close_sessions()
        self._has_deleted = True
        offsets = self.offsets(partition)
        read = self.both("read", lambda side: self.read(side, partition, offsets.start))
        self.delete_records(
            partition, self.random.choice([*(one["offsets"][0] for one in read["batches"]), offsets.stop])
        )

    def _wait_for_records(self, member: Sharer, partition: int) -> None:
        """Pipeline a ListOffsets behind a blocked ShareFetch, and then produce records to unblock the fetch.

        The ListOffsets response must include those records.
        """
        if not member.fetch(partition, **_ALL) and not self._has_few_locks:
            end, keys = self.offsets(partition).stop, self.keys()
            self.send(member.name, "ShareFetch", 2, **member.fetching(partition, max_wait_ms=2000, **_ALL))
            self.send(member.name, "ListOffsets", 7, **self.listing(partition))
            self.await_groups()
            self.produce("admin", partition, keys)
            member.hold(partition, [[end, end + len(keys) - 1, 1]])

    def _described(self, side: Side) -> list[Json]:
        (group,) = side.call("DescribeShareGroupOffsets", 1, groups=[{"group_id": self.name, "topics": None}])["groups"]
        return [row for topic in group["topics"] for row in topic["partitions"]]

    def await_states(self, side: Side) -> None:
        """Wait until the share coordinator has handled the partition leader's pending requests.

        This sends DescribeShareGroupOffsets requests, which queue behind them.
        """
        topics = [{"topic_name": next(iter(LASTING)), "partitions": [0]}]
        for _ in range(2):
            side.call("DescribeShareGroupOffsets", 1, groups=[{"group_id": self.name, "topics": topics}])

    def normal(self, api: str, response: Json) -> Json:
        if api in ("ShareAcknowledge", "ShareFetch") and isinstance(response, dict):
            for row in (response, *(row for topic in response["responses"] for row in topic["partitions"])):
                row.pop("records", None)
                if row["error_message"] == "Member is not the owner of offset":  # see docs/reference/differences.md
                    row["error_message"] = "Member is not the owner of batch record"
        if api == "ShareGroupDescribe":
            for member in response["groups"][0]["members"]:
                member["assignment"] = bool(member["assignment"]["topic_partitions"])
        return super().normal(api, response)

    def compare(self, step: str, left: Json, right: Json) -> Json:
        if step.endswith(Sharer.api) and self.topics[self.topic] > 1:
            # The assignment, and whether it changes, depend on the hash of the topic id.
            left, right = ({**response, "assignment": None} for response in (left, right))
        if left != right and (self.compactions or self._reads_committed or self._has_deleted):
            self._excuse(step, left, right)
        return super().compare(step, left, right)

    def _excuse(self, step: str, left: Json, right: Json) -> None:
        """End the sequence without a verdict (raise Undecided) if a known quirk of Kafka explains the difference.

        The quirk concerns offsets that have no record, as after compaction. Kafka advances the share partition's start
        offset past them later than klamm does, and sometimes never.
        """
        if self.has_closed_sessions and "acquired" in left and _delivered(left) >= _delivered(right):
            raise Undecided("Kafka delivers less, or nothing, from a stored state with offsets that have no record")
        if (
            self.has_repeated
            and step.endswith("ShareAcknowledge")
            and _codes(left, right) == [0, errors.INVALID_RECORD_STATE]
        ):
            raise Undecided("a repeated acknowledgement is below klamm's start offset, but not yet below Kafka's")

    def _beat(self, member: Sharer) -> None:
        """Send the member's heartbeat, and compare the two servers' ShareGroupDescribe responses.

        If the heartbeat makes the coordinator initialize share partitions, wait until that is done.
        """
        self.is_initializing = False
        member.beat()
        self.settle()
        (group,) = self.ask("ShareGroupDescribe", 1, group_ids=[self.name])["groups"]
        count = self.topics[self.topic]
        is_read = any(self.topic in row["subscribed_topic_names"] for row in group["members"])
        if is_read and self.is_initializing and len(self._initialized) < count:
            self.on_both(lambda side: wait_until(lambda: len(self._described(side)) == count, pause_s=0.002))
            self._initialized = list(range(count))

    def end(self) -> None:
        """Let one member fetch and accept all remaining records."""
        self._close_sessions()
        member = self._members[0]
        for partition in self._initialized:
            while member.fetch(partition, **_ALL):
                member.acknowledge(partition, _ACCEPT)
                self.settle()
        member.close_session()


def _delivered(fetched: Json) -> set[tuple[int, int]]:
    """Return (offset, delivery count) for each record that a fetch acquired. Offsets without a record are left out."""
    found = ((offset, count) for first, last, count in fetched.get("acquired", ()) for offset in range(first, last + 1))
    return {(offset, count) for offset, count in found if offset not in fetched["gaps"]}


def _codes(*responses: Json) -> list[int]:
    return [
        row["error_code"] for response in responses for topic in response["responses"] for row in topic["partitions"]
    ]
