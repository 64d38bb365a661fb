"""Names the likely causes of a failed test. Each is a few sentences: what has happened, and what usually fixes it.

Causes that would also be true of a healthy test, such as "no client has produced", are named only after a control has
failed, and only for the topic or group that it asked for.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Any, Final

from klamm.client import groups
from klamm.client.offsets import LATEST
from klamm.control.names import are_siblings, partition_names, similar_name
from klamm.control.requests.listing import requests
from klamm.control.timeline import ENDED

if TYPE_CHECKING:
    from klamm.control.call import ControlCall
    from klamm.control.reporting.overview import GroupFacts, Overview, TopicFacts
    from klamm.control.results import LoggedRequest
    from klamm.control.timeline import Entry
    from klamm.kproto.request import TopicPartition

_NAMES_MAX: Final = 5
_COMMITS: Final = "OffsetCommit|TxnOffsetCommit"
_REPEATS_MIN: Final = 5


class Diagnosis:
    """Looks for causes in an `Overview`, in the timeline's `entries`, and in the requests that followed `since_ms`."""

    def __init__(self, call: ControlCall, overview: Overview, entries: Sequence[Entry], since_ms: int) -> None:
        self._call, self._overview, self._entries, self._since_ms = call, overview, entries, since_ms
        failed = [
            each for each in entries if each.has_failed and each.control in ("wait", "records", "offsets", "note")
        ]
        self._has_failed = bool(failed)
        self.causes: list[str] = []
        self._awaited_topics = sorted({each.topic for each in failed if each.topic and not each.group})
        self._awaited_groups = sorted({each.group for each in failed if each.group})

    def check_state(self) -> None:
        """Add the causes that need no further request."""
        causes, topics = self.causes, self._overview.topics
        causes += dict.fromkeys(each.text for each in self._entries if each.is_cause)
        causes += [*self._similar_topics(), *self._missing_groups(), *self._open_transactions()]
        for name in self._awaited_topics:
            if name in topics and _has_only_aborted(topics[name]):
                causes.append(f"Topic {name} has only aborted records: the transaction was aborted, or has timed out.")
        if self._has_failed:
            causes += [
                f"Fault {rule} holds a request until the test clears that rule."
                for rule in self._overview.holding_rules
            ]
            causes += filter(None, map(_idle_members, self._overview.groups.values()))

    async def check_requests(self, *, has_requests: bool) -> None:
        """Add the causes that the request log shows."""
        if has_requests:
            self.causes += await self._unknown_topics()
            self.causes += await self._started_at_latest()
        if not self._has_failed:
            return
        self.causes += await self._repeated_fetches()
        for name in self._awaited_topics:
            self.causes += await self._refused("Produce", f"Produce request for topic {name}", topic=_literal(name))
        for group_id in self._awaited_groups:
            self.causes += await self._refused(_COMMITS, f"commit of group {group_id}", group=_literal(group_id))
        # What has not happened is usually an effect of another cause, so only the first such step is named.
        if not self.causes and (cause := await self._missing_step() if has_requests else self._no_client()):
            self.causes.append(cause)

    def _no_client(self) -> str:
        reason = "has not started, has exited before it could connect, or uses another address than the cluster's"
        if any(each.text.endswith(ENDED) for each in self._entries):
            reason = "has ended without an error before it has connected"
        return f"No client has sent a request to this cluster. The application {reason}."

    async def _missing_step(self) -> str:
        causes = [await self._not_fetched()]
        causes += [await self._not_produced(name) for name in self._awaited_topics]
        causes += [await self._not_committed(group_id) for group_id in self._awaited_groups]
        return next(filter(None, causes), "")

    async def _refused(self, api: str, subject: str, **filters: str) -> list[str]:
        if not (sent := await self._requests(api, **filters)) or not sent[-1]["errors"]:
            return []
        return [
            f"The last {subject}, from client {sent[-1]['client_id']}, failed with {_names(sent[-1]['errors'])}, and "
            "was not repeated. The application may ignore that result."
        ]

    async def _requests(self, api: str, **filters: Any) -> list[LoggedRequest]:
        others = dict.fromkeys(("topic", "group", "client_id", "node"))
        log = await requests(self._call, api=api, since=self._since_ms + 1, **others | filters)
        return [each for each in log if each["time"] < self._overview.time_ms + 1]

    # -- names --

    def _similar_topics(self) -> Iterator[str]:
        topics, names = self._overview.topics, self._overview.topic_names or ()
        pairs: set[frozenset[str]] = set()
        for topic in sorted(topics.values(), key=lambda topic: topic.name in self._awaited_topics):
            candidates = (name for name in topics if not are_siblings(name, topic.name))
            other = topics.get(similar_name(topic.name, candidates) or "") if topic.is_automatic else None
            if (
                other
                and not (topic.records and other.records)
                and (pair := frozenset((topic.name, other.name))) not in pairs
            ):
                pairs.add(pair)
                yield (
                    f"Topic {topic.name} was created automatically, and has {_records(topic)}. The similar topic "
                    f"{other.name} has {_records(other)}. One of the two names may be a typo."
                )
        for name in self._awaited_topics:
            if name not in names and (similar := similar_name(name, names)):
                yield f"The test has asked for topic {name}, which does not exist. It may be a typo for {similar}."

    def _missing_groups(self) -> Iterator[str]:
        known = self._overview.group_ids or ()
        for group_id in self._awaited_groups:
            if known and group_id not in known:
                others = similar_name(group_id, known) or _names(known)
                yield f"The test has asked for group {group_id}, which does not exist. Consumers use the id {others}."

    async def _unknown_topics(self) -> list[str]:
        if (names := self._overview.topic_names) is None:
            return []
        clients: dict[str, dict[str, None]] = {}
        for each in await self._requests("Metadata"):
            for name in set(each["topics"]).difference(names) if "UNKNOWN_TOPIC_OR_PARTITION" in each["errors"] else ():
                clients.setdefault(name, {})[str(each["client_id"])] = None
        causes = []
        for name in sorted(clients)[:_NAMES_MAX]:
            similar = similar_name(name, names)
            if similar or self._has_failed:
                advice = f"It may be a typo for {similar}." if similar else "Create it before the client starts."
                causes.append(
                    f"Client {_names(clients[name])} has asked for topic {name}, which does not exist. {advice}"
                )
        return causes

    # -- producers --

    def _open_transactions(self) -> Iterator[str]:
        for transaction in self._overview.transactions:
            yield (
                f"The transaction of {transaction.transactional_id} is still open in "
                f"{partition_names(transaction.partitions)}. Until it is committed or aborted, its records and all "
                "later ones are hidden from read_committed consumers, and from wait and records. If its producer was "
                "killed, abort it with end_transaction."
            )

    async def _not_produced(self, name: str) -> str:
        if (topic := self._overview.topics.get(name)) and topic.records:
            return ""
        written = sorted({each for request in await self._requests("Produce") for each in request["topics"]})
        if name in written:
            return ""
        if written:
            return f"No client has sent a record to topic {name}. Clients have sent records to {_names(written)}."
        return (
            "No client has sent a record to any topic. Either the application has not produced one, or the record is "
            "still in the producer's buffer: then flush or close the producer."
        )

    # -- consumers --

    async def _started_at_latest(self) -> list[str]:
        skipped: dict[str, dict[TopicPartition, int]] = {}
        ranges = {key: each for topic in self._overview.topics.values() for key, each in topic.ranges.items()}
        ends: dict[str, dict[TopicPartition, tuple[int, float]]] = {}
        for each in await self._requests("ListOffsets"):
            for key, offset in _log_ends(each):
                if key in ranges and offset > ranges[key][0]:
                    ends.setdefault(each["client_id"] or "", {}).setdefault(key, (offset, each["time"]))
        for client_id, of_client in ends.items():
            own = await self._requests("Fetch|OffsetFetch", client_id=_literal(client_id))
            resumed = {pair for each in own if each["api"] == "OffsetFetch" for pair in _committed(each)}
            for key, offset, time_ms in _first_fetches(each for each in own if each["api"] == "Fetch"):
                if (
                    key in of_client
                    and of_client[key][0] == offset
                    and time_ms > of_client[key][1]
                    and (key, offset) not in resumed
                ):
                    skipped.setdefault(client_id, {})[key] = offset
        return [
            f"Consumer {client_id} has started at the end of {partition_names(offsets)}, so it has missed the records "
            "that were already there. Set auto.offset.reset to earliest, or call wait(group=...) before producing."
            for client_id, offsets in skipped.items()
        ]

    async def _not_committed(self, group_id: str) -> str:
        if (facts := self._overview.groups.get(group_id)) is None or not facts.offsets["lag"]:
            return ""
        commits = await self._requests(_COMMITS, group=_literal(group_id))
        if not facts.group.members:
            return f"Group {group_id} has no members: its consumers have been closed, or have not started."
        if commits or facts.group.type == groups.SHARE:
            return ""
        assigned = {partition for member in facts.group.members for partition in member.partitions}
        if assigned.isdisjoint(key for _, key, _ in await self._deliveries()):
            return f"The members of group {group_id} have not fetched a record: the application does not poll."
        return (
            f"The members of group {group_id} have fetched records, but have not sent a commit, and the lag counts "
            "from the committed offsets. The application does not commit, auto-commit is not due yet, or the "
            "processing has stalled or failed."
        )

    async def _deliveries(self) -> Counter[tuple[str | None, TopicPartition, int]]:
        """Count the Fetch responses that had records, by client id, partition and fetch offset."""
        deliveries: Counter[tuple[str | None, TopicPartition, int]] = Counter()
        for each in await self._requests("Fetch"):
            asked = {key: row["fetch_offset"] for key, row in _partitions(each["request"])}
            served = (key for key, row in _partitions(each["response"] or {}, "responses") if row["records"])
            deliveries.update((each["client_id"], key, asked[key]) for key in served if key in asked)
        return deliveries

    async def _repeated_fetches(self) -> list[str]:
        return [
            f"Consumer {client_id} has fetched offset {offset} of {partition_names([key])} {count} times. The "
            "application may fail at that record, and retry it without end."
            for (client_id, key, offset), count in (await self._deliveries()).most_common(1)
            if count >= _REPEATS_MIN
        ]

    async def _not_fetched(self) -> str:
        produced = {each.topic for each in self._entries if each.control == "produce" and not each.has_failed}
        if not (produced := (produced & self._overview.topics.keys()).difference(self._awaited_topics)):
            return ""
        fetched = {name for each in await self._requests("Fetch|ShareFetch") for name in each["topics"]}
        if produced & fetched:
            return ""
        others = f"Consumers have fetched only {_names(sorted(fetched))}." if fetched else "No consumer is polling."
        names = _names(sorted(filter(None, produced)))
        return f"The test has produced to {names}, but no client has fetched from there. {others}"


