"""Starts the Kafka nodes of a `ClusterSpec` together, on the machine that the user has chosen."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from klamm.control.disruptions.faults import adopt
from klamm.control.errors import ControlError
from klamm.control.topic_data.seed_startup import apply_seed
from klamm.engine.choice import AUTO, CONTAINERS, JARS, KafkaChoice
from klamm.engine.container import Container, engine_is_missing
from klamm.engine.controlled_cluster import ControlledKafka
from klamm.engine.installation import Installation
from klamm.engine.machine import Machine
from klamm.engine.node import KafkaNode, in_thread
from klamm.engine.plan import plan_kafka
from klamm.engine.releases import version_of
from klamm.kproto.message_summary import TopicNames
from klamm.kproto.release import KAFKA_VERSION
from klamm.launch.control_setup import prepare_for_tests
from klamm.launch.initial_topics import initial_seed
from klamm.launch.ports import Ports
from klamm.launch.runner import NO_LIMIT_S, Runner
from klamm.launch.spec import ClusterSpec
from klamm.runtime.clock import SystemClock
from klamm.runtime.network import TcpNetwork

log = logging.getLogger(__name__)

_STOP_S: Final = 15.0


def stop_limit_s(start_timeout_s: float) -> float:
    """Return how long a stop may take: 15 s with the default start timeout of 120 s, and more with a longer one."""
    return _STOP_S if start_timeout_s >= NO_LIMIT_S else max(_STOP_S, start_timeout_s / 8)


def machine_for(choice: KafkaChoice, directories: Sequence[Path], ports: Sequence[int]) -> Machine:
    """Return the `Machine` for a choice. By default it is a container if possible, else the host. Raises ValueError."""
    if choice.home:
        installation = Installation.at(choice.home)
        if choice.release and not f"{installation.release}.".startswith(f"{choice.release}."):
            raise ValueError(f"{choice.home} has Kafka {installation.release}, but the engine is {choice.release}")
        return Machine(installation)
    version, reason = version_of(choice.release or KAFKA_VERSION), ""
    if choice.provider != JARS and not (reason := engine_is_missing()):
        try:
            return Container(version, directories, ports)
        except RuntimeError as error:
            reason = str(error)
            if choice.provider == AUTO:
                log.warning("Kafka starts from its jars: %s", reason)
    if choice.provider == CONTAINERS:
        raise ValueError(f"Kafka cannot run in a container: {reason}")
    try:
        return Machine(Installation.of_release(version))
    except ValueError as error:
        raise ValueError(f"{error}; and it cannot run in a container: {reason}" if reason else str(error)) from None


class KafkaRunner(Runner):
    """The `Runner` for a Kafka cluster. Create it in the event loop. Raises ValueError or OSError.

    `directory` must be empty, and the caller removes it afterwards.
    """

    def __init__(self, spec: ClusterSpec, choice: KafkaChoice, ports: Ports, directory: str) -> None:
        self._spec, self._choice, self._directory = spec, choice, Path(directory).resolve()
        self._seed = initial_seed(spec, {}) if spec.declares_content else None
        self._clock, self._hidden = SystemClock(asyncio.get_running_loop()), Ports()
        try:
            plan, planned = plan_kafka(spec, ports, self._hidden, self._directory)
        except BaseException:
            self._hidden.release()
            raise
        names = TopicNames()
        self._kafka_nodes = [KafkaNode(each, self._clock, names) for each in planned]
        super().__init__(plan, self._kafka_nodes)
        self._machine: Machine | None = None

    async def start(self) -> None:
        await in_thread(self._find_machine)
        preset = self.preset
        is_encrypted, has_users = (
            preset is not None and preset.files is not None,
            bool(preset and preset.has_scram_users),
        )
        cluster = ControlledKafka(
            self._kafka_nodes,
            self._clock,
            is_encrypted=is_encrypted,
            has_users=has_users,
            mechanism=preset.mechanism if preset else "",
        )
        await self._start_nodes()
        self.controlled, cluster.seed, call = cluster, self._seed, cluster.new_call(self.timeout_s)
        cluster.addresses = self.ready
        try:
            await call.wait_for_metadata()
            await cluster.start_observing(call)
            await prepare_for_tests(call, self._spec)
            if self._seed is not None:
                await apply_seed(self._seed, call, is_stored=False)
        except ControlError as error:
            raise ValueError(error.message) from None
        except TimeoutError:
            raise ValueError(f"Kafka is not ready: {call.missing and call.missing.reason}") from None
        if self._spec.faults:
            await adopt(cluster, self._spec.faults)
        for node in self._kafka_nodes:
            await node.open()
        if (address := self._spec.control_address) is not None:
            from klamm.control.http_api import ControlPort

            port = ControlPort(cluster, TcpNetwork(), self.nodes[0].plan.config(), self._spec.http_hosts)
            self._port.push_async_callback(port.close)
            self.control_url = await port.open(address)

    async def _start_nodes(self) -> None:
        for node in self._kafka_nodes:
            node.start_timeout_s = self.timeout_s
        await super().start()
        for node in self._kafka_nodes:
            node.start_timeout_s = NO_LIMIT_S  # a control that restarts a node has its own timeout

    def _find_machine(self) -> None:
        directories, ports = [self._directory], self._hidden.held
        if self._spec.data_dir:
            directories.append(Path(self._spec.data_dir).resolve())
            directories[-1].mkdir(parents=True, exist_ok=True)
        if sys.platform != "linux":  # only on Linux can Java bind a port that is still reserved
            self._hidden.release()
        self._machine = machine_for(self._choice, directories, ports)
        for node in self._kafka_nodes:
            node.machine = self._machine

    async def stop(self) -> None:
        """Stop the nodes, with a time limit.

        The limit is needed because the last node that is both broker and controller can wait forever for a quorum.
        """
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(super().stop(), stop_limit_s(self.timeout_s))

    async def kill(self) -> None:
        try:
            await super().kill()
        finally:
            self._hidden.release()
            if self._machine is not None:
                await in_thread(self._machine.close)
