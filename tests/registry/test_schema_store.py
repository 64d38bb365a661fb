"""`SchemaStore`: loading `_schemas`, leader changes and slow commands."""

from __future__ import annotations

import gc
import json
import weakref
from typing import Any

import pytest

from klamm.http.message import Request, Response
from klamm.kproto import errors
from klamm.kproto.records import Record, build_batch
from klamm.registry.api import RegistryApi
from klamm.registry.schema_parser import SchemaParser
from klamm.registry.schema_store import COMMIT_MS, WAIT_MS, SchemaStore
from klamm.registry.state import RegistryState
from klamm.registry.stored_schema import SchemaContent
from klamm.runtime.reply import Reply
from klamm.runtime.runtime import Runtime
from tests.clock import FakeClock
from tests.coordinators.group_harness import FakePartition
from tests.counting import bytecodes
from tests.deferred_io import DeferredIo
from tests.registry.recorded import Registry

INT = {"schema": '"int"'}


def append(partition: FakePartition, *rows: tuple[Any, Any]) -> None:
    """Append records as another program would."""
    records = [
        Record(i, 5, json.dumps(key).encode(), None if value is None else json.dumps(value).encode())
        for i, (key, value) in enumerate(rows)
    ]
    partition.append(build_batch(records))


def schema(subject: str, version: int, schema_id: int, text: str = '"int"', **more: Any) -> tuple[Any, Any]:
    value = {"subject": subject, "version": version, "id": schema_id, "schema": text, **more}
    return {"keytype": "SCHEMA", "subject": subject, "version": version, "magic": 1}, value


def test_a_topic_of_another_program_is_taken_over() -> None:
    partition = FakePartition()
    append(partition, ({"keytype": "NOOP", "magic": 0}, None), schema("a", 1, 41), schema("b", 1, 42, '"long"'))
    append(partition, ({"keytype": "DELETE_SUBJECT", "subject": "a", "magic": 0}, {"subject": "a", "version": 1}))
    append(
        partition, ({"keytype": "CONFIG", "subject": "b", "magic": 0}, {"subject": "b", "compatibilityLevel": "NONE"})
    )
    registry = Registry(partition)
    assert registry.json("GET", "/subjects") == ["b"]
    assert registry.json("GET", "/schemas/ids/41")["deleted"] is True
    assert registry.json("GET", "/config/b") == {"compatibilityLevel": "NONE"}
    assert registry.json("POST", "/subjects/b/versions", {"schema": '"string"'})["id"] == 43


def test_damaged_and_unknown_records_are_skipped(caplog: pytest.LogCaptureFixture) -> None:
    partition = FakePartition()
    partition.append(build_batch([Record(0, 5, None, b"x"), Record(1, 5, b"{", b""), Record(2, 5, b"[]", b"{}")]))
    append(partition, ({"keytype": "LATER"}, {}), ({"keytype": "SCHEMA", "subject": "a"}, {}), schema("b", 1, 1))
    append(partition, schema("c", 1, 1, '"long"'), schema("d", 1, 2, metadata="x"), schema("e", 1, 3, ruleSet=[]))
    append(partition, schema("f", 1, 4, metadata={"properties": 5}))
    append(partition, ({"keytype": "CONFIG", "magic": 0}, {"defaultMetadata": {"tags": 5}}))
    registry = Registry(partition)
    assert registry.json("GET", "/subjects") == ["b"]
    assert registry.json("POST", "/subjects/b/versions", {"schema": '"long"'})["id"] == 2
    assert "offset 0 of _schemas" in caplog.text
    assert "another schema has its id 1" in caplog.text


def test_responses_wait_for_the_commit() -> None:
    registry = Registry()
    registry.partition.commits = False
    request = Request("POST", "/subjects/a/versions", body=json.dumps(INT).encode())
    response, listed = registry.api(request), registry.api(Request("GET", "/subjects"))
    assert isinstance(response, Reply) and isinstance(listed, Reply)
    assert not (response.is_resolved or listed.is_resolved)
    registry.partition.commit()
    assert response.result().status == 200
    assert listed.result().body == b'["a"]'


def test_a_commit_that_takes_too_long_is_an_error() -> None:
    registry = Registry()
    registry.partition.commits = False
    response = registry.api(Request("POST", "/subjects/a/versions", body=json.dumps(INT).encode()))
    assert isinstance(response, Reply)
    registry.clock.advance(COMMIT_MS)
    assert json.loads(response.result().body)["error_code"] == 50002