def _has_only_aborted(topic: TopicFacts) -> bool:
    has_offsets = any(end > start for start, end in topic.ranges.values())
    return has_offsets and not topic.records and not topic.has_open_transaction


def _idle_members(facts: GroupFacts) -> str:
    group = facts.group
    idle = [member.client_id for member in group.members if not member.partitions]
    if group.state != "Stable" or len(idle) in (0, len(group.members)):
        return ""
    return (
        f"Group {group.group_id} has {len(group.members)} members, and {_names(idle)} has no partition. Each record "
        "goes to only one member of a group, so consumers that all need the records must have different group ids."
    )


def _log_ends(entry: LoggedRequest) -> Iterator[tuple[TopicPartition, int]]:
    """Yield the offsets in a ListOffsets response for the partitions whose end the client has asked for."""
    asked = {key for key, row in _partitions(entry["request"]) if row.get("timestamp") == LATEST}
    for key, row in _partitions(entry["response"] or {}):
        if key in asked and not row["error_code"]:
            yield key, row["offset"]


def _committed(entry: LoggedRequest) -> Iterator[tuple[TopicPartition, int]]:
    response = entry["response"] or {}
    for group in response.get("groups") or [response]:
        yield from ((key, row["committed_offset"]) for key, row in _partitions(group))


