"""Runs the user's `--restart` command, and verifies that it has restarted a broker."""

from __future__ import annotations

import subprocess
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from typing import Final

from compat.harness.access import connect
from compat.kit.guard.client import Server
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from klamm.system.text_files import decode_text
from klamm.testing.wire import WireClient

_TIMEOUT_FACTOR: Final = 6
"""The restart command may take this many times `--timeout`. The server then gets as long again to come back."""
_OUTPUT_BYTES: Final = 300
_POLL_S: Final = 0.1


class RestartFailed(Exception):
    """The user's `--restart` command has failed, has not restarted any broker, or has left the server down."""


def restart(command: str, server: Server, timeout_s: float, note: Callable[[str], None]) -> int:
    """Run the restart command, wait until all brokers respond, and return how many restarted. Raises RestartFailed."""
    addresses = [server.address(broker) for broker in server.brokers] or [server.bootstrap]
    with ExitStack() as stack:
        try:
            wires = [stack.enter_context(connect(each, timeout_s, "restart", server.access)) for each in addresses]
        except (OSError, ProtocolError, KafkaError) as error:
            raise RestartFailed(f"the command was not run, because a broker does not respond: {error}") from None
        note("the command of --restart started")
        _run(command, _TIMEOUT_FACTOR * timeout_s)
        if not _wait(lambda: any(map(_is_closed, wires)), timeout_s):
            raise RestartFailed("the command has closed no connection, so it has not restarted the server")
        count = sum(map(_is_closed, wires))
    if not _wait(lambda: all(_responds(each, server, timeout_s) for each in addresses), _TIMEOUT_FACTOR * timeout_s):
        raise RestartFailed(f"the server did not respond within {_TIMEOUT_FACTOR * timeout_s:g} s after the command")
    note("the server responded again")
    return count


def _run(command: str, timeout_s: float) -> None:
    # The new server inherits the output and must outlive the kit. So the output is no pipe, and Ctrl-C must miss it.
    with tempfile.TemporaryFile() as output:
        process = subprocess.Popen(
            command, shell=True, stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True
        )
        try:
            status = process.wait(timeout_s)
        except subprocess.TimeoutExpired:
            raise RestartFailed(
                f"the command (process {process.pid}) is still running after {timeout_s:g} s; it must start the server "
                "in the background, and exit"
            ) from None
        if status:
            output.seek(max(output.seek(0, 2) - _OUTPUT_BYTES, 0))
            printed = " ".join(decode_text(output.read()).split())
            raise RestartFailed(f"the command exited with status {status}{printed and ': '}{printed}")


def _wait(condition: Callable[[], bool], timeout_s: float) -> bool:
    deadline_s = time.monotonic() + timeout_s
    while not condition():
        if time.monotonic() > deadline_s:
            return False
        time.sleep(_POLL_S)
    return True


def _is_closed(wire: WireClient) -> bool:
    """Send ApiVersions to find out whether the server has closed the connection.

    The request also keeps the server from closing the connection as idle.
    """
    try:
        wire.ask(ApiVersionsRequest(), 0, ApiVersionsResponse)
    except (OSError, ProtocolError) as error:
        return isinstance(error, OSError) and not isinstance(error, TimeoutError)
    return False


def _responds(address: str, server: Server, timeout_s: float) -> bool:
    with suppress(OSError, ProtocolError, KafkaError), connect(address, timeout_s, "restart", server.access) as wire:
        return bool(wire.versions())
    return False
