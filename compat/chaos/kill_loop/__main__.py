"""Kills and restarts a broker under load: `python -m compat.chaos.kill_loop --target klamm|kafka --rounds 20`.

Prints a table of the rounds and JSON totals. If a guarantee is violated, it exits with status 1 and keeps the broker's
directory.
"""

from __future__ import annotations

import sys

from compat.chaos.command import broker_of, parser_with, run_and_report
from compat.chaos.load import BrokerLoad
from compat.chaos.loop import Broker, Row, kills, run_rounds


def run(broker: Broker, load: BrokerLoad, rounds: int, seed: int) -> Row:
    totals = run_rounds(load, kills(broker, load, seed), rounds)
    rows = totals["per_round"]
    return totals | {
        "in_flight_at_kills": sum(row["in_flight"] for row in rows),
        "start_ms_max": max((row["start_ms"] for row in rows), default=0),
        "recover_ms_max": max((row["recover_ms"] for row in rows), default=0),
    }


def main() -> int:
    options = parser_with(__doc__, rounds=20, rate=3000, seed=1, json=None).parse_args()
    broker = broker_of(options.target)
    return run_and_report(
        broker, lambda: run(broker, BrokerLoad(broker.bootstrap, options.rate), options.rounds, options.seed), options
    )


if __name__ == "__main__":
    sys.exit(main())
