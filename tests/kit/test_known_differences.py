"""Tests that a known difference matches only the values that it states."""

import re

import pytest

from compat.kit.differential.comparing import Difference
from compat.kit.differential.known import KNOWN, alternatives, explanation
from compat.kit.differential.step import Step
from compat.kit.differential.texts import TextCard
from compat.kit.pages import DOCS, anchor
from klamm.proxy.normalize import NormalizedNames
from klamm.server.config.sources.profiles import PROFILES, TEST


def marked(code):
    topics = [{"name": "t", "partitions": [{"partitionIndex": 0, "errorCode": code}]}]
    return {"markers": [{"producerId": "<producer 1>", "topics": topics}]}


PARTITION = ".topics[0].partitions[0]"


@pytest.mark.parametrize(
    ("number", "case", "note", "path", "kafka", "right", "wrong"),
    [
        (32, "markers.records_deleted", "below 3, isolation 1", ".responses[0].partitions[0].lastStableOffset", 2, 3,
         999999),
        (31, "markers.places", "epoch -1", f".markers[0]{PARTITION}.errorCode", -1, 47, 0),
        (34, "streams_groups.topologies", "a repeated part", ".errorCode", -1, 130, 0),
        (30, "markers.places", "a partition twice", "", "no answer", marked(0), marked(3)),
        (30, "markers.places", "a partition twice", "", "no answer", marked(0), "closed"),
        (37, "access_rules.odd_rules", "pattern 1", ".results[0].errorCode", -1, 42, 0),
    ],
)  # fmt: skip
def test_only_the_stated_value_of_klamm_is_explained(number, case, note, path, kafka, right, wrong):
    difference = Difference(case, 0, "Any", 0, note, path, right, kafka)
    assert explanation(difference)[0] == number
    assert explanation(difference._replace(left=wrong)) is None
    assert explanation(difference._replace(right=12345)) is None
    assert explanation(difference._replace(path=".throttleTimeMs")) is None


@pytest.mark.parametrize(
    "place", [place for entry in KNOWN for place in (*entry.places, *entry.texts)], ids=lambda place: str(place.case)
)
def test_no_place_accepts_a_made_up_value(place):
    case, note, path, kafka = (
        alternatives(one)[0].replace("*", "1") for one in (place.case, place.note, place.path, place.kafka)
    )
    difference = Difference(case, 0, "Any", 0, note, path, None, kafka)
    stated = difference._replace(left=alternatives(place.klamm)[0].replace("*", "1"))
    assert place.holds(stated)
    assert not place.holds(stated._replace(right=999999))
    for wrong in (999999, "made up", {"errorCode": 999}, [7]):
        assert not place.holds(difference._replace(left=wrong))


def test_every_difference_says_whether_it_can_hide_a_bug():
    assert [entry.number for entry in KNOWN if entry.is_lenient == bool(entry.hides)] == []
    # The cases run with the profile `kafka`.
    assert [entry.number for entry in KNOWN if entry.is_lenient and entry.places + entry.texts] == []


def test_one_section_has_all_that_the_test_profile_relaxes():
    section = (DOCS / "reference/test-profile.md").read_text()
    assert dict(re.findall(r"^\| `([a-z.]+)` \| (\w+) \|", section, re.MULTILINE)) == PROFILES[TEST]
    lenient = [anchor(f"{entry.number}. {entry.title}") for entry in KNOWN if entry.is_lenient]
    assert sorted(re.findall(r"differences.md#([\w-]+)", section)) == sorted(lenient)


def with_text(words):
    return [Step("Any", 0, "", {"errorMessage": "<text>"}, [(".errorMessage", words)])]


@pytest.mark.parametrize(
    ("klamm", "kafka", "is_equal"),
    [
        ("Cannot update: [a.b, c]", "Cannot update: [c, a.b]", True),
        ("Cannot update: [a.b]", "Cannot update: [c, a.b]", False),
        ("The replicas [1, 2] exist.", "The replicas [2, 1] exist.", False),
        ("Invalid timestamp.", "Invalid timestamp", False),
    ],
)
def test_messages_are_compared_but_for_the_order_of_sets(klamm, kafka, is_equal):
    card = TextCard()
    assert bool(card.add("a.case", with_text(klamm), with_text(kafka))) != is_equal
    counts = card.as_json()
    assert (counts["messages"], counts["equal"], counts["unexplained"]) == (1, is_equal, not is_equal)


def test_a_message_has_variables_for_what_belongs_to_one_broker():
    names = NormalizedNames(9092, "/data", now_ms=[1_800_000_000_000])
    names.call("id of", "qTb5wR0SQ1ODMVVvRz3PYA", "t")
    names.name("producer", 7)
    words = "qTb5wR0SQ1ODMVVvRz3PYA in /data/t-0 at :9092, producer 7 has 7 at 1800000000123 within [100, 160]"
    assert names.in_text(words) == (
        "<id of t> in <data dir>/t-0 at :<port>, producer <producer 1> has 7 at <now> within <60 ms>"
    )
