"""The native shortcut for Produce against Python. For more seeds: `python -m tests.sim.shortcut`."""

import os
import sys

import pytest

from klamm import native
from tests.sim import shortcut

SEED = int(os.environ.get("KLAMM_SIM_SEED", "0"))
pytestmark = pytest.mark.skipif(not native.IS_ON, reason="klamm has no native part")


def test_both_give_the_same_responses_and_files():
    totals = shortcut.run(range(SEED, SEED + 15))
    assert len(totals) == 5 and min(totals.values()) > 20, "each kind of request is served, and declined"


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="it preloads the sanitizer of GCC")
def test_the_sanitizers_and_the_compiler_find_nothing():
    done = shortcut.run_sanitized(["--seeds", "12", "--from", str(SEED + 100)])
    assert done.returncode == 0 and done.stdout.startswith("12 seeds are alike")
