"""Runs the generated filters with `klamm consume`, and the generated values with `produce`, `where` and `decode`."""

from __future__ import annotations

import contextlib
import json
import struct
import sys
import urllib.request
import warnings
from collections.abc import Callable, Iterator
from functools import partial
from pprint import pformat
from typing import Any, Final

from compat.features.commands.in_process import klamm
from compat.features.earlier_releases.comparison.probes import FilterInputs, Inputs, ValueInputs
from klamm.testing import Cluster, ControlError, KlammWarning

_BAD_ARGUMENT: Final = 400
_UNUSUAL_DATA: Final = (None, b"", b"null", b"alice", b'"alice"', b"\0\0\0\x07", b"\xff", b'{"id": 1}', b"{'id': 1}")
"""What a topic can have besides its usual values. Both keys and values are tried."""
_UNUSUAL_FILTERS: Final = (None, "", "null", "alice", b"alice", 7, {"id": 1}, {"id": 2})
_ORDERS: Final = (
    {"key": "ann", "value": {"id": 1, "items": [{"id": 7, "n": 2}]}, "headers": [("error", "timeout"), ("error", "x")]},
    {"key": "max", "value": {"id": 2, "user": {"id": 7, "name": "Max"}}, "headers": [("Error", "x"), ("try", None)]},
)
_ORDER_FILTERS: Final[tuple[dict[str, Any], ...]] = (
    {}, {"headers": {"error": "timeout"}}, {"headers": {"error": "x"}}, {"headers": {"error": "time"}},
    {"headers": {"try": None}}, {"headers": {"missing": None}}, {"partition": 0}, {"partition": 1}, {"offset": 1},
    {"timestamp": 1700000000000}, {"key": "ann", "offset": 1}, {"key": "ANN"}, {"value": {"user": {"id": 7}}},
    {"value": {"items": [{"id": 7}]}}, {"value": {"items": []}}, {"value": {"user": None}}, {"id": 1},
)  # fmt: skip

Results = Iterator[tuple[str, Any]]


def probe(inputs: Inputs) -> dict[str, Any]:
    results: dict[str, Any] = {}
    with Cluster(registry=True, config={"log.retention.ms": "-1"}) as cluster:
        for filters in inputs.filters:
            results.update(_filter_results(cluster, filters))
        for values in inputs.values:
            results.update(_value_results(cluster, values))
        results.update(_unusual_results(cluster))
        cluster.create_topic("orders", 2)
        cluster.produce("orders", records=list(_ORDERS), partition=0, timestamp=1700000000000)
        for where in _ORDER_FILTERS:
            results[f"where orders {where}"] = _found(cluster, "orders", where)
    return results


def _register(cluster: Cluster, subject: str, body: dict[str, Any]) -> int:
    url, headers = f"{cluster.registry_url}/subjects/{subject}/versions", {"Content-Type": "application/json"}
    request = urllib.request.Request(url, json.dumps(body).encode(), headers)
    with urllib.request.urlopen(request, timeout=30) as response:
        return int(json.load(response)["id"])


def _filter_results(cluster: Cluster, inputs: FilterInputs) -> Results:
    command = ["consume", inputs.topic, "-b", cluster.bootstrap_servers, "--exit", "--format", "%o "]
    if inputs.avro_schema is None:
        rows = [{"key": each.key, "value": each.value, "headers": each.headers} for each in inputs.records]
        cluster.produce(inputs.topic, records=rows)
    else:
        _register(cluster, f"{inputs.topic}-value", {"schema": inputs.avro_schema})
        cluster.produce(inputs.topic, values=[json.loads(each.value) for each in inputs.records], value_schema="latest")
        command += ["--registry", cluster.registry_url]
    for text in inputs.filters:
        done = klamm(*command, f"--filter={text}")
        found = [inputs.records[int(offset)].label for offset in done.out.split()]
        yield inputs.case(text), {"is_refused": done.status != 0, "found": found}


def _outcome(name: str, call: Callable[[], Any]) -> dict[str, Any]:
    """Return a control's result under `name`, and whether it warns, because that fails the tests of some users."""
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        try:
            result = call()
        except ControlError as error:
            if error.status != _BAD_ARGUMENT:
                raise
            return {"is_refused": True, name: None, "warns": False}
    warns = any(issubclass(each.category, KlammWarning) for each in caught)
    return {"is_refused": False, name: result, "warns": warns}


def _found(cluster: Cluster, topic: str, where: Any) -> dict[str, Any]:
    """Return the outcome of a filter. A hint does not count as a warning, because no filter makes it fail a test."""
    outcome = _outcome("found", partial(_search, cluster, topic, where))
    if outcome["warns"]:
        with warnings.catch_warnings(record=True), contextlib.suppress(KlammWarning):
            warnings.simplefilter("error", KlammWarning)
            _search(cluster, topic, where)
            outcome["warns"] = False
    return outcome


def _search(cluster: Cluster, topic: str, where: Any) -> list[int]:
    return [record.offset for record in cluster.records(topic, where=where, count=0)]


def _decoded(cluster: Cluster, topic: str, part: str, decode: Any) -> list[dict[str, Any]]:
    records = cluster.records(topic, decode=decode)
    # pformat sorts the keys of a dictionary, whose order varies between runs for Protobuf's maps.
    return [{part: pformat(getattr(each, part), width=sys.maxsize), "has_error": bool(each.error)} for each in records]


def _value_results(cluster: Cluster, inputs: ValueInputs) -> Results:
    topic, part, subject = inputs.topic, inputs.part, f"{inputs.topic}-{inputs.part}"
    prefix = b"" if inputs.schema is None else struct.pack(">bi", 0, _register(cluster, subject, inputs.schema))
    cluster.create_topic(topic)
    for data in inputs.stored:
        cluster.produce(topic, records=[{part: prefix + data}])
    for decode in (True, "json"):
        yield inputs.case("decode", decode), _outcome("records", partial(_decoded, cluster, topic, part, decode))
    for value in inputs.values:
        yield inputs.case("where", value), _found(cluster, topic, {part: value})

    def produce(value: Any) -> str:
        fields = {part: value} if inputs.schema is None else {part: value, f"{part}_schema": "latest"}
        cluster.produce(topic, **fields)
        data: bytes = getattr(cluster.records(topic)[-1], part)
        return data.removeprefix(prefix).hex()

    for value in inputs.values:
        yield inputs.case("produce", value), _outcome("written", partial(produce, value))


def _unusual_results(cluster: Cluster) -> Results:
    """Try each kind of data in a topic of its own, because one undecodable record can cause a warning."""
    for number, data in enumerate(_UNUSUAL_DATA):
        topic = f"unusual-{number}"
        cluster.produce(topic, records=[{"key": data, "value": data}, {"key": {"id": 2}, "value": {"id": 2}}])
        for part in ("key", "value"):
            decoded = _outcome("records", partial(_decoded, cluster, topic, part, "json"))
            yield f"decode 'json' for the stored {part} {data!r}", decoded
            for value in _UNUSUAL_FILTERS:
                found = _found(cluster, topic, {part: value})
                yield f"where {part}={value!r} on the stored {part} {data!r}", found
