"""The controller learns where a replica is before it learns that the target of the replica's move has failed."""

from __future__ import annotations

import asyncio
from unittest import mock

from compat.harness.waiting import eventually
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.server.replication import directory_reports


async def test_a_failure_report_waits_for_an_assignment_that_is_in_flight() -> None:
    lifecycle = mock.AsyncMock()
    reports = directory_reports.DirectoryReports(
        mock.Mock(), lifecycle, mock.Mock(), node_id=1, retry_ms=1, failure_timeout_ms=1000, give_up=mock.Mock()
    )

    async def time_out(*_: object) -> None:
        if send.call_count == 1:
            reports.directory_failed(b"b" * 16)
            await asyncio.sleep(0)  # the failure report begins
        raise KafkaError(errors.REQUEST_TIMED_OUT)

    with mock.patch.object(directory_reports, "send_assignments", side_effect=time_out) as send:
        reports.assign(b"t" * 16, 0, b"a" * 16)
        await reports.assign_all()
        await eventually(lambda: send.call_count == 2)
    reports.close()
    lifecycle.report_offline.assert_not_called()
