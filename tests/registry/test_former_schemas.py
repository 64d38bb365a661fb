"""Schemas stored by klamm 0.1 keep their ids and texts, even if they would now be stored differently or rejected."""

from __future__ import annotations

import json
from typing import Any

import pytest

from klamm.kproto.records import Record, build_batch
from klamm.schemas.kinds import parse
from klamm.schemas.protobuf.kind import ProtobufSchema
from tests.coordinators.group_harness import FakePartition
from tests.registry.recorded import Registry, comparable, rows

REQUESTS = list(rows("former-requests"))
BY_SUBJECT = {row["subject"]: row for row in REQUESTS}
NORMALIZE = "?normalize=true"


@pytest.fixture
def registry() -> Registry:
    partition = FakePartition()
    records = [Record(i, 5, row["key"].encode(), row["value"].encode()) for i, row in enumerate(rows("former-topic"))]
    partition.append(build_batch(records))
    return Registry(partition)


def identity(response: Any) -> tuple[Any, Any]:
    return response.get("id", response), response.get("version")


def test_each_schema_would_be_stored_differently_or_refused_today() -> None:
    for subject in {row["subject"].removesuffix("-normal") for row in REQUESTS} - {"refers"}:
        fresh = Registry()
        same = [
            fresh.json("POST", f"/subjects/{row['subject']}/versions{row['query']}", row["body"]).get("guid")
            == row["json"]["guid"]
            for row in REQUESTS
            if row["subject"].removesuffix("-normal") == subject
        ]
        assert not all(same), subject


def test_they_are_found_by_their_original_and_their_stored_text(registry: Registry) -> None:
    before = registry.records()
    for row in REQUESTS:
        stored, path = row["json"], f"/subjects/{row['subject']}"
        assert comparable(registry.json("GET", f"{path}/versions/{stored['version']}")) == comparable(stored)
        for query in [row["query"]] if row["subject"] == "both" else ["", NORMALIZE]:
            for body in (row["body"], {**row["body"], "schema": stored["schema"]}):
                for tail in ("", "/versions"):
                    assert identity(registry.json("POST", path + tail + query, body)) == identity(stored), (row, query)
    assert registry.records() == before


def test_they_keep_their_ids_in_further_subjects_and_after_a_deletion(registry: Registry) -> None:
    for number, row in enumerate(REQUESTS):
        path = f"/subjects/further-{number}/versions"
        assert identity(registry.json("POST", path + row["query"], row["body"])) == (row["json"]["id"], 1)
        assert registry.json("DELETE", f"{path}/1") == 1
        assert identity(registry.json("POST", path + row["query"], row["body"])) == (row["json"]["id"], 2)
    for subject in BY_SUBJECT.keys() - {"misspelt"}:  # another one refers to it
        for query in ("", "?permanent=true"):
            assert registry.request("DELETE", f"/subjects/{subject}{query}").status == 200
    restarted = Registry(registry.partition)
    for number, row in enumerate(REQUESTS):
        found = restarted.json("POST", f"/subjects/further-{number}{row['query']}", row["body"])
        assert (identity(found), found["schema"]) == ((row["json"]["id"], 2), row["json"]["schema"])


def test_they_can_be_compared_and_formatted(registry: Registry) -> None:
    for row in REQUESTS:
        path = f"/compatibility/subjects/{row['subject']}/versions?verbose=true"
        assert registry.json("POST", path, row["body"]) == {"is_compatible": True, "messages": []}, row
        assert registry.request("GET", f"/schemas/ids/{row['json']['id']}?format=serialized").status == 200


@pytest.mark.parametrize(
    ("subject", "old", "new", "status"),
    [
        ("required", ', "required": true', "", 200),
        ("required", '"string", "required": true', '"integer"', 409),
        ("required", '"a"', '"b"', 422),
        ("namespace", "my-co", "my_co", 200),
        ("misspelt", "google.protobuf.Timestmp t = 2;", "", 200),
        ("package-normal", "e = 1;", "e = 1; int32 more = 2;", 200),
    ],
)
def test_a_next_version_must_be_valid(registry: Registry, subject: str, old: str, new: str, status: int) -> None:
    body = BY_SUBJECT[subject]["body"]
    changed = {**body, "schema": body["schema"].replace(old, new)}
    assert registry.request("POST", f"/subjects/{subject}/versions", changed).status == status


def test_they_can_be_referred_to(registry: Registry) -> None:
    for kind, subject, text in (
        ("AVRO", "namespace", '["null", "my-co.x.R"]'),
        ("JSON", "required", '{"items": {"$ref": "other"}}'),
        ("PROTOBUF", "shapes", 'syntax = "proto3"; import "other"; message User { M m = 1; }'),
    ):
        body = {"schemaType": kind, "schema": text, "references": [{"name": "other", "subject": subject, "version": 1}]}
        assert registry.request("POST", f"/subjects/user-{kind}/versions", body).status == 200


def test_a_normalized_text_in_a_built_in_package_has_its_types() -> None:
    schema = parse("PROTOBUF", BY_SUBJECT["package-normal"]["json"]["schema"], (), False)
    assert isinstance(schema, ProtobufSchema)
    assert schema.messages()[0,].fields[0].enum_type.full_name == "confluent.demo.E"


def test_a_new_schema_is_not_taken_for_a_former_one(registry: Registry) -> None:
    """`0.7` is the former text of `0.70`, but this release has stored it."""
    path = "/subjects/new/versions"
    first = registry.json("POST", path, {"schemaType": "JSON", "schema": '{"maximum":0.7}'})
    second = Registry(registry.partition).json("POST", path, {"schemaType": "JSON", "schema": '{"maximum":0.70}'})
    assert identity(second) == (first["id"] + 1, 2)


ESCAPES = {
    "JSON": r'{"type":"string","pattern":"\\u001f\\\u001F"}',
    "AVRO": r'{"type":"enum","name":"E","doc":"\\u001f\\\u001F","symbols":["A"]}',
}
"""A backslash before `u001f`, which is no escape, and a backslash before the real control character."""


@pytest.mark.parametrize("kind", ESCAPES)
def test_what_only_looks_like_an_escape_keeps_its_case(kind):
    registry, lower = Registry(), ESCAPES[kind]
    registry.request("PUT", "/config", {"compatibility": "NONE"})
    for schema_id, text in enumerate((lower.replace("u001f", "u001F"), lower), 1):
        registry = Registry(registry.partition)
        stored = registry.json("POST", "/subjects/s/versions", {"schemaType": kind, "schema": text})
        assert (stored["id"], stored["schema"]) == (schema_id, text)


@pytest.mark.parametrize("headers", [(), (("klamm.text", b"2"),)], ids=["0.1", "0.2"])
@pytest.mark.parametrize("kind", ESCAPES)
def test_a_schema_whose_case_was_changed_keeps_its_id(kind, headers):
    stored = ESCAPES[kind].replace("u001f", "u001F")
    key = {"keytype": "SCHEMA", "subject": "s", "version": 1, "magic": 1}
    value = {"subject": "s", "version": 1, "id": 7, "schemaType": kind, "schema": stored, "deleted": False}
    partition = FakePartition()
    partition.append(build_batch([Record(0, 5, json.dumps(key).encode(), json.dumps(value).encode(), headers)]))
    registry = Registry(partition)
    for text in (ESCAPES[kind], stored):
        for path in ("/subjects/s", "/subjects/s/versions"):
            found = registry.json("POST", path, {"schemaType": kind, "schema": text})
            assert (identity(found), found["schema"]) == ((7, 1), stored)
