"""The registry finds the target of a `$ref` from the nearest `$id`."""

import pytest

from klamm.schemas.json_schema.documents import Documents
from klamm.schemas.parsed import InvalidSchemaError

RIGHT, WRONG = {"title": "right"}, {"title": "wrong"}


@pytest.mark.parametrize(
    ("reference", "beside"),
    [
        ("#/$defs/amount", {"$defs": {"amount": RIGHT}}),
        ("tax.json", {"$defs": {"tax": RIGHT | {"$id": "tax.json"}}}),
        ("../tax.json#/$defs/rate", {}),
        ("#cents", {"$defs": {"a": RIGHT | {"$dynamicAnchor": "cents"}}}),
        ("#/$defs/only-at-the-root", {}),
    ],
)
def test_the_nearest_id_is_the_base(reference, beside):
    holder = {"$ref": reference}
    definitions = {
        "amount": WRONG | {"$anchor": "cents"},
        "tax": WRONG | {"$id": "tax.json", "$defs": {"rate": RIGHT}},
        "only-at-the-root": RIGHT,
        "money": {"$id": "money/index.json", "properties": {"enum": holder}, **beside},
    }
    target, _ = Documents({"$id": "https://example.com/order.json", "$defs": definitions}, {}).find(holder)
    assert target["title"] == "right"


@pytest.mark.parametrize("reference", ["#/none", "#/allOf/x", "#/allOf/7", "#/minimum/a", "#none", "other", "//["])
def test_a_reference_to_nothing(reference):
    holder = {"$ref": reference}
    with pytest.raises(InvalidSchemaError, match="refers to nothing"):
        Documents({"allOf": [holder], "minimum": 1}, {}).find(holder)


def test_nested_ids_cannot_grow_without_limit():
    schema = holder = {"$ref": "#"}
    for _ in range(5):
        schema = {"$id": "a" * 9000 + "/", "not": schema}
    with pytest.raises(InvalidSchemaError, match="too long"):
        Documents(schema, {}).find(holder)
