"""A request sees the effects of the earlier ones of its connection, and its response shows no older state."""

from __future__ import annotations

from pathlib import Path

import pytest

from compat.harness.waiting import wait_until
from klamm.kproto import errors
from klamm.kproto.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResponse
from klamm.kproto.messages.describe_groups import DescribeGroupsRequest, DescribeGroupsResponse
from klamm.kproto.messages.fetch import FetchRequest, FetchResponse
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from klamm.kproto.messages.incremental_alter_configs import (
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)
from klamm.kproto.messages.join_group import JoinGroupRequest, JoinGroupResponse
from klamm.kproto.messages.list_offsets import ListOffsetsRequest, ListOffsetsResponse
from klamm.kproto.messages.produce import ProduceRequest, ProduceResponse
from klamm.kproto.records import Record, build_batch
from klamm.testing import Cluster
from klamm.testing.wire import WireClient
from tests.server.network.test_controller_listener import running

LATEST = -1
BATCH = build_batch([Record(0, 1_700_000_000_000, None, bytes(900_000))])
_WHERE = ListOffsetsRequest.ListOffsetsTopic
END = ListOffsetsRequest(topics=[_WHERE(name="t", partitions=[_WHERE.ListOffsetsPartition(timestamp=LATEST)])])


def produce(acks: int) -> ProduceRequest:
    row = ProduceRequest.TopicProduceData
    rows = [row(name="t", partition_data=[row.PartitionProduceData(index=0, records=BATCH)])]
    return ProduceRequest(acks=acks, timeout_ms=5000, topic_data=rows)


def fetch(offset: int, wait_ms: int = 0) -> FetchRequest:
    row = FetchRequest.FetchTopic
    at = row.FetchPartition(partition=0, fetch_offset=offset, partition_max_bytes=1 << 20)
    return FetchRequest(max_wait_ms=wait_ms, min_bytes=1, topics=[row(topic="t", partitions=[at])])


@pytest.mark.parametrize("acks", [0, 1])
def test_a_large_produce_is_seen_behind_it(tmp_path: Path, acks: int) -> None:
    with Cluster(data_dir=str(tmp_path)) as cluster:
        cluster.create_topic("t")
        with WireClient(cluster.bootstrap_servers) as client:
            for number in range(5):
                produced = client.send(produce(acks), 9)
                listed = client.send(END, 6)
                fetched = client.send(fetch(number), 12)
                if acks:
                    answer = client.receive(ProduceResponse, 9, produced)
                    assert answer.responses[0].partition_responses[0].error_code == errors.NONE
                offsets = client.receive(ListOffsetsResponse, 6, listed)
                assert offsets.topics[0].partitions[0].offset == number + 1
                data = client.receive(FetchResponse, 12, fetched).responses[0].partitions[0]
                assert len(data.records or b"") == len(BATCH)


def test_the_end_of_a_log_does_not_go_back_after_a_waiting_fetch() -> None:
    """Java's consumer sends both on one connection. With an older end, Kafka Streams stops processing a task."""
    with Cluster(config={"klamm.lenient": "false"}) as cluster:
        cluster.create_topic("t")
        with WireClient(cluster.bootstrap_servers) as client, WireClient(cluster.bootstrap_servers) as other:
            for offset in range(3):
                fetched, listed = client.send(fetch(offset, wait_ms=60_000), 12), client.send(END, 6)
                for _ in range(2):  # after these round trips, the broker has read both requests
                    assert other.ask(END, 6, ListOffsetsResponse).topics[0].partitions[0].offset == offset
                other.ask(produce(1), 9, ProduceResponse)
                assert (
                    client.receive(FetchResponse, 12, fetched).responses[0].partitions[0].high_watermark == offset + 1
                )
                assert client.receive(ListOffsetsResponse, 6, listed).topics[0].partitions[0].offset == offset + 1


def test_a_group_does_not_go_back_after_a_waiting_join() -> None:
    def join(member_id: str = "") -> JoinGroupRequest:
        protocols = [JoinGroupRequest.JoinGroupRequestProtocol(name="range", metadata=b"")]
        return JoinGroupRequest(
            group_id="g", session_timeout_ms=60_000, rebalance_timeout_ms=60_000, member_id=member_id,
            protocol_type="any", protocols=protocols,
        )  # fmt: skip

    describe = DescribeGroupsRequest(groups=["g"])

    def state() -> str:
        return first.ask(describe, 0, DescribeGroupsResponse).groups[0].group_state

    with Cluster() as cluster, WireClient(cluster.bootstrap_servers) as first:
        find = FindCoordinatorRequest(key="g")
        wait_until(
            lambda: not first.ask(find, 0, FindCoordinatorResponse).error_code and state() == "Dead", "a coordinator"
        )
        member_id = first.ask(join(), 3, JoinGroupResponse).member_id
        with WireClient(cluster.bootstrap_servers) as second:
            joined, described = second.send(join(), 3), second.send(describe, 0)
            wait_until(lambda: state() == "PreparingRebalance", "a rebalance")
            first.ask(join(member_id), 3, JoinGroupResponse)
            assert second.receive(JoinGroupResponse, 3, joined).generation_id == 2
            assert second.receive(DescribeGroupsResponse, 0, described).groups[0].group_state == "CompletingRebalance"


def test_a_controller_shows_a_setting_after_it_has_confirmed_the_change() -> None:
    alter, describe = IncrementalAlterConfigsRequest, DescribeConfigsRequest
    resource = {"resource_type": 2, "resource_name": "t"}
    with running() as (cluster, address), WireClient(address) as client:
        cluster.create_topic("t")
        for value in ("1000", "2000", "3000"):
            change = alter.AlterConfigsResource.AlterableConfig(name="retention.ms", value=value)
            altered = client.send(alter(resources=[alter.AlterConfigsResource(**resource, configs=[change])]), 1)
            row = describe.DescribeConfigsResource(**resource, configuration_keys=["retention.ms"])
            described = client.send(describe(resources=[row]), 4)
            assert client.receive(IncrementalAlterConfigsResponse, 1, altered).responses[0].error_code == errors.NONE
            assert client.receive(DescribeConfigsResponse, 4, described).results[0].configs[0].value == value
