"""The comparison calls every change a break unless it is known to be none, and leaves out no command."""

import re
from pathlib import Path

import pytest

from compat.features.earlier_releases.comparison.__main__ import main
from compat.features.earlier_releases.comparison.differences import compare, read_accepted
from compat.features.earlier_releases.comparison.probes.outputs import shape, stable
from compat.features.earlier_releases.surface.probes.commands import command_parsers


def kinds(old, new, judge=None, accepted=()):
    differences, _ = compare({"json x": old}, {"json x": new}, {"json x": judge} if judge else {}, accepted)
    return [each.kind for each in differences]


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ({"lag": 0}, {"lag": None}),
        ({"lag": 1}, {"lag": 1.0}),
        ({"lag": 1}, {"lag": True}),
        ({"lag": 0}, {}),
        ({"found": [1, 2]}, {"found": [2, 1]}),
        ({"found": [1]}, {"found": [1, 1]}),
        ({"rows": [{"a": 1}]}, {"rows": [{"a": 1}, {"a": 2}]}),
        ({"is_refused": False}, {"is_refused": True}),
        ({"warns": False}, {"warns": True}),
    ],
)
def test_a_changed_result_is_a_break(old, new):
    assert kinds(old, old) == []
    assert kinds(old, new) == ["break"]
    assert kinds(old, new, judge=lambda *_: False) == ["break"]
    assert kinds(old, new, judge=lambda before, after: (before, after) == (old, new)) == ["corrected"]


def test_a_new_field_in_a_record_and_a_new_type_of_a_field_are_breaks():
    assert kinds(stable({"value": {"id": 7}}, ()), stable({"value": {"id": 7, "item": None}}, ())) == ["break"]
    assert kinds(shape([{"lag": 1}]), shape([{"lag": 2}, {"lag": None}])) == ["break"]
    assert kinds(shape([{"lag": 1}]), shape([{"lag": 2, "end": 3}])) == ["addition"]


def test_a_new_field_case_or_accepted_input_is_an_addition():
    assert kinds({"rows": [{"a": 1}]}, {"rows": [{"a": 1, "b": 2}]}) == ["addition"]
    assert kinds({"is_refused": True, "found": None}, {"is_refused": False, "found": [1]}) == ["addition"] * 2
    differences, _ = compare({"json a": {}}, {"json b": {}}, {}, [])
    assert [(each.case, each.kind) for each in differences] == [("json a", "break"), ("json b", "addition")]


def test_an_accepted_pattern_covers_only_its_difference_and_can_be_stale():
    patterns = ["json x: rows[0].lag: null -> *", "json y: *"]
    old, new = {"rows": [{"lag": None, "end": 1}]}, {"rows": [{"lag": 0, "end": 2}]}
    differences, stale = compare({"json x": old}, {"json x": new}, {}, patterns)
    assert [(each.kind, each.text) for each in differences] == [
        ("corrected", "json x: rows[0].lag: null -> 0"),
        ("break", "json x: rows[0].end: 1 -> 2"),
    ]
    assert stale == ["json y: *"]


@pytest.mark.parametrize(
    ("text", "message"),
    [('release = "old"', "set it to new"), ('release = "new"\n[[corrected]]\ndifferences = ["a"]', "needs a reason")],
)
def test_an_invalid_list_is_refused(text, message):
    with pytest.raises(ValueError, match=message):
        read_accepted(text, "new")


def test_each_command_with_json_output_has_a_probe():
    sources = "".join(path.read_text("utf-8") for path in Path(__file__).with_name("probes").glob("*commands.py"))
    names = {}
    for name, parser in command_parsers():
        if "--json" in parser._option_string_actions:
            names.setdefault(parser, name)  # an alias comes after the command's name
    assert len(names) > 30
    assert [name for name in names.values() if not re.search(f'"{name} [^"]*--json', sources)] == []


def test_a_missing_commit_is_named(capsys):
    assert main(["--release", "0000000", "--new", "0000000"]) == 2
    assert "git cannot read the release 0000000" in capsys.readouterr().err


@pytest.mark.soak("runs the whole comparison")
@pytest.mark.timeout(900)
def test_it_finds_the_breaks_between_two_releases(capsys):
    assert main(["--release", "9b5eb930", "--new", "ecc54f78"]) == 1
    output = capsys.readouterr().out
    assert 'break: filter texts value.v="2020-01-01 10:00"' in output
    assert "break: json groups describe orphan --json: output[0][0].lag: 0 -> null" in output
    assert "break: where key='alice' on the stored key b'\"alice\"'" in output
