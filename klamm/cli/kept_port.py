"""The port of `--port 0` in a data directory, for the next start there: clients find a restarted broker again.

Kafka and earlier versions of klamm ignore files in a log directory that they do not know.
"""

from __future__ import annotations

import logging
import os
import socket
from typing import Final

from klamm.log.disk.disk import RealDisk

log = logging.getLogger(__name__)

FILE: Final = "klamm.port"


class KeptPort:
    """`port` is that of the last start with `--port 0`; 0 if there was none."""

    def __init__(self, log_directory: str) -> None:
        self._path = os.path.join(log_directory, FILE)
        self.port = 0
        try:
            text = RealDisk().read(self._path).decode("latin-1").strip()
        except OSError:
            return
        if text.isdecimal() and int(text) <= 65535:
            self.port = int(text)

    def keep(self, port: int) -> None:
        """Keep the port of a node that has started."""
        if port == self.port:
            return
        if self.port:
            log.info("listening on port %d: port %d of the last start is in use", port, self.port)
        try:
            RealDisk().write_atomic(self._path, f"{port}\n".encode())
        except OSError as error:
            log.warning("the next start can have another port: cannot write %s: %s", self._path, error)


def is_free(host: str, port: int) -> bool:
    """Whether no process listens on the port."""
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    try:
        socket.create_server((host, port), family=family).close()
    except OSError as error:
        return isinstance(error, socket.gaierror)  # an invalid host is reported by the start
    return True
