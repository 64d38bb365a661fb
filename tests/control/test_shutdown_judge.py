"""The `judge_shutdown` control finds the evidence of a failure, however much an application has logged since."""

import pytest

from klamm.testing import Cluster
from tests.control.test_scopes import Scope

ROUTINE = "12:00:00 INFO the service has handled a request without errors\n" * 1000
JAVA_TRACE = "starting\njava.lang.IllegalStateException: broken\n\tat shop.Billing.run(Billing.java:7)\n"
PYTHON_TRACE = 'Traceback (most recent call last):\n  File "billing.py", line 7\n    run()\nshop.Broken: no price\n'


@pytest.fixture(scope="module")
def control():
    with Cluster(control=True) as cluster:
        yield Scope(cluster.control_url)


@pytest.mark.parametrize(
    ("facts", "has_failed", "reason"),
    [
        ({"status": 1, "after": JAVA_TRACE + ROUTINE}, True, "has failed"),
        ({"status": 1, "stop_status": 1, "after": PYTHON_TRACE + ROUTINE}, True, "has failed"),
        ({"status": 1, "after": f"signal: terminated\n{ROUTINE}cannot flush\n"}, False, "an error status"),
        ({"status": 0, "before": JAVA_TRACE + ROUTINE, "left_group": "billing"}, False, "had left group billing"),
        ({"status": 0, "before": f"panic: broken\n{JAVA_TRACE * 1000}"}, False, "uncaught error: panic: broken"),
    ],
    ids=["error", "expected status", "explained status", "dead consumer", "uncaught error"],
)
def test_later_output_hides_nothing(control, facts, has_failed, reason):
    verdict = control("judge_shutdown", **facts)
    assert verdict["has_failed"] == has_failed
    assert reason in verdict["reason"]


def test_a_quiet_shutdown(control):
    assert control("judge_shutdown", status=0, before="", after="") == {"has_failed": False, "reason": ""}
