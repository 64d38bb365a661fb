"""From which time a Fetch shows that a consumer has its final position."""

import pytest

from klamm.control.tracking.consumers import ConsumerNotes
from klamm.kproto.messages.list_offsets import ListOffsetsRequest


def notes_after(lookups_ms, library="librdkafka", timestamp=-1, epoch=0):
    topic = ListOffsetsRequest.ListOffsetsTopic
    row = topic.ListOffsetsPartition(partition_index=0, timestamp=timestamp, current_leader_epoch=epoch)
    notes = ConsumerNotes()
    for at_ms in lookups_ms:
        notes.note_lookups("a", library, ListOffsetsRequest(topics=[topic(name="t", partitions=[row])]), at_ms)
    return notes


@pytest.mark.parametrize(
    ("lookups_ms", "settled_ms"),
    [
        pytest.param([5010], 5000, id="new owner"),
        pytest.param([1000], 5100, id="previous owner"),
        pytest.param([1000, 5010], 5000, id="eager rebalance"),
        pytest.param([4980, 4990], 5990, id="interrupted lookup"),
        pytest.param([4980, 4990, 5480], 5000, id="and its retry"),
        pytest.param(range(0, 20_000, 100), 8000, id="endless lookups"),
    ],
)
def test_lookups_delay_only_their_own_connection_and_partition(lookups_ms, settled_ms):
    notes = notes_after(lookups_ms)
    assert notes.settled_ms("a", ("t", 0), assigned_ms=5000) == settled_ms
    assert notes.settled_ms("b", ("t", 0), 5000) == notes.settled_ms("a", ("t", 1), 5000) == 5000


@pytest.mark.parametrize(
    "other", [{"library": "kafka-python"}, {"timestamp": -2}, {"epoch": -1}], ids=["client", "earliest", "watermarks"]
)
def test_other_repeated_lookups_cause_no_delay(other):
    assert notes_after([5010, 5020], **other).settled_ms("a", ("t", 0), 5000) == 5000


@pytest.mark.parametrize("client", [{"library": "kafka-python"}, {"epoch": -1}], ids=["client", "old librdkafka"])
def test_the_previous_owner_is_recognized_with_any_client(client):
    assert notes_after([1000], **client).settled_ms("a", ("t", 0), 5000) == 5100
