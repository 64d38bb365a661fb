"""Compare `klamm testcontainers` with Kafka in a container. It needs Linux, root, podman, Java 17 and Maven.

    python -m compat.bench.in_containers
    python -m compat.bench.in_containers --image confluentinc/cp-kafka:7.6.0 --release 3.9 -- pytest ../shop/tests

Without a command, it measures how long Testcontainers for Python waits for a broker. With one, it measures that test
suite. Kafka's image is built from its jars, and neither side's time includes pulling an image or starting Ryuk.
Because there is no Ryuk, the suite must stop its containers itself.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from compat.bench.measure import busy_cores
from compat.bench.spread import Spread, trimmed_mean
from compat.features.image.engine import Engine, find_engine
from compat.features.image.kafka_image import make_kafka_image
from klamm import __version__
from klamm.kproto.release import KAFKA_RELEASE

_START_A_CONTAINER: Final = """
import sys, time
from testcontainers.kafka import KafkaContainer
container = KafkaContainer(sys.argv[1]).with_kraft()
began = time.monotonic()
with container:
    print(time.monotonic() - began)
"""


@contextmanager
def _kafka_as(engine: Engine, release: str, name: str) -> Iterator[None]:
    """Give Kafka's image the name that the tests ask for. Raises RuntimeError if an image already has that name."""
    if engine.succeeds("image", "exists", name):
        way_out = f"If an interrupted benchmark has left it, run `podman rmi localhost/{name}`"
        raise RuntimeError(f"podman already has an image called {name}. {way_out}")
    image = make_kafka_image(engine, release)
    engine.run("tag", image, f"localhost/{name}")
    try:
        yield
    finally:
        engine.run("untag", image, f"localhost/{name}")


def _check_idle(engine: Engine) -> None:
    """Raise RuntimeError if a container is running, such as one that the tests have left for Ryuk to remove."""
    if running := engine.run("ps", "--format", "{{.Names}}").split():
        way_out = "Remove them, and make the tests stop their containers"
        raise RuntimeError(f"these containers would slow down the next round: {', '.join(running)}. {way_out}")


def _run(command: Sequence[str], environment: Mapping[str, str]) -> tuple[float, str]:
    """Run a command, and return its time in seconds and its output. Raises RuntimeError if it fails."""
    began = time.monotonic()
    done = subprocess.run(command, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    if done.returncode:
        raise RuntimeError(f"{command[0]} exited with status {done.returncode}:\n{(done.stdout + done.stderr)[-4000:]}")
    return time.monotonic() - began, done.stdout


def _measure(engine: Engine, service: Mapping[str, str], args: argparse.Namespace) -> dict[str, list[float]]:
    """Return each side's times. The sides take turns, after one round that warms the caches."""
    command = args.command or [sys.executable, "-c", _START_A_CONTAINER, args.image]
    klamm = [sys.executable, "-m", "klamm", "testcontainers", "--docker-host", service["DOCKER_HOST"], "--"]
    commands = {"klamm": [*klamm, *command], "Kafka": command}
    times: dict[str, list[float]] = {side: [] for side in commands}
    for number in range(args.rounds + 1):
        for side in sorted(commands, reverse=number % 2 == 0):
            _check_idle(engine)
            seconds, output = _run(commands[side], service)
            if number:
                times[side].append(seconds if args.command else float(output))
    return times


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("command", nargs="*", help="the command that runs the tests")
    parser.add_argument("--image", default="confluentinc/cp-kafka:8.0.0", help="the image that the tests ask for")
    parser.add_argument("--release", default=KAFKA_RELEASE, help="Kafka's release; tests with ZooKeeper need 3.9")
    parser.add_argument("--rounds", type=int, default=5)
    args = parser.parse_args()
    if args.rounds < 1:
        parser.error("--rounds must be at least 1")
    try:
        engine = find_engine(["podman"])
        with (
            _kafka_as(engine, args.release, args.image),
            tempfile.TemporaryDirectory() as folder,
            engine.service(Path(folder)) as service,
        ):
            print(f"{busy_cores():.1f} of {os.cpu_count()} cores are busy", flush=True)
            times = _measure(engine, service, args)
    except (RuntimeError, ValueError, OSError) as error:
        print(error, file=sys.stderr)
        return 1
    for side, values in times.items():
        spread = Spread.of(values)
        print(f"{side}: {spread.trimmed_mean:.2f} s ({spread.least:.2f} to {spread.most:.2f})")
    ratios = [ours / theirs for ours, theirs in zip(times["klamm"], times["Kafka"], strict=True)]
    print(f"klamm {__version__} takes {trimmed_mean(ratios):.3f} times as long as Kafka")
    return 0


if __name__ == "__main__":
    sys.exit(main())
