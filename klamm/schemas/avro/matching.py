"""Compares a stored Avro value with the value that a test's filter asks for.

Both are converted as for writing, so every form of a value finds it: `Decimal("12.5")`, 12.5 and "12.50".
"""

from __future__ import annotations

from typing import Any

from klamm.schemas.avro import logical
from klamm.schemas.avro.from_json import FromJson, Reading, fitting, named_branch
from klamm.schemas.avro.from_python import FromPython, as_confluent_writes, has_type_of, tuple_reading
from klamm.schemas.avro.schema import AvroSchema
from klamm.schemas.budget import spend
from klamm.schemas.exact_json import FromBase64, FromDecimal, FromObject
from klamm.schemas.json_matching import json_matches
from klamm.schemas.values import MismatchError, expected, is_same_scalar


class Matcher:
    """Compares one value in its readable form. Methods raise MismatchError if no value of the schema can match."""

    def __init__(self) -> None:
        self._stored, self._wanted = FromJson("number"), FromPython()

    def matches(self, schema: AvroSchema, shown: Any, wanted: Any) -> bool:
        spend()
        if isinstance(wanted, FromBase64):
            branch, value = _stored_reading(schema, shown) if schema.type_name == "union" else (schema, shown)
            if branch.type_name == "string":
                return bool(value == wanted.text)
        plain = self._wanted.plain_if_fitting(schema, wanted)
        if plain is not wanted and self.matches(schema, shown, plain):
            return True
        if schema.type_name == "union":
            stored = _stored_reading(schema, shown)
            if isinstance(wanted, dict | list):
                return self._container_in_union(schema, stored, wanted)
            return self._scalar_in_union(schema, stored, wanted)
        if schema.is_record:
            return self._record(schema, shown, wanted)
        if schema.of is None:
            return self._scalar(schema, shown, wanted)
        if schema.type_name == "array" and isinstance(wanted, list):
            pairs = zip(shown, wanted, strict=True)
            return len(shown) == len(wanted) and all(self.matches(schema.of, *pair) for pair in pairs)
        if schema.type_name == "map" and isinstance(wanted, dict):
            return all(key in shown and self.matches(schema.of, shown[key], item) for key, item in wanted.items())
        raise expected(schema.full_name, wanted)

    def check(self, schema: AvroSchema, wanted: Any) -> None:
        """Raise MismatchError if no value of the schema can match, whatever a record has."""
        spend()
        if schema.type_name == "union":
            self._check_union(schema, wanted)
        elif not schema.is_record and schema.of is None:
            if not (
                isinstance(wanted, FromObject) and as_confluent_writes(logical.logical_type(schema), wanted.source)
            ):
                self._wanted.datum(schema, wanted)
        elif not isinstance(wanted, list if schema.type_name == "array" else dict):
            raise expected(schema.full_name, wanted)
        else:
            items: Any = wanted.items() if isinstance(wanted, dict) else enumerate(wanted)
            for step, item in items:
                if schema.of is None and step not in schema.fields_by_name:
                    raise MismatchError(f"{schema.full_name} has no field {step[:100]}")
                try:
                    self.check(schema.of or schema.fields_by_name[step].schema, item)
                except MismatchError as error:
                    raise error.at(step) from None

    def _check_union(self, union: AvroSchema, wanted: Any) -> None:
        readings = [Reading(branch, wanted) for branch in union.branches]
        misfits = []
        for reading in [*_named_readings(union, wanted), *readings]:
            try:
                return self.check(*reading)
            except MismatchError as error:
                misfits.append((len(error.path), reading.branch.type_name != "null", error.reason, error.path))
        raise MismatchError(*max(misfits)[2:]) if misfits else expected("nothing", wanted)

    def _record(self, schema: AvroSchema, shown: dict[str, Any], wanted: Any) -> bool:
        if not isinstance(wanted, dict):
            raise expected(schema.full_name, wanted)
        results = []  # each field is compared, so that a misfit in any of them is noticed
        for name, item in wanted.items():
            if name not in schema.fields_by_name:
                raise MismatchError(f"{schema.full_name} has no field {name[:100]}")
            try:
                results.append(self.matches(schema.fields_by_name[name].schema, shown[name], item))
            except MismatchError as error:
                raise error.at(name) from None
        return all(results)

    def _container_in_union(self, union: AvroSchema, stored: Reading, wanted: Any) -> bool:
        readings = [Reading(branch, wanted) for branch in union.branches if _may_hold(branch, wanted)]
        readings += _named_readings(union, wanted)
        if not readings:
            raise expected(" or ".join(branch.full_name for branch in union.branches[:20]), wanted)
        for branch, inner in readings:
            try:
                if branch is stored.branch and self.matches(branch, stored.value, inner):
                    return True
            except MismatchError:
                if len(readings) == 1:
                    raise
        return False

    def _scalar_in_union(self, union: AvroSchema, stored: Reading, wanted: Any) -> bool:
        own_branches = []
        if isinstance(wanted, FromObject | FromDecimal | bytes):  # JSON lacks these types, so they are not ambiguous
            own_branches = [branch for branch in union.branches if has_type_of(branch, wanted)]
        if stored.branch in own_branches:
            # Confluent's serializer cuts off a time only for the first branch, so a later one must have all digits.
            is_exact = isinstance(wanted, FromObject) and stored.branch is not own_branches[0]
            try:
                return self._scalar(stored.branch, stored.value, str(wanted) if is_exact else wanted)
            except MismatchError:  # the value may fit another branch, such as a longer decimal
                return False
        try:
            reading, _ = self._wanted.choice(union, wanted)
        except MismatchError:
            if own_branches:  # a time that is too precise, which a serializer cuts off
                return False
            if isinstance(wanted, FromObject) and any(_is_cut_to_date(branch, wanted) for branch in union.branches):
                return _is_cut_to_date(stored.branch, wanted) and self._scalar(stored.branch, stored.value, wanted)
            raise
        if reading.branch is stored.branch:
            return self._scalar(stored.branch, stored.value, wanted)
        # Another serializer may have chosen another branch. Nothing is rounded for it: 2**53 + 1 is not a double.
        return not isinstance(wanted, FromObject | bytes) and json_matches(stored.value, wanted)

    def _scalar(self, schema: AvroSchema, shown: Any, wanted: Any) -> bool:
        meaning = logical.logical_type(schema)
        if type(shown) is int and meaning != "decimal":  # not converted, because fastavro can overflow an `int` field
            if type(wanted) is int:
                return shown == wanted
            stored: Any = shown
        else:
            stored = self._stored.datum(schema, shown)
        if isinstance(wanted, FromObject) and (texts := as_confluent_writes(meaning, wanted.source)):
            return any(stored == self._wanted.datum(schema, text) for text in texts)
        datum = self._wanted.datum(schema, wanted)
        if meaning == "decimal":  # a number has several encodings
            return int.from_bytes(stored, "big", signed=True) == int.from_bytes(datum, "big", signed=True)
        return json_matches(stored, wanted) if schema.type_name == "string" else is_same_scalar(stored, datum)


def _stored_reading(union: AvroSchema, shown: Any) -> Reading:
    """Return the branch of a value that klamm has read, which names it unless no earlier branch fits."""
    if named := named_branch(union, shown):
        return Reading(named, shown[named.full_name])
    branches = [branch for branch in union.branches if (branch.type_name == "null") == (shown is None)]
    return Reading(branches[0] if len(branches) == 1 else fitting(union, shown)[0], shown)


def _named_readings(union: AvroSchema, wanted: Any) -> list[Reading]:
    """Return the branch that a filter names, as `{"string": "a"}` and `("string", "a")` do, with its value."""
    if named := named_branch(union, wanted):
        return [Reading(named, wanted[named.full_name])]
    return [pair] if (pair := tuple_reading(union, wanted)) else []


def _is_cut_to_date(branch: AvroSchema, wanted: FromObject) -> bool:
    return logical.logical_type(branch) == "date" and bool(as_confluent_writes("date", wanted.source))


def _may_hold(branch: AvroSchema, wanted: Any) -> bool:
    if isinstance(wanted, list):
        return branch.type_name == "array"
    return branch.type_name == "map" or (branch.is_record and wanted.keys() <= branch.fields_by_name.keys())
