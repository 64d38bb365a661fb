"""Kills or pauses cluster nodes under load: `python -m compat.chaos.cluster_kill --target klamm|kafka --rounds 20`.

Prints a table of the rounds, recovery times, and JSON totals. If a guarantee is violated or a time limit is exceeded,
it exits with status 1 and keeps the nodes' directories.
"""

from __future__ import annotations

import random
import sys
import time
from collections.abc import Sequence

from compat.chaos.command import cluster_of, parser_with, run_and_report
from compat.chaos.load import ClusterLoad
from compat.chaos.loop import Row, distributions, ms_between, run_rounds
from compat.harness.cluster_view import active_controller

AWAY_S = (0.3, 8.0)
KILL, PAUSE = "SIGKILL", "SIGSTOP"


def run(load: ClusterLoad, rounds: int, seed: int, faults: Sequence[str] = (KILL, PAUSE)) -> Row:
    """In each round a random node is away for a random time. README.md of `chaos/` defines the times."""
    entropy = random.Random(seed)

    def take_away(number: int) -> Row:
        time.sleep(entropy.uniform(0.2, 1.5))
        node = entropy.choice(list(load.cluster.nodes.values()))
        fault, away_s = entropy.choice(faults), entropy.uniform(*AWAY_S)
        leave, come_back = (node.kill, node.start) if fault == KILL else (node.pause, node.resume)
        others = load.addresses(but=node)
        was_controller = active_controller(others) == node.node_id
        leave()
        fell = time.monotonic()
        load.mark()
        time.sleep(away_s)  # whether the others have gone on by then or not
        back = time.monotonic()
        come_back()
        writable = load.await_writable(fell, f"round {number}")
        full = load.await_full_isr(others, back, f"round {number}")
        return {
            "fault": fault,
            "node": node.node_id,
            "was_controller": was_controller,
            "away_ms": ms_between(fell, back),
            "writable_ms": ms_between(fell, writable),
            "pause_after_ms": round(load.probes.longest_pause_s(writable, full) * 1000),
            "full_isr_ms": ms_between(back, full),
        }

    totals = run_rounds(load, take_away, rounds)
    return {"seed": seed} | totals | {"times": _times(totals["per_round"])}


def _times(rows: list[Row]) -> dict[str, dict[str, int]]:
    """Rounds whose node was away for less than its session do not show a failover."""
    deaths, pauses = ([row for row in rows if row["fault"] == fault] for fault in (KILL, PAUSE))
    times = {
        "writable after SIGKILL": [row["writable_ms"] for row in deaths],
        "- of the active controller": [row["writable_ms"] for row in deaths if row["was_controller"]],
        "- of another node": [row["writable_ms"] for row in deaths if not row["was_controller"]],
        "writable after SIGSTOP": [row["writable_ms"] for row in pauses],
        "full ISR after the start": [row["full_isr_ms"] for row in deaths],
        "full ISR after SIGCONT": [row["full_isr_ms"] for row in pauses],
        "pause of writes meanwhile": [row["pause_after_ms"] for row in rows],
    }
    for row in rows:
        for producer, time_ms in sorted(row["producers_ms"].items()):
            times.setdefault(f"{producer} goes on", []).append(time_ms)
    return distributions(times)


def main() -> int:
    parser = parser_with(__doc__, rounds=20, rate=2000, seed=1, controllers=0, json=None, beside=None)
    parser.add_argument("--fault", choices=[KILL, PAUSE], help="only this one")
    options = parser.parse_args()
    cluster = cluster_of(options.target, controllers=options.controllers)
    faults = (options.fault,) if options.fault else (KILL, PAUSE)
    return run_and_report(
        cluster, lambda: run(ClusterLoad(cluster, options.rate), options.rounds, options.seed, faults), options
    )


if __name__ == "__main__":
    sys.exit(main())
