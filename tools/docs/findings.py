"""Generates the page on findings from the table of kinds."""

from __future__ import annotations

from typing import Final

from klamm.findings import Kind
from tools.docs.markdown import document

_INTRODUCTION: Final = """\
If your input is flawed but its meaning is clear, klamm does what you mean. For other mistakes, it refuses before it
changes anything, and the message names the cause and the kind of finding. A command then exits with status 1. Where
correct use can look the same, klamm only warns. In a test, a kind that stops fails the test, and the other kinds are
[warnings](testing.md#warnings).

To go on in spite of a finding, or to hide a warning, allow its kind:

| Where | Form |
| --- | --- |
| a command | `--allow retention`, or `--allow retention,order` |
| a control, `Cluster`, or pytest's marker | `allow=["unread-input"]` |
| a pytest project | `klamm_allow = ["unread-input"]` |
| a seed | `allow = ["retention"]` |
| HTTP | `"allow": ["retention"]` |"""


def page() -> str:
    rows = [f"| `{kind}` | {kind.effect} | {kind.meaning} |" for kind in Kind]
    table = "\n".join(["| Kind | Effect | Meaning |", "| --- | --- | --- |", *rows])
    return document("Findings", "klamm/findings.py", [_INTRODUCTION, "## Kinds", table])
