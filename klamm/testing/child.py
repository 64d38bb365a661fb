"""A broker as a child process: `klamm start` with a ready file.

It stops when the parent process ends, also if that is killed. KAFKA_... variables of the environment are ignored.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping

from klamm.server.config.local_cluster import OVERRIDES_VARIABLE
from klamm.testing.runner import ClusterError

_START_TIMEOUT_S = 30.0
_STOP_TIMEOUT_S = 30.0


class ChildRunner:
    """Starts `python -m klamm start` and waits for its ready file."""

    def __init__(self, config: dict[str, str], data_dir: str | None, port: int) -> None:
        self._config, self._data_dir, self._port = config, data_dir, port
        self._own_dir: str | None = None
        self._process: subprocess.Popen[bytes] | None = None
        self._parent_end = -1
        """Our end of a pipe to the broker: it closes with this process, and then the broker stops."""
        self.cluster_id = ""

    def start(self) -> dict[int, str]:
        self._own_dir = tempfile.mkdtemp(prefix="klamm-")
        try:
            node_id, address = self._launch(self._own_dir, self._port)
        except BaseException:
            self.stop()
            raise
        self._last_port = int(address.rpartition(":")[2])
        return {node_id: address}

    def connect(self, node_id: int) -> None:
        return None

    def is_running(self, node_id: int) -> bool:
        return self._process is not None and self._process.poll() is None

    def start_node(self, node_id: int) -> None:
        assert self._own_dir is not None
        self._launch(self._own_dir, self._last_port)

    def stop_node(self, node_id: int) -> None:
        self._end(is_kill=False)

    def kill_node(self, node_id: int) -> None:
        self._end(is_kill=True)

    @property
    def pid(self) -> int | None:
        return self._process.pid if self._process is not None else None

    def stop(self) -> None:
        self._end(is_kill=False)
        if self._own_dir is not None:
            shutil.rmtree(self._own_dir, ignore_errors=True)
            self._own_dir = None

    def _launch(self, directory: str, port: int) -> tuple[int, str]:
        """Start the process and wait until it serves. Returns the node's id and address."""
        ready = os.path.join(directory, "ready.json")
        log = os.path.join(directory, "broker.log")
        command = [sys.executable, "-P", "-m", "klamm", "start", "--port", str(port), "--ready-file", ready]
        command += [f"--data-dir={self._data_dir or os.path.join(directory, 'data')}"]
        if os.path.exists(ready):
            os.remove(ready)
        watched, self._parent_end = os.pipe()
        try:
            with open(log, "wb") as output:
                self._process = subprocess.Popen(
                    [*command, "--end-with", str(watched)],
                    stdin=subprocess.DEVNULL,
                    stdout=output,
                    stderr=output,
                    pass_fds=(watched,),
                    env={**_without_settings(os.environ), OVERRIDES_VARIABLE: json.dumps(self._config)},
                )
        finally:
            os.close(watched)
        deadline = time.monotonic() + _START_TIMEOUT_S
        while not os.path.exists(ready):
            status = self._process.poll()
            if status is not None or time.monotonic() > deadline:
                with open(log, encoding="utf-8", errors="replace") as output_text:
                    text = output_text.read()
                self._end(is_kill=True)
                if status is None:
                    raise ClusterError(f"the broker was not ready within {_START_TIMEOUT_S:.0f} s:\n{text[-4000:]}")
                raise ClusterError(f"the broker did not start (exit status {status}):\n{text[-4000:]}")
            time.sleep(0.005)
        with open(ready, encoding="utf-8") as file:
            found = json.load(file)
        (node,) = found["nodes"]
        self.cluster_id = str(found["cluster_id"])
        return int(node["id"]), str(node["address"])

    def _end(self, *, is_kill: bool) -> None:
        process, self._process = self._process, None
        if process is not None and process.poll() is None:
            _end(process, is_kill=is_kill)
        if self._parent_end >= 0:
            os.close(self._parent_end)
            self._parent_end = -1


def _end(process: subprocess.Popen[bytes], *, is_kill: bool) -> None:
    if not is_kill:
        process.terminate()
        try:
            process.wait(_STOP_TIMEOUT_S)
            return
        except subprocess.TimeoutExpired:
            pass
    process.kill()
    process.wait()


def _without_settings(environ: Mapping[str, str]) -> dict[str, str]:
    """The environment without the variables that `klamm start` reads as settings."""
    return {name: value for name, value in environ.items() if not name.startswith("KAFKA_") and name != "CLUSTER_ID"}
