"""Generates docs/reference/commands.md from the argparse parsers.

argparse has no public way to list a parser's arguments, and the layout of its help text depends on the Python version
and the terminal. This module therefore reads private attributes and does its own formatting.
"""

from __future__ import annotations

import argparse
from collections.abc import Iterator
from functools import cache
from typing import Final

from klamm.cli.kafka_tools import TOOLS
from klamm.cli.main import COMMANDS, GROUPS, parser
from tools.docs.markdown import code_block, document, from_plain_text, paragraph, table

_INTRODUCTION: Final = """
This page lists every `klamm` command and its options. `klamm COMMAND --help` prints the same information. For
examples, see [Running a broker](../guides/running.md) and [Command line](../guides/command-line.md).
"""
_CONNECTING: Final = """
Most commands that connect to a cluster accept these options. Unless its section says otherwise, such a command exits
with status 0 when it is done, 1 if the cluster has refused it, and 2 if an argument is invalid or no broker responds.
"""
_CONNECTION_LINK: Final = "[connection options](#connection-options)"
_ELSEWHERE: Final = {
    "controls:": "[Controls](controls.md) lists the controls and their arguments.",
    "A filter has terms": "Filters have [the console's syntax](../guides/console.md#finding-records). "
    "To begin with a minus, write `--filter=-ann`.",
    "Settings have Kafka's names.": "Settings come from [several sources](../guides/running.md#settings).",
    "steps:": "The guide explains the [steps](../guides/handover.md#run-it).",
    "The first line of the standard input": "The guide has the [input and output](../guides/other-languages.md).",
    "With --shared, each line": "`--shared` has [its own requests](packages.md#many-clusters-in-one-process).",
    "Damaged bytes and the segments": "The reference lists [the usual repairs](log-tools.md#klamm-log-repair).",
    "Give clients the proxy's": "See [the proxy's guide](../guides/proxy.md) and [Fault rules](fault-rules.md).",
    "exit status: 0 done, 1 refused or incomplete, 2 invalid arguments or no broker responds": "",
    "See 'klamm ": "",
}
"""The beginning of a paragraph in a command's help -> what the page has in its place."""

Described = dict[tuple[str, str], str]
"""An argument's table row -> the link to the first section that has it."""


def page() -> str:
    overview = [(title, ", ".join(f"[`{name}`](#klamm-{name})" for name in group)) for title, group in GROUPS.items()]
    tools = ", ".join(f"`{name}`" for name in TOOLS)
    blocks = [
        paragraph(_INTRODUCTION),
        table(("Purpose", "Commands"), overview),
        paragraph(f"klamm also includes [some of Kafka's tools](../guides/command-line.md#kafkas-tools): {tools}."),
    ]
    shared = _connection_options()
    blocks += ["## Connection options", paragraph(_CONNECTING), _table(shared)]
    described = dict.fromkeys(map(_row, shared), _CONNECTION_LINK)
    for name in COMMANDS:
        blocks += _section(f"klamm {name}", command_parser(name), described, level=2)
    return document("Commands", "the parsers in klamm/cli/", blocks)


def command_parser(name: str) -> argparse.ArgumentParser:
    """Return the parser of `klamm NAME`."""
    return _subcommands(parser(name))[name]


def arguments(command: argparse.ArgumentParser) -> list[argparse.Action]:
    """Return the options and positional arguments that the command's help shows, except for --help itself."""
    return [
        action
        for action in command._actions
        if action.help != argparse.SUPPRESS
        and not isinstance(action, argparse._HelpAction | argparse._SubParsersAction)
    ]


def synopsis(action: argparse.Action) -> str:
    """Return an argument as the user types it, such as `--registry [PORT]`."""
    choices = "{" + ",".join(map(str, action.choices)) + "}" if action.choices else action.dest.upper()
    name = " ".join(action.metavar) if isinstance(action.metavar, tuple) else action.metavar or choices
    # A table cell cannot contain a vertical bar inside code.
    name = "{" + name.replace("|", ",") + "}" if "|" in name else name
    forms: dict[int | str | None, str] = {0: "", "?": f"[{name}]", "+": f"{name}...", "*": f"[{name}...]"}
    forms[argparse.REMAINDER] = forms["*"]
    return f"{', '.join(action.option_strings)} {forms.get(action.nargs, name)}".strip()


