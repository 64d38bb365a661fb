"""Shows what mypy accepts and refuses in a user's test. It is only type-checked, by `make types`.

Each `type: ignore` is an assertion: strict mypy fails if the line has no error of that kind.
"""

from __future__ import annotations

from datetime import timedelta
from typing import assert_type

from klamm.testing import Cluster, Fault, Record


def blocking(cluster: Cluster) -> None:
    cluster.create_topic("orders", config={"retention.ms": 1000}, timeout="5s")
    assert_type(cluster.wait(group="billing", lag=0)["lag"], int)
    assert_type(cluster.wait(group="billing", members=2)["members"][0]["partitions"], dict[str, list[int]])
    assert_type(cluster.records("orders"), list[Record])
    with cluster.fault("delay", api="Produce", ms=timedelta(seconds=1)) as fault:
        assert_type(cluster.wait(fault=fault)["hits"], int)
    assert_type(cluster.restore(cluster.snapshot())["text"], str)

    cluster.fault("lose_responce")  # type: ignore[arg-type]
    cluster.fault("drop", topik="orders")  # type: ignore[call-arg]
    cluster.wait(group="billing", records=3)  # type: ignore[call-overload]
    cluster.compact("orders")["removed"]  # type: ignore[typeddict-item]
    cluster.restore(1)["rejoined"]  # type: ignore[typeddict-item]
    cluster.reset(keep=["user"])  # type: ignore[list-item]
    cluster.node(1, "freeze")  # type: ignore[arg-type]


async def asynchronous(cluster: Cluster) -> None:
    await cluster.aio.create_topic("orders")
    assert_type((await cluster.aio.wait(topic="orders", records=3))["records"], int)
    assert_type(await cluster.aio.records("orders"), list[Record])
    assert_type(await cluster.aio.fault("drop"), Fault)
    async with cluster.aio.fault("drop", api="Produce") as fault:
        assert_type(fault, Fault)

    await cluster.aio.wait(group="billing", records=3)  # type: ignore[call-overload]
    await cluster.aio.fault("drop", topik="orders")  # type: ignore[call-arg]
    await cluster.aio.kompact("orders")  # type: ignore[attr-defined]
