"""A filter says what it could not compare, and is silent about what is normal."""

import itertools
import json
import sqlite3
from datetime import UTC, datetime

import pytest

from klamm.client.reading import Consumed
from klamm.findings import Kind
from klamm.http.message import Response
from klamm.kproto.records import Record
from klamm.record_tools.deserializers import Decoders
from klamm.record_tools.filter_compiler import parse_filter
from klamm.record_tools.selection import Selection
from klamm.runtime.steps import run_to_completion
from klamm.schemas.lookup import Schemas

NAMES = ["Ann Lee", "Ben Ode", "Cy Roe"]
ORDERS = [
    {
        "id": number,
        "name": NAMES[number % 3],
        "status": "done" if number % 6 else "failed",
        "items": [{"sku": f"A-{number % 3}"}],
        "payload": '{"inner": 1}',
        "total": "n/a" if number == 5 else number,
        "customer": {"order_ref": number, "line1": "x"},
    }
    | ({} if number % 20 else {"error": "timeout"})
    for number in range(60)
]
LONG = (20_000_000).to_bytes(8)


def records_of(values, key=None, headers=()):
    encoded = [json.dumps(value).encode() if isinstance(value, dict) else value for value in values]
    return [Consumed(("t", 0), Record(offset, 0, key, data, headers), False) for offset, data in enumerate(encoded)]


def registry(status=200):
    """Return a registry in which every id is an Avro record with one string."""
    schema = json.dumps({"type": "record", "name": "User", "fields": [{"name": "name", "type": "string"}]})

    def respond(request):
        content = ["."] if request.path == "/contexts" else {"schema": schema}
        return Response(status, json.dumps(content).encode())

    return respond


def search(text, records, *, is_done=True, registry=None):
    """Return the selected offsets and the selection. It reads in steps, as the commands do."""
    selection = Selection(parse_filter(text), Decoders(Schemas(registry)))
    offsets = []
    for start in range(0, len(records), 50):
        offsets += [each.record.offset for each in run_to_completion(selection.matching(records[start : start + 50]))]
    if is_done is not None:
        selection.review(is_done=is_done)
    return offsets, selection


def warnings_of(text, records, **options):
    return search(text, records, **options)[1].warnings


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("value.stauts!=done", "it was true for 60 records. A record has the similar name status"),
        ("value.customer.orderRef=1", "false for 60 records. A record has the similar name order_ref"),
        ("value.nope=1 or value.nope=2", "never found value.nope"),
        ("value.eror is null", "similar name error"),
        ("-headers.trace_id:x", "true for 60 records. A record has the similar name trace-id"),
        ("key.id=7", "No key was a JSON object"),
        ("value.items.sku=A-1", "value.items[0].sku"),
        ("value.payload.inner=1", "value.payload is a string with JSON"),
        ("-value.error=null", "true where value.error is missing, in 57 of 60 records"),
        ("-value.error=null", "`value.error is not null`"),
        ("value.error=null", "in 57 of 60 records. To match them too, write `value.error is null`"),
        ("value.total>10", 'could not compare 1 of 60 records, in which value.total is a text, such as "n/a"'),
        ("value.id<2020-01-01", "could not compare 60 of 60 records, in which value.id is a number"),
        ("value.items=A-1", "value.items is a list"),
        ("key>5", "key is a text"),
        ("value.name=Ann Lee", 'value.name="Ann Lee"'),
        ("value.name!=Ann Lee", 'value.name!="Ann Lee"'),
        ("-value.name:ann lee", '-value.name:"ann lee"'),
        ("value.name!=Zed Fox", 'value.name!="Zed Fox"'),
        ("value.status!=not sent", 'value.status!="not sent"'),
        ("key=a b", 'key="a b"'),
        ("headers.trace-id=c d", 'headers.trace-id="c d"'),
        ("value.id=7 or 8", "`or value.id=8`"),
        ("offset=7 or 700 or 9", "`or offset=9`"),
        ("value.status!=Done", 'true for all 60 records with value.status, which has values such as "done"'),
        ("value.status!=done,failed", "values such as"),
        ("value.status=done;", 'such as "done"'),
        ("value.status=~don", 'such as "done"'),
        ("value.status!=faild", 'such as "failed"'),
        ("value.status!=3", "values such as"),
        ("value.id=10..20", "false for all 60 records with value.id, which has values such as 0"),
        ("value.status!=done or value.status!=failed", "is always true"),
        ("value.name>2024-1-1", "letter by letter"),
        ("value.name>90s", "letter by letter"),
        ("timestamp>20261224", "2026-12-24"),
        ("value.@id is not null", "write value.@id!=null"),
    ],
)  # fmt: skip
def test_a_doubtful_term_gets_one_warning_with_its_facts(text, said):
    warnings = warnings_of(text, records_of(ORDERS, b"a b", (("trace-id", b"c d"),)))
    assert sum(said in warning for warning in warnings) == 1
    assert len(warnings) == 1 or "@" in text


