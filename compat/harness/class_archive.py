"""An archive of the classes that a Kafka node loads. With it a node needs half the CPU time to start and stop."""

from __future__ import annotations

import hashlib
import tempfile
from collections.abc import Callable
from functools import cache
from pathlib import Path

from compat.harness import kafka_jars


@cache
def options(jars: str, run_node: Callable[[str], None]) -> tuple[str, ...]:
    """The JVM options that use the archive for a set of jars.

    It is made on first use: `run_node` starts and stops a node with one more JVM option.
    """
    java = Path(kafka_jars.program("java")).resolve()
    # An archive is valid for one build of Java.
    build = hashlib.sha256(f"{java} {java.stat().st_size} {java.stat().st_mtime_ns}".encode()).hexdigest()[:12]
    kafka_jars.jars(jars)
    archive = kafka_jars.cache_dir() / jars / f"classes-{build}.jsa"
    with kafka_jars.cache_lock(f"{jars}-classes"):
        if not archive.exists():
            with tempfile.TemporaryDirectory(dir=kafka_jars.cache_dir()) as directory:
                made = Path(directory) / archive.name
                run_node(f"-XX:ArchiveClassesAtExit={made}")
                made.rename(archive)
    return (f"-XX:SharedArchiveFile={archive}",)
