"""Controls change only the cluster that klamm has started."""

import asyncio

import pytest

from klamm.control.dispatch import run_control
from klamm.control.errors import ControlError
from klamm.engine.controlled_cluster import ControlledKafka
from klamm.engine.node import KafkaNode
from klamm.engine.plan import plan_kafka
from klamm.kproto.message_summary import TopicNames
from klamm.launch.ports import Ports
from klamm.launch.spec import ClusterSpec
from klamm.runtime.clock import SystemClock
from klamm.testing import Cluster


async def test_a_reset_refuses_another_cluster_at_the_address_of_a_node(tmp_path):
    ports, clock = Ports(), SystemClock(asyncio.get_running_loop())
    _, (planned,) = plan_kafka(ClusterSpec(), ports, ports, tmp_path)
    ports.release()
    async with Cluster(secure="plain", topics=["theirs"]) as other:
        node = KafkaNode(planned, clock, TopicNames())
        node.plan, node.is_ready = other.nodes[1]._node.plan, True  # even with its secret
        with pytest.raises(ControlError, match=r"belongs to another cluster, .*; it was not changed"):
            await run_control(ControlledKafka([node], clock, is_encrypted=False, has_users=False), "reset", {})
        assert other.topics() == ["theirs"]
