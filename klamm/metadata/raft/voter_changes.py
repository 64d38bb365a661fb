"""The leader's side of changes to the voter set and kraft.version (KIP-853).

A change adds or removes only one voter, and begins only after the previous change is committed. This ensures that any
majority of the old voter set overlaps with any majority of the new one.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.kproto import errors, records
from klamm.kproto.errors import KafkaError
from klamm.kproto.formats.control_records import KRaftVersionRecord
from klamm.kproto.schema import Message
from klamm.metadata.features import KRAFT_VERSION
from klamm.metadata.raft import transitions
from klamm.metadata.raft.connections import RaftNode
from klamm.metadata.raft.events import NotLeader
from klamm.metadata.raft.leader import UNKNOWN, Leader
from klamm.metadata.raft.messages import (
    AddRaftVoterRequest,
    AddRaftVoterResponse,
    ApiVersionsRequest,
    ApiVersionsResponse,
    RemoveRaftVoterRequest,
    RemoveRaftVoterResponse,
    UpdateRaftVoterRequest,
    UpdateRaftVoterResponse,
)
from klamm.metadata.raft.pending import VoterChange
from klamm.metadata.raft.replica_events import SendResponse
from klamm.metadata.raft.voters import ReplicaKey, Voter, VoterSet, endpoint_of

if TYPE_CHECKING:
    from klamm.metadata.raft.replica import RaftReplica
    from klamm.metadata.raft.replica_events import UpgradeKRaftVersion


# -- conditions of every change --


def _reason_not_now(raft: RaftReplica, leader: Leader, doing: str, now_ms: float) -> tuple[int, str] | None:
    """Return Kafka's (error code, message) if no voter change can begin now. `doing` is "adding" or "removing"."""
    waiting = "Request timed out waiting for"
    if is_pending(raft, leader, now_ms):
        return errors.REQUEST_TIMED_OUT, f"{waiting} leader to handle previous voter change request"
    if leader.high_watermark == UNKNOWN:
        return errors.REQUEST_TIMED_OUT, f"{waiting} leader to establish HWM and fence previous voter changes"
    if raft.kraft_version == 0:
        what = f"Cluster doesn't support {doing} voter because the {KRAFT_VERSION} feature is 0"
        return errors.UNSUPPORTED_VERSION, what
    if not are_voters_committed(raft, leader):
        offset = "Optional.empty" if raft.history.voters_offset is None else f"Optional[{raft.history.voters_offset}]"
        what = f"{waiting} voters to commit the latest voter change at {offset} with HWM {leader.high_watermark}"
        return errors.REQUEST_TIMED_OUT, what
    return None


def is_pending(raft: RaftReplica, leader: Leader, now_ms: float) -> bool:
    complete(raft, leader, now_ms)
    return leader.change is not None


def are_voters_committed(raft: RaftReplica, leader: Leader) -> bool:
    offset = raft.history.voters_offset
    return offset is not None and offset < leader.high_watermark


def complete(raft: RaftReplica, leader: Leader, now_ms: float) -> None:
    """Finish the voter change in progress if it is committed or has timed out.

    If the change times out after its record was written, the record stays in the log and can still be committed.
    """
    change = leader.change
    if change is None:
        return
    if UNKNOWN < change.last_offset < leader.high_watermark:
        transitions.finish_voter_change(raft, leader, errors.NONE)
    elif now_ms >= change.deadline_ms:
        transitions.finish_voter_change(raft, leader, errors.REQUEST_TIMED_OUT)


def _write(raft: RaftReplica, leader: Leader, voters: VoterSet) -> int:
    return raft.append_control(leader, ((records.CONTROL_KRAFT_VOTERS, voters.to_record()),))


# -- AddRaftVoter --


