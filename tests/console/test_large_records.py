"""Viewing large or many records in the console neither delays the broker's clients nor fills its memory."""

from __future__ import annotations

import csv
import json
import time
from urllib.parse import urljoin
from urllib.request import urlopen

import pytest

from klamm.console.records import record_scan
from klamm.console.records.record_scan import RecordScan
from klamm.kproto.varint import write_varint
from klamm.testing import Cluster
from tests.loop_watchdog import LoopWatchdog
from tests.served_node import served_node


@pytest.mark.soak("measures time, so it needs a quiet machine")
async def test_lists_of_large_records() -> None:
    value = json.dumps([{"name": f"name {i}", "number": i} for i in range(8000)]).encode()
    async with served_node("rest", "console") as served:
        await served.create("large")
        for _ in range(2):
            await served.produce("large", *[value] * 50, compression=4)
        for service, path in (
            ("console", "/api/records?topic=large&limit={}"),
            ("rest", "/topics/large/records?limit={}"),
        ):
            await served.http("GET", path.format(1), service=service)  # imports the service
            with LoopWatchdog(limit_ms=100):  # a usual turn takes 10 or 20 ms, a whole batch 140 ms or more
                response = await served.http("GET", path.format(100), service=service)
            assert response.body.count(b'"offset":') == 100


@pytest.mark.soak("measures time, so it needs a quiet machine")
async def test_a_large_value_with_a_schema() -> None:
    schema = '{"type": "array", "items": "int"}'
    data = b"".join(map(write_varint, [200_000, *range(200_000), 0]))
    async with served_node("registry", "console") as served:
        response = await served.http("POST", "/subjects/s/versions", {"schema": schema}, service="registry")
        await served.create("avro")
        await served.produce("avro", b"\0" + json.loads(response.body)["id"].to_bytes(4, "big") + data)
        await served.http("GET", "/api/cluster", service="console")
        with LoopWatchdog(limit_ms=60):
            response = await served.http("GET", "/api/records?topic=avro&filter=199999", service="console")
        (row,) = json.loads(response.body)["records"]
        assert (row["value"]["kind"], row["value"]["text"][:10]) == ("avro", "[0, 1, 2, ")


def test_an_export_does_not_hold_the_rows_behind_one_newer_timestamp(monkeypatch):
    held, emit = [], RecordScan._emit
    monkeypatch.setattr(RecordScan, "_emit", lambda scan, *rest: held.append(len(scan._pending)) or emit(scan, *rest))
    with Cluster(console=True, topics={"t": 1}, process=False) as cluster:
        now_ms = cluster.produce("t", "newest")["records"][0]["timestamp"]
        cluster.produce(
            "t", records=[{"value": "old" * 150, "timestamp": now_ms - 9000 + each} for each in range(4000)]
        )
        with urlopen(urljoin(cluster.console_url, "/api/export?topic=t&format=jsonl&start=oldest")) as response:
            assert [json.loads(line)["offset"] for line in response] == list(range(4001))
    assert max(held) < 4000


@pytest.mark.parametrize("start", ["oldest", "newest"])
@pytest.mark.parametrize("are_times_in_order", [True, False])
def test_an_export_of_many_partitions_holds_few_rows(monkeypatch, start, are_times_in_order):
    monkeypatch.setattr(record_scan, "_HELD_BYTES", 100_000)
    monkeypatch.setattr(record_scan, "_LANE_BYTES_MIN", 1)
    held, emit = [], RecordScan._emit
    monkeypatch.setattr(RecordScan, "_emit", lambda scan, *rest: held.append(len(scan._pending)) or emit(scan, *rest))
    with Cluster(console=True, topics={"t": 10}, process=False) as cluster:
        began_ms = int(time.time() * 1000) - 100_000
        jumps = [0 if are_times_in_order else (each // 10 % 2) * 50_000 for each in range(1000)]
        rows = [{"value": str(n), "partition": n % 10, "timestamp": began_ms + n + jumps[n]} for n in range(1000)]
        cluster.produce("t", records=rows)
        with urlopen(urljoin(cluster.console_url, f"/api/export?topic=t&start={start}")) as response:
            numbers = [int(row["value"]) for row in csv.DictReader(response.read().decode("utf-8-sig").splitlines())]
    assert sorted(numbers) == list(range(1000))
    assert not are_times_in_order or numbers == sorted(numbers, reverse=start == "newest")
    assert max(held) < 200
