"""Limits the work of startup that is not imports, which `test_start_imports.py` counts."""

from __future__ import annotations

import subprocess
import sys

import pytest

from klamm.metadata.image.image import EMPTY
from klamm.server.config.broker_config import BrokerConfig
from klamm.server.config.settings import Settings

FIRST_CLUSTER = """
import gc, sys

examined = []
gc.callbacks.append(lambda phase, info: phase == "start" and examined.append(len(gc.get_objects(info["generation"]))))
if sys.argv[1] == "frozen":
    gc.freeze()
from klamm.testing import Cluster

with Cluster(process=False):
    print(max(examined), gc.get_freeze_count())
"""


def first_cluster(mode: str) -> list[int]:
    """Return the size of the largest generation that was collected, and the number of frozen objects."""
    return [int(word) for word in subprocess.check_output([sys.executable, "-c", FIRST_CLUSTER, mode]).split()]


@pytest.mark.skipif(sys.version_info[:2] != (3, 11), reason="not applicable: later versions have other generations")
def test_the_collector_skips_the_modules_of_the_first_cluster() -> None:
    largest, frozen = first_cluster("plain")
    assert largest < 12_000 and frozen == 0


def test_objects_that_the_program_has_frozen_stay_frozen() -> None:
    assert first_cluster("frozen")[1] > 1000


def test_partitions_with_equal_settings_share_a_log_config() -> None:
    settings = Settings(BrokerConfig.load(environ={}), 1)
    first = settings.log_config(EMPTY, "a")
    assert settings.log_config(EMPTY, "a") is first is settings.log_config(EMPTY, "b")
    settings.always_compacted.add("b")
    assert [settings.log_config(EMPTY, topic).is_compact for topic in "aba"] == [False, True, False]
