"""Elections: the effects of inputs in each role, and the order of errors."""

from __future__ import annotations

from typing import Any

import pytest

from klamm.kproto import errors, records
from klamm.metadata.raft.election_state import ElectionState
from klamm.metadata.raft.events import AppendControl, Persist, RaftSettings, Resign, RoleChanged
from klamm.metadata.raft.messages import (
    BeginQuorumEpochRequest,
    BeginQuorumEpochResponse,
    EndQuorumEpochRequest,
    EndQuorumEpochResponse,
    FetchRequest,
    FetchResponse,
    LeaderHint,
    VoteRequest,
    VoteResponse,
)
from klamm.metadata.raft.replica_events import (
    LeaderFound,
    RequestFailed,
    ResponseReceived,
    SendRequest,
    SendResponse,
    Shutdown,
)
from klamm.metadata.raft.roles import Role
from klamm.metadata.raft.voters import ReplicaKey
from tests.metadata.raft.quorum import Quorum, endpoint, key, vote

V2 = key(2).directory_id


def replied(effects: list[Any]) -> Any:
    [response] = [effect for effect in effects if isinstance(effect, SendResponse)]
    return response.message


# -- the beginning --


@pytest.mark.parametrize(
    ("election", "role", "leader_id"),
    [
        (ElectionState(3), Role.UNATTACHED, -1),
        (ElectionState(3, leader_id=2), Role.FOLLOWER, 2),
        (ElectionState(3, leader_id=1), Role.RESIGNED, 1),
        (ElectionState(4, voted_id=1, voted_directory_id=key(1).directory_id), Role.CANDIDATE, -1),
        (ElectionState(4, voted_id=1, voted_directory_id=b"another disk...."), Role.UNATTACHED, -1),
        (ElectionState(4, voted_id=2, voted_directory_id=V2), Role.UNATTACHED, -1),
        (ElectionState(2, leader_id=2), Role.UNATTACHED, -1),  # the log is of a later epoch
        (ElectionState(3, leader_id=9), Role.UNATTACHED, 9),  # its address is not known
    ],
)
def test_the_first_role_follows_from_quorum_state(election: ElectionState, role: Role, leader_id: int) -> None:
    quorum = Quorum(election=election)
    assert (quorum.raft.role, quorum.raft.leader_id) == (role, leader_id)
    assert quorum.raft.epoch == max(election.epoch, 3)


@pytest.mark.parametrize(("elects_early", "role"), [(True, Role.PROSPECTIVE), (False, Role.UNATTACHED)])
def test_only_the_first_election_can_come_early(elects_early, role):
    quorum = Quorum(settings=RaftSettings(elects_early=elects_early))
    quorum.wait(200)
    assert (quorum.raft.role, quorum.raft.epoch) == (role, 3)  # a PreVote does not begin an epoch
    quorum.wait(700)
    assert quorum.raft.role == role


@pytest.mark.parametrize(("epoch", "leader_id"), [(2, -1), (3, 2)])
def test_a_controls_news_of_a_leader_is_ignored_if_it_is_outdated(epoch, leader_id):
    quorum = Quorum()
    quorum.step(LeaderFound(2, epoch, (endpoint(2),)))
    assert (quorum.raft.epoch, quorum.raft.leader_id) == (3, leader_id)


def test_a_replica_without_a_leader_fetches_from_a_bootstrap_server() -> None:
    quorum = Quorum()
    [became, send] = quorum.effects
    assert became == RoleChanged(Role.UNATTACHED, 3, -1)
    assert isinstance(send, SendRequest) and send.node[1:] == ("n3", 9093) and send.node.node_id == -3
    assert send.message == FetchRequest(key(1), 3, 15, 3, -1, 500, 1 << 20)


# -- the way to the lead --


