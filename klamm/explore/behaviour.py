"""Learns from the requests of a clean run what an application does, and which client library it uses."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import pairwise
from typing import TYPE_CHECKING, Any, Final

from klamm.client.libraries import library_of
from klamm.explore.history import has_served_schemas, requests_of
from klamm.explore.names import Naming
from klamm.explore.options import AUTO_COMMIT_S
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.control.requests.decoding import Request
    from klamm.explore.options import Options
    from klamm.kproto.request import TopicPartition
    from klamm.testing import Cluster

COMMITS: Final = "OffsetCommit|TxnOffsetCommit|ShareAcknowledge"
FETCHES: Final = "Fetch|ShareFetch"
JOINS: Final = "JoinGroup|*GroupHeartbeat"
GROUP_APIS: Final = f"{JOINS}|{COMMITS}|OffsetFetch"
_CHANGELOG: Final = re.compile("-changelog$|^changelog__")
"""Matches the names that Kafka Streams, Faust and Quix Streams give to the changelog of a state store."""
_REPARTITION: Final = re.compile("-repartition$|^repartition__")
_MARGIN_MAX_S: Final = 10.0
"""A long pause comes from a timer, which a busy machine delays by a few seconds but does not double."""


class Behaviour(NamedTuple):
    """What an application has done in its clean runs."""

    inputs: Sequence[str] = ()
    """The topics with input records that it has read."""
    written: Sequence[str] = ()
    replicated: Sequence[str] = ()
    """The topics that it has written only with acks=all."""
    committed: Sequence[str] = ()
    """The topics in which it has committed offsets."""
    internal: Sequence[str] = ()
    """The topics that it has both written and read, and the changelogs of its state stores."""
    empty_inputs: Sequence[str] = ()
    """The topics that it has read, but that had no records."""
    one_partition_inputs: Sequence[str] = ()
    """The inputs whose records are all in one partition."""
    groups: Mapping[str, list[str]] = {}
    """Its groups, each with the topics in which it has committed offsets."""
    write_counts: Mapping[str, int] = {}
    """The number of its Produce requests, by topic."""
    commit_count: int = 0
    is_member: bool = False
    is_classic_member: bool = False
    """Whether it joins a group with the classic protocol."""
    is_share_member: bool = False
    is_transactional: bool = False
    commits_in_transaction: bool = False
    commits_only_in_transactions: bool = False
    looks_up_schemas: bool = False
    starts_at_latest: bool = False
    is_batch: bool = False
    """Whether it has exited by itself."""
    is_streams: bool = False
    commit_delay_s: float = 0
    """The time from its first write, or else from its first input, to its first commit."""
    pause_s: float = 0
    """The longest time between two of its writes, or between its first input and its first write."""
    client: str = ""
    startup_s: float = 0
    """The time from its start to its first fetch or write."""
    stop_s: float = 0
    """The time from SIGTERM to its exit."""
    resting_lag: int = 0
    """The largest lag that it leaves in a partition, for example 1 if it commits one too low."""
    samples: Mapping[str, Mapping[str, Any]] = {}
    """The last record of each input topic's later part, as arguments of `produce`."""
    first_values: Mapping[str, bytes | None] = {}
    """The value of each input topic's first record."""
    partitions: Mapping[str, Sequence[int]] = {}
    """The partitions that it has written, by topic."""
    batched: Sequence[str] = ()
    """The topics to which it has written several records with one request."""
    writes_at_stop: bool = False
    """Whether it writes a last batch only when it is stopped."""
    ignores_sigterm: bool = False
    has_fixed_groups: bool = True
    """Whether its groups have the same ids in each run."""
    naming: Naming = Naming()
    is_known: bool = True

    @property
    def commits_promptly(self) -> bool:
        """Whether the application commits every record, so that lag measures progress. It may commit one too low."""
        return bool(self.committed) and self.resting_lag <= 1

    @property
    def commit_interval_s(self) -> float:
        """An upper bound for the time between two automatic commits."""
        return max(AUTO_COMMIT_S, 2 * self.commit_delay_s)

    def quiet_s(self, options: Options) -> float:
        """Return how long it must have been silent before klamm expects no more output."""
        return max(options.quiet_s, self.pause_s + min(self.pause_s, _MARGIN_MAX_S))

    def renamed(self, stable: Callable[[str], str]) -> Behaviour:
        """Return this behaviour with other topic names."""
        lists = ("inputs", "written", "replicated", "committed", "internal", "empty_inputs", "batched")
        changes: dict[str, Any] = {field: sorted(map(stable, getattr(self, field))) for field in lists}
        for field in "write_counts", "samples", "first_values", "partitions":
            changes[field] = {stable(topic): each for topic, each in getattr(self, field).items()}
        groups = {group: sorted(map(stable, topics)) for group, topics in self.groups.items()}
        return self._replace(groups=groups, **changes)


NOT_YET_KNOWN: Final = Behaviour(is_known=False)
"""Stands for the behaviour in a run that is to learn it."""


