"""Every link in a v3 response of the REST API leads to a working route."""

import json
from base64 import b64encode
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection
from urllib.parse import urlsplit

import pytest

from compat.harness.waiting import wait_until
from klamm.client.blocking import Client
from klamm.client.routing import send_to_controller
from klamm.kproto.messages.alter_partition_reassignments import AlterPartitionReassignmentsRequest
from klamm.server.config.authorizer_settings import STANDARD_AUTHORIZER
from klamm.system import real_time
from klamm.testing import Cluster
from tests.control.members import member, produce

ACL = {
    "resource_type": "TOPIC", "resource_name": "a&b ", "pattern_type": "PREFIXED", "principal": "User:ann",
    "host": "*", "operation": "READ", "permission": "ALLOW",
}  # fmt: skip
EVERYTHING = "resource_type=any&pattern_type=ANY&operation=ANY&permission=ANY"


def call(method, url, body=None, user=None):
    parts = urlsplit(url)
    headers = {"Authorization": f"Basic {b64encode(f'{user}:{user}-secret'.encode()).decode()}"} if user else {}
    with closing(HTTPConnection(parts.netloc, timeout=30)) as connection:
        connection.request(method, f"{parts.path}?{parts.query}", body and json.dumps(body), headers)
        response = connection.getresponse()
        text = response.read()
    return response.status, json.loads(text) if text.startswith(b"{") else text


def root_of(cluster, user=None):
    return call("GET", f"{cluster.rest_url}/v3/clusters", user=user)[1]["data"][0]["metadata"]["self"]


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    config = {"authorizer.class.name": STANDARD_AUTHORIZER, "super.users": "User:ANONYMOUS"}
    config["offsets.topic.num.partitions"] = "1"
    with Cluster(brokers=3, controllers=1, rest=True, config=config, process=False) as started:
        yield started


def links_in(tree):
    for name, value in tree.items() if isinstance(tree, dict) else enumerate(tree) if isinstance(tree, list) else ():
        yield from [value] if name in ("self", "related") else links_in(value)


def test_all_links_are_served(cluster):
    root = root_of(cluster)
    placed = [{"partition_id": index, "broker_ids": [index + 1]} for index in range(2)]
    assert call("POST", f"{root}/topics", {"topic_name": "t", "replicas_assignments": placed})[0] == 201
    assert call("POST", f"{root}/acls", ACL)[0] == 201
    assert call("PUT", f"{root}/broker-configs/log.retention.ms", {"value": 99999999})[0] == 204
    for index in range(2):
        produce(cluster, "t", b"x", partition=index)
    cluster.nodes[3].stop()  # so the reassignment does not end
    moved = AlterPartitionReassignmentsRequest.ReassignableTopic
    rows = [moved(name="t", partitions=[moved.ReassignablePartition(partition_index=0, replicas=[3])])]
    with Client([cluster.nodes[1].bootstrap_servers], real_time) as client:
        client.run(send_to_controller(AlterPartitionReassignmentsRequest(topics=rows), lambda response: [response]))
    bodies, missing, waiting = {}, {}, [f"{cluster.rest_url}/v3/clusters"]
    with member(cluster, "a/b %c"), member(cluster, "a/b %c"):
        cluster.wait(group="a/b %c", members=2)
        cluster.wait(group="a/b %c", lag=0)
        while waiting:
            if (url := waiting.pop()) not in bodies:
                status, bodies[url] = call("GET", url)
                if status != 200:
                    missing[url.removeprefix(root)] = status, bodies[url]["message"]
                body = bodies[url]
                # Each broker has hundreds of settings.
                waiting += links_in(body | {"data": body["data"][:3]} if "ConfigList" in body.get("kind", "") else body)
    cluster.nodes[3].start()
    assert missing.pop("/topics/t/partitions/1/reassignment") == (404, "No reassignment of t-1 is in progress.")
    assert missing.pop("/topics/__consumer_offsets/partitions/0/reassignment")[0] == 404
    assert missing.pop("/brokers/3/configs")[0] == 500  # it is stopped
    assert missing == {}
    for url, body in bodies.items():
        for row in body.get("data", ()):
            own = bodies.get(row["metadata"]["self"], row)
            assert own.get("data", [own])[0].keys() == row.keys(), url
    (moving,) = bodies[f"{root}/topics/-/partitions/-/reassignment"]["data"]
    assert (moving["partition_id"], moving["adding_replicas"], moving["removing_replicas"]) == (0, [3], [1])
    assert bodies[f"{root}/topics/__consumer_offsets/partitions/-/reassignment"]["data"] == []
    replicas = bodies[f"{root}/brokers/2/partition-replicas"]["data"]
    assert [row["partition_id"] for row in replicas if row["topic_name"] == "t"] == [1]
    assigned = [body["partition_id"] for body in bodies.values() if body.get("kind") == "KafkaConsumerAssignment"]
    assert sorted(assigned) == [0, 1]
    assert bodies[f"{root}/broker-configs/log.retention.ms"]["value"] == "99999999"


