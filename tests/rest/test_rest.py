"""The REST API on a broker."""

from __future__ import annotations

import asyncio
import base64
import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from compat.harness.waiting import eventually
from klamm.http.client import HttpClient
from klamm.http.message import Request
from klamm.kproto.messages.create_acls import CreateAclsRequest
from klamm.kproto.messages.end_txn import EndTxnRequest
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.messages.init_producer_id import InitProducerIdRequest
from klamm.kproto.messages.offset_commit import OffsetCommitRequest
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.records import Record, build_batch
from klamm.presets.certificates import certificates
from klamm.runtime.clock import SystemClock
from klamm.runtime.network import TlsClientNetwork
from klamm.server.config.authorizer_settings import STANDARD_AUTHORIZER
from klamm.server.network.broker_channels import BrokerChannels
from tests.loop_watchdog import LoopWatchdog
from tests.served_node import ServedNode, served_node
from tests.server.security.sasl_clients import SETTINGS as SASL
from tests.server.security.sasl_clients import trusting

V2 = "application/vnd.kafka.v2+json"
JSON = {"content-type": "application/vnd.kafka.json.v2+json"}
BINARY = {"content-type": "application/vnd.kafka.binary.v2+json"}


@pytest_asyncio.fixture
async def served(request: pytest.FixtureRequest) -> AsyncIterator[ServedNode]:
    async with served_node("rest", *getattr(request, "param", ())) as node:
        await node.create("orders", 2)
        yield node


async def call(
    served: ServedNode, method: str, path: str, body: Any = None, headers: dict[str, str] | None = None
) -> tuple[int, Any]:
    response = await served.http(method, path, body, headers, service="rest")
    return response.status, json.loads(response.body) if response.body else None


async def read(served: ServedNode, query: str = "") -> list[dict[str, Any]]:
    response = await served.http("GET", f"/topics/orders/records?{query}", service="rest")
    assert response.status == 200, response.body
    return [json.loads(line) for line in response.body.splitlines()]


