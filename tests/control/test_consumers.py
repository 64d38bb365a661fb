"""From which time a Fetch shows that a consumer has its final position."""

import pytest

from klamm.control.consumers import ConsumerNotes
from klamm.kproto import apis
from klamm.kproto.messages.list_offsets import ListOffsetsRequest

LATEST, EARLIEST = -1, -2


@pytest.mark.parametrize(
    ("timestamp", "lookups_ms", "settled_ms"),
    [
        pytest.param(LATEST, [], 5000, id="no lookup"),
        pytest.param(LATEST, [5010], 5000, id="new owner"),
        pytest.param(LATEST, [1000], 5100, id="previous owner"),
        pytest.param(LATEST, [1000, 5010], 5000, id="eager rebalance"),
        pytest.param(LATEST, [4980, 4990], 5990, id="interrupted lookup"),
        pytest.param(LATEST, [4980, 4990, 5480], 5000, id="and its retry"),
        pytest.param(LATEST, range(0, 20_000, 100), 8000, id="polling the end offset"),
        pytest.param(EARLIEST, [4980, 4990], 5000, id="earliest skips nothing"),
    ],
)
def test_lookups_delay_only_their_own_connection_and_partition(timestamp, lookups_ms, settled_ms):
    row = ListOffsetsRequest.ListOffsetsTopic.ListOffsetsPartition(partition_index=0, timestamp=timestamp)
    request = ListOffsetsRequest(topics=[ListOffsetsRequest.ListOffsetsTopic(name="t", partitions=[row])])
    notes = ConsumerNotes()
    for at_ms in lookups_ms:
        notes.note("a", apis.LIST_OFFSETS, request, None, at_ms)
    assert notes.settled_ms("a", ("t", 0), assigned_ms=5000) == settled_ms
    assert notes.settled_ms("b", ("t", 0), 5000) == notes.settled_ms("a", ("t", 1), 5000) == 5000