@pytest.mark.parametrize(
    "path",
    [
        "brokers/9/configs", "brokers/9/partition-replicas", "brokers/1/configs/none", "broker-configs/none",
        "topics/none/partitions/-/reassignment", "consumer-groups/none/consumers/c/assignments",
    ],
)  # fmt: skip
def test_what_does_not_exist(cluster, path):
    assert call("GET", f"{root_of(cluster)}/{path}")[0] == 404


def test_settings_of_another_broker(cluster):
    url = f"{root_of(cluster)}/brokers/2/configs/log.cleaner.backoff.ms"

    def setting():
        return tuple(call("GET", url)[1][name] for name in ("broker_id", "source", "is_default"))

    assert call("PUT", url, {"value": "x"})[0] == 400
    assert call("PUT", url, {"value": 1234})[0] == 204
    wait_until(lambda: setting() == (2, "DYNAMIC_BROKER_CONFIG", False), "the broker has the setting")
    assert call("DELETE", url)[0] == 204
    wait_until(lambda: setting()[1] != "DYNAMIC_BROKER_CONFIG", "the setting is reset")


def test_acls_need_an_administrator():
    with Cluster(secure="plain,acl", rest=True, process=False) as cluster:
        root = root_of(cluster, "admin")
        url = f"{root}/acls"
        for method, path in (
            ("GET", "acls"),
            ("POST", "acls"),
            ("GET", "brokers/1/configs"),
            ("PUT", "broker-configs/a"),
        ):
            assert call(method, f"{root}/{path}", ACL, "alice")[0] == 403
        for wrong in ({"operation": "ANY"}, {"host": None}, {"principal": 1}, {"permission": "YES"}, {"topic": "t"}):
            status, body = call("POST", url, ACL | wrong, "admin")
            assert (status, next(iter(wrong)) in body["message"]) == (400, True)
        for name in ("ann", "bob"):
            assert call("POST", url, ACL | {"principal": f"User:{name}"}, "admin")[0] == 201
        for query in ("", f"{EVERYTHING}&user=User:ann"):
            assert call("DELETE", f"{url}?{query}", user="admin")[0] == 400
        (row,) = call("DELETE", f"{url}?{EVERYTHING}&principal=User:ann", user="admin")[1]["data"]
        assert row.items() >= ACL.items()
        rows = call("GET", f"{url}?resource_name=a%26b+", user="admin")[1]["data"]
        assert [row["principal"] for row in rows] == ["User:bob"]


def test_acls_need_an_authorizer():
    with Cluster(rest=True, process=False) as cluster:
        url = f"{root_of(cluster)}/acls"
        for status, body in (call("GET", url), call("POST", url, ACL), call("DELETE", f"{url}?{EVERYTHING}")):
            assert (status, "No Authorizer is configured" in body["message"]) == (400, True)
