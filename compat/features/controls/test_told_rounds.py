"""Random rounds of a client's action and an immediate control, and the reverse. See `tests/control/told_rounds.py`."""

import pytest

from tests.control.told_rounds import started_rounds


def test_behind_slow_followers():
    with started_rounds(1, delay_ms=15) as rounds:
        assert rounds.run(50) == []


@pytest.mark.soak("the races are rare without a delay")
@pytest.mark.timeout(1800)
def test_with_broker_processes():
    with started_rounds(2, process=True) as rounds:
        assert rounds.run(2000) == []


@pytest.mark.soak("starts real Kafka")
@pytest.mark.needs("java", "mvn")
@pytest.mark.timeout(1800)
def test_on_kafka(monkeypatch, tmp_path):
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path / 'none.sock'}")
    with started_rounds(3, engine="kafka") as rounds:
        assert rounds.run(200) == []
