"""Bugs that the mixed workload must find, each with a pattern for the failure that it causes."""

from functools import partial
from unittest import mock

from klamm.coordinators.groups.offsets.offset_table import OffsetTable
from klamm.log.cleaner.txns import CleanedTransactions
from klamm.log.partition.partition_log import PartitionLog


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


BUGS = {
    "delete one record too many": (_delete_too_much, "nothing allowed the deletion|out of range|skips|instead of"),
    "commit the offsets of aborted transactions": (_commit_aborted_offsets, "'offset'.*must be one of"),
    "compact as if no transaction had aborted": (
        partial(mock.patch.object, CleanedTransactions, "is_aborted", lambda *_: False),
        "is lost|skips|never committed|both committed and aborted|instead of|must be one of",
    ),
    "refuse a batch that begins below the log start": (
        partial(mock.patch.object, PartitionLog, "_first_offset_to_copy", lambda log, _: log.next_offset),
        "still after 60 s|'directory'.* must be one of",
    ),
}
