"""`python -m compat.recording.controller_records` regenerates tests/data/controller_records/ with real Kafka."""

from __future__ import annotations

import argparse
import json
from pathlib import Path

from compat.harness.kafka_jars import ROOT
from compat.recording.controller_records.log_reading import Json
from compat.recording.controller_records.placements import placements
from compat.recording.controller_records.real_nodes import record_nodes
from compat.recording.controller_records.recorder import Recorder
from compat.recording.controller_records.scenarios import SCENARIOS

PLACEMENTS = "placements"
NODES = "nodes"
SCENARIO_FOLDER = "scenarios"
DATA = ROOT / "tests" / "data" / "controller_records"


def record(name: str) -> list[Json]:
    """The steps of a scenario as real Kafka answers them now."""
    with Recorder(SCENARIOS[name].settings) as recorder:
        SCENARIOS[name].tell(recorder)
        return recorder.steps


def write(path: Path, steps: list[Json]) -> None:
    """One step a line."""
    path.parent.mkdir(parents=True, exist_ok=True)
    lines = ",\n".join(json.dumps(step, ensure_ascii=False) for step in steps)
    path.write_text(f"[\n{lines}\n]\n", encoding="utf-8")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "scenarios",
        nargs="*",
        metavar="SCENARIO",
        help=f"of {', '.join(SCENARIOS)}, {PLACEMENTS}; all, if none is named",
    )
    for name in parser.parse_args().scenarios or [*SCENARIOS, PLACEMENTS, NODES]:
        if name == PLACEMENTS:
            write(DATA / f"{PLACEMENTS}.json", placements())
            continue
        steps = record_nodes() if name == NODES else record(name)
        write(DATA / f"{NODES}.json" if name == NODES else DATA / SCENARIO_FOLDER / f"{name}.json", steps)
        print(f"{name}: {len(steps)} steps, {sum(len(step['batches']) for step in steps)} batches")


if __name__ == "__main__":
    main()
