"""The pages' JavaScript: JSON handling, command snippets, and resending records."""

from __future__ import annotations

import base64
import json
import shlex
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

import klamm.console
from tests.console.running import Console

PAGES = Path(klamm.console.__file__).parent / "pages"
BAD = "0; $(id) `id` 'x"
PROGRAM = f"""
globalThis.location = {{ href: "http://127.0.0.1:9021/console/topics" }};
const found = await import({json.dumps((PAGES / "snippets.js").as_uri())});
const bad = {json.dumps(BAD)};
const reset = (to) => found.forReset(null, {{ group: bad, topic: bad, to }});
console.log(JSON.stringify([
  ...found.forRecords(null, {{ topic: bad, partitions: bad, start: `offset:${{bad}}`, limit: bad }}),
  ...found.forGroup(null, bad), ...reset(`offset:${{bad}}`), ...reset(`by:${{bad}}`), ...reset(`time:${{bad}}`),
]));
"""


pytestmark = [
    pytest.mark.skipif(shutil.which("node") is None, reason="Node.js executes the pages' code"),
]


def result_of(program: str) -> Any:
    command = ["node", "--no-warnings", "--input-type=module"]
    return json.loads(
        subprocess.run(command, input=program.encode(), check=True, capture_output=True, timeout=60).stdout
    )


def test_values_are_quoted() -> None:
    found = result_of(PROGRAM)
    commands = [text for name, text in found if name.startswith("kafka-")]
    assert len(commands) == 5
    for text in commands:
        words = shlex.split(text)
        assert BAD in words
        assert not {"$(id)", "`id`"} & set(words), text
    (program,) = (text for name, text in found if name == "Python")
    compile(program, "snippet", "exec")


def called(module: str, function: str, calls: list[list[Any]], page: str = "http://127.0.0.1/console/") -> list[Any]:
    """The results of a function of the pages, with "?" for undefined."""
    return list(
        result_of(f"""
globalThis.location = {{ href: {json.dumps(page)} }};
const page = await import({json.dumps((PAGES / module).as_uri())});
const results = {json.dumps(calls)}.map((call) => ({function})(...call));
console.log(JSON.stringify(results.map((result) => (result === undefined ? "?" : result))));
""")
    )


def test_fields_of_json() -> None:
    text = '{"id": 12345678901234567890.10, "a.b": "\\\\", "a": {"c\\"": [1, {"d": null}], "": "]"}, "idle": 1e400 }'
    cases = [
        (text, "value.id", "12345678901234567890.10"),
        (text, "value.idle", "1e400"),
        (text, "value.a.b", '"\\\\"'),
        (text, 'value.a.c"[1].d', "null"),
        (text, 'value.a.c"', '[1, {"d": null}]'),
        (text, "value.a.none", None),
        (text, "value.id.deeper", None),
        (text, "headers.trace", '"ab"'),
        (text, "headers.twice", '["a",null]'),
        (text[:15], "value.id", "?"),
        (text[:-6], "value.idle", "?"),
        (text[:-6], "value.a.none", None),
        (text[:-6], "value.id", "12345678901234567890.10"),
        ("[" * 20_000, "value[0][0]", "?"),
    ]
    headers = [["twice", "a"], ["trace", "ab"], ["twice", None]]
    calls = [
        [{"value": {"kind": "json", "text": shown, "cut": shown != text}, "headers": headers}, column]
        for shown, column, _ in cases
    ]
    assert called("columns.js", "page.fieldOf", calls) == [field for _, _, field in cases]


def test_json_shows_letters_for_their_escapes() -> None:
    unchanged = r'["\\u00fc", "\u0022\u005c\u000a", "\u202e\u00a0", "\ud83d", "\u00f'
    calls = [[json.dumps({"Müller": "\\é😀"})], [unchanged]]
    assert called("json.js", "page.readable", calls) == [r'{"Müller": "\\é😀"}', unchanged]


def b64(data: bytes | None) -> dict[str, str] | None:
    return None if data is None else {"format": "base64", "text": base64.b64encode(data).decode()}


