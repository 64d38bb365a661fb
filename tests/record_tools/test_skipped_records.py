"""A selection skips plain text that lacks a filter's words. That must change neither its matches nor its warnings."""

import random

from klamm.kproto.record_search import find_candidates
from klamm.kproto.records import Record
from klamm.record_tools.deserializers import Decoders
from klamm.record_tools.filter_compiler import parse_filter
from klamm.record_tools.selection import Selection
from klamm.runtime.steps import run_to_completion
from klamm.schemas.lookup import Schemas

FIELDS = [
    None, b"", b"hay", b"hay", b"hay", b"hay", b"A NeEdle", b"need", b'{"Id": 7}', b'{"id": 42}', b"4\t2", b"abcd",
    b'"n\\u0065edle"', "Stra\u00dfe".encode(), "\u212aey".encode(), (42).to_bytes(4), (-42).to_bytes(8, signed=True),
    b"\x7f\x7f\x7f\x7f", b"\0\0\0\0\1hay", b"\0\3\0\1g",
]  # fmt: skip
HEADER_NAMES = ["trace", "trace", "NEEDLE", "stra\u00dfe", "__value_schema_id"]
TERMS = [
    "needle", "NEED", "strasse", "key", "42", "213", "61", '"61 62"', "group", "stra\u00dfe", '""', "-needle",
    "key:42", "value:needle", "headers:needle", "value.id=7", "value=42", "key!=hay",
]  # fmt: skip


def random_record(chance, offset):
    headers = tuple((chance.choice(HEADER_NAMES), chance.choice(FIELDS)) for _ in range(chance.choice([0, 0, 1])))
    return Record(offset, 0, chance.choice(FIELDS[:4] * 5 + FIELDS), chance.choice(FIELDS), headers)


def outcome(text, topic, names, records, *, may_skip):
    record_filter = parse_filter(text)
    if not may_skip:
        record_filter = record_filter._replace(words=())
    selection = Selection(record_filter, Decoders(Schemas(None), names))
    matches = run_to_completion(selection.matching_indexes((topic, 0), records))
    selection.review(is_done=True)
    return matches, selection.warnings


def test_skipping_changes_no_result():
    skipped_count = 0
    for seed in range(1000):
        chance = random.Random(seed)
        alternatives = [chance.sample(TERMS, chance.choice([1, 1, 2])) for _ in range(chance.choice([1, 1, 2]))]
        text = " or ".join(" ".join(terms) for terms in alternatives)
        topic = chance.choice(["t", "t", "t", "__consumer_offsets"])
        names = chance.choice([("auto", "auto")] * 4 + [("auto", "hex"), ("int", "auto")])
        records = [random_record(chance, offset) for offset in range(12)]
        expected = outcome(text, topic, names, records, may_skip=False)
        assert outcome(text, topic, names, records, may_skip=True) == expected, (seed, text)
        if words := parse_filter(text).words:
            skipped_count += len(records) - len(find_candidates(records, words))
    assert skipped_count > 500
