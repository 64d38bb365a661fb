"""Starts a container's command and its health check."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Final

from klamm.testcontainers import skipping
from klamm.testcontainers.container import RUNNING, Container
from klamm.testcontainers.creation import command_of, wanted_ports
from klamm.testcontainers.errors import Refused
from klamm.testcontainers.health import Health, HealthStatus, Probe
from klamm.testcontainers.images import Image
from klamm.testcontainers.output import STDERR, STDOUT, now_s
from klamm.testcontainers.shell.interpreter import Shell, Streams

CANNOT_RUN: Final = 127
_FIRST_PAUSE_S: Final = 0.1
"""The pause before the first early probe. It doubles, because a probe may start one of Kafka's tools."""
_PROBE_BYTES_MAX: Final = 4096


async def start(container: Container, image: Image) -> None:
    if container.kind == skipping.SKIPPED:
        await container.start({}, partial(skipping.run, container))
        return
    ports = wanted_ports(container.spec, image, container.host.options)
    await container.start(ports, partial(_run_command, container, image))


async def _run_command(container: Container, image: Image) -> int:
    if container.health is not None:
        container.background(_check_health(container, image, container.health))
    has_input = container.spec.has_stdin or container.spec.has_tty
    write = container.output.write
    streams = Streams(container.stdin if has_input else b"", partial(write, STDOUT), partial(write, STDERR))
    shell = Shell(container, image.programs, is_main=True)
    try:
        return await shell.run_process(lambda child: child.run(command_of(container.spec, image), streams))
    except Refused as error:
        if skipping.could_be_skipped(container):
            raise Refused(f"{error}. {skipping.ADVICE}") from None
        raise


async def _check_health(container: Container, image: Image, health: Health) -> None:
    pause_s = _FIRST_PAUSE_S
    while True:
        earlier = health.status
        remaining_s = health.due_s - now_s()
        await asyncio.sleep(min(pause_s, remaining_s) if earlier is HealthStatus.STARTING else remaining_s)
        if not container.open_ports and now_s() < health.due_s:
            continue
        pause_s = min(2 * pause_s, health.check.interval_s)
        try:
            health.add(await _probe(container, image, health))
        except Refused as error:  # no retry can help, so do not keep `compose up --wait` waiting
            health.give_up(Probe(now_s(), now_s(), CANNOT_RUN, str(error)))
        if health.status is not earlier:
            container.announce(f"health_status: {health.status}")
            if health.status is HealthStatus.UNHEALTHY:
                last = health.probes[-1]
                container.warn(f"the health check fails with status {last.exit_code}. {last.output[-300:]}".strip())


async def _probe(container: Container, image: Image, health: Health) -> Probe:
    began_s = now_s()
    if container.status != RUNNING:
        return Probe(began_s, began_s, -1, f"The container is {container.status}")
    output = bytearray()

    def write(data: bytes) -> None:
        output.extend(data[: _PROBE_BYTES_MAX - len(output)])

    shell = Shell(container, image.programs)
    streams = Streams(b"", write, write)
    try:
        async with asyncio.timeout(health.check.timeout_s):
            exit_code = await shell.run_process(lambda child: child.run(health.check.command, streams))
    except TimeoutError:
        return Probe(began_s, now_s(), -1, f"Health check exceeded timeout ({health.check.timeout_s:g}s)")
    return Probe(began_s, now_s(), exit_code, output.decode(errors="replace"))
