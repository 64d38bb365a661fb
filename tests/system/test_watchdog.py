"""A program does not outlive the process that has started it, whenever that process is killed."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.posix("Windows has no watchdog")

KILLED_STARTER = """
import os, subprocess, sys
from klamm.system.watchdog import Watchdog

def start(environment):
    script = "sleep 100 & echo started; wait"
    process = subprocess.Popen(["sh", "-c", script], env=environment, stdout=subprocess.PIPE, start_new_session=True)
    print(process.stdout.readline().decode(), flush=True)
    if sys.argv[1] == "during the start":
        os.kill(os.getpid(), 9)
    return process

watchdog = Watchdog(start, os.environ, has_own_group=True)
os.kill(os.getpid(), 9)
"""


@pytest.mark.parametrize("moment", ["during the start", "afterwards"])
def test_a_program_and_its_child_are_killed(moment):
    # Both inherit the standard error, so this returns only when both have exited.
    done = subprocess.run([sys.executable, "-c", KILLED_STARTER, moment], capture_output=True, text=True, timeout=50)
    assert (done.returncode, done.stdout.strip(), done.stderr) == (-9, "started", "")
