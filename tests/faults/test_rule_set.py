"""Which rule applies to a request: by its content, by order, by seed, and in fetch sessions."""

from __future__ import annotations

from typing import Any, NamedTuple

import pytest

from klamm.faults.rule_set import RuleSet, decide
from klamm.faults.rules import parse_rule
from klamm.kproto import apis
from klamm.kproto.message_summary import TopicNames
from klamm.kproto.messages.fetch import FetchRequest
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.messages.heartbeat import HeartbeatRequest
from klamm.kproto.messages.offset_commit import OffsetCommitRequest
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.schema import Message
from klamm.runtime.entropy import SeededEntropy


class Request(NamedTuple):
    """A minimal `MatchedRequest`."""

    message: Message | None
    version: int = 9
    client_id: str | None = "app"
    api_key: int = -1

    def decoded_request(self) -> Message | None:
        return self.message


def request(message: Any) -> Request:
    return Request(message, api_key=message.__schema__.key)


def commit(**partitions: list[int]) -> Request:
    topic = OffsetCommitRequest.OffsetCommitRequestTopic
    rows = [
        topic(name=name, partitions=[topic.OffsetCommitRequestPartition(partition_index=i) for i in numbers])
        for name, numbers in partitions.items()
    ]
    return request(OffsetCommitRequest(group_id="shop", topics=rows))


def fetch(session_epoch: int, **partitions: list[int]) -> Request:
    topic = FetchRequest.FetchTopic
    rows = [
        topic(topic=name, partitions=[topic.FetchPartition(partition=i) for i in numbers])
        for name, numbers in partitions.items()
    ]
    return request(FetchRequest(session_id=7, session_epoch=session_epoch, topics=rows))


class Selecting(RuleSet):
    def select(self, connection_id: int, request: Request) -> Any:
        return next((each.rule for each in decide(self.match(connection_id, request).candidates)), None)


def rule_set(*texts: str, seed: int = 1) -> Selecting:
    return Selecting([parse_rule(text) for text in texts], SeededEntropy(seed), TopicNames())


@pytest.mark.parametrize(
    ("rule", "is_selected"),
    [
        ("topic=orders", True),
        ("topic=ord*", True),
        ("topic=payments", False),
        ("partition=2", True),
        ("partition=3+", False),
        ("topic=orders,partition=0-1", True),
        ("topic=orders,partition=2", False),
        ("topic=audit,partition=2", True),
        ("group=sh*", True),
        ("group=other", False),
        ("group=shop,topic=payments", False),
    ],
)
def test_content(rule: str, is_selected: bool) -> None:
    selected = rule_set(f"do=drop,{rule}").select(1, commit(orders=[0, 1], audit=[2]))
    assert (selected is not None) is is_selected


def test_an_unreadable_request_matches_no_content() -> None:
    unreadable = Request(None, api_key=apis.PRODUCE)
    assert rule_set("do=drop,topic=*").select(1, unreadable) is None
    assert rule_set("do=drop,api=Produce").select(1, unreadable) is not None


@pytest.mark.parametrize(
    "message", [FindCoordinatorRequest(key="shop"), FindCoordinatorRequest(coordinator_keys=["a", "shop"])]
)
def test_the_group_of_find_coordinator(message: FindCoordinatorRequest) -> None:
    assert rule_set("do=drop,group=shop").select(1, request(message)) is not None
    message.key_type = 1
    assert rule_set("do=drop,group=shop").select(1, request(message)) is None, "that is a transactional id"


def test_a_fetch_in_a_session_has_the_topics_of_the_session() -> None:
    rules = rule_set("do=drop,topic=orders,partition=3")
    assert rules.select(1, fetch(0, orders=[3], audit=[0])) is not None
    assert rules.select(1, fetch(1, audit=[1])) is not None
    assert rules.select(2, fetch(1)) is None, "another connection"
    rules.sessions.forget_connection(1)
    assert rules.select(1, fetch(2)) is None


def test_the_first_rule_that_applies_is_used() -> None:
    rules = rule_set("do=drop,nth=2,name=a", "do=close,times=2,name=b")
    heartbeat = request(HeartbeatRequest(group_id="g"))
    selected = [rule and rule.name for rule in (rules.select(1, heartbeat) for _ in range(4))]
    assert selected == ["b", "a", "b", None]
    assert rules.report() == ["a: applied to 1 of 4 matching requests", "b: applied to 2 of 4 matching requests"]


def test_probability_by_seed() -> None:
    def selected(seed: int) -> list[bool]:
        rules = rule_set("do=drop,probability=0.5", seed=seed)
        return [rules.select(1, commit()) is not None for _ in range(20)]

    assert selected(1) == selected(1) != selected(2)
    assert 3 < sum(selected(1)) < 17


def test_a_probability_does_not_depend_on_other_requests() -> None:
    def selected(heartbeats: int) -> list[bool]:
        rules, hits = rule_set("do=drop,api=Heartbeat,probability=0.5", "do=drop,topic=a,probability=0.5"), []
        for _ in range(30):
            for _ in range(heartbeats):
                rules.select(1, request(HeartbeatRequest()))
                rules.select(1, commit(b=[0]))
            hits.append(rules.select(1, commit(a=[0])) is not None)
        return hits

    assert selected(0) == selected(3)


def test_count_leaves_the_request_to_the_other_rules() -> None:
    rules = rule_set("do=count", "do=drop,times=1,name=drop", "do=count")
    assert [rule and rule.name for rule in (rules.select(1, commit()) for _ in range(2))] == ["drop", None]
    assert [rule.applied for rule in rules.rules] == [2, 1, 2]


def test_a_transactional_id() -> None:
    rules = rule_set("do=drop,transactional_id=pay-*")
    assert rules.select(1, request(FindCoordinatorRequest(key_type=1, coordinator_keys=["pay-1"]))) is not None
    assert rules.select(1, request(FindCoordinatorRequest(key_type=0, coordinator_keys=["pay-1"]))) is None
    assert rules.select(1, request(ProduceRequest(transactional_id="pay-1"))) is not None
    assert rules.select(1, request(ProduceRequest(transactional_id=None))) is None


def test_a_forgotten_partition_leaves_the_session() -> None:
    rules, forgetting = rule_set("do=drop,topic=orders"), fetch(1)
    assert rules.select(1, fetch(0, orders=[3], audit=[0])) is not None
    forgetting.message.forgotten_topics_data = [FetchRequest.ForgottenTopic(topic="orders", partitions=[3])]
    assert [rules.select(1, forgetting), rules.select(1, fetch(2))] == [None, None]
