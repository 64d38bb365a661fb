"""The `quorum-state` file, which stores the current epoch, this replica's vote and the leader as one line of JSON.

A change must be synced to this file before the replica sends or writes anything that depends on the change.
"""

from __future__ import annotations

import json

from klamm.kproto.uuids import ZERO, uuid_bytes, uuid_text
from klamm.log.disk.disk import InvalidFile
from klamm.tuples import NamedTuple

FILE = "quorum-state"
NO_NODE = -1


class ElectionState(NamedTuple):
    """The content of quorum-state. `leader_id` is -1 if the leader is unknown, and `voted_id` is -1 without a vote."""

    epoch: int
    leader_id: int = NO_NODE
    voted_id: int = NO_NODE
    voted_directory_id: bytes = ZERO


class InvalidQuorumState(InvalidFile):
    """The quorum-state file is invalid. The message is for the user who starts the node."""

    separator = ": "


def encode(state: ElectionState, kraft_version: int, voter_ids: tuple[int, ...] = ()) -> bytes:
    """Encode the file. For static voters, it has version 0 and lists the voters' ids.

    For dynamic voters, it has version 1.
    """
    if kraft_version == 0:
        row: dict[str, object] = {
            "clusterId": "",
            "leaderId": state.leader_id,
            "leaderEpoch": state.epoch,
            "votedId": state.voted_id,
            "appliedOffset": 0,
            "currentVoters": [{"voterId": voter_id} for voter_id in voter_ids],
            "data_version": 0,
        }
    else:
        row = {
            "leaderId": state.leader_id,
            "leaderEpoch": state.epoch,
            "votedId": state.voted_id,
            "votedDirectoryId": uuid_text(state.voted_directory_id),
            "data_version": 1,
        }
    return json.dumps(row, separators=(",", ":")).encode()


def decode(data: bytes, path: str = FILE) -> ElectionState:
    """Parse the content of quorum-state. Raises InvalidQuorumState."""
    try:
        row = json.loads(data)
        if row["data_version"] not in (0, 1):
            raise InvalidQuorumState(path, f"unknown data_version {row['data_version']}; supported are 0 and 1")
        directory_id = uuid_bytes(row["votedDirectoryId"]) if "votedDirectoryId" in row else ZERO
        return ElectionState(int(row["leaderEpoch"]), int(row["leaderId"]), int(row["votedId"]), directory_id)
    except (ValueError, KeyError, TypeError) as error:
        raise InvalidQuorumState(path, repr(error)) from None
    except RecursionError:
        raise InvalidQuorumState(path, "it is nested too deeply") from None
