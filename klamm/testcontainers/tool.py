"""`python -m klamm.testcontainers.tool ADDRESSES TOOL ...`: runs one of Kafka's tools, or `rpk`, as if in a container.

ADDRESSES is a JSON file with the result of `Ports.addresses`. The endpoint keeps it up to date.
"""

from __future__ import annotations

import json
import os
import socket
import sys
from pathlib import Path

from klamm.cli.kafka_tools import run_tool
from klamm.system.addresses import CURRENT
from klamm.system.port_map import look_up


class _PortsInFile:
    def __init__(self, path: Path) -> None:
        self._path = path

    def sockets(self, port: int) -> tuple[int, list[socket.socket]]:
        raise PermissionError("a tool cannot listen")

    def address(self, host: str, port: int) -> tuple[str, int]:
        return look_up(json.loads(self._path.read_bytes()), host, port)


if __name__ == "__main__":
    CURRENT.port_map = _PortsInFile(Path(sys.argv[1]))
    if sys.argv[2] == "rpk":
        from klamm.testcontainers import rpk

        sys.exit(rpk.run(rpk.Call(*json.loads(os.environ[rpk.CALL_VARIABLE]))))
    sys.exit(run_tool(sys.argv[2], sys.argv[3:]))
