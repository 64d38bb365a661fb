"""A TLS connection that is cancelled at any moment logs nothing."""

import asyncio
import gc
import socket
import ssl
from contextlib import ExitStack, suppress

from klamm.runtime.network import TlsClientNetwork
from klamm.server.network.event_loop import new_event_loop


def test_cancelled_while_the_server_hangs_up():
    with asyncio.Runner(loop_factory=new_event_loop) as runner:
        assert runner.run(cancel_after_each_iteration()) == []


async def cancel_after_each_iteration():
    loop, logged = asyncio.get_running_loop(), []
    loop.set_exception_handler(lambda _, context: logged.append(context))
    network = TlsClientNetwork(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
    for iterations in range(10):
        with socket.create_server(("127.0.0.1", 0)) as server, ExitStack() as accepted:
            server.setblocking(False)
            connecting = asyncio.ensure_future(network.connect(asyncio.Protocol, *server.getsockname()))
            for _ in range(iterations):
                await asyncio.sleep(0)
                with suppress(BlockingIOError):
                    accepted.enter_context(server.accept()[0]).shutdown(socket.SHUT_WR)
            connecting.cancel()
            with suppress(asyncio.CancelledError, OSError):
                await connecting
    del connecting
    await asyncio.sleep(0)
    gc.collect()
    return logged
