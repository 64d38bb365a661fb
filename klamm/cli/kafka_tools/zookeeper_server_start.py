"""`zookeeper-server-start FILE`: a stub that only listens on the file's `clientPort`.

klamm needs no ZooKeeper, but pre-KRaft startup scripts start one and wait for its port.
"""

from __future__ import annotations

import socket
import sys
import threading
from collections.abc import Sequence
from typing import Final

DEFAULT_PORT: Final = 2181


def run(name: str, arguments: Sequence[str]) -> int:
    from klamm.launch.settings_sources import read_properties
    from klamm.server.config.values import ConfigError
    from klamm.system.processes import interrupt_on_stop

    if len(arguments) != 1 or arguments[0].startswith("-"):
        print(f"USAGE: {name} zookeeper.properties", file=sys.stderr)
        return 1
    try:
        settings = {entry.name: entry.value.strip() for entry in read_properties(arguments[0])}
        text = settings.get("clientPort", str(DEFAULT_PORT))
        if not text.isdecimal() or int(text) > 65535:
            raise ValueError(f"clientPort must be a port, not {text!r}")
        listener = _listen(settings.get("clientPortAddress", ""), int(text))
    except (ConfigError, ValueError, OSError) as error:
        print(f"{name}: {error}", file=sys.stderr)
        return 1
    interrupt_on_stop()
    with listener:
        print(f"{name}: klamm needs no ZooKeeper; only port {listener.getsockname()[1]} is open", flush=True)
        try:
            while True:
                threading.Thread(target=_respond, args=(listener.accept()[0],), daemon=True).start()
        except KeyboardInterrupt:
            return 0


def _listen(host: str, port: int) -> socket.socket:
    if host:
        return socket.create_server((host, port), family=socket.AF_INET6 if ":" in host else socket.AF_INET)
    if socket.has_dualstack_ipv6():
        return socket.create_server(("", port), family=socket.AF_INET6, dualstack_ipv6=True)
    return socket.create_server(("", port))


def _respond(connection: socket.socket) -> None:
    """Respond to `ruok`, which health checks send."""
    with connection:
        connection.settimeout(5)
        try:
            if connection.recv(4) == b"ruok":
                connection.sendall(b"imok")
        except OSError:
            pass  # the client disconnected or sent nothing
