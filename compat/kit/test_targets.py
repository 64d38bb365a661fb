"""Older releases of Kafka as targets: they start, and send the same responses where nothing has changed.

`compat/clusters/feature_levels/test_joining.py` starts 4.0 to 4.2.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from compat.harness.kafka_jars import MissingTool
from compat.harness.providers import OwnedTarget, make
from compat.kit.case_comparison import run_case
from compat.kit.differential.cases import all_cases
from compat.kit.pairs import SETTINGS, pair_of
from klamm.kproto.messages.produce import ProduceRequest

pytestmark = pytest.mark.needs("java", "mvn")
CASES = ("offsets.commit_and_fetch", "sasl.handshake")


@pytest.mark.not_in_ci("starts real Kafka")
@pytest.mark.parametrize("name", ["kafka-4.3", "kafka-3.9", "kafka-3.7"])
def test_older_release(name: str, kafka: OwnedTarget) -> None:
    older = make(name, SETTINGS)
    try:
        with older:
            pair = pair_of(older, kafka)
            ours, theirs = pair.served[""]
            produce = ProduceRequest.__schema__.key
            assert ours[produce].start == 0
            assert all(versions.stop <= theirs[key].stop for key, versions in ours.items() if key in theirs)
            assert ours != theirs, "the newest release runs, not an older one"
            for case in CASES:
                plan = pair.plan(is_short=True)._replace(token=f"{name}-")
                ran = run_case(pair, case, all_cases()[case], plan)
                assert (ran.broken, ran.cut, ran.differences) == ("", "", []), case
                assert len(ran.left) > 2
    finally:
        older.remove()


def test_without_a_container_engine_it_says_so(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path / 'none.sock'}")
    with pytest.raises(MissingTool, match="no container engine answers"):
        make("kafka", {}, "containers")
