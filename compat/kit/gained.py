"""`python -m compat.kit.gained CARD.json` adds newly passing client tests to the lists of tests that must pass.

CARD.json is a report from `klamm compat run --json`. Each suite has its own list, its allow-list. This command never
removes an entry, and keeps each list in alphabetical order.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Iterable
from pathlib import Path

from compat.clients.suites import all_suites, read_list


def add(path: Path, tests: Iterable[str]) -> None:
    """Add tests to the allow-list at `path`, creating the file if necessary. Full-line comments stay at the top."""
    lines = path.read_text().splitlines() if path.exists() else []
    head = [line for line in lines if line.startswith("#")]
    known = read_list(path) if path.exists() else {}
    rows = {**dict.fromkeys(tests, ""), **known}
    body = [f"{test}  # {why}" if why else test for test, why in sorted(rows.items())]
    path.write_text("".join(f"{line}\n" for line in (*head, *body)))


def main() -> None:
    """Move the newly passing tests from the report's `gained` entries to the suites' allow-lists."""
    card = Path(sys.argv[1])
    report = json.loads(card.read_text())
    lists = {suite.name: suite.allow_list for suite in all_suites()}
    for row in report["suites"]:
        path = lists.get(row["suite"])
        if path is None:
            continue
        # Leave out tests that are on another of the folder's lists: someone must check why before moving them.
        others = {test for file in path.parent.glob("tests.*") if file != path for test in read_list(file)}
        if tests := [test for test in row["gained"] if test not in others]:
            add(path, tests)
            sys.stdout.write(f"{path}: {len(tests)} more\n")
        row["gained"] = [test for test in row["gained"] if test in others]
    card.write_text(json.dumps(report, indent=1) + "\n")


if __name__ == "__main__":
    main()