class TestVersion2:
    async def test_topics(self, served: ServedNode) -> None:
        assert await call(served, "GET", "/topics") == (200, ["orders"])
        status, topic = await call(served, "GET", "/topics/orders")
        replicas = [{"broker": 1, "leader": True, "in_sync": True}]
        assert (status, topic["name"], topic["configs"]["cleanup.policy"]) == (200, "orders", "delete")
        assert topic["partitions"] == [{"partition": i, "leader": 1, "replicas": replicas} for i in (0, 1)]
        assert await call(served, "GET", "/topics/orders/partitions/1") == (200, topic["partitions"][1])
        assert await call(served, "GET", "/brokers") == (200, {"brokers": [1]})

    async def test_json_records(self, served: ServedNode) -> None:
        records = [{"value": {"a": [1, "ä"]}, "partition": 1}, {"key": "k", "value": None, "partition": 1}]
        status, result = await call(served, "POST", "/topics/orders", {"records": records}, JSON)
        rows = [{"partition": 1, "offset": offset, "error_code": None, "error": None} for offset in (0, 1)]
        assert (status, result) == (200, {"offsets": rows, "key_schema_id": None, "value_schema_id": None})
        assert await call(served, "GET", "/topics/orders/partitions/1/offsets") == (
            200,
            {"beginning_offset": 0, "end_offset": 2},
        )
        found = [(row["key"], row["value"]) for row in await read(served)]
        assert found == [(None, {"a": [1, "ä"]}), ("k", None)]

    async def test_binary_records(self, served: ServedNode) -> None:
        data = base64.b64encode(b"\xff\x00").decode()
        body = {"records": [{"key": data, "value": data}]}
        status, result = await call(served, "POST", "/topics/orders/partitions/0", body, BINARY)
        assert (status, result["offsets"][0]["partition"]) == (200, 0)
        (row,) = await read(served, "format=binary")
        assert (row["key"], row["value"]) == (data, data)
        assert (await read(served))[0]["value"] == {"base64": data}

    @pytest.mark.parametrize(
        "content_type",
        [
            "",
            "application/json",
            "Application/Vnd.Kafka.JSON.v2+json ; charset=utf-8",
            "application/x-www-form-urlencoded",
        ],
    )
    async def test_ordinary_content_types(self, served: ServedNode, content_type: str) -> None:
        headers = {"content-type": content_type} if content_type else {}
        body = ' \n{"records": [{"value": 1}]}\n'
        assert (await call(served, "POST", "/topics/orders", body, headers))[0] == 200

    @pytest.mark.parametrize(
        ("charset", "encoding"), [("; charset=ISO-8859-1", "latin-1"), ("", "utf-16"), ("", "utf-8-sig")]
    )
    async def test_other_encodings(self, served: ServedNode, charset: str, encoding: str) -> None:
        body = '{"records": [{"value": "ä"}]}'.encode(encoding)
        assert (await call(served, "POST", "/topics/orders", body, {"content-type": f"application/json{charset}"}))[
            0
        ] == 200
        assert [row["value"] for row in await read(served, "partition=1,0,1")] == ["ä"]

    async def test_keys_have_the_partition_of_kafkas_clients(self, served: ServedNode) -> None:
        await served.create("wide", 10)
        body = {"records": [{"key": base64.b64encode(key).decode()} for key in (b"21", b"foobar")]}
        _, result = await call(served, "POST", "/topics/wide", body, BINARY)
        assert [row["partition"] for row in result["offsets"]] == [0, 6]  # toPositive(Utils.murmur2(key)) % 10

    async def test_an_unknown_topic_is_created(self, served: ServedNode) -> None:
        status, result = await call(served, "POST", "/topics/new", {"records": [{"value": 1}]}, JSON)
        assert (status, result["offsets"][0]["error"]) == (200, None)

    async def test_no_topic_is_created_if_the_broker_does_not_allow_it(self) -> None:
        async with served_node("rest", **{"auto.create.topics.enable": "false"}) as served:
            status, result = await call(served, "POST", "/topics/new", {"records": [{"value": 1}]}, JSON)
            assert (status, result) == (404, {"error_code": 40401, "message": "Topic not found."})

    @pytest.mark.parametrize(
        ("method", "path", "body", "headers", "code", "message"),
        [
            ("GET", "/topics/none", None, {}, 40401, "Topic not found."),
            ("GET", "/topics/orders/partitions/2", None, {}, 40402, "Partition not found."),
            ("POST", "/topics/orders/partitions/2", {"records": [{"value": 1}]}, JSON, 40402, "Partition not found."),
            ("GET", "/other", None, {}, 404, "HTTP 404 Not Found"),
            ("GET", "/consumers/g/instances/c/records", None, {}, 404, "klamm has no REST consumers"),
            ("DELETE", "/topics/orders", None, {}, 405, "supports GET, POST"),
            ("POST", "/topics/orders", "{", JSON, 400, "not valid JSON"),
            ("POST", "/topics/orders", b'{"records": [{"value": "\xe4"}]}', JSON, 400, "the body is not utf-8"),
            (
                "POST",
                "/topics/orders",
                "{}",
                {"content-type": "application/json;charset=x"},
                415,
                "there is no charset x",
            ),
            ("POST", "/topics/orders", "", JSON, 422, "must have a body"),
            ("POST", "/topics/orders", {"records": []}, JSON, 422, "at least one record"),
            ("POST", "/topics/orders", {"record": [{}]}, JSON, 422, "Unrecognized field: record"),
            ("POST", "/topics/orders", {"records": [{"valeu": 1}]}, JSON, 422, "Unrecognized field: valeu"),
            (
                "POST",
                "/topics/orders",
                {"records": [{"value": "%"}]},
                BINARY,
                422,
                'records[0]: data="%" is not a valid',
            ),
            ("POST", "/topics/orders", {"records": [{}]}, {"content-type": "text/xml"}, 415, "Unsupported Media Type"),
        ],
    )
    async def test_errors(
        self, served: ServedNode, method: str, path: str, body: Any, headers: dict[str, str], code: int, message: str
    ) -> None:
        status, result = await call(served, method, path, body, headers)
        assert (status, result["error_code"]) == (code if code < 1000 else code // 100, code)
        assert message in result["message"]

    async def test_one_record_fails(self, served: ServedNode) -> None:
        body = {"records": [{"value": 1, "partition": 7}, {"value": 2, "partition": 0}]}
        status, result = await call(served, "POST", "/topics/orders", body, JSON)
        assert status == 200
        assert result["offsets"][0]["error_code"] == 40402
        assert "orders has no partition 7" in result["offsets"][0]["error"]
        assert result["offsets"][1]["offset"] == 0

    async def test_a_record_that_is_too_large(self, served: ServedNode) -> None:
        body = {"records": [{"value": "x" * 1_100_000, "partition": 0}, {"value": 1, "partition": 0}]}
        _, result = await call(served, "POST", "/topics/orders", body, JSON)
        assert result["offsets"][0]["error_code"] == 50002
        assert result["offsets"][1]["offset"] == 0

    async def test_records_that_are_only_together_too_large(self, served: ServedNode) -> None:
        rows = [{"value": "x" * size, "partition": 0} for size in (200_000, 950_000)]
        _, result = await call(served, "POST", "/topics/orders", {"records": rows})
        assert [row["offset"] for row in result["offsets"]] == [0, 1]
        cluster = (await call(served, "GET", "/v3/clusters"))[1]["data"][0]["cluster_id"]
        topic = {"topic_name": "small", "configs": [{"name": "max.message.bytes", "value": 10_000}]}
        await call(served, "POST", f"/v3/clusters/{cluster}/topics", topic)
        rows = [{"value": f"{i}{'x' * 6000}"} for i in range(5)] + [{"value": "x" * 10_000}]
        _, result = await call(served, "POST", "/topics/small", {"records": rows})
        assert [row["offset"] for row in result["offsets"]] == [0, 1, 2, 3, 4, None]
        response = await served.http("GET", "/topics/small/records", service="rest")
        assert [json.loads(line)["value"][0] for line in response.body.splitlines()] == list("01234")

    async def test_media_types_of_responses(self, served: ServedNode) -> None:
        for accept, expected in (("", V2), ("*/*", V2), ("Application/JSON", "application/json")):
            response = await served.http("GET", "/topics", headers={"accept": accept}, service="rest")
            assert response.content_type == expected


class TestVersion3:
    async def test_topics(self, served: ServedNode) -> None:
        _, clusters = await call(served, "GET", "/v3/clusters")
        cluster_id = clusters["data"][0]["cluster_id"]
        assert cluster_id == served.node.metadata.storage.cluster_id
        root = f"/v3/clusters/{cluster_id}/topics"
        body = {"topic_name": "a b", "partitions_count": 3, "configs": [{"name": "retention.ms", "value": 1000}]}
        status, result = await call(served, "POST", root, body)
        assert (status, result["error_code"]) == (400, 40002)
        body["topic_name"] = "a.b"
        status, topic = await call(served, "POST", root, body)
        assert (status, topic["partitions_count"], topic["replication_factor"]) == (201, 3, 1)
        assert topic["metadata"]["resource_name"] == f"crn:///kafka={cluster_id}/topic=a.b"
        assert topic["partitions"]["related"].endswith(f"{root}/a.b/partitions")
        status, result = await call(served, "POST", root, body)
        assert (status, result["error_code"]) == (400, 40002)
        assert (await call(served, "PATCH", f"{root}/a.b", {"partitions_count": 4}))[1]["partitions_count"] == 4
        assert [t["topic_name"] for t in (await call(served, "GET", root))[1]["data"]] == ["a.b", "orders"]
        assert await call(served, "DELETE", f"{root}/a.b") == (204, None)
        status, result = await call(served, "GET", f"{root}/a.b")
        assert (status, result["error_code"]) == (404, 40403)

    async def test_settings(self, served: ServedNode) -> None:
        root = f"/v3/clusters/{served.node.metadata.storage.cluster_id}/topics/orders"
        assert await call(served, "PUT", f"{root}/configs/retention.ms", {"value": 5000}) == (204, None)
        _, config = await call(served, "GET", f"{root}/configs/retention.ms")
        assert (config["value"], config["is_default"], config["source"]) == ("5000", False, "DYNAMIC_TOPIC_CONFIG")
        assert config["synonyms"][0] == {"name": "retention.ms", "value": "5000", "source": "DYNAMIC_TOPIC_CONFIG"}
        changes = {"data": [{"name": "retention.ms", "operation": "delete"}, {"name": "segment.ms", "value": "1000"}]}
        assert await call(served, "POST", f"{root}/configs:alter", changes) == (204, None)
        assert (await call(served, "GET", f"{root}/configs/retention.ms"))[1]["is_default"]
        status, result = await call(served, "PUT", f"{root}/configs/retention.ms", {"value": "x"})
        assert (status, result["error_code"]) == (400, 40002)
        assert (await call(served, "GET", f"{root}/configs/none"))[0] == 404

    async def test_a_stream_of_records(self, served: ServedNode) -> None:
        cluster_id = served.node.metadata.storage.cluster_id
        body = (
            '{"partition_id": 0, "key": {"type": "STRING", "data": "k"}, "value": {"type": "json", "data": [1]},'
            ' "headers": [{"name": "h", "value": "eA=="}], "timestamp": "2026-01-01T00:00:00Z"}'
            '{"value": {"type": "BINARY", "data": "%"}}\n{"partition_id": 9}\n{"partition_id": 0}'
        )
        response = await served.http("POST", f"/v3/clusters/{cluster_id}/topics/orders/records", body, service="rest")
        first, second, third, fourth = (json.loads(line) for line in response.body.splitlines())
        assert first == {
            "error_code": 200,
            "cluster_id": cluster_id,
            "topic_name": "orders",
            "partition_id": 0,
            "offset": 0,
            "timestamp": "2026-01-01T00:00:00.000Z",
            "key": {"type": "STRING", "size": 1},
            "value": {"type": "JSON", "size": 3},
        }
        assert (second["error_code"], third["error_code"], fourth["offset"]) == (400, 40402, 1)
        row = (await read(served))[0]
        assert (row["timestamp"], row["headers"]) == (1767225600000, [{"name": "h", "value": "x"}])

    async def test_invalid_values(self, served: ServedNode) -> None:
        root = "/v3/clusters/" + (await call(served, "GET", "/v3/clusters"))[1]["data"][0]["cluster_id"]
        value = '"value": {"type": "JSON", "data": 1}'
        for body, message in (
            (f'{{"timestamp": -5, {value}}}', "between the years 1970 and 9999"),
            (f'{{"timestamp": 1{"0" * 30}, {value}}}', "between the years 1970 and 9999"),
            (f'{{"partition_id": "\u00b2", {value}}}', "partition_id must be a number"),
            ('{"value": {"type": "JSON", "data": NaN}}', "NaN is not valid JSON"),
        ):
            status, result = await call(served, "POST", f"{root}/topics/orders/records", body)
            assert (status, message in result["message"]) == (200, True), result
        path = f"{root}/topics/orders/configs/retention.ms"
        status, result = await call(served, "PUT", path, '{"value": "\\ud800"}')
        assert (status, "not valid Unicode" in result["message"]) == (400, True)

    @pytest.mark.soak("measures time, so it needs a quiet machine")
    async def test_many_records_do_not_hold_up_others(self, served: ServedNode) -> None:
        root = "/v3/clusters/" + (await call(served, "GET", "/v3/clusters"))[1]["data"][0]["cluster_id"]
        body = b'{"value": {"type": "JSON", "data": 1}}\n' * 20_000
        with LoopWatchdog(limit_ms=60):
            response = await served.http("POST", f"{root}/topics/orders/records", body, service="rest")
        assert response.body.count(b'"error_code":200') == 20_000

    async def test_groups_and_lags(self, served: ServedNode) -> None:
        await served.produce("orders", b"1", b"2", b"3")
        partition = OffsetCommitRequest.OffsetCommitRequestTopic.OffsetCommitRequestPartition(
            partition_index=0, committed_offset=1
        )
        topic = OffsetCommitRequest.OffsetCommitRequestTopic(name="orders", partitions=[partition])
        commit = OffsetCommitRequest(group_id="g", generation_id_or_member_epoch=-1, topics=[topic])
        while (await served.ask(FindCoordinatorRequest(key_type=0, coordinator_keys=["g"]))).coordinators[0].error_code:
            await asyncio.sleep(0.01)
        while (await served.ask(commit, 9)).topics[0].partitions[0].error_code:
            await asyncio.sleep(0.01)
        root = f"/v3/clusters/{served.node.metadata.storage.cluster_id}/consumer-groups"
        (group,) = (await call(served, "GET", root))[1]["data"]
        assert (group["consumer_group_id"], group["state"], group["is_simple"]) == ("g", "EMPTY", True)
        (lag,) = (await call(served, "GET", f"{root}/g/lags"))[1]["data"]
        assert (lag["topic_name"], lag["current_offset"], lag["log_end_offset"], lag["lag"]) == ("orders", 1, 3, 2)
        assert await call(served, "GET", f"{root}/g/lags/orders/partitions/0") == (200, lag)
        _, summary = await call(served, "GET", f"{root}/g/lag-summary")
        assert (summary["max_lag"], summary["total_lag"], summary["max_lag_topic_name"]) == (2, 2, "orders")
        assert (await call(served, "GET", f"{root}/none"))[0] == 404


AVRO = '{"type": "record", "name": "R", "fields": [{"name": "n", "type": ["null", "long"], "default": null}]}'
PROTOBUF = 'syntax = "proto3"; message M { int64 n = 1; }'


class TestSchemas:
    @pytest_asyncio.fixture
    async def served(self) -> AsyncIterator[ServedNode]:
        async with served_node("http") as node:
            await node.create("orders")
            yield node

    @pytest.mark.parametrize(
        ("form", "schema", "value", "expected"),
        [
            ("avro", AVRO, {"n": {"long": 7}}, {"n": 7}),
            ("jsonschema", '{"type": "object"}', {"n": 7}, {"n": 7}),
            ("protobuf", PROTOBUF, {"n": 7}, {"n": 7}),
        ],
    )
    async def test_version_2(self, served: ServedNode, form: str, schema: str, value: Any, expected: Any) -> None:
        headers = {"content-type": f"application/vnd.kafka.{form}.v2+json"}
        body = {"value_schema": schema, "records": [{"value": value}]}
        status, result = await call(served, "POST", "/topics/orders", body, headers)
        assert (status, result["value_schema_id"], result["key_schema_id"]) == (200, 1, None)
        body = {"value_schema_id": 1, "records": [{"value": value}]}
        assert (await call(served, "POST", "/topics/orders", body, headers))[1]["offsets"][0]["offset"] == 1
        (row, _) = await read(served)
        assert row["value"] == expected
        raw = base64.b64decode((await read(served, "format=binary"))[0]["value"])
        assert raw.startswith(b"\0\0\0\0\1")

    async def test_version_3(self, served: ServedNode) -> None:
        path = f"/v3/clusters/{served.node.metadata.storage.cluster_id}/topics/orders/records"
        first = {"value": {"type": "AVRO", "schema": AVRO, "data": {"n": None}}}
        status, result = await call(served, "POST", path, first)
        assert (status, result["error_code"], result["value"]["schema_id"]) == (200, 200, 1)
        _, result = await call(served, "POST", path, {"value": {"data": {"n": None}}})
        assert result["value"] == {
            "type": "AVRO",
            "subject": "orders-value",
            "schema_id": 1,
            "schema_version": 1,
            "size": 6,
        }
        _, result = await call(served, "POST", path, {"key": {"data": 1}})
        assert (result["error_code"], "key has no type such as JSON" in result["message"]) == (400, True)

    @pytest.mark.parametrize(
        ("body", "code"),
        [
            ({"records": [{"value": {"n": 1}}]}, 42202),
            ({"records": [{"key": 1}], "value_schema": AVRO}, 42201),
            ({"records": [{"value": {"n": "x"}}], "value_schema": AVRO}, 42203),
            ({"records": [{"value": 1}], "value_schema": "{"}, 42205),
            ({"records": [{"value": 1}], "value_schema_id": 99}, 42207),
        ],
    )
    async def test_errors(self, served: ServedNode, body: Any, code: int) -> None:
        headers = {"content-type": "application/vnd.kafka.avro.v2+json"}
        assert (await call(served, "POST", "/topics/orders", body, headers))[1]["error_code"] == code


async def test_the_right_to_write_neither_creates_topics_nor_registers_schemas() -> None:
    rules = {"authorizer.class.name": STANDARD_AUTHORIZER, "super.users": "User:admin"}
    alice = {"authorization": f"Basic {base64.b64encode(b'alice:pw').decode()}"}
    admin = {"authorization": f"Basic {base64.b64encode(b'admin:secret').decode()}"}
    avro = {"content-type": "application/vnd.kafka.avro.v2+json"}
    body = {"value_schema": '"long"', "records": [{"value": 1}]}
    async with served_node("rest", "registry", **SASL, **rules) as served:
        rule = CreateAclsRequest.AclCreation(
            resource_type=2, resource_name="*", principal="User:alice", host="*", operation=4, permission_type=3
        )
        refusal = CreateAclsRequest.AclCreation(
            resource_type=2, resource_name="_schemas", principal="User:alice", host="*", operation=4, permission_type=2
        )
        await served.node.broker.controller.send(CreateAclsRequest(creations=[rule, refusal])).future()
        records = {"records": [{"value": 1}]}
        status, result = await call(served, "POST", "/topics/t", records, alice)
        assert (status, "CREATE on TOPIC t" in result["message"]) == (403, True)
        assert (await call(served, "POST", "/topics/t", records, admin))[0] == 200
        assert (await call(served, "POST", "/topics/t", records, alice))[0] == 200
        status, result = await call(served, "POST", "/topics/t", body, alice | avro)
        assert (status, "WRITE on TOPIC _schemas" in result["message"]) == (403, True)
        assert (await call(served, "POST", "/topics/t", body, admin | avro))[0] == 200
        assert (await call(served, "POST", "/topics/t", body, alice | avro))[0] == 200


async def test_links_with_tls(tmp_path: Path) -> None:
    files = certificates(tmp_path, "127.0.0.1", "alice")
    settings = {
        "listeners": "SSL://127.0.0.1:0",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(files.server),
    }
    async with served_node("rest", **settings) as served:
        address = served.addresses["rest"]
        clock = SystemClock(asyncio.get_running_loop())
        client = HttpClient(TlsClientNetwork(trusting(files.authority)), clock, 10_000)
        port = int(address.rpartition(":")[2])
        response = await client.send("127.0.0.1", port, Request("GET", "/v3/clusters")).future()
        assert json.loads(response.body)["metadata"]["self"] == f"{address}/v3/clusters"


async def test_schemas_need_the_registry(served: ServedNode) -> None:
    body = {"records": [{"value": 1}], "value_schema": '"int"'}
    headers = {"content-type": "application/vnd.kafka.avro.v2+json"}
    status, result = await call(served, "POST", "/topics/orders", body, headers)
    assert (status, result["error_code"]) == (422, 42207)
    assert "start the broker with --registry or --http" in result["message"]


class TestReading:
    async def test_from(self, served: ServedNode) -> None:
        await served.produce("orders", *(str(number).encode() for number in range(10)))
        for query, expected in (
            ("", range(10)),
            ("from=7", range(7, 10)),
            ("from=-2", range(8, 10)),
            ("from=latest", range(0)),
            ("from=Earliest&limit=3", range(3)),
            ("from=2026-01-01T00:00:00Z&partition=0", range(10)),
            ("from=2999-01-01", range(0)),
            ("partition=1", range(0)),
        ):
            assert [row["value"] for row in await read(served, query)] == list(expected), query

    async def test_numbers_that_json_does_not_have(self, served: ServedNode) -> None:
        await served.produce("orders", b"NaN", b'{"a":-Infinity}', b"1e999", b"[1e999]")
        response = await served.http("GET", "/topics/orders/records", service="rest")
        rows = [json.loads(line, parse_float=str) for line in response.body.splitlines()]
        assert [row["value"] for row in rows] == ["NaN", '{"a":-Infinity}', "1e999", ["1e999"]]

    @pytest.mark.parametrize("served", [("console",)], indirect=True)
    async def test_only_committed_records(self, served: ServedNode) -> None:
        async def append(sequence: int, value: bytes) -> None:
            batch = build_batch(
                [Record(0, served.node.clock.time_ms(), None, value)],
                producer_id=producer.producer_id,
                producer_epoch=producer.producer_epoch,
                base_sequence=sequence,
                transactional=True,
            )
            data = ProduceRequest.TopicProduceData.PartitionProduceData(index=0, records=memoryview(batch))
            topics = [ProduceRequest.TopicProduceData(name="orders", partition_data=[data])]
            request = ProduceRequest(transactional_id="t", acks=-1, timeout_ms=10_000, topic_data=topics)
            assert (await served.ask(request, 12)).responses[0].partition_responses[0].error_code == 0

        async def end(is_commit: bool) -> Any:
            ids = {"producer_id": producer.producer_id, "producer_epoch": producer.producer_epoch}
            request = EndTxnRequest(transactional_id="t", committed=is_commit, **ids)
            while (response := await served.ask(request, 5)).error_code:
                await asyncio.sleep(0.01)
            return response

        while (await served.ask(FindCoordinatorRequest(key_type=1, coordinator_keys=["t"]))).coordinators[0].error_code:
            await asyncio.sleep(0.01)
        begin = InitProducerIdRequest(transactional_id="t", transaction_timeout_ms=60_000)
        while (producer := await served.ask(begin)).error_code:
            await asyncio.sleep(0.01)
        await append(0, b'"aborted"')
        producer = await end(False)
        await append(0, b'"committed"')
        producer = await end(True)
        await append(0, b'"open"')
        await served.produce("orders", b'"plain"')
        assert [row["value"] for row in await read(served, "allow=incomplete")] == ["committed"]
        assert await read(served, "from=latest&timeout_ms=1") == [], "the open transaction hides nothing that is wanted"
        for start, step in (("oldest", 1), ("newest", -1)):
            response = await served.http("GET", f"/api/records?topic=orders&start={start}", service="console")
            marks = [row.get("transaction") for row in json.loads(response.body)["records"]]
            assert marks[::step] == ["aborted", None, "pending", None], "the console shows all, and marks them"
        response = await served.http("GET", "/api/record?topic=orders&partition=0&offset=0", service="console")
        assert json.loads(response.body)["transaction"] == "aborted"

    async def test_an_error_does_not_look_like_the_end(
        self, served: ServedNode, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
    ) -> None:
        def fail(*_: object) -> str:
            raise ZeroDivisionError("a fault")

        await served.produce("orders", b"1")
        monkeypatch.setattr("klamm.rest.reading._shown", fail)
        with pytest.raises(ConnectionError):
            await read(served)
        assert "a fault" in caplog.text

    async def test_follow(self, served: ServedNode) -> None:
        reading = asyncio.ensure_future(read(served, "from=latest&follow=1&limit=2"))
        await asyncio.sleep(0)
        while not reading.done():
            await served.produce("orders", b'{"a": 1}')
        assert [row["value"] for row in reading.result()] == [{"a": 1}, {"a": 1}]
        assert await read(served, "from=latest&follow=1&timeout_ms=1") == []

    async def test_waiting_readers_hold_up_nothing_at_another_broker(
        self, served: ServedNode, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        monkeypatch.setattr(BrokerChannels, "local", lambda *_: None)
        monkeypatch.setattr("klamm.rest.reading._WAIT_MS", 600_000)
        readers = [asyncio.ensure_future(read(served, "partition=0&follow=1&limit=1")) for _ in range(2)]
        await eventually(lambda: sum(len(replica.waiters) for replica in served.node.broker.replicas) == 2)
        assert (await call(served, "POST", "/topics/orders/partitions/0", {"records": [{"value": 1}]}, JSON))[0] == 200
        assert [rows[0]["value"] for rows in await asyncio.gather(*readers)] == [1, 1]

    @pytest.mark.parametrize(
        ("query", "message"),
        [
            ("from=soon", "expected earliest, latest, an offset"),
            ("from=%C2%B2", "expected earliest, latest, an offset"),
            (f"from={'9' * 5000}", "expected earliest, latest, an offset"),
            ("form=1", "there is no parameter 'form'"),
            ("partition=5", "has no partition 5"),
            ("limit=x", "limit='x' is not valid"),
            ("follow=maybe", "expected 1 or 0"),
            ("format=xml", "expected auto, readable, string, binary"),
        ],
    )
    async def test_errors(self, served: ServedNode, query: str, message: str) -> None:
        status, result = await call(served, "GET", f"/topics/orders/records?{query}")
        assert status in (400, 404)
        assert message in result["message"]
