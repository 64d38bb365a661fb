"""The observations about the clients of all brokers. The rules are in `klamm/observations/`."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any, Final

from klamm.client.groups import lag_in_topics
from klamm.console.cluster import WATCHING_CLIENT_ID
from klamm.console.errors import with_gaps
from klamm.console.groups import existing
from klamm.console.peers import left_out
from klamm.observations.extraction import BrokerLog, extract
from klamm.observations.facts import Facts, merged
from klamm.observations.retries import ENDLESS_MIN, Attempt, attempts_in, describe_retries
from klamm.observations.rules import observe
from klamm.server.cluster_client import ClusterClient
from klamm.system import real_time
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.console.cluster import Cluster
    from klamm.console.parameters import Parameters
    from klamm.console.peers import Peers
    from klamm.observations.own_writes import OwnWrites
    from klamm.runtime.steps import Work
    from klamm.server.broker import Broker

_TIMEOUT_MS: Final = 10_000
_KEPT_FACTOR: Final = 10
"""A result is reused for this many times as long as it took, which limits the load on a busy broker."""


class _Kept(NamedTuple):
    expires_s: float
    acls: object
    result: dict[str, Any]
    retries: list[tuple[Attempt, int]]


class Observations:
    """`started_s` is when this broker started. It may have lost the requests of an earlier run."""

    def __init__(self, broker: Broker, peers: Peers, own_writes: OwnWrites, started_s: float) -> None:
        self._broker, self._peers, self._own_writes, self._started_s = broker, peers, own_writes, started_s
        self._client = ClusterClient(broker, WATCHING_CLIENT_ID, _TIMEOUT_MS)
        self._kept: dict[object, _Kept] = {}
        """The result for each user and host. A result can show a record's key, so ACLs apply to it."""

    def page(self, parameters: Parameters) -> Work[dict[str, Any]]:
        """List the observations. With `local`, return this broker's facts for another broker's console instead."""
        if parameters.flag("local"):
            return vars((yield from self._local_facts(real_time.monotonic())))
        return (yield from self._analyze(parameters)).result

    def stuck_members(self, cluster: Cluster, parameters: Parameters) -> Work[dict[str, Any]]:
        """Name the members of a group that keep fetching a record which the group has not committed."""
        lag = yield from cluster.run(lag_in_topics((yield from existing(cluster, parameters.text("id")))))
        positions = {
            (row.member.client_id, (row.topic, row.partition_index)): row.committed.offset if row.committed else 0
            for row in lag.partitions
            if row.member is not None
        }
        retries = (yield from self._analyze(parameters)).retries
        return {
            "texts": [
                describe_retries(each, count)
                for each, count in retries
                if each.offset >= positions.get((each.client or "", each.partition), math.inf)
            ]
        }

    def _analyze(self, parameters: Parameters) -> Work[_Kept]:
        now_s, user = real_time.monotonic(), (parameters.request.principal, parameters.request.peer)
        acls = self._broker.metadata.image.acls
        self._kept = {key: kept for key, kept in self._kept.items() if kept.expires_s > now_s and kept.acls is acls}
        if user in self._kept:
            return self._kept[user]
        parts = [(yield from self._local_facts(now_s))]
        others = yield from self._peers.ask("/api/observations", "")
        for other in others.values():
            parts.append(Facts.from_json(other))
            yield
        gaps = left_out(self._broker, others, "requests")
        if gaps:
            parts.append(Facts(real_time.monotonic()))  # the fetches and commits at the other brokers are unknown
        facts = merged(parts)
        observations = yield from self._client.for_user(parameters.request).run(observe(facts, now_s))
        retries = [(each, count) for each, count in attempts_in(facts.reads).items() if count >= ENDLESS_MIN]
        expires_s = now_s + _KEPT_FACTOR * (real_time.monotonic() - now_s)
        kept = self._kept[user] = _Kept(expires_s, acls, with_gaps({"observations": observations}, gaps), retries)
        return kept

    def close(self) -> None:
        self._client.close()

    def _local_facts(self, now_s: float) -> Work[Facts]:
        if (recorder := self._broker.listeners.recorder) is None:
            return Facts(now_s)
        rings = [[entry for block in ring.blocks for entry in block.entries] for ring in recorder.rings]
        has_dropped = [ring.dropped > 0 for ring in recorder.rings]
        log = BrokerLog(self._broker.node_id, rings, has_dropped, recorder.topic_names())
        facts = yield from extract(log, self._started_s, now_s)
        facts.writes += self._own_writes
        return facts
