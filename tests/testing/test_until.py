"""`until` waits for the application's own state."""

import asyncio
import threading

import pytest

from klamm.testing import Cluster, ControlTimeoutError


@pytest.fixture(scope="module")
def cluster():
    with Cluster() as cluster:
        yield cluster


def test_it_returns_the_first_true_value(cluster):
    assert cluster.until(iter([None, [], ["row"]]).__next__) == ["row"]


def test_a_timeout_shows_the_last_value_and_an_application_that_has_ended(cluster):
    with cluster.run(int) as application:
        application.wait()
        with pytest.raises(ControlTimeoutError, match=r"has last returned \[\].*the application int has ended"):
            cluster.until(list, timeout="10ms")
    assert "until timed out" in cluster.report()["text"]


@pytest.mark.parametrize("is_async", [False, True])
def test_a_crash_ends_it(cluster, is_async):
    asked = threading.Event()

    def crash():
        asked.wait()
        raise KeyError("price")

    cluster.run(crash)
    with pytest.raises(KeyError, match="price"):
        asyncio.run(cluster.aio.until(asked.set, timeout="1h")) if is_async else cluster.until(asked.set, timeout="1h")


async def test_an_async_condition_runs_in_the_loop_of_the_test(cluster):
    rows = asyncio.Queue()
    for row in None, "row":
        rows.put_nowait(row)
    assert await cluster.aio.until(rows.get) == "row"


@pytest.mark.parametrize(
    ("condition", "cause"),
    [
        (False, "needs a function"),
        (lambda: asyncio.sleep(0), "aio.until"),
        (lambda: (each for each in []), "generator"),
    ],
)
def test_a_condition_that_could_never_fail(cluster, condition, cause):
    with pytest.raises(TypeError, match=cause):
        cluster.until(condition)
