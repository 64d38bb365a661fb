"""A known difference explains the values that it states, and no others."""

import pytest

from compat.differential.comparing import Difference
from compat.differential.known import KNOWN, Rule, alternatives, explanation
from compat.differential.run import TIMESTAMP


def tasks(*partitions):
    return [{"subtopologyId": "0", "partitions": list(partitions)}]


def marked(code):
    topics = [{"name": "t", "partitions": [{"partitionIndex": 0, "errorCode": code}]}]
    return {"markers": [{"producerId": "<producer 1>", "topics": topics}]}


PARTITION = ".topics[0].partitions[0]"
LATE = f"from 4, timestamp {TIMESTAMP + 3}"


@pytest.mark.parametrize(
    ("number", "case", "note", "path", "kafka", "right", "wrong"),
    [
        (35, "streams_groups.lost_responses", "b repeats its epoch", ".activeTasks", None, tasks(2, 3), tasks(0, 1)),
        (35, "streams_groups.slow_members", "a still has them", ".standbyTasks", None, [], tasks(2)),
        (32, "markers.records_deleted", "below 3, isolation 1", ".responses[0].partitions[0].lastStableOffset", 2, 3,
         999999),
        (31, "markers.places", "epoch -1", f".markers[0]{PARTITION}.errorCode", -1, 47, 0),
        (34, "streams_groups.topologies", "a repeated part", ".errorCode", -1, 130, 0),
        (30, "markers.places", "a partition twice", "", "no answer", marked(0), marked(3)),
        (30, "markers.places", "a partition twice", "", "no answer", marked(0), "closed"),
        (14, "list_offsets.over_segments", LATE, f"{PARTITION}.offset", -1, 6, 7),
        (14, "list_offsets.over_segments", LATE, f"{PARTITION}.timestamp", -1, TIMESTAMP + 5, TIMESTAMP + 6),
        (37, "access_rules.odd_rules", "pattern 1", ".results[0].errorCode", -1, 42, 0),
        (38, "rights.nobody", "", ".errorMessage", None, "<text>", ""),
    ],
)  # fmt: skip
def test_only_the_stated_value_of_klamm_is_explained(number, case, note, path, kafka, right, wrong):
    difference = Difference(case, 0, "Any", 0, note, path, right, kafka)
    assert explanation(difference)[0] == number
    assert explanation(difference._replace(left=wrong)) is None
    assert explanation(difference._replace(right=12345)) is None
    assert explanation(difference._replace(path=".throttleTimeMs")) is None


@pytest.mark.parametrize(
    "place", [place for entry in KNOWN for place in entry.places], ids=lambda place: str(place.case)
)
def test_no_place_accepts_a_made_up_value(place):
    case, note, path, kafka = (
        alternatives(one)[0].replace("*", "1") for one in (place.case, place.note, place.path, place.kafka)
    )
    difference = Difference(case, 0, "Any", 0, note, path, None, kafka)
    if not isinstance(place.klamm, Rule):
        stated = difference._replace(left=alternatives(place.klamm)[0].replace("*", "1"))
        assert place.holds(stated)
        assert not place.holds(stated._replace(right=999999))
    for wrong in (999999, "made up", {"errorCode": 999}, [7]):
        assert not place.holds(difference._replace(left=wrong))
