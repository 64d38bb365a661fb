"""Bugs that the mixed workload must find, each with a pattern for the failure that it causes."""

from functools import partial
from unittest import mock

from klamm.coordinators.groups.classic.classic_member import ClassicMember
from klamm.coordinators.groups.offsets.offset_table import OffsetTable
from klamm.coordinators.shares.share_shard import ShareShard
from klamm.coordinators.transactions import transaction
from klamm.log.cleaner.txns import CleanedTransactions
from klamm.log.partition.partition_log import PartitionLog
from klamm.log.producers import producer_snapshot
from klamm.metadata.controller.leadership import Leadership
from klamm.metadata.image import snapshot_records


def _delete_too_much():
    usual = PartitionLog.delete_records

    def delete_records(log, offset, **options):
        return usual(log, min(offset + 1, log.high_watermark), **options)

    return mock.patch.object(PartitionLog, "delete_records", delete_records)


def _commit_aborted_offsets():
    usual = OffsetTable.end_transaction

    def end_transaction(table, producer_id, commit, uncommitted=None):
        usual(table, producer_id, True, uncommitted)

    return mock.patch.object(OffsetTable, "end_transaction", end_transaction)


def _store_only_the_last_batch():
    usual = producer_snapshot.encode

    def encode(entries):
        return usual([entry._replace(rows=entry.rows[-1:]) for entry in entries])

    return mock.patch.object(producer_snapshot, "encode", encode)


def _store_no_transaction_timeout():
    usual = transaction._encode
    return mock.patch.object(transaction, "_encode", lambda state: usual(state._replace(timeout_ms=60_000)))


def _snapshot_without_producer_ids():
    usual = snapshot_records.image_records
    return mock.patch.object(snapshot_records, "image_records", lambda image: usual(image._replace(next_producer_id=0)))


def _abandon_every_lost_replica():
    usual = Leadership._next_last_known_leader
    return mock.patch.object(Leadership, "_next_last_known_leader", lambda *arguments: usual(*arguments[:-1], True))


BUGS = {
    "let an out-of-sync replica replace a missing one": (
        _abandon_every_lost_replica,
        "is lost|but had re|out of range|instead of|committed",
    ),
    "load a classic member as its first record has it": (
        partial(mock.patch.object, ClassicMember, "is_stored_as", lambda *_: True),
        "GroupShard.*after a replay",
    ),
    "store only a producer's last batch": (_store_only_the_last_batch, "producer state.*after a replay"),
    "store no transaction timeout": (_store_no_transaction_timeout, "TransactionShard.*after a replay"),
    "leave the producer ids out of metadata snapshots": (_snapshot_without_producer_ids, "metadata snapshot.*replay"),
    "delete share state that is still needed": (
        partial(mock.patch.object, ShareShard, "first_needed_offset", property(lambda shard: shard.next_offset)),
        "ShareShard.*after a replay",
    ),
    "delete one record too many": (_delete_too_much, "nothing allowed the deletion|out of range|skips|instead of"),
    "commit the offsets of aborted transactions": (
        _commit_aborted_offsets,
        "'offset'.*must be one of|cleaned GroupShard",
    ),
    "compact as if no transaction had aborted": (
        partial(mock.patch.object, CleanedTransactions, "is_aborted", lambda *_: False),
        "is lost|skips|never committed|both committed and aborted|instead of|must be one of",
    ),
    "refuse a batch that begins below the log start": (
        partial(mock.patch.object, PartitionLog, "_first_offset_to_copy", lambda log, _: log.next_offset),
        "still after 60 s|'directory'.* must be one of",
    ),
}
