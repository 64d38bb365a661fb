"""Restart a server under running clients, and print what became of each client as a Markdown table."""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Mapping, Sequence

from compat.clients.scenario import DEFAULTS_VARIABLE
from compat.features.restarts.applications import OK
from compat.features.restarts.servers import RESTARTS
from compat.features.restarts.trial import LIBRARIES, ROLES, Outcome, Trial, run


def table(results: Mapping[str, Sequence[Outcome]]) -> str:
    """Format the outcomes of each restart, with a row for each role and a column for each library."""
    rows = [["Restart", "Client", *LIBRARIES], ["---"] * (len(LIBRARIES) + 2)]
    for restart, outcomes in results.items():
        for role in ROLES:
            verdicts = {each.library: each.verdict for each in outcomes if each.role == role}
            if verdicts:
                rows.append([restart, role, *(verdicts.get(library, "") for library in LIBRARIES)])
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m compat.features.restarts", description=__doc__)
    parser.add_argument("restarts", nargs="*", metavar="RESTART", help=f"default: all of {', '.join(RESTARTS)}")
    parser.add_argument("--target", choices=("klamm", "kafka"), default="klamm")
    parser.add_argument("--library", action="append", choices=LIBRARIES, help="default: all")
    parser.add_argument("--role", action="append", choices=list(ROLES), help="default: all")
    parser.add_argument("--tree", default=Trial.tree, help="run klamm from this source tree, such as an older release")
    options = parser.parse_args()
    is_kafka = options.target == "kafka"
    possible = [name for name, restart in RESTARTS.items() if restart.applies_to_kafka or not is_kafka]
    if unknown := [name for name in options.restarts if name not in possible]:
        parser.error(f"{options.target} has no restart {unknown[0]}: choose from {', '.join(possible)}")
    os.environ[DEFAULTS_VARIABLE] = "1"
    results = {}
    for name in options.restarts or possible:
        trial = Trial(name, is_kafka, options.library or LIBRARIES, options.role or list(ROLES), tree=options.tree)
        results[name] = run(trial)
        for each in results[name]:
            if each.verdict != OK:
                print(f"{name}: {each.library} {each.role} {each.verdict} {each.last_error:.300}", file=sys.stderr)
    print(table(results))


if __name__ == "__main__":
    main()
