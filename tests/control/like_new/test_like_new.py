"""After `reset`, a client cannot tell a cluster from a new one, and after `restore` not from its snapshot.

The judge is a new cluster. `changes.py` changes a cluster through every API of the API table, and `readings.py` reads
it through every API. Both must get the same responses as on a new cluster, apart from the exceptions in
docs/reference/reset.md.
"""

import contextlib
import functools
import logging
from typing import NamedTuple

import pytest

from klamm.kproto import apis
from klamm.server.network.api_table import ROWS
from klamm.testing import Cluster
from tests.control.like_new import changes
from tests.control.like_new.changes import change_everything
from tests.control.like_new.readings import read_everything
from tests.control.like_new.visitor import Visitor

CONFIG = {
    "delegation.token.secret.key": "secret",
    "max.incremental.fetch.session.cache.slots": changes.FETCH_SESSIONS,
    "group.share.max.share.sessions": 1,
    "group.share.max.size": 1,
}
THREE_IN_SOAK = pytest.param(3, marks=pytest.mark.soak("takes several seconds more"))
EXCEPTIONS = {
    **dict.fromkeys(["SaslHandshake", "SaslAuthenticate"], "it changes only its connection, which stays open"),
    **dict.fromkeys(
        ["UnregisterBroker", "UnregisterController", "AddRaftVoter", "RemoveRaftVoter"], "a reset does not change nodes"
    ),
    "DescribeTransactions": "it only reads transactional ids, which are kept",
}
"""The APIs that are neither changed nor read, each with the documented reason."""


class Responses(NamedTuple):
    """What a cluster tells a client that first reads everything, and then changes everything."""

    told: set[str]
    apis: set[str]


def new_cluster(brokers):
    return Cluster(brokers=brokers, config=CONFIG, secure="scram,acl", registry=True, topics=[changes.DECLARED])


@contextlib.contextmanager
def changed(cluster):
    """Change everything, and keep the connections open during the block."""
    with contextlib.closing(Visitor(cluster)) as visitor:
        change_everything(visitor)
        yield visitor


def responses_of(cluster):
    reader = read_everything(cluster)
    with changed(cluster) as writer:
        return Responses(reader.told | writer.told, reader.sent | writer.sent)


def assert_same(expected, actual):
    lines = [f"{line} (missing)" for line in expected - actual] + [f"{line} (new)" for line in actual - expected]
    assert not lines, "\n".join(sorted(lines))


def python_levels():
    loggers = list(logging.root.manager.loggerDict.items())
    return {name: each.level for name, each in loggers if name.startswith("klamm") and getattr(each, "level", 0)}


@functools.cache
def responses_of_new(brokers):
    with new_cluster(brokers) as cluster:
        return responses_of(cluster)


@pytest.mark.parametrize("brokers", [1, 3])
def test_every_api_is_read_or_changed(brokers):
    new = responses_of_new(brokers)
    assert [line for line in new.told if line.startswith(changes.FAILED)] == []
    for_clients = {apis.APIS[key].name for key in ROWS if apis.APIS[key].listeners & apis.BROKER}
    assert for_clients - new.apis == EXCEPTIONS.keys(), "add a new API to changes.py or readings.py"


@pytest.mark.parametrize("brokers", [1, 3])
def test_a_reset_cluster_is_like_a_new_one(brokers):
    new = responses_of_new(brokers)
    with new_cluster(brokers) as cluster:
        read_everything(cluster)
        with changed(cluster) as earlier:
            members = [earlier.connections.pop(key) for key in list(earlier.connections) if key[1] == "visitor"]
            for connection in members:
                connection.close()  # or the reset would wait for these members to rejoin
            cluster.reset()
            stalled = {f"{key} is stalled" for key in earlier.connections if not responds(earlier, *key)}
        assert_same(new.told, responses_of(cluster).told | stalled)


def responds(visitor, node_id, client):
    try:
        return not visitor.ask_node(node_id, "ListGroups", client=client).throttle_time_ms
    except TimeoutError:
        return False


@pytest.mark.parametrize("brokers", [1, THREE_IN_SOAK])
def test_a_restored_cluster_is_like_its_snapshot(brokers):
    new = responses_of_new(brokers)
    with new_cluster(brokers) as cluster:
        read_everything(cluster)
        empty = cluster.snapshot()
        with changed(cluster):
            pass
        full = cluster.snapshot()
        at_snapshot = read_everything(cluster).told
        cluster.restore(empty)
        assert_same(new.told, responses_of(cluster).told)
        cluster.reset()
        cluster.restore(full)
        assert_same(without_members(at_snapshot), without_members(read_everything(cluster).told))


def without_members(told):
    """Drop the descriptions of groups, because a restore removes their members."""
    return {
        line for line in told if not line.startswith(("DescribeGroups", "ListGroups")) and "GroupDescribe" not in line
    }


@pytest.mark.parametrize("brokers", [1, THREE_IN_SOAK])
def test_a_cluster_does_not_affect_others_or_its_process(brokers):
    new = responses_of_new(brokers)
    levels = python_levels()
    with new_cluster(brokers) as cluster:
        untouched = read_everything(cluster).told
        with new_cluster(1) as other:
            responses_of(other)
            assert_same(untouched, read_everything(cluster).told)
    assert_same(untouched, untouched & new.told)
    assert python_levels() == levels