def stored(console: Console, topic: str) -> list[dict[str, Any]]:
    """The records of a topic as /api/record has them, oldest first."""
    rows = console.get("records", topic=topic, start="oldest")["records"]
    return [console.get("record", topic=topic, partition=row["partition"], offset=row["offset"]) for row in rows]


def registered(console: Console, subject: str, schema: object) -> int:
    return int(console.post(f"registry/subjects/{subject}/versions", schema=json.dumps(schema))["id"])


def test_a_record_is_sent_again_as_it_was(console: Console) -> None:
    branches = [{"type": "record", "name": name, "fields": [{"name": "id", "type": "int"}]} for name in "AB"]
    framing = b"\0" + registered(console, "unedited-value", branches).to_bytes(4, "big")
    parts = [None, b"", b"a\r\nb\rc\n", b"\xef\xbb\xbf{{n}}", b'{"a":  1.10}', b"\xff\0\1", b"\0\0\0\7"]
    parts += [framing + b"\2\x82\0", framing + b"\x09"]  # a number in a longer form than needed; invalid data
    console.post("topics", name="unedited")
    for part in parts:
        headers = [["", b64(part)], ["h\n", b64(part)], ["h\n", None]]
        console.post("records", topic="unedited", key=b64(part), value=b64(part), headers=headers, allow=["unencoded"])
    originals = stored(console, "unedited")
    again = "(record) => page.bodyOf(record.topic, page.draftOf(record))"
    for body in called("draft.js", again, [[record] for record in originals]):
        console.post("records", **body, allow=["unencoded"])
    assert [record["raw"] for record in stored(console, "unedited")] == [record["raw"] for record in originals] * 2


@pytest.mark.parametrize(
    ("edit", "expected"),
    [
        ("", [2, "base64"]),
        ("draft.key.text = 'other'", [None, "base64"]),
        ("draft.key.text = 'other'; draft.partition = '1'", [1, "base64"]),
        ("draft.copies = 2", [2, "text"]),
    ],
)
def test_a_record_that_is_sent_again_follows_its_edits(edit, expected) -> None:
    parts = {"key": {"kind": "text", "text": "k"}, "value": {"kind": "text", "text": "{{n}}"}}
    record = parts | {"partition": 2, "headers": [], "raw": {"key": "aw==", "value": "e3tufX0="}}
    edited = f"(record) => {{ const draft = page.draftOf(record); {edit}; return page.bodyOf('t', draft); }}"
    (body,) = called("draft.js", edited, [[record]])
    assert [body["partition"], body["value"]["format"]] == expected


def test_an_edit_keeps_the_rest(console: Console) -> None:
    console.post("topics", name="edited")
    console.post("records", topic="edited", key="", value="a\r\nb", headers=[["h", b64(b"\0\0\0\1")]])
    edit = """(record) => {
      const draft = page.draftOf(record);
      draft.value.text += "\\nc";
      draft.headers[0].text += " 02";
      return page.bodyOf(record.topic, draft);
    }"""
    (body,) = called("draft.js", edit, [stored(console, "edited")])
    expected = console.post("records/encode", topic="edited", key="", value="a\r\nb\r\nc")
    assert console.post("records/encode", **body) == expected | {"headers": [["h", "AAAAAQI="]]}