def observe(cluster: Cluster, seeded: Iterable[str], *, is_batch: bool, ignored: Iterable[str] = ()) -> Behaviour:
    fetches = requests_of(cluster, FETCHES)
    commits = requests_of(cluster, COMMITS)
    produces = requests_of(cluster, "Produce")
    writes = [each for each in produces if set(each.topics).difference(ignored)]
    batches = [batch for each in writes for batch in each.content.batches]
    read = _topics(fetches)
    written = _topics(writes).difference(ignored)
    inputs = sorted(read.intersection(seeded))
    write_times = [each.time for each in writes]
    first_input = sorted(each.response_time or 0 for each in fetches if each.delivered)[:1]
    began = write_times[:1] or first_input
    return Behaviour(
        inputs=inputs,
        written=sorted(written),
        replicated=sorted(_topics(produces) - _topics(each for each in produces if not each.content.has_acks_all)),
        committed=sorted(_topics(commits)),
        internal=internal_topics(written, read),
        empty_inputs=sorted(topic for topic in read.difference(inputs, written, ignored) if not is_generated(topic)),
        groups=_groups(cluster, commits),
        write_counts=Counter(topic for each in writes for topic in each.topics),
        commit_count=len(commits),
        is_member=bool(requests_of(cluster, JOINS)),
        is_classic_member=bool(requests_of(cluster, "JoinGroup")),
        is_share_member=any(each.api == "ShareFetch" for each in fetches),
        is_transactional=bool(requests_of(cluster, "EndTxn")),
        commits_in_transaction=any(each.api == "TxnOffsetCommit" for each in commits),
        commits_only_in_transactions={each.api for each in commits} == {"TxnOffsetCommit"},
        looks_up_schemas=has_served_schemas(cluster),
        starts_at_latest=_has_skipped_input(fetches, inputs),
        is_batch=is_batch,
        is_streams=any(map(is_from_streams, fetches)),
        commit_delay_s=max(commits[0].time - began[0], 0) / 1000 if commits and began else 0,
        pause_s=max([0, *(later - earlier for earlier, later in pairwise(first_input + write_times))]) / 1000,
        client=_client(cluster, writes or fetches),
        partitions={topic: sorted({each.partition for each in batches if each.topic == topic}) for topic in written},
        batched=sorted({each.topic for each in batches if (each.records or 0) > 1}),
    )


def _groups(cluster: Cluster, commits: Sequence[Request]) -> dict[str, list[str]]:
    names = {group for each in requests_of(cluster, GROUP_APIS) for group in each.groups}
    return {name: sorted(_topics(each for each in commits if name in each.groups)) for name in sorted(names)}


def _has_skipped_input(fetches: Sequence[Request], inputs: Sequence[str]) -> bool:
    shared = [each for each in fetches if each.api == "ShareFetch"]  # these name no offset
    if shared and not any(each.delivered for each in shared):
        return True
    return any(offset > 0 for (topic, _), offset in first_fetch_offsets(fetches).items() if topic in inputs)


def internal_topics(written: set[str], read: set[str]) -> list[str]:
    # An empty changelog is not read, and which intermediate states it gets depends on timing.
    internal = {topic for topic in written if topic in read or is_changelog(topic)}
    if internal == written:  # some topic must remain as the output
        internal = read & written if written - read else set()
    return sorted(internal)


def is_changelog(topic: str) -> bool:
    return _CHANGELOG.search(topic) is not None


def is_generated(topic: str) -> bool:
    """Return whether a stream processing library has made a topic for its own use."""
    return is_changelog(topic) or _REPARTITION.search(topic) is not None


def is_from_streams(request: Request) -> bool:
    """Return whether Kafka Streams has sent a request. Its client ids name their thread."""
    return "-StreamThread-" in (request.client_id or "")


def first_fetch_offsets(fetches: Iterable[Request]) -> dict[TopicPartition, int]:
    """Return the offset at which each partition was first fetched, leaving out offsets that were out of range."""
    offsets: dict[TopicPartition, int] = {}
    for each in fetches:
        if "OFFSET_OUT_OF_RANGE" not in each.errors:
            for partition, offset in each.fetch_offsets.items():
                offsets.setdefault(partition, offset)
    return offsets


def delivered_topics(fetch: Request) -> list[str]:
    """Return the topics from which a fetch has returned records. For a share fetch, all topics of its session count."""
    topics = [topic for topic, _ in fetch.delivered]
    return fetch.topics if topics and fetch.api == "ShareFetch" else topics


def has_jumped_to_the_end(cluster: Cluster) -> bool:
    """Return whether a consumer had no committed offset in a partition, and has begun behind its records."""
    without_offset: set[TopicPartition] = set()
    for request in requests_of(cluster, "OffsetFetch|Fetch"):
        without_offset.update((row.topic, row.partition) for row in request.content.offsets if row.offset < 0)
        for partition, offset in request.fetch_offsets.items():
            if partition in without_offset and offset > 0:
                return True
            without_offset.discard(partition)
    return False


def _topics(requests: Iterable[Request]) -> set[str]:
    return {topic for each in requests for topic in each.topics}


def _client(cluster: Cluster, requests: Sequence[Request]) -> str:
    """Return the library that has sent the requests, or "" if it is unknown."""
    libraries = {each.connection: each.content.library for each in requests_of(cluster, "ApiVersions")}
    for each in requests:
        if library := libraries.get(each.connection) or library_of(each.client_id or ""):
            return library
    return ""
