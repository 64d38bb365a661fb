"""Tests that a single node with `--port 0` reuses its previous port after a restart."""

import logging
import socket

import pytest

from klamm.launch import ports
from klamm.launch.spec import ClusterSpec
from tests.served_node import started_node


@pytest.fixture
def start(tmp_path, caplog):
    """Starts and stops a node. Returns its port, which the file must have."""

    async def start():
        caplog.clear()
        with caplog.at_level(logging.INFO):
            async with started_node(ClusterSpec(data_dir=str(tmp_path))) as node:
                port = int(node.serving.address.rpartition(":")[2])
        assert (tmp_path / "klamm.port").read_text() == f"{port}\n"
        return port

    return start


@pytest.mark.parametrize("is_taken_during_the_start", [False, True])
async def test_a_restart_keeps_the_port_if_it_is_free(start, tmp_path, caplog, monkeypatch, is_taken_during_the_start):
    if is_taken_during_the_start:
        monkeypatch.setattr(ports, "is_free", lambda *_: True)
    with socket.create_server(("127.0.0.1", 0)) as other:
        taken = other.getsockname()[1]
        (tmp_path / "klamm.port").write_text(f"{taken}\n")
        port = await start()
    assert port != taken and f"port {taken} of the last start is in use" in caplog.text
    for _ in range(3):  # another program can have taken the port in between
        last, port = port, await start()
        if port == last:
            return
        assert f"port {last} of the last start is in use" in caplog.text
    raise AssertionError("klamm never keeps its port")


async def test_an_invalid_port_is_replaced(start, tmp_path):
    (tmp_path / "klamm.port").write_text("99999999\n")
    assert await start() <= 65535
