"""The manual of settings: every setting has a row, and every effective one has a test."""

from __future__ import annotations

import re
from functools import cache
from pathlib import Path

import pytest

from klamm.server.config import definitions as defs
from klamm.server.config.definitions import Kind
from klamm.server.config.manual.lookup import row_of, rows
from klamm.server.config.manual.row import EFFECTIVE, NO_EFFECT
from klamm.server.config.no_effect import MAY_HAVE_NO_EFFECT

TESTS = Path(__file__).parents[2]
KINDS: dict[Kind, tuple[Kind, ...]] = {
    "broker": ("broker",),
    "topic": ("topic",),
    "group": ("group",),
    "client-metrics": ("client-metrics",),
    "broker-quota": ("broker-quota",),
    "client-quota": ("user-quota", "ip-quota"),
}
"""A table of rows, and the kinds of settings in it."""


@pytest.mark.parametrize("kind", KINDS)
def test_every_setting_has_one_row(kind: Kind) -> None:
    assert sorted(rows(kind)) == sorted(name for defined in KINDS[kind] for name in defs.definitions(defined))
    assert [name for name, row in rows(kind).items() if row.state != EFFECTIVE and not row.reason] == []


@cache
def marked():
    """Return the (kind, name) of every setting that a test's mark names."""
    named = set()
    for path in TESTS.rglob("test_*.py"):
        marks = re.compile(r"^ *@(pytest\.mark\.settings\(.*?\))$", re.MULTILINE | re.DOTALL)
        text = path.read_text(encoding="utf-8")
        code = marks.sub("", text)
        for mark in (eval(source).mark for source in marks.findall(text)):
            for name in mark.args:
                # As text, in a properties file, or as the name of an argument.
                spellings = (f'"{name}"', f"'{name}'", f"{name}=", name.replace(".", "_"))
                assert any(spelling in code for spelling in spellings), f"no test of {path.name} sets {name}"
                named.add((mark.kwargs.get("of", "broker"), name))
    return named


@pytest.mark.parametrize("kind", KINDS)
def test_every_effect_has_a_test(kind: Kind) -> None:
    effective = {name for name, row in rows(kind).items() if row.state == EFFECTIVE}
    assert {name for of, name in marked() if of == kind} == effective


def test_startup_looks_up_every_setting_without_an_effect() -> None:
    ineffective = [name for name, row in {**rows("broker"), **rows("broker-quota")}.items() if row.state != EFFECTIVE]
    assert ineffective
    assert [name for name in ineffective if not name.startswith(MAY_HAVE_NO_EFFECT)] == []


def test_what_can_be_set_for_a_listener() -> None:
    assert row_of("broker", "listener.name.x.max.connections") == rows("broker")["max.connections"]
    retention = row_of("broker", "listener.name.x.log.retention.ms")
    assert retention is not None
    assert retention.state == NO_EFFECT
    assert row_of("broker", "listener.name.x.no.such.key") is None
    assert row_of("broker", "leader.replication.throttled.rate") is not None
