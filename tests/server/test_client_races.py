"""With `klamm.lenient`, the clients that have a race condition on a quick broker wait a little. Others do not."""

import pytest

from klamm.client import channel
from tests.server.config import test_group_effects as groups
from tests.server.config.quiet_world import run


@pytest.mark.parametrize(
    ("software", "settings", "expected_ms"),
    [
        ("kafka-python", {}, 150),
        ("kafka-python", {"group.initial.rebalance.delay.ms": "400"}, 400),
        ("kafka-python", {"klamm.lenient": "false"}, 0),
        ("confluent-kafka-python", {}, 0),
        ("aiokafka", {}, 0),
        ("apache-kafka-java", {}, 0),
    ],
)
def test_the_initial_delay(software, settings, expected_ms, monkeypatch):
    async def scenario(world):
        await groups._ready(world)
        since_ms = world.now_ms
        assert (await world.ask(groups.r.join("g"), 3)).error_code == 0
        return world.now_ms - since_ms

    monkeypatch.setattr(channel, "SOFTWARE_NAME", software)
    given = {"klamm.lenient": "true", "group.initial.rebalance.delay.ms": "0", **settings}
    assert run(scenario, given) == pytest.approx(expected_ms, abs=20)


@pytest.mark.parametrize(
    ("software", "is_lenient", "expected_ms"),
    [("confluent-kafka-python", "true", 3), ("librdkafka", "false", 0), ("apache-kafka-java", "true", 0)],
)
def test_the_delay_of_committed_offsets(software, is_lenient, expected_ms, monkeypatch):
    async def scenario(world):
        await groups._ready(world)
        since_ms = world.now_ms
        assert (await world.ask(groups.r.fetch("g", None), 7)).error_code == 0
        return world.now_ms - since_ms

    monkeypatch.setattr(channel, "SOFTWARE_NAME", software)
    assert run(scenario, {"klamm.lenient": is_lenient}) == pytest.approx(expected_ms, abs=1)
