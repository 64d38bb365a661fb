"""The declarations of the controls agree with their implementations, and give `Cluster` and `aio` their methods."""

import ast
import asyncio
import enum
import inspect
import multiprocessing
import pickle
import re
import textwrap
from datetime import timedelta
from typing import get_args

import pytest

from klamm import testing
from klamm.control.arguments import CONVERTERS
from klamm.control.declarations import CONTROLS, FaultAction, RuleKeys
from klamm.control.dispatch import function_of
from klamm.faults.rules import KEYS, RuleError, parse_rule
from klamm.testing import Cluster, ControlError, ControlTimeoutError


@pytest.mark.parametrize("name", CONTROLS)
def test_an_implementation_takes_the_declared_arguments(name):
    declared = CONTROLS[name].parameters
    inspect.signature(function_of(name)).bind("the call", **{each.name: None for each in declared})
    annotations = {each.annotation.removesuffix(" | None") for each in declared if each.kind is not each.VAR_KEYWORD}
    assert annotations <= CONVERTERS.keys()


@pytest.mark.parametrize("name", CONTROLS)
def test_a_docstring_explains_each_argument_and_has_a_valid_example(name):
    docstring = CONTROLS[name].method.__doc__
    assert [each.name for each in CONTROLS[name].parameters if f"{each.name}: " not in docstring] == []
    example = ast.parse(textwrap.dedent(docstring.split("```")[1].removeprefix("python")))
    calls = [
        each for each in ast.walk(example) if isinstance(each, ast.Call) and ast.unparse(each.func) == f"cluster.{name}"
    ]
    assert calls
    for call in calls:
        inspect.signature(CONTROLS[name].method).bind("self", *call.args, **{each.arg: None for each in call.keywords})


def test_the_types_of_fault_have_all_keys_and_actions_of_a_rule():
    assert {"do", "times", *RuleKeys.__annotations__} == KEYS
    with pytest.raises(RuleError, match=f"do must be one of {', '.join(get_args(FaultAction))}, not"):
        parse_rule("do=nothing")


@pytest.fixture(scope="module")
def cluster():
    with Cluster(topics=["t"]) as running:
        yield running


def test_a_wrong_call_is_a_type_error(cluster):
    for call in (lambda: cluster.compact(), lambda: cluster.expel("g", klient_id="c"), lambda: cluster.create_topic()):
        with pytest.raises(TypeError):
            call()


async def test_create_topic_takes_the_arguments_of_the_control(cluster):
    await cluster.aio.create_topic("a", config={"retention.ms": 1000})
    cluster.create_topic(topic="b", timeout="5s")
    assert await cluster.aio.topics() == ["a", "b", "t"]
    with pytest.raises(ControlError, match="timeout must be seconds"):
        cluster.create_topic("d", timeout="soon")


class Topics(enum.StrEnum):
    ORDERS = "orders"


class Sizes(enum.IntEnum):
    SMALL = 2


def test_a_control_in_another_process_takes_the_tests_own_enums():
    with Cluster(process=True) as cluster:
        created = cluster.create_topic(Topics.ORDERS, Sizes.SMALL, config={"cleanup.policy": ["compact", "delete"]})
        assert created == {"topic": "orders", "partitions": 2}
        assert cluster.records(Topics.ORDERS) == []


def test_create_topic_returns_its_result_and_is_in_the_timeline():
    with Cluster() as cluster:
        assert cluster.create_topic("a", 2) == {"topic": "a", "partitions": 2}
        assert cluster.report()["timeline"][0]["text"].startswith("create_topic topic=a partitions=2")


@pytest.mark.parametrize(
    ("arguments", "status", "cause"),
    [
        ({"topic": ""}, 400, "topic must be a string that is not empty"),
        ({"topic": "a b"}, 400, "INVALID_TOPIC_EXCEPTION"),
        ({"topic": "t"}, 409, "TOPIC_ALREADY_EXISTS"),
        ({"topic": "new", "partitions": 0}, 400, "INVALID_PARTITIONS"),
        ({"topic": "new", "partitions": -1}, 400, "partitions must be a whole number from 0"),
        ({"topic": "new", "replication_factor": 9}, 400, "INVALID_REPLICATION_FACTOR"),
        ({"topic": "new", "config": {"retention.ms": "long"}}, 400, "INVALID_CONFIG"),
    ],
)
def test_create_topic_fails_like_other_controls(cluster, arguments, status, cause):
    with pytest.raises(ControlError, match=cause) as raised:
        cluster.create_topic(**arguments)
    assert raised.value.status == status and "new" not in cluster.topics()


