"""Simulates power cuts on XFS: `python -m compat.chaos.power_cut [--target klamm|kafka] [--rounds 50]`.

In three of five rounds the broker syncs before every response, and in the others only in the background. Needs root,
loop devices and xfsprogs. Prints a table and totals. Exits with status 1 and keeps the broker's files if a guarantee is
violated, and with status 2 if a requirement is missing.
"""

from __future__ import annotations

import os
import shutil
import sys
import tempfile
import time
from collections.abc import Callable, Mapping
from pathlib import Path

from compat.chaos.command import parser_with, print_faults, summary
from compat.chaos.kill_loop import __main__ as kill_loop
from compat.chaos.loop import Row, kills, run_rounds
from compat.chaos.power_cut import recovery_point, synced
from compat.chaos.power_cut.volume import PoweredBroker, Volume, missing
from compat.harness.targets import KafkaTarget, KlammTarget

_OWN_MOUNTS = "KLAMM_POWER_CUT_OWN_MOUNTS"


def run_synced(kind: str, directory: Path, rounds: int, *, seed: int, rate: int) -> Row:
    """Cuts while every response waits for a sync."""

    def run(broker: PoweredBroker) -> Row:
        return kill_loop.run(broker, synced.SyncedLoad(broker.bootstrap, rate), rounds, seed)

    return _on_volume(kind, directory, synced.SETTINGS, run)


def run_recovery_point(kind: str, directory: Path, rounds: int, *, seed: int) -> Row:
    """Cuts while syncs run in the background."""

    def run(broker: PoweredBroker) -> Row:
        load = recovery_point.UnsyncedLoad(broker.bootstrap, broker.volume.path / "data")
        return run_rounds(load, kills(broker, load, seed, after_s=(0.6, 1.6)), rounds)

    return _on_volume(kind, directory, recovery_point.SETTINGS, run)


def _on_volume(kind: str, directory: Path, settings: Mapping[str, str], run: Callable[[PoweredBroker], Row]) -> Row:
    """Run a broker on a new volume. Its files are deleted unless a promise was broken."""
    volume = Volume(directory)
    data_dir = volume.path / "data"
    target: KlammTarget | KafkaTarget
    if kind == "klamm":
        target = KlammTarget(settings, directory=directory / "broker")
        target.data_dir = data_dir
    else:
        target = KafkaTarget({**settings, "log.dirs": str(data_dir)}, directory=directory / "broker")
    try:
        target.start()
        if kind == "kafka":
            # kafka-storage does not sync bootstrap.checkpoint: a cut soon after would leave it empty.
            os.sync()
        result = run(PoweredBroker(target, volume))
        target.stop()
    finally:
        target.kill()
        volume.unmount()
    if not result["violations"]:
        volume.remove()
        shutil.rmtree(directory)
    return result


def main() -> int:
    options = parser_with(__doc__, rounds=50, rate=2000, seed=1).parse_args()
    if lacking := missing():
        print(f"power cuts cannot be made here: {'; '.join(lacking)}", file=sys.stderr)
        return 2
    if _OWN_MOUNTS not in os.environ:
        # A process that enters a new namespace meanwhile, as `ip netns exec` does, takes copies of all mounts along:
        # the file system that was shut down would stay in use, and be the one that is mounted again.
        again = ["unshare", "--mount", sys.executable, "-m", "compat.chaos.power_cut", *sys.argv[1:]]
        os.execvpe(again[0], again, {**os.environ, _OWN_MOUNTS: "yes"})
    began = time.monotonic()
    directory = Path(tempfile.mkdtemp(prefix="power-cut-"))
    first = -(-options.rounds * 3 // 5)
    results = {"synced": run_synced(options.target, directory / "synced", first, seed=options.seed, rate=options.rate)}
    if rest := options.rounds - first:
        background = directory / "background"
        results["recovery_point"] = run_recovery_point(options.target, background, rest, seed=options.seed)
    violations = [violation for result in results.values() for violation in result["violations"]]
    print_faults({"violations": violations})
    for name, result in results.items():
        print(name, summary(result))
    print(f"{options.rounds} cuts of {options.target}, {len(violations)} violations, {time.monotonic() - began:.0f} s")
    if violations:
        print(f"the broker's logs are in {directory}", file=sys.stderr)
    return 1 if violations else 0


if __name__ == "__main__":
    sys.exit(main())
