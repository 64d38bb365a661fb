"""The lines that the command of `--output` prints are compared like the records of a topic."""

import itertools
import json
from types import SimpleNamespace

import pytest

from klamm.explore.outputs import ROWS, Expectation
from klamm.explore.rows import records_of_rows
from klamm.explore.workspace import Workspace
from tests.explore.examples import verdict

clock = itertools.count(1000)
NAMES = {1: "ann", 2: "bob", 3: "cy"}
FORMS = {
    "psql": lambda order: f"{order}|{NAMES[order]}|2026-01-05 10:00:00.{next(clock)}+00\n",
    "mysql": lambda order: f"{order}\t{NAMES[order]}\n",
    "csv": lambda order: f'{order},"{NAMES[order]}"\r\n',
    "json": lambda order: json.dumps({"id": order, "at": next(clock)}) + "\n\n",
    "one column": lambda order: f"{order}\n",
}


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize(
    ("orders", "expected"),
    [([3, 1, 2], "passed"), ([1, 3], "lost"), ([], "lost"), ([1, 2, 2, 3], "duplicated"), ([1, 1, 3], "lost")],
)
def test_missing_and_repeated_rows_are_found(form, orders, expected):
    def rows(orders):
        return {ROWS: records_of_rows("".join(map(FORMS[form], orders)))}

    assert verdict(Expectation([rows([1, 2, 3]), rows([2, 1, 3])]), rows(orders)) == expected


@pytest.mark.parametrize(
    ("printed", "text"), [(b"1\0tea\n2\0coffee\n", "1\0tea\n2\0coffee\n"), ("1 thé\r\n".encode("utf-16"), "1 thé\n")]
)
def test_only_a_byte_order_mark_makes_the_output_utf_16(tmp_path, monkeypatch, printed, text):
    workspace = Workspace(SimpleNamespace(output="rows", services=()), None, tmp_path, "", {})
    monkeypatch.setattr(
        workspace, "run_shell", lambda *_, to_file: to_file.write_bytes(printed) and SimpleNamespace(error="")
    )
    assert workspace.read_rows() == text


def test_a_row_has_numbered_columns():
    assert [each.value for each in records_of_rows(" 1 | ann | 2.5\n 2 | bob |\n")] == [
        {"column1": 1, "column2": "ann", "column3": 2.5},
        {"column1": 2, "column2": "bob", "column3": ""},
    ]
