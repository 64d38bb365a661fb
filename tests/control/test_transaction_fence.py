"""Which transactional offsets a reset rejects. `compat/features/controls/` tests that with real clients."""

import pytest

from klamm.control.engine_interface import FenceState
from klamm.control.rollback.transaction_fence import TransactionFence
from klamm.kproto import errors
from klamm.kproto.messages.txn_offset_commit import TxnOffsetCommitRequest


@pytest.mark.parametrize(
    ("state", "generation", "error"),
    [
        pytest.param(FenceState(True, {"g"}), 3, errors.UNKNOWN_MEMBER_ID, id="Kafka Streams during the reset"),
        pytest.param(FenceState(True, {"other"}), 3, None, id="a group that the reset has not deleted"),
        pytest.param(FenceState(False, {"g"}, {("pay", 0)}), -1, errors.UNKNOWN_MEMBER_ID, id="aiokafka afterwards"),
        pytest.param(FenceState(False, {"g"}, {("pay", 0)}), 3, None, id="the coordinator checks a generation"),
    ],
)
def test_offsets_with_old_input_are_rejected(state, generation, error):
    fence = TransactionFence()
    fence.change(state)
    request = TxnOffsetCommitRequest(
        transactional_id="pay", producer_epoch=0, group_id="g", generation_id_or_member_epoch=generation
    )
    rule = fence.rejection_of(None, request)
    assert (rule and rule.error) == error