def _first_fetches(entries: Iterable[LoggedRequest]) -> Iterator[tuple[TopicPartition, int, float]]:
    """Yield the partition, offset and time of each connection's first Fetch request for each partition."""
    seen = set()
    for entry in entries:
        for key, row in _partitions(entry["request"]):
            if (place := (entry["node"], entry["connection"], key)) not in seen:
                seen.add(place)
                yield key, row["fetch_offset"], entry["time"]


def _partitions(message: dict[str, Any], field: str = "topics") -> Iterator[tuple[TopicPartition, dict[str, Any]]]:
    for topic in message.get(field) or ():
        for row in topic["partitions"]:
            yield (topic.get("name") or topic.get("topic"), row.get("partition_index", row.get("partition"))), row


def _literal(name: str) -> str:
    """Return the pattern that matches only `name`."""
    return "".join(f"[{letter}]" if letter in "*?[" else letter for letter in name)


def _records(topic: TopicFacts) -> str:
    return f"{topic.records or 'no'} record{'s' * (topic.records != 1)}"


def _names(names: Iterable[str]) -> str:
    unique = list(dict.fromkeys(names))
    return ", ".join(unique[:_NAMES_MAX]) + (
        f" and {len(unique) - _NAMES_MAX} more" if len(unique) > _NAMES_MAX else ""
    )
