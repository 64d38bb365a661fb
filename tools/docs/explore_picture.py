"""`python -m tools.docs.explore_picture` runs the example of the guide to `klamm explore`, and draws its output.

The run takes a while and its counts can vary, so `python -m tools.docs` does not repeat it. A test checks that the
picture's finding is still what the command prints.
"""

from __future__ import annotations

import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from html import escape
from pathlib import Path
from typing import Final

_DOCS: Final = Path(__file__).resolve().parents[2] / "docs"
GUIDE: Final = _DOCS / "guides" / "exploring.md"
PICTURE: Final = _DOCS / "explore.svg"
_COMMAND: Final = "klamm explore --seed orders.toml -- python billing.py"
_COLOURS: Final = {"$": "#ffffff", "lost": "#ff7b72", "Fix:": "#7ee787", "...": "#8b949e"}
"""The colour of a line, by its first word."""
_FONT_PX: Final = 13
_LETTER_PX: Final = 7.9
_LINE_PX: Final = 18
_MARGIN_PX: Final = 16


def write_example(folder: Path) -> None:
    """Write the guide's files to `folder`. Each is a code block that begins with its name in a comment."""
    for content, name in re.findall(r"```\w+\n(# (\w+\.\w+)\n.*?)```", GUIDE.read_text("utf-8"), re.DOTALL):
        (folder / name).write_text(content, "utf-8")


def _output() -> str:
    environment = os.environ | {"PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"}
    with tempfile.TemporaryDirectory() as folder:
        write_example(Path(folder))
        done = subprocess.run(_COMMAND.split(), cwd=folder, env=environment, capture_output=True, text=True)
    if done.returncode != 1:
        sys.exit(f"{_COMMAND} should find a bug, but has exited with {done.returncode}:\n{done.stderr}")
    return done.stdout


def _drawn(lines: Sequence[str]) -> str:
    width = round(max(map(len, lines)) * _LETTER_PX) + 2 * _MARGIN_PX
    height = len(lines) * _LINE_PX + 2 * _MARGIN_PX
    rows, colour = [], ""
    for number, line in enumerate(lines):
        first_word = line.strip().partition(" ")[0]
        is_continued = line.startswith(" ") and not first_word.endswith(":") and colour == _COLOURS["Fix:"]
        colour = colour if is_continued else _COLOURS.get(first_word, "#c9d1d9")
        y = _MARGIN_PX + _FONT_PX + number * _LINE_PX
        rows.append(f'<text x="{_MARGIN_PX}" y="{y}" fill="{colour}" xml:space="preserve">{escape(line)}</text>\n')
    return (
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}" '
        f'font-family="Menlo, Consolas, \'DejaVu Sans Mono\', monospace" font-size="{_FONT_PX}">\n'
        f'<rect width="100%" height="100%" rx="8" fill="#161b22"/>\n{"".join(rows)}</svg>\n'
    )


def main() -> None:
    _, first_finding, *_, totals = _output().strip().split("\n\n")
    PICTURE.write_text(_drawn([f"$ {_COMMAND}", *first_finding.splitlines(), "...", totals]), "utf-8")


if __name__ == "__main__":
    main()
