"""Defines the Spring for Apache Kafka suite: an application with transactions and a listener for each group type."""

from __future__ import annotations

from pathlib import Path

from compat.clients.java.jvm import compiled
from compat.clients.scripted import Outcomes, Script, steps_of
from compat.harness import kafka_jars

HERE = Path(__file__).resolve().parent
VERSION = "4.2.1"
JARS = f"spring-kafka-{VERSION}"
_JVM_OPTIONS = (
    "-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto",
    "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
)  # fmt: skip


def _run(bootstrap: str, name: str) -> Outcomes:
    classpath = kafka_jars.classpath(JARS, compiled("Transactions", JARS, HERE / "src"))
    return steps_of([kafka_jars.program("java"), *_JVM_OPTIONS, "-cp", classpath, "Transactions", bootstrap, name])


SCRIPTS = [Script("spring_transactions", VERSION, HERE, _run, ("java", "mvn"), is_confined=True)]
SUITES = [script.suite() for script in SCRIPTS]
