"""Generates docs/reference/controls.md from the declarations in `klamm/control/declarations.py`."""

from __future__ import annotations

import inspect
import re
import textwrap
from collections.abc import Iterator
from typing import Final, get_args

from klamm.control import results
from klamm.control.declarations import CONTROLS, Declaration, FaultAction, GroupType, NodeAction, TransactionState
from tools.docs.markdown import document, paragraph, table

_INTRODUCTION: Final = """\
A control changes a running cluster, inspects it, or waits for it. A control returns once it has taken effect on all
running nodes. For an introduction, see [Checking the result](../guides/controls.md).

| From | Call |
| --- | --- |
| Python | `cluster.expel("billing")`, or `await cluster.aio.expel("billing")` |
| a shell | `klamm control expel billing`, or `klamm control expel group=billing` |
| any language | `POST /control/expel` with `{"group": "billing"}` |

Every control also takes a `timeout`. The default is 10 seconds, and 30 seconds on Apache Kafka. It is 30 seconds for
`reset` and `create_topic`, and two minutes for `end_outage` and `restore`. A duration is a number of
seconds, a `timedelta`, or a string such as `"250ms"`, `"1h30m"` or `"8d"`.

In Python, most results are [typed dictionaries](python-types.md#result-types). A failed control raises
[`ControlError`](python-api.md#exceptions), whose `status` and `saw` are those of the
[HTTP response](http-services.md#control-port). Cancelling an `aio` call, for example with `asyncio.timeout`, ends the
wait. A control with several steps, such as `reset`, `produce` or `node`, then finishes in the background, so that the
cluster is not left half changed."""
_RULES: Final = {
    "reset": "reset.md",
    "produce": "test-data.md#writing-records",
    "expect": "testing.md#expect",
    "wait": "testing.md#waits",
    "records": "test-data.md#reading-records",
    "requests": "reports.md#the-request-log",
    "report": "reports.md#the-report",
    "compact": "time.md#compacting-a-topic",
    "expire_sessions": "failures.md#expiring-logins",
    "expire_tokens": "failures.md#expiring-logins",
    "advance": "time.md#skipping-time",
    "snapshot": "reset.md#snapshots",
    "restore": "reset.md#snapshots",
}
"""Control -> the section that explains its behaviour at length."""


def _one_of(kind: object) -> str:
    return ", ".join(f'`"{each}"`' for each in get_args(kind))


_TYPES: Final = {
    "str": "string",
    "int": "integer",
    "bool": "boolean",
    "Duration": "duration",
    "Settings": "mapping",
    "Keep": "list of strings",
    "GroupType": _one_of(GroupType),
    "NodeAction": _one_of(NodeAction),
    "FaultAction": _one_of(FaultAction),
    "FaultHandle | int": "rule id, or a `Fault`",
    "results.SnapshotId | int": "snapshot id",
    "RecordData": "bytes, string or JSON value",
    "Iterable[RecordData]": "list",
    "Iterable[RecordFields]": "list of mappings",
    "Iterable[RecordPattern]": "list of mappings",
    "RecordHeaders": "mapping, or list of pairs",
    "RecordFilter": "mapping or function",
    "SchemaChoice": "[schema selector](../guides/schemas.md#choosing-a-schema)",
    "Timestamp": "milliseconds, datetime or ISO 8601 string",
    "Instant": "milliseconds, datetime or ISO 8601 string",
    "Position": 'offset, `"earliest"`, `"latest"`, datetime or ISO 8601 string',
    "TransactionState": _one_of(TransactionState),
    "ApiNames": "string, or list of strings",
    "Decoding": 'boolean or `"json"`',
    "Unpack[RuleKeys]": "[rule keys](fault-rules.md)",
}
"""How the page names each annotation."""


def _sections(docstring: str) -> tuple[str, dict[str, str], str]:
    """Split a docstring into its description, the text of each argument, and its example."""
    text, _, example = inspect.cleandoc(docstring).partition("\n\nExample:\n")
    description, _, arguments = text.partition("\n\nArgs:\n")
    entries = re.findall(r"^    \**(\w+): (.*(?:\n     .*)*)", arguments, re.MULTILINE)
    return description, {name: " ".join(entry.split()) for name, entry in entries}, textwrap.dedent(example)


def _result_lines(declaration: Declaration) -> Iterator[str]:
    """Yield one list item for each type of result that the control can return."""
    annotation = declaration.method.__annotations__["return"].replace("FaultHandle", "results.AddedRule")
    for is_list, name in re.findall(r"(list\[)?results\.(\w+)", annotation):
        result = getattr(results, name)
        keys = ", ".join(f"`{key}`" for key in result.__annotations__)
        label = f"{'A list of ' * bool(is_list)}[`{name}`](python-types.md#klamm.control.results.{name})"
        text = paragraph(f"{label} with {keys}: {result.__doc__[0].lower()}{result.__doc__[1:]}", indent="  ")
        yield f"- {text.lstrip()}"


def _control(name: str, declaration: Declaration) -> Iterator[str]:
    description, arguments, example = _sections(declaration.method.__doc__ or "")
    yield f"## `{name}`"
    yield from map(paragraph, description.split("\n\n"))
    if name in _RULES:
        yield f"See its [rules and limits]({_RULES[name]})."
    if declaration.kafka_lacks:
        yield "This control is not available [with Apache Kafka as the engine](../guides/testing-on-kafka.md)."
    yield example.replace("```python", "```py")  # CI would run a `python` block, but this one needs a cluster
    rows = []
    for each in declaration.parameters:
        is_required = each.default is each.empty and each.kind is not each.VAR_KEYWORD
        note = (
            " Required."
            if is_required
            else ""
            if each.default in (None, each.empty)
            else f" Default: `{each.default}`."
        )
        rows.append((f"`{each.name}`", _TYPES[each.annotation.removesuffix(" | None")], arguments[each.name] + note))
    if rows:
        yield table(("Argument", "Type", "Description"), rows)
    if lines := list(_result_lines(declaration)):  # otherwise the description has it
        yield "Result:"
        yield "\n".join(lines)


def page() -> str:
    overview = ", ".join(f"[`{name}`](#{name})" for name in CONTROLS)
    blocks = [_INTRODUCTION, paragraph(f"The controls are {overview}.")]
    blocks += [block for name, declaration in CONTROLS.items() for block in _control(name, declaration)]
    return document("Controls", "`klamm/control/declarations.py`", blocks)
