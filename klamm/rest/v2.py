"""Version 2 of the API: topics, records, brokers and offsets."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any, Final

from klamm.client.offsets import EARLIEST, LATEST, list_offsets
from klamm.client.producing import Appended, NewRecord
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.rest.call import RestCall
from klamm.rest.errors import (
    KEY_SCHEMA_MISSING,
    VALUE_SCHEMA_MISSING,
    RestError,
    from_kafka,
    partition_not_found,
    topic_not_found,
)
from klamm.rest.values import ENCODERS, Encoder, Json, as_object, check_fields, encoded, optional, refuse_unused
from klamm.runtime.steps import in_parts

if TYPE_CHECKING:
    from klamm.metadata.image.partition import PartitionRegistration
    from klamm.runtime.steps import Work
    from klamm.schemas.lookup import Form

MEDIA_TYPE: Final = "application/vnd.kafka.v2+json"
_FORMATS: Final = {
    "application/vnd.kafka.binary.v2+json": "BINARY",
    "application/vnd.kafka.json.v2+json": "JSON",
    "application/vnd.kafka.avro.v2+json": "AVRO",
    "application/vnd.kafka.jsonschema.v2+json": "JSONSCHEMA",
    "application/vnd.kafka.protobuf.v2+json": "PROTOBUF",
    # What curl and most libraries send by default.
    "": "JSON",
    "application/json": "JSON",
    "application/x-www-form-urlencoded": "JSON",
}
_RECORDS_PER_STEP: Final = 100
_RECORD_FIELDS: Final = frozenset({"key", "value", "partition"})
_BODY_FIELDS: Final = frozenset({"records", "key_schema", "key_schema_id", "value_schema", "value_schema_id"})


def ready(call: RestCall) -> Work[Json]:
    """Respond to the health check of Redpanda's HTTP proxy."""
    yield
    return {}


def topics(call: RestCall) -> Work[list[str]]:
    yield
    return sorted(call.cluster.image.topics.by_name)


def topic(call: RestCall) -> Work[Json]:
    topic_image = call.topic()
    configs = yield from call.configs(topic_image.name)
    return {
        "name": topic_image.name,
        "configs": {row.name: row.value for row in configs},
        "partitions": [_partition(index, topic_image.partitions[index]) for index in sorted(topic_image.partitions)],
    }


def partitions(call: RestCall) -> Work[list[Json]]:
    yield
    registrations = call.topic().partitions
    return [_partition(index, registrations[index]) for index in sorted(registrations)]


def partition(call: RestCall) -> Work[Json]:
    yield
    index = call.number("partition")
    return _partition(index, _registration(call, index))


def _registration(call: RestCall, index: int) -> PartitionRegistration:
    registration = call.topic().partitions.get(index)
    if registration is None:
        raise partition_not_found()
    return registration


def _partition(index: int, registration: PartitionRegistration) -> Json:
    replicas = [
        {"broker": replica, "leader": replica == registration.leader, "in_sync": replica in registration.isr}
        for replica in registration.replicas
    ]
    return {"partition": index, "leader": registration.leader, "replicas": replicas}


def offsets(call: RestCall) -> Work[Json]:
    name, index = call.topic().name, call.number("partition")
    key = name, index
    _registration(call, index)
    first = yield from call.cluster.run(list_offsets([key], EARLIEST))
    last = yield from call.cluster.run(list_offsets([key], LATEST))
    return {"beginning_offset": first[key].offset, "end_offset": last[key].offset}


def brokers(call: RestCall) -> Work[Json]:
    yield
    return {"brokers": call.cluster.image.cluster.unfenced}


def append(call: RestCall) -> Work[Json]:
    """Append records to a topic, or to the partition in the path."""
    form = _FORMATS.get(call.body_type)
    if form is None:
        known = ", ".join(name for name in _FORMATS if name.startswith("application/vnd"))
        raise RestError(415, f"HTTP 415 Unsupported Media Type: expected {known} or application/json")
    body = yield from call.body()
    check_fields(body, _BODY_FIELDS)
    if form in ENCODERS:
        refuse_unused(body, ["records"], "a body whose content type has no schema")
    rows = body.get("records")
    if not isinstance(rows, list) or not rows:
        raise RestError(422, 'records must be a list with at least one record, such as [{"value": 1}]')
    only = call.number("partition") if "partition" in call.path else None
    topic_image = yield from call.topic_or_new()
    if topic_image is None:
        raise topic_not_found()
    if only is not None and only not in topic_image.partitions:
        raise partition_not_found()
    forms: dict[str, Form | None] = {"key": None, "value": None}
    if form in ENCODERS:
        records = yield from call.aside(lambda: _records(rows, only, dict.fromkeys(forms, ENCODERS[form])))
    else:
        values = call.schema_values(topic_image.name)
        for part in forms:
            forms[part] = yield from values.for_request(form, part, body)
        encoders: dict[str, Encoder] = {part: partial(values.encoded, forms[part], part) for part in forms}
        records = yield from call.schemas.on_thread(lambda: _records(rows, only, encoders), len(call.request.body))
    results = yield from call.produce(topic_image, records)
    rows_out = []
    for some in in_parts(results, _RECORDS_PER_STEP):
        rows_out += [_result(result) for result in some]
        yield
    return {"offsets": rows_out, **{f"{part}_schema_id": each and each.schema.id for part, each in forms.items()}}


def _records(rows: list[Any], only: int | None, encoders: dict[str, Encoder]) -> list[NewRecord]:
    return [_record(row, number, only, encoders) for number, row in enumerate(rows)]


def _record(row: Any, number: int, only: int | None, encoders: dict[str, Encoder]) -> NewRecord:
    tree = as_object(row, f"records[{number}]")
    check_fields(tree, _RECORD_FIELDS)
    wanted = optional(tree, "partition", int, "a number")
    try:
        key, value = encoded(encoders["key"], tree.get("key")), encoded(encoders["value"], tree.get("value"))
    except RestError as error:
        if error.code in (KEY_SCHEMA_MISSING, VALUE_SCHEMA_MISSING):
            raise
        raise RestError(422 if error.code == 400 else error.code, f"records[{number}]: {error.message}") from None
    return NewRecord(only if wanted is None else wanted, key, value)


def _result(result: Appended | KafkaError) -> Json:
    if isinstance(result, Appended):
        return {"partition": result.partition, "offset": result.offset, "error_code": None, "error": None}
    if result.code == errors.UNKNOWN_TOPIC_OR_PARTITION:
        return {"partition": None, "offset": None, "error_code": 40402, "error": result.message}
    error = from_kafka(result)
    return {"partition": None, "offset": None, "error_code": error.code, "error": error.message}
