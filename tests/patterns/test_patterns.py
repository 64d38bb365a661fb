"""Subscriptions by pattern: the coordinator finds the topics after the first heartbeat."""

from __future__ import annotations

import pytest

from klamm.kproto import errors
from klamm.patterns.automaton import compile_pattern
from klamm.patterns.char_classes import PatternError
from klamm.runtime.steps import Work, do_at_once
from tests.coordinators.consumer.consumer_harness import Consumer, ConsumerHarness
from tests.counting import bytecodes


@pytest.fixture
async def lab() -> ConsumerHarness:
    return ConsumerHarness(orders=2, payments=1, other=1)


def reader(lab: ConsumerHarness, pattern: str, member_id: str = "a") -> Consumer:
    member = lab.consumer(member_id, subscribed_topic_names=None, subscribed_topic_regex=pattern).join()
    lab.advance(0)
    return member


async def test_topics_are_found(lab: ConsumerHarness) -> None:
    member = reader(lab, "orders|pay.*")
    assert member.owned == {}, "the topics are not known yet"
    assert member.beat() == 0
    assert member.owned == {"orders": [0, 1], "payments": [0]}
    assert lab.described().members[0].subscribed_topic_regex == "orders|pay.*"


async def test_new_topics_are_found_at_the_earliest_after_ten_seconds(lab: ConsumerHarness) -> None:
    member = reader(lab, "pay.*")
    member.beat()
    lab.create("payslips", 1)
    lab.advance(10000)
    member.beat()
    lab.advance(0)
    member.beat()
    assert member.owned == {"payments": [0]}
    lab.advance(1)
    member.beat()
    lab.advance(0)
    member.beat()
    assert member.owned == {"payments": [0], "payslips": [0]}


async def test_hidden_topics_are_left_out(lab: ConsumerHarness) -> None:
    lab.hidden = {"payments"}
    member = reader(lab, ".*")
    member.beat()
    assert member.owned.keys() == {"orders", "other"}


async def test_groups_with_hidden_topics_are_not_described(lab: ConsumerHarness) -> None:
    lab.settle(reader(lab, "orders"))
    lab.hidden = {"payments"}
    assert len(lab.described().members) == 1
    lab.hidden = {"orders"}
    described = lab.described()
    assert (described.error_code, described.members) == (errors.TOPIC_AUTHORIZATION_FAILED, [])


async def test_invalid_patterns(lab: ConsumerHarness) -> None:
    member = lab.consumer("a", subscribed_topic_names=None, subscribed_topic_regex="a(?=b)")
    assert member.ask_join() == errors.INVALID_REGULAR_EXPRESSION
    assert member.message == (
        "SubscribedTopicRegex `a(?=b)` is not a valid regular expression: invalid or unsupported Perl syntax."
    )


async def test_a_pattern_is_forgotten_with_its_last_member(lab: ConsumerHarness) -> None:
    first, second = reader(lab, "other"), reader(lab, "other", "b")
    lab.settle(first, second)
    first.leave()
    assert second.beat() == 0 and second.owned == {"other": [0]}
    assert second.beat(subscribed_topic_regex="", subscribed_topic_names=["orders"]) == 0
    lab.settle(second)
    assert second.owned == {"orders": [0, 1]}
    lab.restart()
    assert second.beat() == 0 and second.owned == {"orders": [0, 1]}


async def test_thousands_of_topics_are_searched_in_steps(lab: ConsumerHarness) -> None:
    for number in range(1200):
        lab.create(f"many-{number}", 1)
    member = reader(lab, "many-.*7")
    lab.advance(0)
    lab.advance(0)
    member.beat()
    assert len(member.owned) == 120


async def test_a_thousand_names_as_alternatives(lab: ConsumerHarness) -> None:
    for name in ("prod.orders.tenant-0999.v1", "prod.orders.tenant-1000.v1"):
        lab.create(name, 1)
    member = reader(lab, "|".join(rf"prod\.orders\.tenant-{number:04}\.v1" for number in range(1000)))
    member.beat()
    assert member.owned == {"prod.orders.tenant-0999.v1": [0]}


@pytest.mark.parametrize(
    "text", ["(" * 300 + "x" + ")" * 300, "((x{1000}){1000}){1000}", "(?:(?:(?:){1000}){1000}){1000}"]
)
def test_patterns_that_are_too_large(text: str) -> None:
    with pytest.raises(PatternError, match="too"):
        do_at_once(compile_pattern(text))


@pytest.mark.parametrize(
    "text",
    [
        "|".join(f"aa{number}" for number in range(400)),
        "(?:(?:){100}){30}a*",
        "(?:(?:a?){100}){10}",
        r"\Q" + "a" * 2000,
        "[" + "b" * 2000 + "a]*",
        "a*",
    ],
    ids=lambda text: text[:20],
)
def test_steps_are_short(text: str) -> None:
    def search() -> Work[None]:
        pattern = yield from compile_pattern(text)
        yield from pattern.matches("a" * (5000 if text == "a*" else 3))

    work, is_running = search(), [True]
    while is_running[-1]:
        assert bytecodes(lambda: is_running.append(next(work, False) is None)) < 60_000


@pytest.mark.parametrize("text", [r"\x{41", r"a\x{4142", r"[\x{411", r"\x{0x41}", "\\x\u0664\u0661"])
def test_invalid_hex_escapes(text: str) -> None:
    with pytest.raises(PatternError, match="invalid escape sequence"):
        do_at_once(compile_pattern(text))