@pytest.mark.parametrize(
    "text",
    [
        "value.error=timeout", "value.error!=timeout", "value.error is not null", "value.error is null",
        "value.id=7 value.error=timeout", "ben value.id=1 value.error:x", "value.id!=null", "value=null",
        "value.items!=null", "value.items:A-1", "value.items[0].sku=A-1", 'value.name!="Ann Lee"', "value.name:Ann Lee",
        "value.status!=done timeout", "value.status=failed ann", "value.id!=700 ann", "value.name!=Zed and Fox",
        "value.status=sent", "value.id=700", "value.id=7.0", "value.status!=done value.status!=failed",
        'value.id=7 or "8"', "value.status=failed or timeout", "value.status=done or failed",
    ],
)  # fmt: skip
def test_an_ordinary_filter_gets_no_warning(text):
    assert warnings_of(text, records_of([*ORDERS, None, b"[INFO] started"])) == []


@pytest.mark.parametrize(
    ("text", "is_mistake"),
    [
        *((text, True) for text in [
            "value.stauts!=done", "value.eror!=null", "key.id=7", "value.items.sku=A-1", "value.items=A-1",
            "value.name=Ann Lee", "value.id=7 or 8", "value.status!=Done", "value.status!=done or value.status!=failed",
            "timestamp>20261224", "-status=done", "status=failed", "customer.line1:x", "trace-id=c", "ann id>5",
            "value.stauts=done or value.status=failed", "value.status=Done or value.status=failed",
        ]),
        *((text, False) for text in [
            "value.retried!=true", "value.error=null", "value.total>10", "value.name!=Zed Fox", "value.name>90s",
            "level=warn", '"status=failed"', "error=late", "-error=late", "value.status=sent",
            "value.customer.orderRef=1 or value.customer.order_ref=1", "value.status=Done or value.status=done",
            "value.status!=Done value.status!=done",
        ]),
    ],
)  # fmt: skip
def test_a_filter_is_mistaken_only_if_correct_use_cannot_look_the_same(text, is_mistake):
    records = records_of(ORDERS, b"a b", (("trace-id", b"d"),))
    if "late" in text:  # one record, far behind the first, shows that this text is meant
        records += records_of([*ORDERS * 20, {"id": 1, "log": "error=late"}])
    mistakes, _ = search(text, records)[1].verdict(is_done=True)
    assert {each.kind for each in mistakes} == ({Kind.FILTER} if is_mistake else set())


def test_unequal_to_null_needs_the_field():
    records = records_of([{"e": 1}, {"e": None}, {}, None])
    assert search("value.e!=null", records)[0] == [0]
    assert search("-value.e!=null", records)[0] == [1, 2, 3]
    assert search("headers.e!=null", records)[0] == []
    assert search("value!=null", records)[0] == [0, 1, 2]