def test_a_refused_append_changes_nothing() -> None:
    registry = Registry()
    registry.partition.refuse = errors.NOT_ENOUGH_REPLICAS
    assert registry.json("POST", "/subjects/a/versions", INT)["error_code"] == 50001
    registry.partition.refuse = 0
    assert registry.json("GET", "/subjects") == []
    assert registry.json("POST", "/subjects/a/versions", INT)["id"] == 1


def test_a_schema_that_is_too_large_is_the_error_of_the_client() -> None:
    registry = Registry()
    registry.partition.refuse = errors.MESSAGE_TOO_LARGE
    response = registry.json("POST", "/subjects/a/versions", INT)
    assert response["error_code"] == 42209
    assert "max.message.bytes" in response["message"]


def test_requests_wait_for_the_topic() -> None:
    clock = FakeClock()
    store = SchemaStore(Runtime(clock))
    api = RegistryApi(store)
    first = api(Request("GET", "/subjects"))
    clock.advance(WAIT_MS)
    second = api(Request("GET", "/subjects"))
    assert isinstance(first, Reply) and isinstance(second, Reply)
    assert json.loads(first.result().body)["error_code"] == 50004
    store.on_leadership(FakePartition())
    assert second.result().body == b"[]"


def test_another_leader_goes_on_with_the_next_id() -> None:
    registry = Registry()
    registry.json("POST", "/subjects/a/versions", INT)
    registry.store.on_resigned()
    other = Registry(registry.partition)
    assert other.json("POST", "/subjects/b/versions", {"schema": '"long"'})["id"] == 2
    registry.store.on_leadership(registry.partition)
    assert registry.json("GET", "/subjects") == ["a", "b"]


def test_what_other_nodes_append_counts_and_is_awaited() -> None:
    registry = Registry()
    registry.partition.commits = False
    append(registry.partition, schema("a", 1, 1))
    listed = registry.api(Request("GET", "/subjects"))
    assert isinstance(listed, Reply) and not listed.is_resolved
    registry.partition.commit()
    assert listed.result().body == b'["a"]'


def test_a_command_is_decided_again_if_another_node_has_appended_meanwhile() -> None:
    clock, thread, partition = FakeClock(), DeferredIo(), FakePartition()
    store = SchemaStore(Runtime(clock, new_io=lambda *_: thread))
    store.on_leadership(partition)
    response = RegistryApi(store)(Request("POST", "/subjects/a/versions", body=json.dumps(INT).encode()))
    append(partition, schema("b", 1, 1, '"long"'))
    thread.run_all()
    assert isinstance(response, Reply)
    assert json.loads(response.result().body)["id"] == 2


def test_a_large_schema_is_parsed_on_a_thread_and_keeps_the_order() -> None:
    clock, thread = FakeClock(), DeferredIo()
    store = SchemaStore(Runtime(clock, new_io=lambda *_: thread))
    api = RegistryApi(store)
    store.on_leadership(FakePartition())
    fields = ",".join(f'{{"name":"f{i}","type":"int"}}' for i in range(2000))
    large = json.dumps({"schema": f'{{"type":"record","name":"R","fields":[{fields}]}}'}).encode()
    registered = api(Request("POST", "/subjects/large/versions", body=large))
    invalid = api(Request("POST", "/subjects/large/versions", body=large.replace(b"f1999", b"f1998")))
    small = api(Request("POST", "/subjects/small/versions", body=json.dumps(INT).encode()))
    assert isinstance(registered, Reply) and isinstance(invalid, Reply) and isinstance(small, Reply)
    assert not small.is_resolved
    thread.run_one()
    assert json.loads(registered.result().body)["id"] == 1
    assert not small.is_resolved
    thread.run_one()
    assert json.loads(invalid.result().body)["error_code"] == 42201
    thread.run_one()
    assert json.loads(small.result().body)["id"] == 2


def test_a_small_schema_is_parsed_and_compared_on_the_thread() -> None:
    clock, thread = FakeClock(), DeferredIo()
    store = SchemaStore(Runtime(clock, new_io=lambda *_: thread))
    api = RegistryApi(store)
    store.on_leadership(FakePartition())
    large = {"type": "enum", "name": "E", "symbols": [f"S{i}" for i in range(5)]}
    api(Request("POST", "/subjects/a/versions", body=json.dumps({"schema": json.dumps(large)}).encode()))
    thread.run_all()
    response = api(Request("POST", "/subjects/a/versions", body=json.dumps(INT).encode()))
    assert isinstance(response, Reply) and not response.is_resolved
    assert api(Request("GET", "/subjects/a/versions")) is not None
    thread.run_all()
    assert json.loads(response.result().body)["error_code"] == 40901


