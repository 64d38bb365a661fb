"""For the workload's tests: a command for `--restart` that calls a function of the test."""

import socket
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress


@contextmanager
def restart_command(restart: Callable[[], object]) -> Iterator[str]:
    """Yield a shell command that makes this process call `restart`, and waits for that."""

    def serve() -> None:
        with suppress(OSError):
            while True:
                with listener.accept()[0]:
                    restart()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=serve, daemon=True).start()
        yield f'"{sys.executable}" -c "import socket; socket.create_connection({listener.getsockname()}).recv(1)"'
