"""`klamm start --memory` lets the clients of its previous run continue. compat/features/restarts has real clients."""

from __future__ import annotations

import signal
from pathlib import Path

import pytest

from compat.harness.connection import OF_GROUP, Connection
from compat.harness.fitting import fit
from compat.harness.ports import free_port
from klamm.client.wire_client import WireClient
from klamm.kproto import errors
from klamm.kproto.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from klamm.kproto.messages.fetch import FetchRequest, FetchResponse
from klamm.kproto.messages.metadata import MetadataRequest
from tests.cli.commands import started

pytestmark = pytest.mark.posix("a test cannot send Ctrl-C to one child")


def metadata(address: str, *topics: str):
    with Connection(address) as connection:
        return connection.ask(MetadataRequest, 12, topics=[{"name": name} for name in topics])


@pytest.mark.parametrize(
    ("options", "name"),
    [([], "SIGINT"), (["--brokers", "2"], "SIGINT"), (["--brokers", "1"], "SIGKILL")],
    ids=["node", "cluster", "killed supervisor"],
)
def test_a_cluster_that_stops_as_a_whole_announces_no_new_leader(tmp_path: Path, options: list[str], name: str) -> None:
    """A change of the leader or its epoch would end the waiting fetch with an error, before its connection closes."""
    partition = {"partition": 0, "current_leader_epoch": 0, "partition_max_bytes": 1000}
    fetch = fit(
        FetchRequest,
        12,
        replica_id=-1,
        max_wait_ms=20_000,
        min_bytes=1,
        topics=[{"topic": "t", "partitions": [partition]}],
    )
    with started(tmp_path, "--memory", "--topic", "t", *options) as (process, ready):
        addresses = {node["id"]: node["address"] for node in ready["nodes"]}
        leader = addresses[metadata(addresses[1], "t").topics[0].partitions[0].leader_id]
        with WireClient(leader) as client:
            number = client.send(fetch, 12)
            metadata(leader)  # when this later request has its response, the broker has read the fetch
            process.send_signal(getattr(signal, name))
            with pytest.raises(ConnectionError):
                client.receive(FetchResponse, 12, number)
        assert process.wait(30) == (0 if name == "SIGINT" else -signal.SIGKILL)


def test_a_broker_whose_cluster_continues_still_leaves_it(tmp_path: Path) -> None:
    controller = f"127.0.0.1:{free_port()}"
    cluster = {
        "CLUSTER_ID": "a2xhbW0tY29tcGF0LTAwMQ",
        "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
        "KAFKA_CONTROLLER_QUORUM_VOTERS": f"1@{controller}",
        "KAFKA_BROKER_SESSION_TIMEOUT_MS": "600000",
    }
    first = {"KAFKA_LISTENERS": f"PLAINTEXT://127.0.0.1:0,CONTROLLER://{controller}", **cluster}
    second = {"KAFKA_NODE_ID": "2", "KAFKA_PROCESS_ROLES": "broker", **cluster}
    (tmp_path / "second").mkdir()
    with (
        started(tmp_path, "--memory", **first) as (_, ready),
        started(tmp_path / "second", "--memory", **second) as (process, _),
    ):
        assert len(metadata(ready["bootstrap_servers"]).brokers) == 2
        process.send_signal(signal.SIGINT)
        assert process.wait(30) == 0
        assert [broker.node_id for broker in metadata(ready["bootstrap_servers"]).brokers] == [1]


@pytest.mark.settings("klamm.replaces.cluster")
@pytest.mark.parametrize(
    ("options", "starts_at_zero", "error"),
    [
        (["--memory"], False, "UNKNOWN_MEMBER_ID"),
        (["--memory", "--override", "klamm.lenient=false"], False, "GROUP_ID_NOT_FOUND"),
        (["--memory", "--override", "klamm.replaces.cluster=false"], True, "GROUP_ID_NOT_FOUND"),
        (["--memory", "--config", "off.properties"], True, "GROUP_ID_NOT_FOUND"),
        (["--data-dir", "d"], True, "GROUP_ID_NOT_FOUND"),
    ],
    ids=["memory", "strict", "turned off", "turned off in a file", "directory"],
)
def test_former_producer_ids_are_avoided_and_former_members_rejoin(
    tmp_path: Path, options: list[str], starts_at_zero: bool, error: str
) -> None:
    (tmp_path / "off.properties").write_text("klamm.replaces.cluster=false")
    with started(tmp_path, *options) as (_, ready), Connection(ready["bootstrap_servers"]) as connection:
        first = connection.producer_id()
        assert (first == 0) == starts_at_zero
        assert connection.producer_id() == first + 1

        def heartbeat(member_id: str) -> str:
            member = {"group_id": "g", "member_id": member_id, "member_epoch": 3}
            response = connection.coordinated(OF_GROUP, "g", ConsumerGroupHeartbeatRequest, 1, **member)
            return errors.name_of(response.error_code)

        assert heartbeat("Zm9ybWVy+G1lbWJlci9pZA") == error
        assert heartbeat("client-6b2cad61-4457-4d4b-b435-79181309cebb") == error
        assert heartbeat("invented") == "GROUP_ID_NOT_FOUND"
