"""Runs sarama's functional tests on five brokers, but only the quick ones that klamm must pass (`tests.allow`).

`functional.py` runs all of them.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from compat.clients.sarama import functional
from compat.clients.suites import Result

OUTPUT = """\
=== RUN   TestGood
--- PASS: TestGood (0.10s)
=== RUN   TestSkipped
    functional_test.go:7: needs a container
--- SKIP: TestSkipped (0.00s)
=== RUN   TestBad
=== RUN   TestBad/case
    functional_test.go:9: \n        \tError Trace:\t/sarama/functional_test.go:9
        \tError:      \tReceived unexpected error:
        \t            \tkafka server: The coordinator is not available
        \tTest:       \tTestBad
    --- FAIL: TestBad/case (0.10s)
--- FAIL: TestBad (0.10s)
=== RUN   TestCut
panic: test timed out after 10s
"""


def test_every_verdict_is_read() -> None:
    assert functional.results(OUTPUT) == Result(
        ["TestGood"],
        {
            "TestBad": "Error: Received unexpected error: kafka server: The coordinator is not available",
            "TestCut": "no end: panic: test timed out after 10s",
        },
        {"TestSkipped": "functional_test.go:7: needs a container"},
    )


@pytest.mark.not_in_ci("takes minutes on five brokers; CI runs sarama in the common scenario")
@pytest.mark.needs("go")
def test_the_quick_ones(request: pytest.FixtureRequest, tmp_path: Path) -> None:
    target = request.config.getoption("--target")
    if target not in functional.CLUSTERS:
        pytest.skip("needs a cluster of its own")
    assert functional.check(target, functional.short(), tmp_path / "sarama.log") == 0, "see the lines MUST PASS above"