@pytest.mark.parametrize(
    ("text", "values", "said"),
    [
        ("value.f=1", [True], "such as true"),
        ("value.f=false", [True], ""),
        ("value.f=2024-08-24", ["2024-08-24T10:00:00Z"], "such as"),
        ("value.f=2024-08-24", ["2024-08-24T10:00:00Z", "2024-08-24T00:00:00Z"], ""),
        ("value.f=Anna", ["Anne", "Ben"], ""),
        ("value.f=Paid", ["paid", "Paid"], ""),
        ("value.f=Paid", ["paid"] * 1500 + ["Paid"], ""),
        ("value.f=n/a", [1] * 1500 + ["n/a"], ""),
        ("value.f=Paid", ["paid"] * 1500, "all 1,500 records"),
    ],
    ids=lambda each: str(each)[:30],
)
def test_a_value_is_doubtful_only_if_it_has_narrowly_missed_every_record(text, values, said):
    warnings = warnings_of(text, records_of([{"f": value} for value in values]))
    assert [said in warning for warning in warnings] == [True] * bool(said)


def test_an_empty_topic_gets_no_warning():
    assert warnings_of("value.nope!=null headers.nope=1", []) == []


def test_a_numbered_name_is_no_typo():
    (warning,) = warnings_of("value.customer.line2=x", records_of(ORDERS))
    assert "similar" not in warning


def test_records_that_are_not_valid_json_are_counted():
    (warning,) = warnings_of("value.id=7", records_of([*ORDERS, b"{'id': 7}", b"\x08\x07\x12\x01x"]))
    assert "false for 2 of 62 records whose value is not valid JSON, such as t-0, offset 60" in warning


def test_a_record_counts_once_although_its_test_waits_for_a_schema():
    records = records_of([{"a": 1}, {}], key=b"\0\0\0\0\1\x06Ann")
    (warning,) = warnings_of("-value.a=null key.name=Ann", records, registry=registry())
    assert "in 1 of 2 records" in warning


@pytest.mark.parametrize(
    ("text", "count", "is_done", "warns"),
    [
        ("value.nope!=1", 999, None, False),
        ("value.nope!=1", 1000, None, True),
        ("value.nope!=1 value.status=failed", 1000, None, False),
        ("value.nope=1", 1000, None, False),
        ("-value.nope=null", 1000, None, True),
        ("value.nope!=1", 99, False, False),
        ("value.nope!=1", 100, False, True),
        ("value.nope=1", 100, False, False),
        ("value.stauts=done", 1, False, True),
        ("value.nope=1", 1, True, True),
        ("value.status!=done refused", 1, False, False),
    ],
)
def test_before_the_end_a_missing_field_needs_more_evidence(text, count, is_done, warns):
    records = records_of(itertools.islice(itertools.cycle(ORDERS), count))
    assert len(warnings_of(text, records, is_done=is_done)) == warns


def test_is_null_selects_what_sqlite_selects():
    values = [{"e": None}, {}, {"e": 0}, {"e": ""}, {"e": "null"}, {"e": False}, {"e": {"f": None}}, {"e": {"f": []}}]
    database = sqlite3.connect(":memory:")
    for path, test, negation in itertools.product(["e", "e.f"], ["is null", "IS  NOT NULL"], ["", "not "]):
        query = f"select {negation} json_extract(?, '$.{path}') {test}"
        meant = [n for n, value in enumerate(values) if database.execute(query, [json.dumps(value)]).fetchone()[0]]
        assert search(f"{negation}value.{path} {test}", records_of(values))[0] == meant
    database.close()


def test_is_null_remains_a_search_where_it_was_one():
    records = records_of([b"the key is null", b"value.@id is null", b"other"])
    assert search("key is null", records)[0] == [0]
    assert search("value.@id is null", records)[0] == [1]


@pytest.mark.parametrize("text", ["value is null", "value is not null", "value.@id is null", "value.@id is not null"])
def test_the_advice_for_a_test_of_null_selects_what_was_meant(text):
    records = records_of([b'{"@id": 1}', None])
    warning = search(text, records)[1].warnings[0]
    assert search(warning.rpartition("write ")[2], records)[0] == ([0] if "not" in text else [1])