def test_a_whole_election() -> None:
    quorum = Quorum()
    effects = quorum.wait(1600)
    assert effects[0] == RoleChanged(Role.PROSPECTIVE, 3, -1)
    assert [s.message for s in quorum.sent()] == [VoteRequest(key(i), 3, key(1), 3, 15, True) for i in (2, 3)]
    effects = quorum.respond(VoteResponse(LeaderHint(-1, 3), True), 2)
    # The own vote is persisted before other votes are requested.
    assert effects[0] == Persist(ElectionState(4, -1, 1, key(1).directory_id))
    assert effects[1] == RoleChanged(Role.CANDIDATE, 4, -1)
    assert [s.message for s in quorum.sent()] == [VoteRequest(key(i), 4, key(1), 3, 15, False) for i in (2, 3)]
    effects = quorum.respond(VoteResponse(LeaderHint(-1, 4), True), 3)
    assert effects[0] == Persist(ElectionState(4, 1))
    assert isinstance(effects[1], AppendControl) and effects[2] == RoleChanged(Role.LEADER, 4, 1)
    [(kind, change)] = effects[1].records
    assert kind == records.CONTROL_LEADER_CHANGE
    assert [v.voter_id for v in change.granting_voters] == [1, 3]  # type: ignore[attr-defined]
    begin = [s.message for s in quorum.sent()]
    assert begin == [BeginQuorumEpochRequest(key(i), 1, 4, (endpoint(1),)) for i in (2, 3)]


def test_rejected_pre_votes_write_nothing() -> None:
    quorum = Quorum().prospective()
    requests = quorum.sent()
    for send in requests:
        quorum.effects = [send]
        effects = quorum.respond(VoteResponse(LeaderHint(-1, 3), False))
        assert not any(isinstance(effect, Persist) for effect in effects)
    assert quorum.raft.role is Role.UNATTACHED and quorum.raft.epoch == 3


def test_after_a_lost_pre_vote_the_leader_is_followed_again() -> None:
    quorum = Quorum().follower()
    assert quorum.wait(2000)[0] == RoleChanged(Role.PROSPECTIVE, 4, 2)
    assert RoleChanged(Role.FOLLOWER, 4, 2) in quorum.wait(1600)


def test_a_candidate_without_responses_starts_with_a_pre_vote_again() -> None:
    quorum = Quorum().candidate()
    assert quorum.wait(1600)[0] == RoleChanged(Role.PROSPECTIVE, 4, -1)


def test_without_support_for_pre_votes_the_election_starts_at_once() -> None:
    quorum = Quorum().prospective()
    [first, _] = quorum.sent()
    effects = quorum.step(RequestFailed(first.request_id, errors.UNSUPPORTED_VERSION))
    assert RoleChanged(Role.CANDIDATE, 4, -1) in effects


def test_a_response_with_a_later_epoch_ends_the_candidacy() -> None:
    quorum = Quorum().candidate()
    hint = LeaderHint(3, 6, endpoint(3))
    effects = quorum.respond(VoteResponse(hint, False, errors.FENCED_LEADER_EPOCH), 2)
    assert effects[:2] == [Persist(ElectionState(6, 3)), RoleChanged(Role.FOLLOWER, 6, 3)]


@pytest.mark.parametrize("kraft_version", [0, 1])
def test_a_leader_that_lost_its_disk_follows_again(kraft_version: int) -> None:
    """The others still name it as the leader. It has voted in that epoch, but no longer knows it."""
    quorum = Quorum(election=ElectionState(0), end_offset=0, kraft_version=kraft_version)
    [fetch] = quorum.sent()
    effects = quorum.step(
        ResponseReceived(fetch.request_id, FetchResponse(LeaderHint(1, 5, endpoint(1)), errors.NOT_LEADER_OR_FOLLOWER))
    )
    assert RoleChanged(Role.UNATTACHED, 5, 1) in effects
    assert replied(quorum.request(vote(5))) == VoteResponse(LeaderHint(1, 5), False)
    assert replied(quorum.request(vote(6))) == VoteResponse(LeaderHint(-1, 6), True)
    quorum.request(BeginQuorumEpochRequest(key(1), 2, 6, (endpoint(2),)))
    assert (quorum.raft.role, quorum.raft.leader_id) == (Role.FOLLOWER, 2)


# -- Vote --


