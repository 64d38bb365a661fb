"""A paused runtime runs none of its node's code, on either event loop."""

import asyncio
import socket

import pytest

from klamm.runtime.clock import SystemClock
from klamm.runtime.network import TcpNetwork
from klamm.runtime.reply import Reply
from klamm.runtime.runtime import Runtime
from klamm.server.network.event_loop import new_event_loop


@pytest.fixture(params=[asyncio.new_event_loop, new_event_loop], ids=["standard", "usual"])
def run(request):
    def run(test):
        async def with_runtime():
            clock = SystemClock(asyncio.get_running_loop())
            runtime = Runtime(clock, clock, can_pause=True)
            try:
                async with asyncio.timeout(30):
                    await test(runtime)
            finally:
                runtime.close()

        with asyncio.Runner(loop_factory=request.param) as runner:
            runner.run(with_runtime())

    return run


async def until(condition):
    while not condition():
        await asyncio.sleep(0.001)


def test_timers_and_thread_results_wait_and_can_still_be_cancelled(run):
    async def test(runtime):
        seen = []
        runtime.clock.call_soon(lambda: seen.append("soon"))
        runtime.kafka_clock.call_later(1, lambda: seen.append("kafka"))
        cancelled = runtime.clock.call_later(1, lambda: seen.append("cancelled"))
        runtime.in_thread(lambda: "thread", "test").then(seen.append)
        runtime.begin_pause()
        await until(lambda: len(runtime.pause._held) == 4)
        assert seen == []
        cancelled.cancel()
        runtime.end_disturbance()
        await until(lambda: len(seen) >= 3)
        assert sorted(seen) == ["kafka", "soon", "thread"]

    run(test)


def test_work_whose_reply_resolves_during_a_pause_waits(run):
    async def test(runtime):
        seen, reply = [], Reply()

        def work():
            seen.append((yield reply))

        runtime.steps.begin(work())
        runtime.begin_pause()
        reply.resolve("continued")
        assert seen == []
        runtime.end_disturbance()
        await until(lambda: seen == ["continued"])

    run(test)


class Events(asyncio.BaseProtocol):
    def __init__(self, seen):
        self.seen, self.buffer = seen, bytearray(3)

    def connection_made(self, transport):
        self.seen.append("made")

    def eof_received(self):
        self.seen.append("eof")

    def connection_lost(self, exc):
        self.seen.append("lost")


class DataEvents(Events, asyncio.Protocol):
    def data_received(self, data):
        self.seen.extend(data.decode())


class BufferEvents(Events, asyncio.BufferedProtocol):
    def get_buffer(self, sizehint):
        return self.buffer

    def buffer_updated(self, nbytes):
        self.seen.extend(self.buffer[:nbytes].decode())


@pytest.mark.parametrize("protocol", [DataEvents, BufferEvents])
@pytest.mark.parametrize("data", ["", "several reads"])
@pytest.mark.parametrize("is_killed", [False, True])
def test_socket_events_arrive_after_the_pause_in_their_order(run, protocol, data, is_killed):
    async def test(runtime):
        seen = []
        listening = await runtime.watched(TcpNetwork()).listen(lambda: protocol(seen), "127.0.0.1", 0)
        with socket.create_connection(("127.0.0.1", listening.port)) as client:
            await until(lambda: seen)
            runtime.begin_pause()
            client.sendall(data.encode())
            client.shutdown(socket.SHUT_WR)
            (holder,) = runtime._sockets._holders
            await until(lambda: holder._data or holder._has_eof)
            assert seen == ["made"]
            if is_killed:
                runtime.abort_pause()
            else:
                runtime.end_disturbance()
            await until(lambda: "lost" in seen)
        assert seen == (["made", "lost"] if is_killed else ["made", *data, "eof", "lost"])
        await listening.close()

    run(test)


def test_an_isolated_node_loses_its_outgoing_connections(run):
    async def test(runtime):
        seen, network = [], runtime.watched(TcpNetwork())
        with socket.create_server(("127.0.0.1", 0)) as server:
            address = server.getsockname()
            await network.connect(lambda: DataEvents(seen), *address)
            runtime.isolate()
            await until(lambda: "lost" in seen)
            with pytest.raises(OSError, match="isolated"):
                await network.connect(lambda: DataEvents(seen), *address)
            runtime.end_disturbance()
            await network.connect(lambda: DataEvents(seen), *address)
            assert seen == ["made", "lost", "made"]
            runtime.isolate()
            await until(lambda: len(seen) == 4)

    run(test)
