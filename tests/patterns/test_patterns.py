"""Subscriptions by pattern: the coordinator finds the topics after the first heartbeat."""

from __future__ import annotations

import pytest

from klamm.kproto import errors
from klamm.patterns.automaton import compile_pattern
from klamm.patterns.char_classes import PatternError
from klamm.runtime.steps import Work, run_to_completion
from tests.coordinators.consumer.consumer_harness import Consumer, ConsumerHarness
from tests.counting import bytecodes


@pytest.fixture
async def harness() -> ConsumerHarness:
    return ConsumerHarness(orders=2, payments=1, other=1)


def reader(harness: ConsumerHarness, pattern: str, member_id: str = "a") -> Consumer:
    member = harness.consumer(member_id, subscribed_topic_names=None, subscribed_topic_regex=pattern).join()
    harness.advance(0)
    return member


async def test_topics_are_found(harness: ConsumerHarness) -> None:
    member = reader(harness, "orders|pay.*")
    assert member.owned == {}, "the topics are not known yet"
    assert member.beat() == 0
    assert member.owned == {"orders": [0, 1], "payments": [0]}
    assert harness.described().members[0].subscribed_topic_regex == "orders|pay.*"


async def test_new_topics_are_found_at_the_earliest_after_ten_seconds(harness: ConsumerHarness) -> None:
    member = reader(harness, "pay.*")
    member.beat()
    harness.create("payslips", 1)
    harness.advance(10000)
    member.beat()
    harness.advance(0)
    member.beat()
    assert member.owned == {"payments": [0]}
    harness.advance(1)
    member.beat()
    harness.advance(0)
    member.beat()
    assert member.owned == {"payments": [0], "payslips": [0]}


async def test_hidden_topics_are_left_out(harness: ConsumerHarness) -> None:
    harness.hidden = {"payments"}
    member = reader(harness, ".*")
    member.beat()
    assert member.owned.keys() == {"orders", "other"}


async def test_groups_with_hidden_topics_are_not_described(harness: ConsumerHarness) -> None:
    harness.settle(reader(harness, "orders"))
    harness.hidden = {"payments"}
    assert len(harness.described().members) == 1
    harness.hidden = {"orders"}
    described = harness.described()
    assert (described.error_code, described.members) == (errors.TOPIC_AUTHORIZATION_FAILED, [])


async def test_invalid_patterns(harness: ConsumerHarness) -> None:
    member = harness.consumer("a", subscribed_topic_names=None, subscribed_topic_regex="a(?=b)")
    assert member.ask_join() == errors.INVALID_REGULAR_EXPRESSION
    assert member.message == (
        "SubscribedTopicRegex `a(?=b)` is not a valid regular expression: invalid or unsupported Perl syntax."
    )


async def test_a_pattern_is_forgotten_with_its_last_member(harness: ConsumerHarness) -> None:
    first, second = reader(harness, "other"), reader(harness, "other", "b")
    harness.settle(first, second)
    first.leave()
    assert second.beat() == 0 and second.owned == {"other": [0]}
    assert second.beat(subscribed_topic_regex="", subscribed_topic_names=["orders"]) == 0
    harness.settle(second)
    assert second.owned == {"orders": [0, 1]}
    harness.restart()
    assert second.beat() == 0 and second.owned == {"orders": [0, 1]}


async def test_thousands_of_topics_are_searched_in_steps(harness: ConsumerHarness) -> None:
    for number in range(1200):
        harness.create(f"many-{number}", 1)
    member = reader(harness, "many-.*7")
    harness.advance(0)
    harness.advance(0)
    member.beat()
    assert len(member.owned) == 120


async def test_a_thousand_names_as_alternatives(harness: ConsumerHarness) -> None:
    for name in ("prod.orders.tenant-0999.v1", "prod.orders.tenant-1000.v1"):
        harness.create(name, 1)
    member = reader(harness, "|".join(rf"prod\.orders\.tenant-{number:04}\.v1" for number in range(1000)))
    member.beat()
    assert member.owned == {"prod.orders.tenant-0999.v1": [0]}


@pytest.mark.parametrize(
    "text", ["(" * 300 + "x" + ")" * 300, "((x{1000}){1000}){1000}", "(?:(?:(?:){1000}){1000}){1000}"]
)
def test_patterns_that_are_too_large(text: str) -> None:
    with pytest.raises(PatternError, match="too"):
        run_to_completion(compile_pattern(text))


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
        run_to_completion(compile_pattern(text))