def _subcommands(command: argparse.ArgumentParser) -> dict[str, argparse.ArgumentParser]:
    """Return each subcommand under its first name, so that aliases do not get sections of their own."""
    names: dict[argparse.ArgumentParser, str] = {}
    for action in command._actions:
        if isinstance(action, argparse._SubParsersAction):
            for name, subcommand in action.choices.items():
                names.setdefault(subcommand, name)
    return {name: subcommand for subcommand, name in names.items()}


@cache
def _connection_options() -> list[argparse.Action]:
    """Return the options that the page lists once instead of under each command: all those of `klamm users list`."""
    return arguments(_subcommands(command_parser("users"))["list"])


def _section(name: str, command: argparse.ArgumentParser, described: Described, level: int) -> Iterator[str]:
    yield f"{'#' * level} {name}"
    if command.description:
        yield paragraph(from_plain_text(command.description))
    shown = arguments(command)
    if needed := [synopsis(action) for action in shown if action.required or not action.option_strings]:
        options = ["[OPTIONS]"] if any(action.option_strings for action in shown) else []
        yield code_block(" ".join([name, *options, *needed]))
    shared = _shared_options(shown, described)
    for link, actions in shared.items():
        shown = [action for action in shown if action not in actions]
        yield _reference(link, actions)
    for action in shown:
        described.setdefault(_row(action), f"[`{name}`](#{name.replace(' ', '-')})")
    yield from _tables(command, shown)
    yield from _epilog(command.epilog or "")
    for subname, subcommand in _subcommands(command).items():
        yield from _section(f"{name} {subname}", subcommand, described, level + 1)


def _shared_options(actions: list[argparse.Action], described: Described) -> dict[str, list[argparse.Action]]:
    """Group the options that the page has already described by the link to their description."""
    by_link: dict[str, list[argparse.Action]] = {}
    for action in actions:
        if action.option_strings and (link := described.get(_row(action))):
            by_link.setdefault(link, []).append(action)
    # A single row is quicker to read again than to look up.
    return {link: shared for link, shared in by_link.items() if len(shared) > 1}


def _reference(link: str, actions: list[argparse.Action]) -> str:
    names = [f"`{max(action.option_strings, key=len)}`" for action in actions]
    listed = f"{', '.join(names[:-1])} and {names[-1]}"
    if link != _CONNECTION_LINK:
        return paragraph(f"{listed} work as in {link}.")
    if len(actions) == len(_connection_options()):
        return f"It accepts the {link}."
    return paragraph(f"It accepts the {link} {listed}.")


def _tables(command: argparse.ArgumentParser, shown: list[argparse.Action]) -> Iterator[str]:
    builtin_groups = (command._positionals, command._optionals)
    if ungrouped := [action for group in builtin_groups for action in group._group_actions if action in shown]:
        yield _table(ungrouped)
    for group in command._action_groups:
        if group not in builtin_groups and (grouped := [action for action in group._group_actions if action in shown]):
            title = f"**{_sentence(group.title).removesuffix('.')}:**" if group.title else ""
            if heading := paragraph(f"{title} {_sentence(group.description or '')}"):
                yield heading
            yield _table(grouped)


def _epilog(text: str) -> Iterator[str]:
    """Yield the end of a command's help, with links in place of what the manual has elsewhere."""
    kept = []
    for part in text.strip("\n").split("\n\n"):
        beginning = next(filter(part.startswith, _ELSEWHERE), None)
        if beginning is None:
            kept.append(part)
        elif _ELSEWHERE[beginning]:
            yield _ELSEWHERE[beginning]
    if any(kept):
        yield code_block("\n\n".join(kept))


def _table(actions: list[argparse.Action]) -> str:
    return table(("Argument", "Description"), map(_row, actions))


def _row(action: argparse.Action) -> tuple[str, str]:
    return f"`{synopsis(action)}`", _sentence((action.help or "") % vars(action))


def _sentence(help_text: str) -> str:
    """Turn a help text into one line that begins with a capital letter and ends with a full stop."""
    lines = [line.strip() for line in help_text.splitlines() if line.strip()]
    if not lines:
        return ""
    text = lines[0]
    for line in lines[1:]:
        text += f" {line}" if text[-1] in ",;:." or line.startswith("(") else f"; {line}"
    first_word = text.split()[0].rstrip(",:")
    if first_word.isalpha() and first_word.islower() and first_word != "klamm":
        text = text[0].upper() + text[1:]
    return from_plain_text(text if text.endswith(".") else f"{text}.")