@pytest.mark.parametrize(
    ("request_", "error_code", "granted"),
    [
        (vote(4), errors.NONE, True),
        (vote(4, last=(14, 3)), errors.NONE, False),
        (vote(4, last=(99, 2)), errors.NONE, False),
        (vote(9, last=(1, 5)), errors.NONE, True),
        (vote(3, pre_vote=True), errors.NONE, True),
        (vote(3, last=(14, 3), pre_vote=True), errors.NONE, False),
        # In Kafka's order: the log's end must be possible, the epoch not old, the receiver the right one.
        (vote(4, last=(-1, 3)), errors.INVALID_REQUEST, False),
        (vote(2, last=(5, 2)), errors.INVALID_REQUEST, False),
        (vote(2, last=(5, 3), pre_vote=True), errors.INVALID_REQUEST, False),
        (vote(2, last=(5, 1)), errors.FENCED_LEADER_EPOCH, False),
        (vote(2, last=(5, 1), candidate=-1), errors.FENCED_LEADER_EPOCH, False),
        (VoteRequest(None, 4, ReplicaKey(-1), 3, 15), errors.INVALID_REQUEST, False),
        (vote(4, to=key(2)), errors.INVALID_VOTER_KEY, False),
        (vote(4, to=ReplicaKey(1, b"another disk....")), errors.INVALID_VOTER_KEY, False),
        (vote(4, to=ReplicaKey(1)), errors.NONE, True),
    ],
)
def test_vote_of_an_unattached_replica(request_: VoteRequest, error_code: int, granted: bool) -> None:
    quorum = Quorum()
    response = replied(quorum.request(request_))
    assert (response.error_code, response.vote_granted) == (error_code, granted)
    is_voted = granted and not request_.pre_vote
    assert quorum.raft.state.voted == (request_.candidate if is_voted else None)


def test_the_vote_is_persisted_before_the_response() -> None:
    effects = Quorum().request(vote(4))
    kinds = [type(effect) for effect in effects]
    assert kinds.index(SendResponse) > max(i for i, kind in enumerate(kinds) if kind is Persist)
    assert [e.state for e in effects if isinstance(e, Persist)] == [ElectionState(4), ElectionState(4, -1, 2, V2)]


def test_only_one_candidate_gets_the_vote_of_an_epoch() -> None:
    quorum = Quorum()
    quorum.request(vote(4))
    assert not replied(quorum.request(vote(4, candidate=3))).vote_granted
    assert replied(quorum.request(vote(4))).vote_granted
    again = Quorum(election=quorum.raft.stored)
    assert not replied(again.request(vote(4, candidate=3))).vote_granted, "a restart forgets no vote"
    assert replied(again.request(vote(4))).vote_granted


@pytest.mark.parametrize("role", ["follower", "prospective", "candidate", "leader", "resigned"])
@pytest.mark.parametrize("pre_vote", [True, False])
def test_votes_of_each_role_within_the_epoch(role: str, pre_vote: bool) -> None:
    quorum = Quorum()
    if role == "resigned":
        quorum.leader().step(Resign())
    else:
        getattr(quorum, role)()
    epoch, before = quorum.raft.epoch, quorum.raft.state
    response = replied(quorum.request(vote(epoch, last=(99, epoch if pre_vote else epoch - 1), pre_vote=pre_vote)))
    # A leader never votes, and no replica votes twice. A follower grants PreVotes until its leader has responded.
    expected = {"leader": False, "follower": pre_vote, "candidate": pre_vote, "resigned": pre_vote}
    if role != "prospective" or pre_vote:
        assert response.vote_granted == expected.get(role, True)
        assert quorum.raft.state is before, "nothing has changed"


def test_a_follower_rejects_pre_votes_after_a_response_of_its_leader() -> None:
    quorum = Quorum().follower()
    assert replied(quorum.request(vote(4, last=(99, 3), pre_vote=True))).vote_granted
    quorum = Quorum().follower()
    quorum.respond(FetchResponse(LeaderHint(2, 4), high_watermark=15))
    assert not replied(quorum.request(vote(4, last=(99, 3), pre_vote=True))).vote_granted


# -- BeginQuorumEpoch --


