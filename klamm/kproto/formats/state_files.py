"""Schemas of Kafka's state files, and of structures that are embedded in byte fields of other messages."""

from __future__ import annotations

from klamm.kproto.schema import ZERO_UUID, Message, Struct, int16, int32, int64, string, uint32, uuid, v


class AbortedTxn(Message, versions="0"):
    """An entry of a .txnindex file: an aborted transaction in a log segment. An int16 version precedes it."""

    producer_id: int64
    first_offset: int64
    last_offset: int64
    last_stable_offset: int64


class DefaultPrincipalData(Message, versions="0", flexible="0+"):
    """An authenticated principal, which brokers forward in an Envelope. An int16 version precedes it."""

    type: string
    name: string
    token_authenticated: bool


class ProducerSnapshot(Message, versions="1"):
    """A .snapshot file next to a log segment: the partition's producer state at the offset in the file's name.

    `crc` is the CRC-32C of the bytes after it. `timestamp` is in ms since 1970. `current_txn_first_offset` is -1
    outside a transaction.
    """

    crc: uint32
    producer_entries: list[ProducerEntry]

    class ProducerEntry(Struct):
        producer_id: int64
        epoch: int16
        last_sequence: int32
        last_offset: int64
        offset_delta: int32
        timestamp: int64
        coordinator_epoch: int32
        current_txn_first_offset: int64


class QuorumStateData(Message, versions="0-1", flexible="0+"):
    """The quorum-state file, which is JSON: the persistent state of a quorum node, such as its vote.

    An id of -1 means that there is no such node. Version 1 is used with kraft.version 1 (KIP-853), which stores the
    voters in the log instead of this file.
    """

    cluster_id: string = v("0", default="")
    leader_id: int32 = -1
    leader_epoch: int32 = -1
    voted_id: int32 = -1
    voted_directory_id: uuid = v("1+", default=ZERO_UUID)
    applied_offset: int64 = v("0", default=0)
    current_voters: list[Voter] | None = v("0", default=[])

    class Voter(Struct):
        voter_id: int32
