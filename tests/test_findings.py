"""Findings stop or warn by their kind, and `--allow` is the way out."""

import argparse

import pytest

from klamm.cli.allowing import add_allow_argument
from klamm.cli.connecting import run_reporting
from klamm.findings import AS_JSON, Allowed, Finding, Kind, Refusal

OLD = Finding(Kind.RETENTION, "a record is old")
REVERSED = Finding(Kind.ORDER, "two records are reversed")
UNCHECKED = Finding(Kind.UNCHECKED_SCHEMA, "no registry responds")


def test_a_refusal_has_every_cause_with_its_way_out():
    with pytest.raises(Refusal) as refusal:
        Allowed(syntax=AS_JSON).enforce([OLD, UNCHECKED, REVERSED])
    assert refusal.value.findings == [OLD, REVERSED]
    assert str(refusal.value).splitlines() == [
        'a record is old. To go on anyway: "allow": ["retention"]',
        'two records are reversed. To go on anyway: "allow": ["order"]',
    ]


def test_an_allowed_kind_neither_stops_nor_warns():
    assert Allowed(frozenset({Kind.RETENTION})).enforce([OLD, UNCHECKED]) == [UNCHECKED]
    assert Allowed(frozenset({Kind.UNCHECKED_SCHEMA})).enforce([UNCHECKED]) == []
    with pytest.raises(Refusal):
        Allowed(frozenset({Kind.RETENTION})).enforce([OLD, REVERSED])


def parse(*words):
    parser = argparse.ArgumentParser()
    add_allow_argument(parser, Kind.RETENTION, Kind.ORDER, Kind.OWN_RECORDS)
    return parser.parse_args(words).allow.kinds


def test_the_option_adds_up():
    assert parse() == set()
    assert parse("--allow", "order, own-records", "--allow", "retention") == {
        Kind.ORDER,
        Kind.OWN_RECORDS,
        Kind.RETENTION,
    }


@pytest.mark.parametrize("name", ["retension", "filter", ""])
def test_a_kind_that_the_command_cannot_find_is_refused(name, capsys):
    with pytest.raises(SystemExit):
        parse("--allow", name)
    assert "use retention, order, own-records" in capsys.readouterr().err


def test_a_command_prints_a_line_for_each_finding_and_fails(capsys):
    assert run_reporting(lambda: Allowed().enforce([OLD, REVERSED])) == 1
    assert capsys.readouterr().err.splitlines() == [
        "klamm: a record is old. To go on anyway: --allow retention",
        "klamm: two records are reversed. To go on anyway: --allow order",
    ]
