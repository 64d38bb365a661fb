"""Defines the Kafka Streams suites: a word count with a restart, for each processing guarantee and group protocol."""

from __future__ import annotations

import tempfile
from functools import partial
from pathlib import Path

from compat.clients.java.jvm import compiled
from compat.clients.scripted import Outcomes, Script, steps_of
from compat.harness import kafka_jars
from klamm.kproto.release import KAFKA_VERSION

HERE = Path(__file__).resolve().parent
JARS = f"kafka-streams-{KAFKA_VERSION}"
_JVM = (
    "-Xmx384m",
    "-XX:+UseSerialGC",
    "-XX:TieredStopAtLevel=1",
    "-Xshare:auto",
    "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
)


def word_count(*arguments: str) -> list[str]:
    """Build the application, and return its command."""
    classpath = kafka_jars.classpath(JARS, compiled("WordCount", JARS, HERE / "src"))
    return [kafka_jars.program("java"), *_JVM, "-cp", classpath, "WordCount", *arguments]


def _run(guarantee: str, protocol: str, bootstrap: str, name: str) -> Outcomes:
    with tempfile.TemporaryDirectory(prefix="compat-streams-") as folder:
        return steps_of(word_count(bootstrap, name, folder, guarantee, protocol))


SCRIPTS = [
    Script(name, KAFKA_VERSION, HERE, partial(_run, guarantee, protocol), ("java", "mvn"))
    for name, guarantee, protocol in (
        ("streams_at_least_once", "at_least_once", "classic"),
        ("streams_exactly_once_v2", "exactly_once_v2", "classic"),
        ("streams_protocol", "exactly_once_v2", "streams"),
    )
]
SUITES = [script.suite() for script in SCRIPTS]
