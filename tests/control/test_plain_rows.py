"""The shortcuts for plain JSON must return what the general code returns."""

import enum
import random
from datetime import date
from decimal import Decimal

from klamm.control.topic_data.plain_rows import plain_record
from klamm.schemas.exact_json import Number, read_exact, read_small_object, write_exact
from klamm.schemas.record_json import doubt_about_unit, from_object, from_python


class Size(enum.IntEnum):
    LARGE = 3


PLAIN = [None, True, 0, -7, 1 << 70, 1.10, -0.0, 1e22, float("nan"), float("-inf"), "", 'a"\\\n\x7f', "größe", "YQ=="]
OTHER = [
    b"raw",
    bytearray(b"raw"),
    "\ud800",
    Decimal("1.10"),
    *map(Number, ["1.10", "1.1", "-0", "1e22", "1e+22", "NaN", "1e999"]),
    Size.LARGE,
    date(2026, 1, 2),
    (1, 2),
    {1},
]


def random_data(chance, depth=0):
    kind = chance.choice(["plain"] * 8 + ["other"] + ["object", "object", "list"] * (3 - depth))
    if kind == "object":
        names = chance.choices(["a", "b", "ü", "a", "b", "ü", "base64", 1, None], k=chance.randrange(3))
        return {name: random_data(chance, depth + 1) for name in names}
    if kind == "list":
        return [random_data(chance, depth + 1) for _ in range(chance.randrange(3))]
    return chance.choice(PLAIN if kind == "plain" else OTHER)


def random_fields(chance):
    pair = chance.choice(["h", "h", "ü", "\ud800", 1]), random_data(chance)
    choices = {
        "key": random_data(chance),
        "value": random_data(chance),
        "headers": chance.choice([dict([pair]), [pair, pair], [list(pair)], [(*pair, 1)], ["ab"], None, "ab"]),
        "partition": chance.choice([None, 0, 3, (1 << 31) - 1, 1 << 31, -1, True, "1"]),
        "timestamp": chance.choice([None, 0, 5, 10**9 - 1, 10**9, 2 * 10**12, 2 * 10**12, 1 << 63, True, 5.0]),
    }
    fields = {name: each for name, each in choices.items() if chance.random() < 0.5}
    return fields | chance.choice([{}] * 9 + [{"vaule": 1}])


def test_a_plain_record_equals_the_general_one():
    chance = random.Random(1)
    accepted_count = 0
    for _ in range(5000):
        fields = random_fields(chance)
        if (record := plain_record(fields)) is not None:
            accepted_count += 1
            assert record == from_object(from_python({"value": None, **fields})), fields
            assert not doubt_about_unit("timestamp", record.timestamp_ms)
    assert 1000 < accepted_count < 4000


def test_json_that_contains_itself_is_declined():
    value = []
    value.append(value)
    assert plain_record({"value": value}) is None


def test_a_small_object_is_read_exactly_or_declined():
    chance = random.Random(1)
    whole = '{"a": [1.10, -0, 7, {"ü": null}], "b": "\\u00e4"}'.encode()
    accepted_count = 0
    for _ in range(2000):
        position = chance.randint(0, len(whole))
        inserted = chance.choice([b"", b" ", b"}", b"NaN", b"\xff", b"\0", b"1"])
        data = whole[:position] + inserted + whole[position + chance.choice([0, 1, 100]) :]
        if (tree := read_small_object(data)) is not None:
            accepted_count += 1
            assert write_exact(tree) == write_exact(read_exact(data.decode())), data
    assert 100 < accepted_count < 1900
