"""Learns from the requests of a clean run what an application does, and which client library it uses."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from itertools import pairwise
from typing import TYPE_CHECKING, Final

from klamm.client.libraries import library_of
from klamm.explore.history import requests_of
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.control.requests.decoding import Request
    from klamm.kproto.request import TopicPartition
    from klamm.testing import Cluster

COMMITS: Final = "OffsetCommit|TxnOffsetCommit|ShareAcknowledge"
FETCHES: Final = "Fetch|ShareFetch"
_JOINS: Final = "JoinGroup|*GroupHeartbeat"
GROUP_APIS: Final = f"{_JOINS}|{COMMITS}|OffsetFetch"
_CHANGELOG: Final = re.compile("-changelog$|^changelog__")
"""Matches the names that Kafka Streams, Faust and Quix Streams give to the changelog of a state store."""


class Behaviour(NamedTuple):
    """What an application has done in a clean run.

    - `inputs` are the topics with seed records that it has read, and `written` the topics to which it has produced.
    - `committed` are the topics in which it has committed offsets.
    - `internal` are the topics that it has both written and read, and the changelogs of its state stores.
    - `commit_delay_s` is the time from its first write to its first commit.
    - `pause_s` is the longest time between two of its writes.
    - `is_batch` says whether it has exited by itself.
    - `resting_lag` is the largest lag that it leaves in a partition, for example 1 if it commits one too low.
    - `ignores_sigterm` says whether it had to be killed, and `is_share_member` whether it reads in a share group.
    - `last_partitions` has the partition of each input's last seed record.
    """

    inputs: list[str]
    written: list[str]
    committed: list[str]
    internal: list[str]
    groups: list[str]
    is_member: bool
    is_transactional: bool
    commits_in_transaction: bool
    starts_at_latest: bool
    is_batch: bool
    commit_delay_s: float
    pause_s: float
    client: str
    resting_lag: int = 0
    last_partitions: Mapping[str, int] = {}
    ignores_sigterm: bool = False
    is_share_member: bool = False

    @property
    def commits_promptly(self) -> bool:
        """Whether its lag shows how far it has come. It does not if it commits only every tenth record, say."""
        return bool(self.committed) and self.resting_lag <= 1


def observe(cluster: Cluster, seeded: Iterable[str], *, is_batch: bool, ignored: Iterable[str] = ()) -> Behaviour:
    fetches, commits = requests_of(cluster, FETCHES), requests_of(cluster, COMMITS)
    writes = [each for each in requests_of(cluster, "Produce") if {*each.topics}.difference(ignored)]
    read, written = _topics(fetches), _topics(writes).difference(ignored)
    inputs = sorted(read & {*seeded})
    # An empty changelog is not read, and which intermediate states it gets depends on timing.
    internal = {topic for topic in written if topic in read or _CHANGELOG.search(topic)}
    if internal == written:  # some topic must remain as the output
        internal = read & written if written - read else set()
    times_s = [each.time / 1000 for each in writes]
    starts = [offset for (topic, _), offset in first_fetch_offsets(fetches).items() if topic in inputs]
    shared = [each for each in fetches if each.api == "ShareFetch"]  # these name no offset
    has_skipped = bool(shared) and not any(each.delivered for each in shared)
    return Behaviour(
        inputs=inputs,
        written=sorted(written),
        committed=sorted(_topics(commits)),
        internal=sorted(internal),
        groups=sorted({group for each in requests_of(cluster, GROUP_APIS) for group in each.groups}),
        is_member=bool(requests_of(cluster, _JOINS)),
        is_transactional=bool(requests_of(cluster, "EndTxn")),
        commits_in_transaction=any(each.api == "TxnOffsetCommit" for each in commits),
        starts_at_latest=any(starts) or has_skipped,
        is_batch=is_batch,
        commit_delay_s=max(commits[0].time / 1000 - times_s[0], 0) if commits and writes else 0,
        pause_s=max((later - earlier for earlier, later in pairwise(times_s)), default=0),
        client=_client(cluster, writes or fetches),
        is_share_member=bool(shared),
    )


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


def _topics(requests: Iterable[Request]) -> set[str]:
    return {topic for each in requests for topic in each.topics}


def _client(cluster: Cluster, requests: Iterable[Request]) -> str:
    """Return the library that has sent the requests, or "" if it is unknown."""
    libraries = {each.connection: each.content.library for each in requests_of(cluster, "ApiVersions")}
    for each in requests:
        if library := libraries.get(each.connection) or library_of(each.client_id or ""):
            return library
    return ""
