"""Code of the pages: JSON, commands to copy, and records that are sent again."""

from __future__ import annotations

import json
import shlex
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest

import klamm.console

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


pytestmark = pytest.mark.skipif(shutil.which("node") is None, reason="Node.js executes the pages' code")


def result_of(program: str) -> Any:
    command = ["node", "--no-warnings", "--input-type=module", "--eval", program]
    return json.loads(subprocess.run(command, check=True, capture_output=True, timeout=60).stdout)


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
        (text[:15], "value.id", "?"),
        (text[:-6], "value.idle", "?"),
        (text[:-6], "value.a.none", None),
        (text[:-6], "value.id", "12345678901234567890.10"),
        ("[" * 20_000, "value[0][0]", "?"),
    ]
    calls = [
        [{"value": {"kind": "json", "text": shown, "cut": shown != text}, "headers": [["trace", "ab"]]}, column]
        for shown, column, _ in cases
    ]
    assert called("columns.js", "page.fieldOf", calls) == [field for _, _, field in cases]
