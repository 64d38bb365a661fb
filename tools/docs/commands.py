"""Generates docs/reference/commands.md from the argparse parsers.

argparse has no public way to list a parser's arguments, and the layout of its help text depends on the Python version
and the terminal. This module therefore reads private attributes and does its own formatting.
"""

from __future__ import annotations

import argparse
from collections.abc import Iterator
from typing import Final

from klamm.cli.kafka_tools import TOOLS
from klamm.cli.main import COMMANDS, GROUPS, parser
from tools.docs.markdown import code_block, document, from_plain_text, paragraph, table

_INTRODUCTION: Final = """
This page lists every `klamm` command and its options. `klamm COMMAND --help` prints the same information. For
examples, see [Running a broker](../guides/running.md) and [Command line](../guides/command-line.md).
"""


def page() -> str:
    overview = [(title, ", ".join(f"[`{name}`](#klamm-{name})" for name in group)) for title, group in GROUPS.items()]
    tools = ", ".join(f"`{name}`" for name in TOOLS)
    blocks = [
        paragraph(_INTRODUCTION),
        table(("Purpose", "Commands"), overview),
        paragraph(f"klamm also includes [some of Kafka's tools](../guides/command-line.md#kafkas-tools): {tools}."),
    ]
    shared = _connection_options()
    blocks += ["## Connection options", "Most commands that connect to a cluster accept these options.", _table(shared)]
    for name in COMMANDS:
        blocks += _section(f"klamm {name}", command_parser(name), shared, level=2)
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


def _connection_options() -> list[argparse.Action]:
    """Return the options that the page lists once instead of under each command: all those of `klamm users list`."""
    return arguments(_subcommands(command_parser("users"))["list"])


def _section(name: str, command: argparse.ArgumentParser, shared: list[argparse.Action], level: int) -> Iterator[str]:
    yield f"{'#' * level} {name}"
    if command.description:
        yield paragraph(from_plain_text(command.description))
    shown, subcommands = arguments(command), _subcommands(command)
    usage = [name, *(["[OPTIONS]"] if any(action.option_strings for action in shown) else [])]
    usage += [synopsis(action) for action in shown if action.required or not action.option_strings]
    yield code_block(" ".join([*usage, *(["COMMAND"] if subcommands else [])]))
    shared_rows = set(map(_row, shared))
    if shared_rows <= set(map(_row, shown)):
        shown = [action for action in shown if _row(action) not in shared_rows]
        yield "This command accepts the [connection options](#connection-options)."
    builtin_groups = (command._positionals, command._optionals)
    if ungrouped := [action for group in builtin_groups for action in group._group_actions if action in shown]:
        yield _table(ungrouped)
    for group in command._action_groups:
        if group not in builtin_groups and (grouped := [action for action in group._group_actions if action in shown]):
            title = f"**{_sentence(group.title).removesuffix('.')}:**" if group.title else ""
            if heading := paragraph(f"{title} {_sentence(group.description or '')}"):
                yield heading
            yield _table(grouped)
    if command.epilog:
        yield code_block(command.epilog.strip("\n"))
    for subname, subcommand in subcommands.items():
        yield from _section(f"{name} {subname}", subcommand, shared, level + 1)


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