@pytest.mark.parametrize(
    ("request_", "error_code", "leader_id"),
    [
        (BeginQuorumEpochRequest(key(1), 2, 4, (endpoint(2),)), errors.NONE, 2),
        (BeginQuorumEpochRequest(None, 2, 4), errors.NONE, 2),  # v0: the voter set knows the address
        (BeginQuorumEpochRequest(key(1), 2, 2), errors.FENCED_LEADER_EPOCH, -1),
        (BeginQuorumEpochRequest(key(1), -1, 4), errors.INVALID_REQUEST, -1),
        (BeginQuorumEpochRequest(key(3), 2, 4, (endpoint(2),)), errors.INVALID_VOTER_KEY, 2),
    ],
)
def test_begin_quorum_epoch(request_: BeginQuorumEpochRequest, error_code: int, leader_id: int) -> None:
    quorum = Quorum()
    response = replied(quorum.request(request_))
    assert isinstance(response, BeginQuorumEpochResponse)
    assert (response.error_code, response.leader.leader_id) == (error_code, leader_id)


def test_begin_quorum_epoch_is_repeated_until_the_voter_fetches() -> None:
    quorum = Quorum().candidate()
    quorum.respond(VoteResponse(LeaderHint(-1, 4), True), 2)
    for send in quorum.sent():
        assert isinstance(send.message, BeginQuorumEpochRequest)
        quorum.step(ResponseReceived(send.request_id, BeginQuorumEpochResponse(LeaderHint(1, 4))))
    quorum.wait(900)
    quorum.fetch(2)
    quorum.wait(100)
    assert [s.node.node_id for s in quorum.sent()] == [3]


# -- EndQuorumEpoch, resigning --


@pytest.mark.parametrize(
    ("preferred", "backoff_ms"),
    [((1, 3), 0), ((3, 1), 500), ((3,), 1000), ((), 0)],
)
def test_the_voter_with_the_longest_log_starts_the_next_election(preferred: tuple[int, ...], backoff_ms: float) -> None:
    quorum = Quorum().follower()
    quorum.request(EndQuorumEpochRequest(2, 4, tuple(key(i) for i in preferred)))
    if backoff_ms:
        assert quorum.raft.role is Role.FOLLOWER
        assert RoleChanged(Role.PROSPECTIVE, 4, 2) not in quorum.wait(backoff_ms - 1)
        quorum.wait(1)
    assert quorum.raft.role is Role.PROSPECTIVE


def test_end_quorum_epoch_of_an_old_epoch() -> None:
    response = replied(Quorum().request(EndQuorumEpochRequest(2, 2)))
    assert isinstance(response, EndQuorumEpochResponse) and response.error_code == errors.FENCED_LEADER_EPOCH


def test_a_resignation_is_repeated_until_it_is_acknowledged() -> None:
    quorum = Quorum().committed_leader()
    effects = quorum.step(Resign())
    assert effects[0] == RoleChanged(Role.RESIGNED, 4, 1)
    assert [s.message for s in quorum.sent()] == [EndQuorumEpochRequest(1, 4, (key(2), key(3)))] * 2
    sent = quorum.sent()
    quorum.effects = [sent[0]]
    quorum.respond(EndQuorumEpochResponse(LeaderHint(1, 4)))
    quorum.step(RequestFailed(sent[1].request_id, errors.BROKER_NOT_AVAILABLE))
    quorum.wait(30)
    assert [s.node.node_id for s in quorum.sent()] == [3]
    # After an election timeout, in a later epoch: in this one the others take it for the leader.
    assert RoleChanged(Role.UNATTACHED, 5, -1) in quorum.wait(1600)


def test_a_leader_without_fetches_resigns() -> None:
    quorum = Quorum().leader()
    quorum.wait(2000)
    quorum.fetch(2)
    quorum.wait(2900)
    assert quorum.raft.role is Role.LEADER
    assert RoleChanged(Role.RESIGNED, 4, 1) in quorum.wait(100)


def test_a_shutdown_waits_for_another_leader() -> None:
    quorum = Quorum().committed_leader()
    assert RoleChanged(Role.RESIGNED, 4, 1) in quorum.step(Shutdown())
    assert not quorum.raft.is_shutdown_complete
    quorum.request(BeginQuorumEpochRequest(key(1), 2, 5, (endpoint(2),)))
    assert quorum.raft.is_shutdown_complete
