"""Values of control records. Their keys are an int16 version and an int16 type."""

from __future__ import annotations

from klamm.kproto.records import CONTROL_ABORT, CONTROL_COMMIT, build_marker
from klamm.kproto.schema import ZERO_UUID, Message, Struct, int16, int32, int64, string, uint16, uuid, v


class ControlRecordTypeSchema(Message, versions="0"):
    """The control record type, as stored in the record's key.

    The types are 0 abort, 1 commit, 2 leader change, 3 snapshot header, 4 snapshot footer, 5 KRaft version and 6
    voters.
    """

    type: int16


class EndTxnMarker(Message, versions="0"):
    """The value of a transaction marker. The record's key says whether it is a commit or an abort."""

    coordinator_epoch: int32


def end_of_transaction(
    producer_id: int, producer_epoch: int, coordinator_epoch: int, is_commit: bool, now_ms: int
) -> bytes:
    """Build the control batch that holds a transaction's commit or abort marker. Its value is an `EndTxnMarker`."""
    type_id = CONTROL_COMMIT if is_commit else CONTROL_ABORT
    return build_marker(type_id, coordinator_epoch, now_ms, producer_id, producer_epoch)


class KRaftVersionRecord(Message, versions="0", flexible="0+"):
    """The quorum's level of the feature kraft.version. Level 1 allows adding and removing voters (KIP-853)."""

    version: int16
    k_raft_version: int16


class Voter(Struct):
    voter_id: int32
    voter_directory_id: uuid = v("1+", default=ZERO_UUID)


class LeaderChangeMessage(Message, versions="0-1", flexible="0+"):
    """The first record of a leader's epoch in the metadata log. Kafka writes it in version 0."""

    version: int16
    leader_id: int32
    voters: list[Voter]
    granting_voters: list[Voter]


class SnapshotFooterRecord(Message, versions="0", flexible="0+"):
    """The last record of a snapshot. A snapshot file without this record is incomplete."""

    version: int16


class SnapshotHeaderRecord(Message, versions="0", flexible="0+"):
    """The first record of a snapshot. It has the timestamp of the last log record that the snapshot covers, in ms."""

    version: int16
    last_contained_log_timestamp: int64


class VotersRecord(Message, versions="0", flexible="0+"):
    """The quorum's voters with their directory ids and addresses (KIP-853). The latest such record applies."""

    version: int16
    voters: list[Voter]

    class Voter(Struct):
        voter_id: int32
        voter_directory_id: uuid
        endpoints: list[Endpoint]
        k_raft_version_feature: KRaftVersionFeature

        class Endpoint(Struct):
            name: string
            host: string
            port: uint16

        class KRaftVersionFeature(Struct):
            min_supported_version: int16
            max_supported_version: int16
