"""Compare `klamm testcontainers` with Kafka in a container. It needs Linux, root, podman, Java 17 and Maven.

    python -m compat.bench.in_containers
    python -m compat.bench.in_containers --image confluentinc/cp-kafka:7.6.0 --release 3.9 -- pytest ../shop/tests

Without a command, it measures how long Testcontainers for Python waits for a broker. With one, it measures that test
suite. Kafka's image is built from its jars, and neither side's time includes pulling an image or starting Ryuk.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from compat.bench.measure import busy_cores
from compat.bench.spread import Spread, trimmed_mean
from compat.features.image.engine import Engine, find_engine
from compat.features.image.kafka_image import make_kafka_image
from klamm.kproto.release import KAFKA_RELEASE

_IMAGE: Final = "confluentinc/cp-kafka:8.0.0"
_START_A_CONTAINER: Final = f"""
import time
from testcontainers.kafka import KafkaContainer
container = KafkaContainer("{_IMAGE}").with_kraft()
began = time.monotonic()
with container:
    print(time.monotonic() - began)
"""


@contextmanager
def _kafka_as(engine: Engine, release: str, name: str) -> Iterator[Callable[[], None]]:
    """Give Kafka's image the name that the tests ask for. Raises RuntimeError if another image has that name.

    Yield a function that removes the containers that the tests have left to Ryuk.
    """
    if engine.succeeds("image", "exists", name):
        raise RuntimeError(f"podman already has an image called {name}, which the benchmark would hide")
    image = make_kafka_image(engine, release)
    listing = "ps", "--all", "--quiet", "--filter", f"ancestor={image}"
    earlier = set(engine.run(*listing).split())

    def remove_containers() -> None:
        for container in set(engine.run(*listing).split()) - earlier:
            engine.run("rm", "--force", container)

    engine.run("tag", image, f"localhost/{name}")
    try:
        yield remove_containers
    finally:
        remove_containers()
        engine.run("untag", image, f"localhost/{name}")


def _run(command: Sequence[str], environment: Mapping[str, str]) -> tuple[float, str]:
    """Run a command, and return its time in seconds and its output. Raises RuntimeError if it fails."""
    began = time.monotonic()
    done = subprocess.run(command, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    if done.returncode:
        raise RuntimeError(f"{command[0]} exited with status {done.returncode}:\n{(done.stdout + done.stderr)[-4000:]}")
    return time.monotonic() - began, done.stdout


def _measure(
    suite: Sequence[str], service: Mapping[str, str], rounds: int, clean_up: Callable[[], None]
) -> dict[str, list[float]]:
    """Return each side's times. The sides take turns, after one round that warms the caches."""
    command = suite or [sys.executable, "-c", _START_A_CONTAINER]
    klamm = [sys.executable, "-m", "klamm", "testcontainers", "--docker-host", service["DOCKER_HOST"], "--"]
    commands = {"klamm": [*klamm, *command], "Kafka": command}
    times: dict[str, list[float]] = {side: [] for side in commands}
    for number in range(rounds + 1):
        for side in sorted(commands, reverse=number % 2 == 0):
            seconds, output = _run(commands[side], service)
            clean_up()
            if number:
                times[side].append(seconds if suite else float(output))
    return times


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("command", nargs="*", help="the command that runs the tests")
    parser.add_argument("--image", default=_IMAGE, help="the name of the Kafka image that the tests ask for")
    parser.add_argument("--release", default=KAFKA_RELEASE, help="Kafka's release; tests with ZooKeeper need 3.9")
    parser.add_argument("--rounds", type=int, default=5)
    args = parser.parse_args()
    if args.rounds < 1:
        parser.error("--rounds must be at least 1")
    try:
        engine = find_engine(["podman"])
        with (
            _kafka_as(engine, args.release, args.image) as remove_containers,
            tempfile.TemporaryDirectory() as folder,
            engine.service(Path(folder)) as service,
        ):
            print(f"{busy_cores():.1f} of {os.cpu_count()} cores are busy", flush=True)
            times = _measure(args.command, service, args.rounds, remove_containers)
    except (RuntimeError, ValueError, OSError) as error:
        print(error, file=sys.stderr)
        return 1
    for side, values in times.items():
        spread = Spread.of(values)
        print(f"{side}: {spread.trimmed_mean:.2f} s ({spread.least:.2f} to {spread.most:.2f})")
    ratios = [ours / theirs for ours, theirs in zip(times["klamm"], times["Kafka"], strict=True)]
    print(f"klamm takes {trimmed_mean(ratios):.3f} times as long as Kafka")
    return 0


if __name__ == "__main__":
    sys.exit(main())
