"""Share groups on whole nodes: `python -m tests.sim.shares --seeds 1000 --from 0`.

Transactional producers write, and members of a share group with read_committed accept the records, while nodes and
links fail. Accepted records must not be delivered again; each committed record must be delivered, and no other.
"""

from __future__ import annotations

import asyncio
import sys
from typing import Any

from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from tests.sim.clients.client import Client
from tests.sim.clients.share_member import ShareLedger, ShareMember
from tests.sim.transactions import TransactionWorld, main

GROUP = "sharing"
SETTINGS = {
    "group.share.min.session.timeout.ms": "1000",
    "group.share.session.timeout.ms": "1500",
    "group.share.min.heartbeat.interval.ms": "100",
    "group.share.heartbeat.interval.ms": "300",
    "group.share.assignment.interval.ms": "0",
    "group.share.min.record.lock.duration.ms": "1000",
    "group.share.record.lock.duration.ms": "1000",
    "group.share.delivery.count.limit": "10",
    "group.share.initialize.retry.interval.ms": "1000",
    "share.coordinator.state.topic.num.partitions": "2",
    "share.coordinator.state.topic.replication.factor": "3",
    "share.coordinator.state.topic.min.isr": "2",
}
GROUP_SETTINGS = {"share.auto.offset.reset": "earliest", "share.isolation.level": "read_committed"}
_GROUP_TYPE = 32


async def configure_group(client: Client) -> None:
    """Make the share group read all committed records, and no others."""
    row = IncrementalAlterConfigsRequest.AlterConfigsResource
    configs = [row.AlterableConfig(name=name, config_operation=0, value=v) for name, v in GROUP_SETTINGS.items()]
    resource = row(resource_type=_GROUP_TYPE, resource_name=GROUP, configs=configs)
    request = IncrementalAlterConfigsRequest(resources=[resource], validate_only=False)
    while True:
        try:
            response = await client.ask(client.any_broker(), request, 1)
        except KafkaError:
            await client.rest()
            continue
        assert response.responses[0].error_code == 0, response
        return


class ShareWorld(TransactionWorld):
    """One seed."""

    settled_ms = 150_000
    """A coordinator whose clock is 70 s behind repeats late what the last one has begun to initialize."""

    def __init__(self, seed: int, *, is_traced: bool = False) -> None:
        super().__init__(seed, SETTINGS, is_traced=is_traced)
        self.ledger = ShareLedger()

    async def _create(self) -> None:
        await super()._create()
        await configure_group(self.clients[0])

    def _begin(self) -> list[asyncio.Task[Any]]:
        producing = super()._begin()
        for _ in range(self.random.choice((1, 2, 3))):
            client = self.random.choice(self.clients)
            self._spawn(client, ShareMember(client, self.ledger, GROUP, "t").run())
        return producing

    async def _judge(self) -> None:
        await super()._judge()
        await self._within(self.settled_ms, "S2: not every record is delivered", self.ledger.await_delivery(self.rows))
        self.ledger.judge(self.rows)


if __name__ == "__main__":
    sys.exit(main("shares", ShareWorld))
