"""The tables of effects: every setting has a row, and every effective one has a test."""

from __future__ import annotations

import ast
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

from klamm.server.config import definitions as defs
from klamm.server.config.definitions import Kind
from klamm.server.config.effects import lookup as table
from klamm.server.config.effects import resources
from klamm.server.config.effects.broker import BROKER_EFFECTS
from klamm.server.config.effects.security import SECURITY_EFFECTS
from klamm.server.config.no_effect import OFTEN_SET

TESTS = Path(__file__).parents[2]
KINDS: dict[Kind, tuple[Kind, ...]] = {
    "broker": ("broker",),
    "topic": ("topic",),
    "group": ("group",),
    "client-metrics": ("client-metrics",),
    "broker-quota": ("broker-quota",),
    "client-quota": ("user-quota", "ip-quota"),
}
"""A table of effects, and the kinds of settings in it."""
GROUPS = {
    "broker": (*BROKER_EFFECTS, *SECURITY_EFFECTS),
    "topic": resources.TOPIC_EFFECTS,
    "group": resources.GROUP_EFFECTS,
    "client-metrics": resources.CLIENT_METRICS_EFFECTS,
    "broker-quota": resources.BROKER_QUOTA_EFFECTS,
    "client-quota": resources.CLIENT_QUOTA_EFFECTS,
}
ROWS = [(kind, name, effect) for kind in KINDS for name, effect in table.effects(kind).items()]


@pytest.mark.parametrize("kind", KINDS)
def test_every_setting_has_one_row(kind: Kind) -> None:
    listed = [name for group in GROUPS[kind] for name in group[1]]
    assert sorted(listed) == sorted(name for defined in KINDS[kind] for name in defs.definitions(defined))


@cache
def sources(path: str) -> dict[str, str]:
    """The tests of a file by name; "" is the shared code."""
    text = (TESTS / path).read_text()
    lines = text.splitlines(keepends=True)
    found: dict[str, str] = {"": ""}
    for node in _functions(ast.parse(text)):
        segment = "".join(lines[node.lineno - 1 : node.end_lineno])
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef) and node.name.startswith("test_"):
            found[node.name] = segment + "".join(ast.unparse(each) for each in node.decorator_list)
        else:
            found[""] += segment
    return found


def _functions(tree: ast.Module) -> Iterator[ast.stmt]:
    for node in tree.body:
        if isinstance(node, ast.ClassDef) and node.name.startswith("Test"):
            yield from node.body
        else:
            yield node


@pytest.mark.parametrize(("kind", "name", "effect"), ROWS, ids=[f"{kind}:{name}" for kind, name, _ in ROWS])
def test_the_effect_has_a_test(kind: Kind, name: str, effect: table.Effect) -> None:
    if effect.state != table.EFFECTIVE:
        assert effect.reason
        assert not effect.test
        return
    path, _, function = effect.test.partition("::")
    found = sources(path)
    assert function in found, "there is no such test"
    code = found[function] + found[""]
    # As text, in a properties file, or as the name of an argument.
    spellings = (f'"{name}"', f"'{name}'", f"{name}=", name.replace(".", "_"))
    assert any(spelling in code for spelling in spellings), "the test does not mention the setting"


def test_common_settings_are_effective() -> None:
    """A start does not look up their effects."""
    assert {table.effects("broker")[name].state for name in OFTEN_SET} == {table.EFFECTIVE}


def test_what_can_be_set_for_a_listener() -> None:
    assert table.effect_of("broker", "listener.name.x.max.connections") == table.effects("broker")["max.connections"]
    retention = table.effect_of("broker", "listener.name.x.log.retention.ms")
    assert retention is not None
    assert retention.state == table.NO_EFFECT
    assert table.effect_of("broker", "listener.name.x.no.such.key") is None
    assert table.effect_of("broker", "leader.replication.throttled.rate") is not None
