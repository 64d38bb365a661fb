"""Prints the commands, with each option's spellings and abbreviations, and the values that it accepts."""

from __future__ import annotations

import argparse
import json
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from klamm.cli import kafka_tools, main
from klamm.cli.main import COMMANDS, parser

_SAMPLES: Final = ("", "0", "1", "-1", "+1", "0.5", "70000", "0,2", "1-3", "5m", "50M", "start", "a=b", "orders:0")
"""The values that each argument without choices is tried with."""


def command_parsers() -> Iterator[tuple[str, argparse.ArgumentParser]]:
    """Yield each command and subcommand, such as "topics list", with its parser. An alias has its own entry."""
    for name in COMMANDS:
        yield from _with_subcommands(name, _subcommands(parser(name))[name])


def _with_subcommands(name: str, command: argparse.ArgumentParser) -> Iterator[tuple[str, argparse.ArgumentParser]]:
    yield name, command
    for word, subcommand in _subcommands(command).items():
        yield from _with_subcommands(f"{name} {word}", subcommand)


def _subcommands(command: argparse.ArgumentParser) -> dict[str, argparse.ArgumentParser]:
    # argparse has no public way to list a parser's arguments.
    found = [action.choices for action in command._actions if isinstance(action, argparse._SubParsersAction)]
    return found[0] if found else {}


def _selected_options(command: argparse.ArgumentParser) -> dict[str, str]:
    """Map each spelling that selects an option to that option's name in the help, such as "--dry" to "--dry-run"."""
    actions = command._option_string_actions
    names = {
        action.dest: max(action.option_strings, key=len)
        for action in command._actions
        if action.option_strings and action.help != argparse.SUPPRESS
    }
    selected = {}
    for spelling, action in actions.items():
        is_shown = action.help != argparse.SUPPRESS
        name = max(action.option_strings, key=len) if is_shown else names.get(action.dest, spelling)
        selected[spelling] = name
        if spelling.startswith("--") and command.allow_abbrev:
            for length in range(len("--x"), len(spelling)):
                prefix = spelling[:length]
                if sum(other.startswith(prefix) for other in actions) == 1:
                    selected[prefix] = name
    return selected


def _accepted_values(command: argparse.ArgumentParser, action: argparse.Action) -> Iterator[str]:
    """Yield the choices or samples that an argument accepts, and how many values it can have."""
    if action.nargs in (0, "?", "*"):
        yield "(none)"
    if action.nargs in ("*", "+", argparse.REMAINDER) or isinstance(action, argparse._AppendAction):
        yield "(several)"
    if action.nargs != 0:
        choices = [str(each) for each in action.choices or ()]
        for text in [*choices, *map(str.swapcase, choices)] or _SAMPLES:
            with suppress(argparse.ArgumentError):
                command._check_value(action, command._get_value(action, text))
                yield text or "(empty)"


def _entries(subject: str, command: argparse.ArgumentParser) -> Iterator[tuple[str, list[str]]]:
    selected = _selected_options(command)
    for name in set(selected.values()):
        yield f"{subject} {name} spellings", [spelling for spelling in selected if selected[spelling] == name]
    actions = [each for each in command._actions if not isinstance(each, argparse._SubParsersAction)]
    positional = [each for each in actions if not each.option_strings]
    required = ["(subcommand)" for each in command._actions if each.required and each not in actions]
    for action in actions:
        name = max(action.option_strings, key=len, default="") or f"argument-{positional.index(action) + 1}"
        if selected.get(name, name) == name and not isinstance(action, argparse._HelpAction):
            yield f"{subject} {name} accepts", list(_accepted_values(command, action))
        # Before Python 3.12, argparse calls a list that may be empty required.
        if action.required and action.nargs not in ("*", argparse.REMAINDER):
            required.append(name)
    yield f"{subject} requires", required


def surface() -> dict[str, list[str]]:
    entries = dict(_entries("command klamm", parser()))
    entries["command klamm aliases"] = list(getattr(main, "SINGULAR", ()))
    for name, command in command_parsers():
        entries.update(_entries(f"command {name}", command))
    for name in kafka_tools.TOOLS:
        options = getattr(kafka_tools.tool_module(name), "OPTIONS", ())
        entries[f"command {name} options"] = [f"--{option}" for option in options]
    return entries


if __name__ == "__main__":
    print(json.dumps(surface()))
