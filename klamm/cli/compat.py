"""`klamm compat`: runs the compatibility kit, which is not part of the server.

The kit is the package `compat`. It lies next to `klamm` in a checkout, and in `klamm/kit` in a wheel. Only this process
adds it to the import path (compat/kit/README.md).
"""

from __future__ import annotations

import argparse
import importlib
import sys
from pathlib import Path
from types import ModuleType
from typing import Final

_PACKAGE: Final = Path(__file__).resolve().parent.parent
_PLACES: Final = (_PACKAGE.parent, _PACKAGE / "kit")


def _command() -> ModuleType | None:
    """Import the kit's command module, or return None if the kit is not installed."""
    for place in _PLACES:
        if (place / "compat" / "kit" / "command.py").is_file():
            if str(place) not in sys.path:
                sys.path.insert(0, str(place))
            return importlib.import_module("compat.kit.command")
    return None


def add_arguments(parser: argparse.ArgumentParser) -> None:
    commands = parser.add_subparsers(dest="what", metavar="COMMAND", required=True)
    run_parser = commands.add_parser("run", help="run the test cases and client suites, and print a score card")
    command = _command()
    if command is None:
        places = " and ".join(str(place / "compat") for place in _PLACES)
        parser.exit(
            2,
            f"klamm compat: the compatibility kit is missing (looked for {places}): install klamm from a wheel\n",
        )
    command.add_arguments(run_parser)


def run(args: argparse.Namespace) -> int:
    command = _command()
    assert command is not None  # `add_arguments` has checked it
    return int(command.run(args))
