"""A new coordinator does not show the state at its high watermark before that has caught up."""

from __future__ import annotations

from klamm.kproto import errors
from klamm.kproto.messages.list_transactions import ListTransactionsRequest
from tests.coordinators.group_harness import GroupHarness, result
from tests.coordinators.transaction_harness import TransactionHarness


def test_a_group_is_not_denied() -> None:
    harness = GroupHarness()
    assert harness.commit("g", 1) == errors.NONE
    harness.partition.high_watermark = 0
    harness.restart()
    assert harness.describe("g").error_code == errors.COORDINATOR_LOAD_IN_PROGRESS
    assert result(harness.coordinator.list_groups([], [])).error_code == errors.COORDINATOR_LOAD_IN_PROGRESS
    harness.partition.commit()
    assert harness.describe("g").group_state == "Empty"
    assert len(result(harness.coordinator.list_groups([], [])).groups) == 1


def test_a_transactional_id_is_not_denied() -> None:
    harness = TransactionHarness()
    harness.init()
    harness.coordinator.close()
    harness.partition.high_watermark = 0
    coordinator = harness.start()
    request = ListTransactionsRequest(state_filters=[], producer_id_filters=[])
    assert coordinator.describe("x").error_code == errors.COORDINATOR_LOAD_IN_PROGRESS
    assert result(coordinator.list_transactions(request)).error_code == errors.COORDINATOR_LOAD_IN_PROGRESS
    harness.partition.commit()
    assert coordinator.describe("x").transaction_state == "Empty"
    assert len(result(coordinator.list_transactions(request)).transaction_states) == 1
