"""Downloads the jars of real Kafka and its tools, and those of Java clients and applications.

Jars come in named sets, and are kept in klamm's cache (`klamm/engine/cache.py`). Each set is defined by the Maven file
of the same name in pom/. A set that has only a Kafka server release, such as "kafka-4.1.2", needs no Maven file.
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
    """Return the paths of the jars for `name`, such as "kafka-clients-2.8.2". They are downloaded on first use."""
    pom = POMS / f"{name}.xml"
    if pom.is_file():
        return resolved(name, pom.read_bytes())
    if server := re.fullmatch(r"kafka-(\d+\.\d+\.\d+)", name):
        return server_jars(server[1])
    known = ", ".join(sorted(p.stem for p in POMS.glob("*.xml")))
    raise ValueError(f"no set of jars is called {name!r}; known: {known}")


def classpath(name: str, *before: Path) -> str:
    """Return a Java classpath with the folders in `before`, followed by the jars that `jars(name)` returns."""
    return os.pathsep.join(str(path) for path in [*before, *jars(name)])


def main() -> None:
    """Print the jars of the sets named on the command line. The default is Kafka and the old Java clients."""
    for name in sys.argv[1:] or [KAFKA, OLD_CLIENTS]:
        for jar in jars(name):
            print(jar)


if __name__ == "__main__":
    main()
