"""Records a data directory of an earlier release, together with that broker's responses about its data.

    python -m compat.storage.shared_directory.recorded kafka-4.3.1                # a release of Kafka
    python -m compat.storage.shared_directory.recorded klamm-NAME --klamm DIR     # a checkout of klamm

`tests/data/directories/NAME.tar.xz` has the directory `data` and the responses (see `reading.py`).
"""

from __future__ import annotations

import argparse
import json
import tarfile
import tempfile
from pathlib import Path

from compat.harness import kafka_jars
from compat.storage.builder import GROUPS, Builder
from compat.storage.directory import SharedDirectory
from compat.storage.reading import Reading, read_all

RECORDED = kafka_jars.ROOT / "tests" / "data" / "directories"
_READING = "reading.json"
_PRODUCERS = ": producers"
"""Of facts that change with time: a broker forgets a producer after a day."""


def unpack(name: str, place: SharedDirectory) -> Reading:
    """Put a recorded directory in its place. Returns the reading."""
    with tarfile.open(RECORDED / f"{name}.tar.xz") as archive:
        archive.extractall(place.directory, filter="data")
    reading: Reading = json.loads((place.directory / _READING).read_text())
    return reading


def lasting(reading: Reading) -> Reading:
    """A reading as it is recorded: without producers, and with lists in the place of tuples."""
    kept = {key: value for key, value in reading.items() if not key.endswith(_PRODUCERS)}
    plain: Reading = json.loads(json.dumps(kept))
    return plain


def record(name: str, place: SharedDirectory, kind: str) -> Path:
    """Fill a directory by one life of a broker, stop it, and pack what it has left."""
    broker = Builder(place, seed=5).make(kind, lives=1)
    try:
        reading = lasting(read_all(place.bootstrap, GROUPS))
        broker.stop()
    finally:
        broker.kill()
    return pack(place, reading, RECORDED / f"{name}.tar.xz")


def pack(place: SharedDirectory, reading: Reading, path: Path) -> Path:
    (place.directory / _READING).write_text(json.dumps(reading, indent=0))
    path.parent.mkdir(exist_ok=True)
    with tarfile.open(path, "w:xz") as archive:
        for part in (place.data_dir, place.directory / _READING):
            archive.add(part, part.name)
    return path


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("name", help="of the recording; without --klamm also the set of jars")
    parser.add_argument("--klamm", type=Path, metavar="DIR", help="record this checkout of klamm")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="recorded-") as directory:
        place = SharedDirectory(Path(directory))
        if options.klamm is None:
            place.jars = options.name
        else:
            place.klamm = options.klamm.resolve()
        path = record(options.name, place, "kafka" if options.klamm is None else "klamm")
    print(f"{path}: {path.stat().st_size} bytes")


if __name__ == "__main__":
    main()
