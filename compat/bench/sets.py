"""Names the sets of benchmarks that `--only` selects. The subjects of a set run in this order."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from compat.bench import goals
from compat.bench.metrics import SENDERS
from compat.bench.subject import Subject
from compat.bench.workloads import growth
from compat.bench.workloads.client_transactions import ExactlyOnce, LibrdkafkaTransactions
from compat.bench.workloads.clients import ClientSends
from compat.bench.workloads.cluster_ready import ClusterReady
from compat.bench.workloads.connections import Connections, IdleConnections
from compat.bench.workloads.fetch import Fetch, FetchSealed, Read1, Read100
from compat.bench.workloads.groups import GroupMemory, Groups
from compat.bench.workloads.java_perf import JavaConsume, JavaLz4, JavaProduce, JavaTuned
from compat.bench.workloads.latency import BesideLarge, EndToEnd, Rate, Rates
from compat.bench.workloads.librdkafka import LibrdkafkaConsume, LibrdkafkaProduce
from compat.bench.workloads.loaded_memory import LoadedMemory
from compat.bench.workloads.log_scale import EmptyPartitions, ManyPartitions, Recovery
from compat.bench.workloads.metadata import Metadata
from compat.bench.workloads.other_rules import OtherRules
from compat.bench.workloads.produce import (
    Append1,
    Append100,
    ManyConnections,
    Produce1m,
    Produce16k,
    Produce16kOverTls,
    SyncedProduce,
    SyncedProduce32,
    TinyOverTls,
    TinyPipelined,
    TinyProduce,
)
from compat.bench.workloads.rebalance import Rebalance, Rebalance1000
from compat.bench.workloads.services import ServicesStart, WatchedProduce
from compat.bench.workloads.share_groups import ShareGroups
from compat.bench.workloads.sizes import FetchSizes, ProduceSizes
from compat.bench.workloads.startup import IdleMemory, Restart, Startup
from compat.bench.workloads.transactions import ReadCommitted, Transactions

_STARTS = (ClusterReady(), Startup(), IdleMemory())
_OTHER_RULES, _TINY, _MORE_SMALL = OtherRules(), TinyProduce(), (TinyPipelined(), ManyConnections())
_SMALL = (_OTHER_RULES, _TINY, *_MORE_SMALL)
_CLIENTS = tuple(map(ClientSends, SENDERS))
_CLIENTS_WITH_GOALS = tuple(
    one for one in _CLIENTS if any(goal.metric == f"{one.sender.key}_cpu_us" for goal in goals.GOALS)
)
_LARGE = (Rebalance(), Rebalance1000(), Produce16k(), Produce1m(), Fetch())
_ACLS = tuple(ClientSends(sender, has_acls=True) for sender in SENDERS if sender.is_also_with_acls)
_TRANSACTIONS = (Transactions(), LibrdkafkaTransactions(), ExactlyOnce())
_TLS = _TLS_TINY, _TLS_16K = TinyOverTls(), Produce16kOverTls()
_LOADED_MEMORY = LoadedMemory()
_TABLE = (*_STARTS, *_SMALL, *_CLIENTS, *_LARGE, _LOADED_MEMORY)
_END_TO_END, _SERVICES_START = EndToEnd(), ServicesStart()
SETS: Mapping[str, tuple[Subject, ...]] = {
    "table": _TABLE,
    "tls": _TLS,
    "client-transactions": _TRANSACTIONS[1:],
    "goals": (*_STARTS, *_SMALL, *_CLIENTS_WITH_GOALS, *_LARGE),
    "clients": _CLIENTS,
    "acls": _ACLS,
    "growth": tuple(map(growth.Growth, growth.KINDS)),
    "apps": (_END_TO_END, ShareGroups(), _TRANSACTIONS[0]),
    "broker": (
        Restart(), FetchSealed(), Rate(), BesideLarge(), JavaProduce(), JavaTuned(), JavaLz4(), JavaConsume(),
        LibrdkafkaProduce(), LibrdkafkaConsume(), Connections(), IdleConnections(), Rates(), ReadCommitted(), Groups(),
        GroupMemory(), ProduceSizes(), FetchSizes(), Metadata(),
    ),
    "log": (
        Append1(), Append100(), SyncedProduce(), SyncedProduce32(), Read1(), Read100(), Recovery(), ManyPartitions(),
        EmptyPartitions(),
    ),
    "http": (_SERVICES_START, WatchedProduce()),
}  # fmt: skip
"""Names for several subjects."""
SUBJECTS: Mapping[str, Subject] = {subject.name: subject for some in SETS.values() for subject in some}
SHORT_TURNS = (*_TABLE, *_ACLS, *_TLS, *_TRANSACTIONS[1:])
"""A run of only these subjects has short turns."""
PUBLISHED = (
    *_STARTS, _OTHER_RULES, _TLS_16K, _TLS_TINY, _TINY, *_MORE_SMALL, *_CLIENTS, *_LARGE, _LOADED_MEMORY,
    _END_TO_END, *_TRANSACTIONS, *_ACLS, _SERVICES_START,
    *(growth.Growth(kind, sides=("klamm",)) for kind in growth.KINDS),
)  # fmt: skip
"""With `PUBLISHED_IN_CLUSTERS`, the subjects of the benchmarks page."""
PUBLISHED_IN_CLUSTERS = ("replicated-tiny",)


def in_groups(subjects: Sequence[Subject]) -> list[tuple[Subject, ...]]:
    """Group the subjects that share their rounds.

    Readers of the page compare small requests with and without TLS, so a slowdown of the machine must affect both.
    """
    groups: list[tuple[Subject, ...]] = []
    for subject in subjects:
        if subject is _TINY and groups and groups[-1] == (_TLS_TINY,):
            groups[-1] += (subject,)
        else:
            groups.append((subject,))
    return groups