@pytest.mark.posix("it has no fork")
@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_forked_child_creates_a_topic_with_the_control(klamm_cluster):
    cluster = klamm_cluster

    def create():
        assert cluster.create_topic("forked") == {"topic": "forked", "partitions": 1}
        with pytest.raises(ControlError, match="already exists"):
            cluster.create_topic("forked")

    child = multiprocessing.get_context("fork").Process(target=create)
    child.start()
    child.join(60)
    assert child.exitcode == 0 and "forked" in cluster.topics()
    assert "create_topic topic=forked" in [row["text"] for row in cluster.report()["timeline"]]


def test_the_examples_of_the_arguments_of_cluster_are_valid():
    examples = re.findall(r'^ +(\w+): .*(?:such as|as in) "([^"]+)"', Cluster.__doc__ or "", re.M)
    assert len(examples) > 3
    for name, value in examples:
        Cluster(**{name: [value] if name == "http_origins" else value}, http=True)
    with pytest.raises(ValueError, match=r"The oldest release is 4.0: .* use api_versions"):
        Cluster(release_version="3.9")


def test_the_timeout_of_create_topic_limits_its_request():
    with Cluster(brokers=1, controllers=1) as cluster:
        cluster.nodes[101].kill()
        with pytest.raises(ControlTimeoutError, match="create_topic timed out after 1 s"):
            cluster.create_topic("x", timeout=1)


async def test_aio_fault_can_run_as_a_task(cluster):
    fault = await asyncio.create_task(cluster.aio.fault("count", optional=True))
    assert [rule["id"] for rule in cluster.clear(fault)["rules"]] == [fault.id]


def test_node_is_a_method(cluster):
    assert cluster.node(1, "restart") == {"id": 1, "is_running": True}


async def test_aio_fault_is_awaitable_and_a_context_manager(cluster):
    added = await asyncio.create_task(cluster.aio.fault("count", api="Produce", optional=True))
    assert added.clear() == 0
    with pytest.raises(AssertionError, match="never applied"):
        async with cluster.aio.fault("drop", api="Produce") as fault:
            assert fault.id == added.id + 1
    assert (await cluster.aio.clear())["rules"] == []


@pytest.mark.parametrize("delay", [250, "250", "250ms", "0.25s", timedelta(milliseconds=250)])
def test_the_delay_of_a_rule_can_be_a_duration(cluster, delay):
    (rule,) = cluster.clear(cluster.fault("delay", ms=delay, optional=True))["rules"]
    assert rule["rule"] == "do=delay ms=250 optional=True"


def test_a_timeout_is_a_timeout_error(cluster):
    with pytest.raises(TimeoutError) as raised:
        cluster.wait(topic="t", timeout=0)
    error = pickle.loads(pickle.dumps(raised.value))  # as from a cluster in a child process
    assert (type(error), error.status, error.saw) == (ControlTimeoutError, 408, {"topic": "t", "records": 0})
    assert str(error) == "wait timed out after 0 s: topic t has 0 of 1 committed records"
    assert not hasattr(raised.value, "__notes__")


async def test_a_wait_that_has_blocked_the_event_loop_says_so(cluster):
    with pytest.raises(ControlError, match=r"use `await cluster\.aio\.wait"):
        cluster.wait(topic="t", timeout=0)
    with pytest.raises(ControlError) as raised:
        await cluster.aio.wait(topic="t", timeout=0)
    assert not hasattr(raised.value, "__notes__")


def test_records_are_exported():
    assert testing.Record._fields == testing.DecodedRecord._fields[:7]


def test_repr(cluster):
    assert repr(cluster) == f"<Cluster of 1 klamm broker, at {cluster.bootstrap_servers}>"
    assert repr(Cluster(brokers=3)) == "<Cluster of 3 klamm brokers, not running>"
