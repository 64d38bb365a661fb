"""`klamm cluster restart`: a rolling restart of a cluster that `klamm start --brokers` runs."""

from __future__ import annotations

import argparse
import json
import os
import sys
import time
from typing import Any, Final

_POLL_S: Final = 0.05
_EPILOG = """\
Each node is restarted when all replicas are in sync again. The restart stops if the cluster has problems.
SIGUSR1 to `klamm start` begins such a restart too, as does the line `restart` with --stop-on-stdin-close. The field
`restart` of cluster.json in the data directory has the progress.

exit status: 0 all nodes were restarted, 1 not all were restarted, 2 no cluster is running in the directory

examples:
  klamm cluster restart
  klamm cluster restart --data-dir /var/lib/klamm"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    from klamm.launch.spec import DEFAULT_DATA_DIR

    parser.epilog = _EPILOG
    parser.add_argument(
        "--data-dir",
        metavar="DIR",
        default=DEFAULT_DATA_DIR,
        help=f"the --data-dir of the running cluster (default: ./{DEFAULT_DATA_DIR})",
    )
    parser.add_argument("--json", action="store_true", help="print the restarted nodes as JSON")


def run(args: argparse.Namespace) -> int:
    from klamm.launch.directories import STATE_FILE, is_in_use
    from klamm.system.calls import SYSTEM

    state_file = os.path.join(args.data_dir, STATE_FILE)
    # The process with the lock wrote the file, so the process id in it is valid.
    if not is_in_use(args.data_dir) or not os.path.exists(state_file):
        print(
            f"klamm: no cluster is running in {args.data_dir}: use the --data-dir of `klamm start --brokers`",
            file=sys.stderr,
        )
        return 2
    state = _read(state_file)
    before: dict[str, Any] = state["restart"]
    if before["node"] is not None:
        print(f"klamm: a restart is already running, at node {before['node']}", file=sys.stderr)
        return 1
    SYSTEM.send_user_signal(state["pid"])
    shown = None
    progress = sys.stderr if args.json else sys.stdout
    while (now := _read(state_file)["restart"])["number"] == before["number"]:
        if now["node"] not in (None, shown):
            shown = now["node"]
            print(f"restarting node {shown}, {len(now['left'])} left", file=progress, flush=True)
        if not is_in_use(args.data_dir):
            print("klamm: the cluster was stopped during the restart", file=sys.stderr)
            return 1
        time.sleep(_POLL_S)
    if now["error"]:
        print(f"klamm: {now['error']}", file=sys.stderr)
        return 1
    nodes = sorted(node["id"] for node in state["nodes"])
    print(json.dumps({"restarted": nodes}) if args.json else f"restarted all {len(nodes)} nodes")
    return 0


def _read(path: str) -> Any:
    from klamm.log.disk.disk import RealDisk

    return json.loads(RealDisk().read(path))  # on Windows, `open` fails while the file is being replaced
