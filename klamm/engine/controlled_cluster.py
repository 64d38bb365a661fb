"""The `ControlledCluster` for Kafka nodes: which controls it supports, and how it waits for metadata."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from klamm.client import quotas
from klamm.control.call import ControlCall, ControlledCluster
from klamm.control.declarations import CONTROLS, Declaration, Effect
from klamm.control.dispatch import run_control
from klamm.control.errors import NOT_OFFERED, ControlError, NotYet
from klamm.control.tracking.consumers import watch_consumers
from klamm.control.tracking.failure_log import begin_report
from klamm.engine.choice import NO_FAULTS_IN_TLS
from klamm.engine.node_context import RETRY_MS
from klamm.engine.reset import remember, reset
from klamm.launch.control_setup import manage_request_log

if TYPE_CHECKING:
    from klamm.control.node_context import NodeContext
    from klamm.engine.node import KafkaNode
    from klamm.runtime.clock import Clock
    from klamm.runtime.steps import Work

_MARK: Final = {quotas.CLIENT_ID: "klamm-node-settle"}
_RATE: Final = "producer_byte_rate"


class ControlledKafka(ControlledCluster):
    """The `ControlledCluster` for Apache Kafka nodes.

    If `is_encrypted` is set, clients use TLS, so the fault proxies cannot read their requests. `began_ms` is the time
    from which the `report` control lists entries.
    """

    may_have_children = False
    slowness = 3
    retry_ms = RETRY_MS

    def __init__(
        self, nodes: Sequence[KafkaNode], clock: Clock, *, is_encrypted: bool, has_users: bool, mechanism: str = ""
    ) -> None:
        super().__init__(nodes, clock)
        self.kafka_nodes, self.is_encrypted, self.has_users = nodes, is_encrypted, has_users
        self.fault_proxies = [node.fault_proxy for node in nodes if node.fault_proxy is not None]
        for proxy in self.fault_proxies:
            proxy.needs_tls, proxy.mechanism = is_encrypted, mechanism
        self.began_ms, self.run_control = 0, run_control
        self.settling = asyncio.Lock()
        for node in nodes:
            node.controlled = self

    def check_offered(self, control: Declaration) -> None:
        if control.kafka_lacks:
            self.require_klamm(control.name, control.kafka_lacks)
        if control.effect is Effect.ADD_RULE and self.is_encrypted:
            raise ControlError(NOT_OFFERED, NO_FAULTS_IN_TLS)

    def offered(self, control: Declaration, function: Callable[..., Awaitable[Any]]) -> Callable[..., Awaitable[Any]]:
        self.check_offered(control)
        return reset if control.effect is Effect.RESET else function

    def require_klamm(self, feature: str, reason: str) -> None:
        message = f"is not offered with Kafka: {reason}"
        if feature in CONTROLS:
            raise ControlError(NOT_OFFERED, message, prefix=f"{feature} ")
        raise ControlError(NOT_OFFERED, f"{feature} {message}")

    def new_call(self, timeout_s: float) -> ControlCall:
        return _KafkaCall(self, timeout_s)

    async def start_observing(self, call: ControlCall) -> None:
        """Start recording consumers and errors, create the SCRAM test users if there are any, and remember the state
        for `reset`.
        """
        await watch_consumers(call)
        await begin_report(call)
        manage_request_log(self)
        await remember(call, has_users=self.has_users)
        self.began_ms = self.clock.time_ms()


class _KafkaCall(ControlCall):
    cluster: ControlledKafka

    async def wait_for_metadata(self) -> None:
        """Wait until all brokers have applied the latest metadata.

        Kafka does not expose a broker's metadata offset, so this sets a quota as a marker and then removes the quota.
        Once a broker shows the removal, that broker has completely applied the marker and all earlier changes.
        """
        async with self.cluster.settling:
            for rate in (float(self.cluster.clock.time_ms()), None):
                self.waits_for("no controller has confirmed a change: a majority of the controllers must be running")
                await self.retry(partial(self.run_on_any_broker, _mark, rate))
                await self.retry(partial(self.run_on_brokers, _check_mark, rate))

    async def require_all_brokers(self, *, includes_stopped: bool = False) -> None:
        """Do nothing: a broker that was started elsewhere cannot join, because it lacks the nodes' shared secret."""


def _mark(context: NodeContext, rate: float | None) -> Work[None]:
    return context.run(quotas.alter_quotas(_MARK, {_RATE: rate}))


def _check_mark(context: NodeContext, rate: float | None) -> Work[None]:
    entries = yield from context.run(quotas.list_quotas(_MARK))
    if next((values.get(_RATE) for _, values in entries), None) != rate:
        raise NotYet("a broker lacks the latest metadata")
