"""JSON Schema: validity, references and compatibility."""

from __future__ import annotations

import json
from typing import Any

import pytest

from klamm.schemas.json_schema.kind import JsonSchema, parse
from klamm.schemas.parsed import InvalidSchemaError, Referenced
from tests.registry.recorded import rows


def schema(tree: Any, *referenced: Referenced) -> JsonSchema:
    return parse(tree if isinstance(tree, str) else json.dumps(tree), referenced, True)


def test_compatibility_of_recorded_pairs() -> None:
    count = 0
    for row in rows("pairs-json"):
        old, new = parse(row["old"], (), False), schema(row["new"])
        for policy in ("", "_LENIENT"):
            backward = new.problems(old, ("new", "old"), is_lenient=bool(policy))
            forward = old.problems(new, ("old", "new"), is_lenient=bool(policy))
            for level, found in (("BACKWARD", backward), ("FORWARD", forward), ("FULL", forward + backward)):
                recorded = row.get(level + policy)
                if not isinstance(recorded, list):
                    continue  # Confluent's registry had an internal error
                assert found == [text for text in recorded[1] if text.startswith("{errorType")], row["why"]
                assert recorded[0] == (not found)
                count += 1
    assert count > 8000


@pytest.mark.parametrize(
    ("tree", "reason"),
    [
        ("{", "invalid JSON"),
        ([], "# must be an object or a boolean"),
        ({"type": "nonsense"}, "#/type must be one of array"),
        ({"type": [5]}, "#/type must be one of"),
        ({"properties": 5}, "#/properties must be an object"),
        ({"properties": {"a": 5}}, "#/properties/a must be an object or a boolean"),
        ({"anyOf": {}}, "#/anyOf must be an array"),
        ({"$ref": "#/definitions/none"}, "#/definitions/none refers to nothing"),
        ({"$ref": "other.json"}, "other.json refers to nothing"),
        ({"$ref": "#anchor"}, "there is no such anchor"),
        ({"$ref": 5}, "#/$ref must be a string"),
        ({"items": {"minimum": "a"}}, "#/items/minimum must be a number"),
        ({"multipleOf": 0}, "must be more than 0"),
        ({"maxLength": -1}, "#/maxLength must be a number from 0 on"),
        ({"required": [1]}, "#/required must be an array of names"),
        ({"enum": "a"}, "#/enum must be an array"),
        ({"pattern": "["}, "#/pattern is not a regular expression"),
        ({"patternProperties": {"(": {}}}, "is not a regular expression"),
        ({"pattern": "a{99999999999999999999}"}, "#/pattern is not a regular expression"),
        ({"dependencies": {"a": "b"}}, "#/dependencies/a must be an object or a boolean"),
        ({"dependencies": {"a": {"properties": 5}}}, "#/dependencies/a/properties must be an object"),
        ({"dependentRequired": {"a": "b"}}, "#/dependentRequired/a must be an array of names"),
        ({"$id": "http://a/b", "items": {"$ref": "http://[x"}}, "http://[x refers to nothing"),
        ({"a": [{}], "$ref": "#/a/" + "1" * 5000}, "refers to nothing"),
    ],
)
def test_invalid_schema(tree: Any, reason: str) -> None:
    with pytest.raises(InvalidSchemaError) as caught:
        schema(tree)
    assert reason in str(caught.value)


@pytest.mark.parametrize(
    ("pattern", "name", "matches"),
    [
        ("^S_", "S_1", True),
        ("^S_", "xS_1", False),
        (r"\.json$", "a.json", True),
        ("(?i)straße", "in der STRAßE", True),
        (r"^\u0041", "AB", True),  # Python knows this, and look-aheads; RE2 does not
        ("^(?!x-)", "y-1", True),
        ("^(?!x-)", "x-1", False),
        ("^(?!x-)[a-z]+_[a-z]+_[a-z]+$", "some_long_name", True),
        (r"^\p{javaMirrored}", "a", False),
        # With Python's matcher alone these would take years.
        ("^(a+)+$", "a" * 60 + "!", False),
        ("^(a+)+$", "a" * 60, True),
        ("^(?=(a+)+$)", "a" * 60 + "!", False),
        ("^(?!b)a*a*a*a*a*a*a*a*$", "a" * 300 + "!", False),
    ],
)
def test_properties_that_an_expression_matches(pattern: str, name: str, matches: bool) -> None:
    """A new property may be of another type than an expression says for it, unless that matches."""
    old = schema({"type": "object", "patternProperties": {pattern: {"type": "string"}}, "additionalProperties": False})
    new = schema(
        {
            "type": "object",
            "properties": {name: {"type": "string"}},
            "patternProperties": {pattern: {"type": "string"}},
            "additionalProperties": False,
        }
    )
    problems = old.problems(new, ("new", "old"), is_lenient=False)
    assert ("PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL" in str(problems)) == (not matches)


