"""Runs all probes. The arguments are the tree of the klamm under test, the pickled inputs, and the results' file."""

from __future__ import annotations

import json
import pickle
import sys
from pathlib import Path

import klamm
from compat.features.earlier_releases.comparison.probes import commands, long_commands, records

if __name__ == "__main__":
    tree, inputs_file, results_file = map(Path, sys.argv[1:])
    if Path(klamm.__file__).resolve().parent != (tree / "klamm").resolve():
        sys.exit(f"klamm was imported from {klamm.__file__}, and not from {tree}")
    inputs = pickle.loads(inputs_file.read_bytes())
    results = records.probe(inputs)
    results |= commands.probe(checks_status=Path(__file__).is_relative_to(tree))
    results |= long_commands.probe(tree)
    results_file.write_text(json.dumps(results), "utf-8")
