"""`klamm completion`: prints a shell completion script for commands, options and option choices.

The script is generated from the argument parsers, and does not run klamm.
"""

from __future__ import annotations

import argparse
from collections.abc import Iterator
from typing import Final

from klamm.cli import main
from klamm.cli.kafka_tools import TOOLS, tool_module

_EPILOG: Final = """\
examples:
  source <(klamm completion bash)                         in ~/.bashrc
  source <(klamm completion zsh)                          in ~/.zshrc, after compinit
  klamm completion fish > ~/.config/fish/completions/klamm.fish"""

# All three scripts look up the typed words in this table. An option that takes a value has its own entry, which is
# empty if the value is a file name.
_TABLE: Final = """\
_klamm_words() {
    case "$1" in
@CASES@
        *) return 1 ;;
    esac
}
"""
_SCRIPTS: Final = {
    "bash": _TABLE
    + """\
_klamm() {
    local at=klamm word offered
    for word in "${COMP_WORDS[@]:1:COMP_CWORD-1}"; do
        [[ $word != -* ]] && _klamm_words "$at $word" >/dev/null && at="$at $word"
    done
    word=${COMP_WORDS[COMP_CWORD-1]}
    offered=$([[ $word == -* ]] && _klamm_words "$at $word" || _klamm_words "$at")
    COMPREPLY=($(compgen -W "$offered" -- "${COMP_WORDS[COMP_CWORD]}"))
}
complete -o default -F _klamm klamm""",
    "zsh": _TABLE
    + """\
_klamm() {
    local at=klamm word offered
    for word in "${(@)words[2,CURRENT-1]}"; do
        [[ $word != -* ]] && _klamm_words "$at $word" >/dev/null && at="$at $word"
    done
    word=${words[CURRENT-1]}
    offered=$([[ $word == -* ]] && _klamm_words "$at $word" || _klamm_words "$at")
    compadd -- ${=offered} || _files
}
compdef _klamm klamm""",
    "fish": """\
function _klamm_words
    switch $argv[1]
@CASES@
        case '*'
            return 1
    end
    return 0
end
function _klamm
    set -l at klamm
    set -l typed (commandline -opc)
    for word in $typed[2..]
        not string match -q -- '-*' $word; and _klamm_words "$at $word" >/dev/null; and set at "$at $word"
    end
    string match -q -- '-*' $typed[-1]; and _klamm_words "$at $typed[-1]"; or _klamm_words $at
end
complete -c klamm -a '(_klamm)'""",
}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.epilog = _EPILOG
    parser.add_argument("shell", choices=_SCRIPTS, help="the shell")


def run(args: argparse.Namespace) -> int:
    case = "        '{}') printf '%s\\n' {} ;;"
    if args.shell == "fish":
        case = "        case '{}'\n            printf '%s\\n' {}"
    cases = [case.format(path, " ".join(words) or "''") for path, words in _table().items()]
    print(_SCRIPTS[args.shell].replace("@CASES@", "\n".join(cases)))
    return 0


def _table() -> dict[str, list[str]]:
    """Return the completion table.

    It maps a command, or a command followed by an option, to the words that can come next.
    """
    table = {"klamm": [*main.COMMANDS, *TOOLS, "--help", "--version"]}
    for word, name in ({name: name for name in main.COMMANDS} | main.SINGULAR).items():
        parser = argparse.ArgumentParser()
        main.command_module(name).add_arguments(parser)
        table |= dict(_entries(f"klamm {word}", parser))
    for name in TOOLS:
        table[f"klamm {name}"] = [f"--{option}" for option in getattr(tool_module(name), "OPTIONS", ())]
    return table


def _entries(path: str, parser: argparse.ArgumentParser) -> Iterator[tuple[str, list[str]]]:
    words: list[str] = []
    for action in parser._actions:  # argparse has no public way to list them
        if action.help == argparse.SUPPRESS:
            continue
        choices = [str(choice) for choice in action.choices or ()]
        words += [option for option in action.option_strings if option.startswith("--")]
        if not action.option_strings:
            words += choices
        elif action.nargs != 0:
            yield from ((f"{path} {option}", choices) for option in action.option_strings)
        if isinstance(action, argparse._SubParsersAction):
            for name, sub in action.choices.items():
                yield from _entries(f"{path} {name}", sub)
    yield path, words