def handle_add(
    raft: RaftReplica, request_id: int, request: AddRaftVoterRequest, now_ms: float
) -> AddRaftVoterResponse | None:
    """Begin to add a voter. Returns an error response, or None if the response follows later."""
    if error_code := raft.leader_only_error(raft.epoch):
        return AddRaftVoterResponse(error_code)
    voter = request.voter
    if voter.node_id < 0 or voter.directory_id == bytes(16):
        return AddRaftVoterResponse(errors.INVALID_REQUEST, "Add voter request didn't include a valid voter")
    endpoint = endpoint_of(request.endpoints, raft.settings.listener_name)
    if endpoint is None:
        name = f"ListenerName({raft.settings.listener_name})"
        listeners = _listeners_text(request)
        message = f"Add voter request didn't include the endpoint ({listeners}) for the default listener {name}"
        return AddRaftVoterResponse(errors.INVALID_REQUEST, message)
    leader = raft.leader()
    if error := _reason_not_now(raft, leader, "adding", now_ms):
        return AddRaftVoterResponse(*error)
    if voter.node_id in raft.voters.ids:
        message = f"The voter id for {voter} is already part of the set of voters {raft.voters.keys_text}."
        return AddRaftVoterResponse(errors.DUPLICATE_VOTER, message)
    node = RaftNode(voter.node_id, endpoint.host, endpoint.port)
    if not raft.connections.is_ready(node.node_id, now_ms):
        return AddRaftVoterResponse(errors.REQUEST_TIMED_OUT, f"New voter {voter} is not ready to receive requests")
    deadline_ms = transitions.send_to(raft, node, ApiVersionsRequest(), now_ms)
    leader.change = VoterChange(request_id, voter, True, request.endpoints, request.ack_when_committed, deadline_ms)
    return None


def handle_api_versions_response(
    raft: RaftReplica, source_id: int, response: ApiVersionsResponse, now_ms: float
) -> bool:
    """Handle the ApiVersions response of a replica that is being added as a voter.

    If the replica supports the current kraft.version, write the new voter set.
    """
    leader = raft.state
    change = leader.change if isinstance(leader, Leader) else None
    if not isinstance(leader, Leader) or change is None or not _awaits_versions(change, source_id):
        return True
    if response.error_code != errors.NONE:
        transitions.finish_voter_change(
            raft, leader, errors.REQUEST_TIMED_OUT, _api_versions_error(response.error_code)
        )
        return False
    key, versions, level = change.voter, response.kraft_versions, raft.kraft_version
    if versions is None or not versions.min_version <= level <= versions.max_version:
        low, high = versions or (0, 0)
        what = (
            f"since the {KRAFT_VERSION} range (min: {low}, max: {high}) doesn't support the finalized version {level}"
        )
        transitions.finish_voter_change(
            raft, leader, errors.INVALID_REQUEST, f"Aborted add voter operation for {key} {what}"
        )
        return True
    if not leader.is_caught_up(key, now_ms):
        what = f"Aborted add voter operation for {key} since it is lagging behind"
        transitions.finish_voter_change(raft, leader, errors.REQUEST_TIMED_OUT, what)
        return True
    last_offset = _write(raft, leader, raft.voters.replace(Voter(*key, change.endpoints, versions)))
    leader.change = change._replace(last_offset=last_offset)
    if not change.ack_when_committed and change.request_id is not None:
        raft.effects.append(SendResponse(change.request_id, AddRaftVoterResponse()))
        leader.change = leader.change._replace(request_id=None)
    raft.advance(leader)
    return True


def api_versions_failed(raft: RaftReplica, source_id: int, error_code: int) -> None:
    leader = raft.state
    if isinstance(leader, Leader) and leader.change is not None and _awaits_versions(leader.change, source_id):
        transitions.finish_voter_change(raft, leader, errors.REQUEST_TIMED_OUT, _api_versions_error(error_code))


def _api_versions_error(error_code: int) -> str:
    name = errors.name_of(error_code)
    return f"Aborted add voter operation for since API_VERSIONS returned an error {name}"


def _listeners_text(request: AddRaftVoterRequest) -> str:
    entries = ", ".join(f"ListenerName({e.name})={e.host}/<unresolved>:{e.port}" for e in request.endpoints)
    return f"Endpoints(endpoints={{{entries}}})"


def _awaits_versions(change: VoterChange, source_id: int) -> bool:
    return change.is_add and change.last_offset == UNKNOWN and change.voter.node_id == source_id


# -- RemoveRaftVoter --


