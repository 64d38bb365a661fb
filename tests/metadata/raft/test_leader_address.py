"""Which address a follower uses if the leader advertises another one than the voter set has."""

from __future__ import annotations

import pytest

from klamm.kproto import errors
from klamm.metadata.raft.messages import BeginQuorumEpochRequest, FetchResponse, LeaderHint
from klamm.metadata.raft.replica_events import RequestFailed
from tests.metadata.raft.quorum import LISTENER, Quorum, endpoint, key

CONFIGURED, ADVERTISED = endpoint(2), endpoint(2, port=1)


def follower(kraft_version: int = 0) -> Quorum:
    quorum = Quorum(kraft_version=kraft_version)
    quorum.request(BeginQuorumEpochRequest(key(1), 2, 4, (ADVERTISED,)))
    return quorum


def ports(quorum: Quorum) -> list[int]:
    return [send.node.port for send in quorum.sent() if send.node.node_id == 2]


def fail_fetch(quorum: Quorum) -> None:
    """Fail the fetch from the leader, and the search for another leader that follows it."""
    for _ in range(2):
        [send] = quorum.sent()
        quorum.step(RequestFailed(send.request_id, errors.BROKER_NOT_AVAILABLE))
    [send] = quorum.sent()
    quorum.now_ms += quorum.raft.settings.retry_backoff_ms
    quorum.step(RequestFailed(send.request_id, errors.BROKER_NOT_AVAILABLE))


@pytest.mark.parametrize(("kraft_version", "expected"), [(0, CONFIGURED), (1, ADVERTISED)])
def test_only_a_static_quorum_prefers_the_address_in_the_voter_set(kraft_version: int, expected) -> None:
    quorum = follower(kraft_version)
    assert ports(quorum) == [expected.port]
    assert quorum.raft.leader_address == expected
    assert quorum.raft.hint(LISTENER).endpoint == ADVERTISED  # others may not know the voters


def test_an_observer_that_hears_of_the_leader_prefers_it_too() -> None:
    quorum = Quorum((2, 3), kraft_version=0)
    quorum.respond(FetchResponse(LeaderHint(2, 4, ADVERTISED), errors.FENCED_LEADER_EPOCH))
    assert ports(quorum) == [CONFIGURED.port]


def test_after_a_failure_the_other_address_is_tried() -> None:
    quorum = follower()
    for expected in (ADVERTISED, CONFIGURED):
        fail_fetch(quorum)
        assert ports(quorum) == [expected.port]


def test_after_a_timeout_the_other_address_is_tried() -> None:
    quorum = Quorum((2, 3), kraft_version=0)
    quorum.respond(FetchResponse(LeaderHint(2, 4, ADVERTISED), errors.FENCED_LEADER_EPOCH))
    quorum.wait(10_000)
    assert quorum.raft.leader_address == ADVERTISED
