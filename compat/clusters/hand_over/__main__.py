"""Hands a klamm cluster over to three Kafka nodes and back, under load from Java and librdkafka clients.

    python -m compat.clusters.hand_over --nodes 3 --megabytes 2000 --partitions 500
    python -m compat.clusters.hand_over --kill command klamm kafka

If anything is lost, duplicated or changed, it exits with status 1 and keeps the files.
"""

from __future__ import annotations

import argparse
import json
import os
import shutil
import signal
import sys
import tempfile
from pathlib import Path

from compat.chaos.command import print_faults
from compat.clusters.hand_over.command import VICTIMS
from compat.clusters.hand_over.round_trip import Plan, RoundTrip
from compat.harness.kafka_cluster import JVM_OPTIONS


def main(arguments: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(
        "python -m compat.clusters.hand_over", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    for name, text in (
        ("nodes", "the number of klamm nodes"),
        ("megabytes", "of records at rest, without replicas"),
        ("partitions", "for these records"),
        ("rate", "records per second from librdkafka"),
        ("seed", "chooses the killed nodes and the moments"),
    ):
        parser.add_argument(f"--{name}", type=int, default=Plan._field_defaults[name], help=f"{text} (%(default)s)")
    parser.add_argument(
        "--kill", dest="victims", nargs="+", choices=VICTIMS, default=(), help="SIGKILL these together at each step"
    )
    parser.add_argument("--throttle", help="passed to the command")
    parser.add_argument(
        "--plant", dest="is_loss_injected", action="store_true", help="lose records, to test the checks"
    )
    plan = Plan(**vars(parser.parse_args(arguments)))
    os.environ.setdefault("KAFKA_HEAP_OPTS", "-Xmx512m")
    os.environ.setdefault("KAFKA_JVM_PERFORMANCE_OPTS", " ".join(JVM_OPTIONS))
    folder = Path(tempfile.mkdtemp(prefix="compat-hand-over-"))
    print(f"the files are in {folder}", file=sys.stderr)
    totals = RoundTrip(plan, folder).run()
    is_good = print_faults(totals)
    print(json.dumps(totals))
    if is_good:
        shutil.rmtree(folder)
    return 0 if is_good else 1


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # the nodes end with this process
    sys.exit(main())