@pytest.mark.skipif(not (shutil.which("curl") and shutil.which("bash")), reason="the commands are for a shell")
def test_each_command_to_copy_makes_the_same_record(console: Console) -> None:
    def text(value: str, kind: str = "text") -> dict[str, str]:
        return {"format": kind, "text": value}

    schema = {"type": "record", "name": "R", "fields": [{"name": "id", "type": "long"}]}
    with_schema = text('{"id": 7}', "schema") | {"schema": registered(console, "copied-value", schema)}
    cases: list[tuple[dict[str, Any], int]] = [
        ({"key": text("é " + BAD), "value": text('-n \\n "|%s" 😀')}, 3),
        ({"key": text("7", "long"), "value": None}, 2),
        ({"key": text("a|b"), "value": text("b")}, 2),
        ({"key": text("k"), "value": text("a\r\n" * 50_000)}, 2),
        ({"value": with_schema, "partition": 5, "headers": [['é"', None], ["b", b64(bytes(range(256)))]]}, 2),
        ({"key": text("k"), "value": text("same"), "copies": 2}, 2),
        ({"key": text("k"), "value": text("{{n}}"), "copies": 2}, 1),
    ]
    empty = {"key": None, "headers": [], "partition": None, "copies": 1}
    bodies = [empty | fields | {"topic": f"copied-{index}"} for index, (fields, _) in enumerate(cases)]
    for body in bodies:
        console.post("topics", name=body["topic"], partitions=7)
    cluster = console.get("cluster")
    calls = [[cluster, body, console.post("records/encode", **body)] for body in bodies]
    offers = called("snippets.js", "page.forProducing", calls, f"{console.root}/console/topic")
    assert [len(offer) for offer in offers] == [count for _, count in cases]
    tool = f'kafka-console-producer.sh() {{ {shlex.quote(sys.executable)} -m klamm kafka-console-producer "$@"; }}\n'
    for body, offer in zip(bodies, offers, strict=True):
        console.post("records", **body)
        expected = [(record["partition"], record["raw"]) for record in stored(console, body["topic"])]
        for name, snippet in offer:
            command, program = ([sys.executable], snippet) if name == "Python" else (["bash"], tool + snippet)
            subprocess.run(command, input=program.encode(), check=True, capture_output=True, timeout=60)
        found = [(record["partition"], record["raw"]) for record in stored(console, body["topic"])]
        assert found == expected * (1 + len(offer)), body["topic"]


def test_the_trend_of_a_lag() -> None:
    def teeth(second):  # 100 records a second, committed every 5 s
        return 100 * (second % 5) + 30

    lags = {
        "steady": teeth,
        "falling behind": lambda second: teeth(second) + 50 * second,
        "catching up, about 30 s to go": lambda second: 7000 - 100 * second,
        "catching up, about 1 min to go": lambda second: min(1300 + 6 * second, 1762 - 15 * second),  # after a turn
        "caught up": lambda second: max(100 - 10 * second, 0),
        "": lambda second: None if second == 36 else 100 * second,
    }
    calls = [[[[1000 * second, lag(second)] for second in range(0, 41, 2)]] for lag in lags.values()]
    assert called("chart.js", "page.lagTrend", calls) == list(lags)


def test_a_record_list_marks_gaps_holds_new_records_and_drops_deleted_ones() -> None:
    def rows(*offsets):
        return [{"partition": 0, "offset": offset} for offset in offsets]

    scan = [("begin", None), ("rows", rows(1, 0)), ("done", {"complete": True})]
    new = ("new", {"rows": rows(8, 9), "gaps": ["6 left out"]})
    cases = [
        ([*scan, new], False, [9, 8, "6 left out", 1, 0]),
        ([*scan, new], True, [1, 0]),
        ([*scan, new, ("release", None)], True, [9, 8, "6 left out", 1, 0]),
        ([*scan, ("starts", {"0": 1})], False, [1]),
        ([*scan, new, ("begin", None), ("done", {"complete": True})], False, []),
    ]
    shown = """(events, isHeld) => events
      .reduce((list, [name, value]) => page.after(list, { name, value, isNewest: true, isHeld }), page.UNREAD)
      .rows.map((row) => row.gap ?? row.offset)"""
    assert called("record_list.js", shown, [list(case[:2]) for case in cases]) == [case[2] for case in cases]


def test_the_registry_s_errors_are_reduced_to_their_reasons(console: Console) -> None:
    registered(console, "reasons", "long")
    body = json.dumps({"schema": '"string"'}).encode()
    refusal = console.ask("/api/registry/subjects/reasons/versions", body, Content_Type="application/json")
    ((reason,),) = called("schema.js", "page.reasonsIn", [[refusal.json["message"]]])
    assert reason.startswith("The type") and "errorType" not in reason
    invalid = console.ask(
        "/api/registry/subjects/new/versions", b'{"schema": "\\"lng\\""}', Content_Type="application/json"
    )
    assert called("schema.js", "page.reasonsIn", [[invalid.json["message"]]]) == [["Undefined schema: lng"]]
