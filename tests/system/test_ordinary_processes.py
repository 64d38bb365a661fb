"""Conditions of ordinary programs: many open descriptors, and the default action for SIGPIPE."""

from __future__ import annotations

import os
import socket
import struct
import subprocess
import sys
from runpy import run_module
from unittest.mock import Mock

import pytest

from klamm.system.calls import SYSTEM

pytestmark = pytest.mark.posix("Windows has neither SIGPIPE nor fcntl")


def test_a_pipe_with_a_high_descriptor_can_be_awaited():
    import fcntl

    limit = SYSTEM.descriptor_limit()
    assert SYSTEM.set_descriptor_limit(max(limit, 2048))
    read, write = os.pipe()
    try:
        with open(fcntl.fcntl(read, fcntl.F_DUPFD, 1500), "rb") as pipe:
            assert not SYSTEM.wait_readable(pipe, 0)
            os.close(write)
            assert SYSTEM.wait_readable(pipe, 10)
    finally:
        os.close(read)
        SYSTEM.set_descriptor_limit(limit)


WRITES_TO_CLOSED_PEERS = """
import signal, socket, struct
from contextlib import suppress
from klamm.kproto.messages.api_versions import ApiVersionsRequest
from klamm.server.network.connection import Connection
from klamm.testing import Cluster
from klamm.testing.wire import WireClient

signal.signal(signal.SIGPIPE, signal.SIG_DFL)
accept = Connection.connection_made

def accept_and_shut_down(connection, transport):
    accept(connection, transport)
    with socket.fromfd(connection.fd, socket.AF_INET, socket.SOCK_STREAM) as own:
        own.shutdown(socket.SHUT_WR)  # each write now fails as it does after the client has gone

with Cluster() as cluster:
    Connection.connection_made = accept_and_shut_down
    with WireClient(cluster.bootstrap_servers) as client, suppress(BrokenPipeError):
        while True:  # until the broker has failed to respond, and has closed the connection
            with suppress(ConnectionResetError):
                client.send(ApiVersionsRequest(), 0)
assert signal.SIGPIPE not in signal.pthread_sigmask(signal.SIG_BLOCK, [])
"""


@pytest.mark.skipif(sys.platform == "darwin", reason="macOS sends the signal to the whole process")
def test_neither_the_broker_nor_the_client_raises_sigpipe():
    done = subprocess.run([sys.executable, "-c", WRITES_TO_CLOSED_PEERS], capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stderr


@pytest.mark.parametrize(
    ("platform", "layout", "type_at"),
    [("linux", "hhqqi", 0), ("darwin", "qqihh", 3), ("freebsd14", "qqihhi", 3), ("openbsd7", "qqihh", 3)],
)
@pytest.mark.filterwarnings("ignore:.*found in sys.modules")
def test_the_layout_of_struct_flock(monkeypatch, platform, layout, type_at):
    with monkeypatch.context() as patch:
        patch.setattr(sys, "platform", platform)
        request = run_module("klamm.system.posix")["_whole_file"](3)
    fields = struct.unpack_from(layout, request)
    assert fields == tuple(3 if at == type_at else 0 for at in range(len(fields)))


@pytest.mark.parametrize(("platform", "options"), [("darwin", [(socket.SOL_SOCKET, 0x1022, 1)]), ("linux", [])])
def test_sockets_of_macos_get_so_nosigpipe(monkeypatch, platform, options):
    own = Mock()
    monkeypatch.setattr(sys, "platform", platform)
    SYSTEM.prepare_binding(own, False)
    assert [each.args for each in own.setsockopt.call_args_list if each.args[1] != socket.SO_REUSEADDR] == options