def shared_types(levels: int, last: str) -> dict[str, Any]:
    """Each type is used twice by the one before it, and once by the last one."""
    types: dict[str, Any] = {
        f"t{i}": {"type": "object", "properties": {key: {"$ref": f"#/definitions/t{i + 1}"} for key in "ab"}}
        for i in range(levels)
    }
    types[f"t{levels}"] = {"type": "object", "properties": {"x": {"type": last}, "y": {"$ref": "#/definitions/t0"}}}
    return {"definitions": types, "$ref": "#/definitions/t0"}


def test_shared_types_are_compared_once() -> None:
    old = schema(shared_types(40, "string"))
    assert schema(shared_types(40, "string")).problems(old, ("new", "old"), is_lenient=False) == []
    problems = schema(shared_types(40, "boolean")).problems(old, ("new", "old"), is_lenient=False)
    assert 0 < len(problems) <= 1000
    assert "TYPE_CHANGED" in problems[0]
    few = schema(shared_types(1, "boolean")).problems(schema(shared_types(1, "string")), ("", ""), is_lenient=False)
    assert [text.partition("#")[2].partition("'")[0] for text in few] == [
        "/properties/a/properties/x",
        "/properties/b/properties/x",
    ]


def test_a_failed_alternative_leaves_no_assumption() -> None:
    """`inner` refers back to the alternative that fails, so it is only compatible as long as that is assumed."""

    def recursive(kind: str) -> dict[str, Any]:
        inner = {"type": "object", "properties": {"back": {"$ref": "#/definitions/outer"}}}
        outer = {"type": "object", "properties": {"a": {"$ref": "#/definitions/inner"}, "z": {"type": kind}}}
        one_of = [{"$ref": "#/definitions/outer"}, {"type": "null"}]
        properties = {"first": {"oneOf": one_of}, "second": {"$ref": "#/definitions/inner"}}
        return {"definitions": {"inner": inner, "outer": outer}, "type": "object", "properties": properties}

    problems = schema(recursive("string")).problems(schema(recursive("number")), ("new", "old"), is_lenient=False)
    assert any("#/properties/second/properties/back/properties/z" in problem for problem in problems)


def test_a_boolean_for_required_in_a_stored_schema_is_ignored() -> None:
    old = parse('{"type": "object", "required": true, "properties": {"a": {}}}', (), False)
    new = schema({"type": "object", "properties": {"a": {}, "b": {}}})
    assert new.problems(old, ("new", "old"), is_lenient=False) == []


def test_large_numbers_are_compared() -> None:
    old, new = schema({"type": "number", "multipleOf": 10**400}), schema({"type": "number", "multipleOf": 0.5})
    assert "MULTIPLE_OF_CHANGED" in new.problems(old, ("new", "old"), is_lenient=False)[0]


def test_an_imported_schema_may_be_invalid_until_it_is_compared() -> None:
    old = parse('{"properties":{"a":{"$ref":null}}}', (), False)
    assert old.text == '{"properties":{"a":{"$ref":null}}}'
    with pytest.raises(InvalidSchemaError, match="must be a string"):
        schema({}).problems(old, ("new", "old"), is_lenient=False)


@pytest.mark.parametrize("pattern", [r"\p{L}+", r"^(?<year>\d+)$", r"\cA"])
def test_patterns_of_other_languages_are_valid(pattern: str) -> None:
    assert schema({"pattern": pattern}).text == json.dumps({"pattern": pattern}, separators=(",", ":"))


@pytest.mark.parametrize(
    "reference",
    [
        "part.json",
        "http://example.com/dir/part.json",
        "part.json#/definitions/city",
        "part.json#town",
        "#/definitions/c",
    ],
)
def test_references_are_followed(reference: str) -> None:
    city = {"type": "string", "$anchor": "town"}
    part = schema({"$id": "http://example.com/dir/part.json", "type": "string", "definitions": {"city": city}})
    whole = {"$id": "http://example.com/dir/whole.json", "properties": {"a": {"$ref": reference}}}
    whole["definitions"] = {"c": {"type": "string"}}
    new = schema(whole, Referenced("http://example.com/dir/part.json", part))
    assert new.problems(schema({"properties": {"a": {"type": "string"}}}), ("new", "old"), is_lenient=False) == []
    (problem,) = new.problems(schema({"properties": {"a": {"type": "integer"}}}), ("new", "old"), is_lenient=False)
    assert "TYPE_CHANGED" in problem


def test_a_reference_to_itself_is_refused() -> None:
    loop = schema({"$ref": "#/definitions/a", "definitions": {"a": {"$ref": "#/definitions/a"}}})
    with pytest.raises(InvalidSchemaError, match="refers to itself"):
        loop.problems(loop, ("new", "old"), is_lenient=False)