def test_a_timestamp_is_compared_with_a_time():
    midnight = int(datetime(2026, 12, 24, tzinfo=UTC).timestamp() * 1000)
    records = [Consumed(("t", 0), Record(n, midnight + n - 1, None, None), False) for n in range(3)]
    assert search("timestamp>2026-12-24", records)[0] == [2]
    assert search("timestamp<2026-12-24T01:00+01:00", records)[0] == [0]
    assert search('timestamp="2026-12-24 00:00"', records)[0] == [1]


@pytest.mark.parametrize("extra", ["", ', "n": NaN', ', "del": "\x7f"'])
@pytest.mark.parametrize("start", ["", "\ufeff", " "])
@pytest.mark.parametrize("is_escaped", [False, True])
def test_a_word_finds_what_a_field_finds(extra, start, is_escaped):
    name = json.dumps("Müllerstraße", ensure_ascii=is_escaped)
    records = records_of([f'{start}{{"name": {name}{extra}}}'.encode()])
    for word in "müller", "STRASSE":
        if search(f"value.name:{word}", records)[0]:
            assert search(word, records)[0] == search(f"value:{word}", records)[0] == [0]
        else:
            assert start and "del" in extra  # shown as hex


@pytest.mark.parametrize(
    ("text", "key", "value", "status", "is_undecoded"),
    [
        ("timeout", LONG, b"x", None, False),
        ("timeout", LONG, b"x", 200, False),
        ("key=20000000", LONG, b"x", None, False),
        ("value>=20000000", None, LONG, None, False),
        ("value>5", None, LONG, 200, False),
        ("timeout", LONG, b"x", 500, True),
        ("key.id=7", LONG, b"x", 200, True),
        ("key!=20000", LONG, b"x", None, True),  # Avro's long 20,000 has 8 bytes with its schema id
        ("key<20000000", LONG, b"x", None, True),
        ("key<20000000", LONG, b"x", 200, False),
        ("100000", LONG, b"x", None, True),
        ("NO", LONG, b"x", None, True),
        ("timeout", None, LONG, None, True),
        ("timeout", LONG + b"x", b"x", None, True),
    ],
)
def test_a_long_is_not_taken_for_a_schema_id(text, key, value, status, is_undecoded):
    _, selection = search(text, records_of([value], key), registry=status and registry(status))
    assert selection.has_undecoded == is_undecoded
    assert len(selection.warnings) == is_undecoded


def verdict_of(text, values):
    """Return the numbers of evident mistakes and of other warnings."""
    _, selection = search(text, records_of(values))
    return tuple(map(len, selection.verdict(is_done=True)))


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("value.zone=us-east-1b", (0, 1)),
        ("value.tenant=shop-b", (0, 1)),
        ("value.cur!=USDT", (0, 1)),
        ("value.cur!=USD", (0, 0)),
        ("value.release=v11.0", (0, 0)),
        ("value.tone=low", (0, 1)),
        ("value.tone is null", (0, 1)),
        ("value.tenant=shpo-a", (1, 0)),
        ("value.tenant=shop_a", (1, 0)),
        ("value.cur!=usdc", (1, 0)),
        ("value.tennant=shop-a", (1, 0)),
    ],
)
def test_a_replaced_letter_is_no_evident_mistake(text, expected):
    value = {"zone": "us-east-1a", "tenant": "shop-a", "cur": "USDC", "release": "v1.10"}
    assert verdict_of(text, [value] * 20) == expected


def test_a_clear_typo_is_found_beside_a_name_with_a_replaced_letter():
    assert verdict_of("value.stats=a", [{"state": "a", "status": "a"}]) == (1, 0)
    assert verdict_of("value.s=stauts", [{"s": "state"}, {"s": "status"}] * 2) == (1, 0)


@pytest.mark.parametrize("poison", [b"not json", b'{"cut', b"\xff\xfe", b"[1]", b'"{\\"reason\\": 1}"'])
def test_a_few_poison_records_do_not_show_that_a_topic_has_no_objects(poison):
    assert verdict_of("value.reason=timeout", [poison] * 9) == (0, 1)
    assert verdict_of("value.reason=timeout", [poison] * 10) == (1, 0)
