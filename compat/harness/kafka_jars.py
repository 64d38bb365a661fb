"""The jars of real Kafka with its tools, and of Java clients and applications.

A set of jars is named after its file in pom/, and is kept in klamm's cache (`klamm/engine/cache.py`). The server alone,
such as "kafka-4.1.2", needs no file.
"""

from __future__ import annotations

import os
import re
import sys
from pathlib import Path

from klamm.engine.cache import MissingTool as MissingTool
from klamm.engine.cache import cache_dir as cache_dir
from klamm.engine.cache import cache_lock as cache_lock
from klamm.engine.cache import program as program
from klamm.engine.cache import resolved
from klamm.engine.installation import server_jars
from klamm.kproto.release import KAFKA_VERSION

ROOT = Path(__file__).resolve().parents[2]
POMS = Path(__file__).resolve().parent / "pom"

KAFKA = f"kafka-{KAFKA_VERSION}"
OLD_CLIENTS = "kafka-clients-2.8.2"


def jars(name: str) -> list[Path]:
    """The jars of the set `name` ("kafka-4.4.0", "kafka-clients-2.8.2"), resolved on first use and kept."""
    pom = POMS / f"{name}.xml"
    if pom.is_file():
        return resolved(name, pom.read_bytes())
    if server := re.fullmatch(r"kafka-(\d+\.\d+\.\d+)", name):
        return server_jars(server[1])
    known = ", ".join(sorted(p.stem for p in POMS.glob("*.xml")))
    raise ValueError(f"no set of jars is called {name!r}; known: {known}")


def classpath(name: str, *before: Path) -> str:
    """The `-cp` argument for the set `name`, with the folders `before` in front of it."""
    return os.pathsep.join(str(path) for path in [*before, *jars(name)])


def main() -> None:
    """Print the jars of the sets that are named on the command line; by default Kafka's and those of old clients."""
    for name in sys.argv[1:] or [KAFKA, OLD_CLIENTS]:
        for jar in jars(name):
            print(jar)


if __name__ == "__main__":
    main()
