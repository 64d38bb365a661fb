"""A server gets the chance to shut down cleanly on every system."""

import sys

from compat.harness.waiting import wait_until
from klamm.system.processes import spawn_server

SERVER = """
import signal, sys, time
signal.signal(signal.SIGINT if sys.platform == "win32" else signal.SIGTERM, lambda *_: sys.exit(7))
print("ready", flush=True)
while True:
    time.sleep(0.05)
"""


def test_terminate_is_not_a_kill(tmp_path):
    python = getattr(sys, "_base_executable", sys.executable)  # on Windows, a venv's python.exe is only a launcher
    with open(tmp_path / "log", "wb") as log, spawn_server([python, "-c", SERVER], tmp_path, log) as server:
        try:
            wait_until(lambda: b"ready" in (tmp_path / "log").read_bytes(), "the server's start")
            server.terminate()
            assert server.wait(90) == 7
        finally:
            server.kill()