def handle_remove(
    raft: RaftReplica, request_id: int, request: RemoveRaftVoterRequest, now_ms: float
) -> RemoveRaftVoterResponse | None:
    """Remove a voter. Returns an error response, or None if the response follows after the commit."""
    if error_code := raft.leader_only_error(raft.epoch):
        return RemoveRaftVoterResponse(error_code)
    voter: ReplicaKey = request.voter
    if voter.node_id < 0 or voter.directory_id == bytes(16):
        return RemoveRaftVoterResponse(errors.INVALID_REQUEST, "Remove voter request didn't include a valid voter")
    leader = raft.leader()
    if error := _reason_not_now(raft, leader, "removing", now_ms):
        return RemoveRaftVoterResponse(*error)
    voters = raft.voters.without(voter)
    if voters is None:
        message = f"Cannot remove voter {voter} from the set of voters {raft.voters.keys_text}"
        return RemoveRaftVoterResponse(errors.VOTER_NOT_FOUND, message)
    deadline_ms = now_ms + raft.settings.request_timeout_ms
    last_offset = _write(raft, leader, voters)
    leader.change = VoterChange(request_id, voter, False, (), True, deadline_ms, last_offset)
    raft.advance(leader)
    return None


# -- UpdateRaftVoter --


def handle_update(
    raft: RaftReplica, request: UpdateRaftVoterRequest, listener_name: str, now_ms: float
) -> UpdateRaftVoterResponse:
    """Update a voter's endpoints and supported levels of kraft.version."""

    def respond(error_code: int) -> UpdateRaftVoterResponse:
        return UpdateRaftVoterResponse(raft.hint(listener_name), error_code)

    if error_code := raft.leader_only_error(request.epoch):
        return respond(error_code)
    voter, leader = request.voter, raft.leader()
    if voter.node_id < 0 or voter.directory_id == bytes(16):
        return respond(errors.INVALID_REQUEST)
    if endpoint_of(voter.endpoints, raft.settings.listener_name) is None:
        return respond(errors.INVALID_REQUEST)
    lowest, highest = voter.kraft_versions
    if lowest < 0 or highest < lowest:
        return respond(errors.INVALID_REQUEST)
    if is_pending(raft, leader, now_ms) or leader.high_watermark == UNKNOWN:
        return respond(errors.REQUEST_TIMED_OUT)
    is_dynamic = raft.kraft_version > 0
    voters = raft.voters if is_dynamic else leader.static_voters
    if voters is None or (is_dynamic and not are_voters_committed(raft, leader)):
        return respond(errors.REQUEST_TIMED_OUT)
    if not lowest <= raft.kraft_version <= highest:
        return respond(errors.INVALID_REQUEST)
    known = voters.voter(voter.node_id)
    if known is None or (is_dynamic and not known.matches(voter.key)):
        return respond(errors.VOTER_NOT_FOUND)
    if is_dynamic:
        _write(raft, leader, voters.replace(voter))
        raft.advance(leader)
    else:
        leader.static_voters = voters.replace(voter)
    leader.contacted_by(voter.key, now_ms, raft.settings.fetch_timeout_ms)
    return respond(errors.NONE)


# -- kraft.version --


def upgrade(raft: RaftReplica, event: UpgradeKRaftVersion) -> None:
    """Change from static to dynamic voters. Raises NotLeader, KafkaError (INVALID_UPDATE_VERSION)."""
    leader = raft.leader()
    if event.epoch != leader.epoch:
        raise NotLeader(f"the leader is in epoch {leader.epoch}, not {event.epoch}")
    level = raft.kraft_version
    if level == event.kraft_version:
        return
    if level > event.kraft_version:
        what = "because the new version is a downgrade"
        raise _invalid(f"from version {_name(level)} to {_name(event.kraft_version)} {what}")
    voters = leader.static_voters
    if voters is None:
        raise _invalid(f"from version {_name(level)} to {_name(event.kraft_version)}")
    if not all(_supports(voter, event.kraft_version) for voter in voters.voters):
        raise _invalid(f"to {_name(event.kraft_version)} because not all of the voters support it")
    if event.validate_only:
        return
    version = KRaftVersionRecord(version=0, k_raft_version=event.kraft_version)
    control: tuple[tuple[int, Message], ...] = (
        (records.CONTROL_KRAFT_VERSION, version),
        (records.CONTROL_KRAFT_VOTERS, voters.to_record()),
    )
    leader.static_voters = None
    raft.append_control(leader, control)


def _supports(voter: Voter, level: int) -> bool:
    """Return whether the voter is known to support this kraft.version level.

    A voter without a directory id has not reported its levels yet.
    """
    low, high = voter.kraft_versions
    return voter.directory_id != bytes(16) and low <= level <= high


def _name(level: int) -> str:
    return f"KRAFT_VERSION_{level}"


def _invalid(what: str) -> KafkaError:
    return KafkaError(errors.INVALID_UPDATE_VERSION, f"Invalid upgrade of {KRAFT_VERSION} {what}")
