"""Parsing rules from TOML, JSON and the command line, how they match and count, and their error messages."""

from __future__ import annotations

import json
from datetime import timedelta

import pytest

from klamm.faults.rules import Rule, RuleError, as_json, broker_rules, parse_rule, read_rules
from klamm.kproto import apis, errors


def due(rule: Rule, count: int) -> list[int]:
    """Return which of the next `count` matching requests get the fault, counted from 1."""
    return [n for n in range(1, count + 1) if rule.count()]


@pytest.mark.parametrize(
    ("nth", "expected"), [(2, [2]), ("2-3", [2, 3]), ("4+", [4, 5]), ([1, 5], [1, 5]), ("1,3-4", [1, 3, 4])]
)
def test_nth(nth: object, expected: list[int]) -> None:
    assert due(Rule({"do": "drop", "nth": nth}), 5) == expected


def test_times_and_probability() -> None:
    rule = Rule({"do": "drop", "times": 2, "nth": "2+"})
    assert due(rule, 9) == [2, 3]
    assert (rule.matched, rule.applied) == (9, 2)
    first, again, other = (due(Rule({"do": "drop", "probability": 0.5, "seed": seed}), 40) for seed in (1, 1, 2))
    assert first == again != other and 10 < len(first) < 30


def test_the_header() -> None:
    rule = Rule({"do": "drop", "api": ["Produce", "*fetch"], "version": "9+", "client_id": "app-*", "connection": 3})
    assert rule.matches_header(apis.PRODUCE, 9, "app-1", 3)
    assert rule.matches_header(apis.SHARE_FETCH, 9, "app-1", 3)
    assert not rule.matches_header(apis.METADATA, 9, "app-1", 3)
    assert not rule.matches_header(apis.PRODUCE, 8, "app-1", 3)
    assert not rule.matches_header(apis.PRODUCE, 9, "other", 3)
    assert not rule.matches_header(apis.PRODUCE, 9, None, 3)
    assert not rule.matches_header(apis.PRODUCE, 9, "app-1", 2)


def test_command_line_and_files_are_equivalent() -> None:
    line = parse_rule("api=Fetch,nth=2,do=error,error=not_leader_or_follower,forward=true")
    (toml,) = read_rules('[[rule]]\napi = "Fetch"\nnth = 2\ndo = "error"\nerror = 6\nforward = true\n', is_json=False)
    (json,) = read_rules('[{"api": "Fetch", "nth": 2, "do": "error", "error": 6, "forward": true}]', is_json=True)
    for rule in (line, toml, json):
        assert (rule.api_keys, rule.error, rule.is_forwarded, due(rule, 3)) == (
            {1},
            errors.NOT_LEADER_OR_FOLLOWER,
            True,
            [2],
        )
    assert line.name == "api=Fetch nth=2 do=error error=not_leader_or_follower forward=true"


@pytest.mark.parametrize(
    ("text", "word"),
    [
        ("do=explode", "do must be one of"),
        ("api=Produce", "do is missing"),
        ("do=delay", "requires ms"),
        ("do=delay,ms=soon", "ms must be a number"),
        ("do=delay,ms=-1", "0 or above"),
        ("do=error,error=NO_SUCH_THING", "unknown error"),
        ("do=drop,api=Produz", "unknown API"),
        ("do=drop,nth=x", "must be a number or a range"),
        ("do=drop,when=now", "unknown key when"),
        ("do=drop,side=left", "side must be one of"),
        ("do=throttle,bytes_per_s=0", "above 0"),
        ("do=lose_request,side=response", "contradicts"),
        ("drop", "must have the form key=value"),
    ],
)
def test_refused(text: str, word: str) -> None:
    with pytest.raises(RuleError, match=word):
        parse_rule(text)


def test_the_side_is_the_request_or_the_response() -> None:
    assert parse_rule("do=drop,side=response").side == parse_rule("do=drop").side
    with pytest.raises(RuleError, match="side"):
        parse_rule("do=drop,side=answer")


@pytest.mark.parametrize("text", ["[[rule]", "rule = 3", "rule = [3]"])
def test_a_file_that_has_no_rules(text: str) -> None:
    with pytest.raises(RuleError):
        read_rules(text, is_json=False)


def test_an_error_can_have_the_name_that_a_client_prints():
    import aiokafka.errors
    import kafka.errors
    from confluent_kafka import KafkaError

    codes = {name: getattr(KafkaError, name) for name in dir(KafkaError) if name.isupper() and name[0] != "_"}
    codes["RD_KAFKA_RESP_ERR_UNKNOWN_TOPIC_OR_PART"] = 3
    for library in (aiokafka.errors, kafka.errors):
        codes |= {name: each.errno for name, each in vars(library).items() if getattr(each, "errno", None)}
    del codes["NO_ERROR"], codes["IncompatibleBrokerVersion"]  # no broker sends these
    assert len(codes) > 200
    assert {name: parse_rule(f"do=error,error={name}").error for name in codes} == codes


@pytest.mark.parametrize("delay", [2000, "2000", "2s", timedelta(seconds=2)])
def test_a_startup_rule_can_be_a_mapping(delay: object) -> None:
    given = {"do": "delay", "api": "Produce", "ms": delay, "topic": None}
    for rule in broker_rules([given, json.loads(json.dumps(as_json(given))), "do=delay,api=Produce,ms=2000"]):
        assert (rule.delay_ms, rule.api_keys, rule.times) == (2000, {apis.PRODUCE}, 0)


@pytest.mark.parametrize(
    ("given", "cause"),
    [
        ({"do": "hold", "ms": 5}, "ms has no effect"),
        ({"do": "hold", "api": "Fetch", "group": "g"}, "can never match"),
        ({"do": "delay", "ms": "soon"}, "ms must be a number of milliseconds, or a duration"),
        ({"api": "Produce"}, "do is missing"),
        ({"do": "hold", 1: 2}, "unknown key 1"),
        (5, "a string or a mapping"),
    ],
    ids=str,
)
def test_a_startup_mapping_is_checked_strictly(given: dict[str, object], cause: str) -> None:
    with pytest.raises(RuleError, match=cause):
        broker_rules([given])