def test_a_decision_of_an_earlier_leadership_is_dropped() -> None:
    clock, thread, partition = FakeClock(), DeferredIo(), FakePartition()
    store = SchemaStore(Runtime(clock, new_io=lambda *_: thread))
    api = RegistryApi(store)
    store.on_leadership(partition)
    large = json.dumps({"schema": '"int"', "more": "x" * 100_000}).encode()
    response = api(Request("POST", "/subjects/a/versions", body=large))
    store.on_resigned()
    store.on_leadership(partition)
    thread.run_all()
    assert isinstance(response, Reply)
    assert json.loads(response.result().body)["error_code"] == 50004
    assert partition.end == 0


def test_requests_behind_a_long_one_end_if_this_node_stays_without_the_topic() -> None:
    clock, thread = FakeClock(), DeferredIo()
    store = SchemaStore(Runtime(clock, new_io=lambda *_: thread))
    api = RegistryApi(store)
    store.on_leadership(FakePartition())
    api(Request("POST", "/subjects/a/versions", body=json.dumps({"schema": '"int"', "more": "x" * 100_000}).encode()))
    waiting = api(Request("GET", "/subjects"))
    store.on_resigned()
    thread.run_all()
    clock.advance(WAIT_MS)
    assert isinstance(waiting, Reply)
    assert json.loads(waiting.result().body)["error_code"] == 50004


def test_a_change_whose_commit_is_unknown_can_be_told_from_one_without_effect() -> None:
    registry = Registry()
    registry.partition.commits = False
    response = registry.api(Request("POST", "/subjects/a/versions", body=json.dumps(INT).encode()))
    registry.store.on_resigned()
    assert isinstance(response, Reply)
    assert json.loads(response.result().body)["error_code"] == 50003


def test_stored_schemas_are_formatted_and_compared_on_the_thread() -> None:
    """Those of one subject can be small, but many."""
    clock, thread, partition = FakeClock(), DeferredIo(), FakePartition()
    for version in range(1, 31):
        text = json.dumps({"type": "enum", "name": f"E{version}", "symbols": [f"S{i}" for i in range(100)]})
        append(partition, schema("a", version, version, text))
    store = SchemaStore(Runtime(clock, new_io=lambda *_: thread))
    api = RegistryApi(store)
    store.on_leadership(partition)
    assert isinstance(api(Request("GET", "/schemas/ids/1")), Response)
    formatted = api(Request("GET", "/schemas/ids/1", "format=resolved"))
    looked_up = api(Request("POST", "/subjects/a", body=json.dumps(INT).encode()))
    assert isinstance(formatted, Reply) and not formatted.is_resolved
    thread.run_all()
    assert isinstance(looked_up, Reply)
    assert (formatted.result().status, looked_up.result().status) == (200, 404)


def test_many_subjects_can_have_one_schema() -> None:
    def cost(count: int) -> int:
        partition = FakePartition()
        append(partition, *(schema(f"subject-{i}", 1, 1) for i in range(count)))
        assert Registry(partition).json("GET", "/schemas/ids/1?subject=subject-29")["subject"] == "subject-29"
        return bytecodes(lambda: Registry(partition).json("GET", "/schemas/ids/1?subject=subject-29"))

    assert cost(300) < 11 * cost(30)


def test_an_invalid_schema_of_another_program_has_no_other_format() -> None:
    partition = FakePartition()
    append(partition, schema("a", 1, 1, "message {", schemaType="PROTOBUF"))
    registry = Registry(partition)
    assert registry.json("GET", "/schemas/ids/1")["schema"] == "message {"
    assert registry.json("GET", "/schemas/ids/1?format=serialized")["error_code"] == 42201


def test_few_large_schemas_stay_parsed() -> None:
    state = RegistryState()
    parser = SchemaParser(state)
    kept = []
    for number in range(10):
        doc = "x" * 1_000_000
        content = SchemaContent("AVRO", f'{{"type":"fixed","name":"F{number}","size":1,"doc":"{doc}"}}')
        kept.append(weakref.ref(parser.parse(content, "a")))
        assert kept[-1]() is parser.parse(content, "a")
    gc.collect()
    assert sum(schema() is not None for schema in kept) == 3
