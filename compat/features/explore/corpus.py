"""Lists the applications, their planted bugs, and the findings that count as finding each bug.

An application runs without its bugs if it gets the argument `--fixed`. Its source marks each bug with `Bug: NAME`.
Do not change or remove a bug because it is missed.
"""

from __future__ import annotations

import shlex
import sys
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from compat.apps.frameworks.environment import python_of
from compat.apps.spring.suite import JARS as SPRING_JARS
from compat.apps.streams.suite import JARS as STREAMS_JARS
from compat.clients.drive.build import go_program, node_package
from compat.clients.java.jvm import compiled
from compat.features.frameworks.environment import environment
from compat.harness.kafka_jars import ROOT, classpath, program

APPS = Path(__file__).resolve().parent / "apps"
SEEDS = APPS.with_name("seeds")
_JVM_OPTIONS = (
    "-Xmx128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
)  # fmt: skip


@dataclass(frozen=True)
class Bug:
    name: str
    verdicts: tuple[str, ...]
    fault_kinds: tuple[str, ...]
    """Kinds of faults, such as "refused-write", or kinds with their target, such as "refused-write:invoices"."""

    def is_shown_by(self, verdict: str, fault: str) -> bool:
        name = fault.partition("@")[0]  # without its moment, as in "kill-after-commit@last"
        return verdict in self.verdicts and (name in self.fault_kinds or name.partition(":")[0] in self.fault_kinds)


@dataclass(frozen=True)
class Application:
    name: str
    source: str
    build: Callable[[Path], list[str]]
    """Compiles or installs what the source needs, and returns the command that runs it."""
    seed: str | None
    bugs: tuple[Bug, ...]
    options: tuple[str, ...] = ()
    needs: tuple[str, ...] = ()
    flags: tuple[str, ...] = ()
    """The application's own arguments."""
    other_sources: tuple[str, ...] = ()
    """Further services, which run beside the first one and have no planted bugs."""

    def arguments(self, *, fixed: bool) -> list[str]:
        """Return the arguments of `klamm explore`, building the application on first use."""
        command = [*self.build(APPS / self.source), *self.flags, *(["--fixed"] if fixed else [])]
        options = [*(["--seed", str(SEEDS / self.seed)] if self.seed else []), *self.options]
        if not self.other_sources:
            return [*options, "--", *command]
        services = {self.source: command} | {source: self.build(APPS / source) for source in self.other_sources}
        for source, words in services.items():
            options += ["--service", f"{Path(source).stem}={shlex.join(words)}"]
        return options


def _python(source: Path) -> list[str]:
    return [sys.executable, str(source)]


def _framework(guide: str, source: Path) -> list[str]:
    return [str(environment(guide) / "bin/python"), str(source)]


def _service(source: Path) -> list[str]:
    return [str(python_of("services", APPS.parent)), str(source)]


def _java(jar_set: str, source: Path) -> list[str]:
    classes = compiled(source.stem, jar_set, source.parent)
    return [program("java"), *_JVM_OPTIONS, "-cp", classpath(jar_set, classes), source.stem]


def _go(source: Path) -> list[str]:
    return [str(go_program(source.parent))]


def _node(source: Path) -> list[str]:
    modules = node_package(ROOT / "compat/clients/kafkajs") / "node_modules"
    return ["env", f"NODE_PATH={modules}", program("node"), str(source)]


def _post(path: str, field: str) -> tuple[str, str]:
    return "--input", f"curl -fsS --noproxy '*' -m 15 -d {field}=$KLAMM_ITEM http://127.0.0.1:$KLAMM_PORT/{path}"


_PSQL = "psql --no-psqlrc --quiet --set ON_ERROR_STOP=1"
_WITH_POSTGRES = (
    "--dependency", "postgres=ADDRESS",  # `exploration.explore` starts a server, and puts in its address
    "--env", "DATABASE_URL=postgresql://{postgres}/postgres",
    "--before", f"{_PSQL} --file {shlex.quote(str(APPS / 'schema.sql'))}",
)  # fmt: skip

_KILLS = ("kill-before-write", "kill-after-write", "kill-before-commit", "kill-after-commit")
_REBALANCES = ("rebalance-at-write", "rebalance-at-commit", "second-member")
_BAD_RECORDS = ("garbage", "tombstone")
_OUTAGES = ("broker-down", "broker-restart", "leader-change")
_READ_UNCOMMITTED = Bug("read-uncommitted", ("read_aborted",), ("aborted-record",))
_IGNORED_SEND_RESULT = Bug("ignored-send-result", ("lost",), ("refused-write",))
_SEND_ERROR_ONLY_LOGGED = Bug("send-error-only-logged", ("lost",), ("refused-write",))
_FATAL_COMMIT_ERROR = Bug("fatal-commit-error", ("crashed",), _REBALANCES)
_CRASH_AT_TOMBSTONE = Bug("crash-at-tombstone", ("stuck",), ("tombstone",))
# A kill before the first commit also skips records, because the group has no offset yet.
_RESET_TO_LATEST = Bug("reset-to-latest", ("lost",), ("offset-out-of-range", "kill-before-commit"))
_STORE_WITHOUT_CHANGELOG = Bug("store-without-changelog", ("lost",), ("empty-disk",))

APPLICATIONS = (
    Application(
        "confluent-ledger", "ledger.py", _python, "orders.toml",
        options=("--exactly-once",),
        bugs=(
            Bug("commit-outside-transaction", ("duplicated",), (*_KILLS, *_REBALANCES)),
            Bug("no-rewind-after-abort", ("lost",), ("refused-write", "transaction-timeout")),
            _READ_UNCOMMITTED,
        ),
    ),
    Application(
        "confluent-warehouse", "warehouse.py", _python, "orders.toml",
        # Each run has its own database, so the runs can overlap although there is a check.
        options=("--check", shlex.join(_python(APPS / "warehouse_check.py")), "--jobs", "4"),
        bugs=(Bug("commit-before-work", ("lost",), ("kill-after-commit",)), _CRASH_AT_TOMBSTONE, _FATAL_COMMIT_ERROR),
    ),
    Application(
        "confluent-workers", "workers.py", _python, "orders-one-partition.toml",
        bugs=(Bug("commit-overtakes-slow-record", ("lost",), ("kill-after-commit",)),),
    ),
    Application(
        "aiokafka-receipts", "receipts.py", _python, "orders.toml",
        bugs=(
            Bug("bad-record-ends-task", ("stuck",), _BAD_RECORDS),
            Bug("commit-error-ends-task", ("stuck",), _REBALANCES),
            _IGNORED_SEND_RESULT,
        ),
    ),
    Application(
        "kafka-python-alerts", "alerts.py", _python, "readings.toml",
        bugs=(
            Bug("auto-commit-with-buffered-producer", ("lost",), _KILLS),
            Bug("no-flush-at-shutdown", ("lost",), ("graceful-stop",)),
            Bug("crash-at-bad-record", ("stuck",), _BAD_RECORDS),
        ),
    ),
    Application(
        "kafka-python-archiver", "archiver.py", _python, "orders.toml",
        bugs=(
            Bug("resume-one-too-high", ("lost",), (*_KILLS, "graceful-stop")),
            # After a restart, the other bug steps over a gap of one offset.
            Bug("consecutive-offsets", ("stuck", "crashed"), ("markers-and-gaps", "aborted-record")),
        ),
    ),
    Application(
        "faststream-billing", "billing.py", partial(_framework, "faststream"), "orders-one-invalid.toml",
        bugs=(
            Bug("ack-first", ("lost",), ("refused-write", *_KILLS)),
            Bug("not-idempotent", ("duplicated",), ("lost-response",)),
            _READ_UNCOMMITTED,
        ),
    ),
    Application(
        "quix-totals", "totals.py", partial(_framework, "quix-streams"), "orders.toml",
        options=("--exactly-once",),
        bugs=(
            Bug("at-least-once-total", ("duplicated",), (*_KILLS, *_REBALANCES)),
            Bug("crash-at-garbage", ("stuck",), ("garbage",)),
            _CRASH_AT_TOMBSTONE,
        ),
    ),
    Application(
        "java-labels", "Labels.java", partial(_java, "kafka-clients-3.9.1"), "shipments.toml",
        needs=("java", "mvn"),
        bugs=(Bug("buffer-dropped-at-rebalance", ("lost",), _REBALANCES), _IGNORED_SEND_RESULT, _READ_UNCOMMITTED),
    ),
    Application(
        "spring-postage", "Postage.java", partial(_java, SPRING_JARS), "shipments.toml",
        needs=("java", "mvn"),
        bugs=(Bug("poison-pill", ("stuck",), ("garbage",)), _IGNORED_SEND_RESULT, _RESET_TO_LATEST),
    ),
    Application(
        "franz-go-picking", "picking/main.go", _go, "shipments.toml",
        needs=("go",),
        bugs=(
            Bug("commit-before-work", ("lost",), ("refused-write", *_KILLS)),
            Bug("panic-at-bad-record", ("stuck",), _BAD_RECORDS),
            _FATAL_COMMIT_ERROR,
        ),
    ),
    Application(
        "sarama-tracking", "tracking/main.go", _go, "shipments.toml",
        needs=("go",),
        bugs=(
            # The corrected version can duplicate records after a kill too, but not after a graceful stop.
            Bug("commit-one-too-low", ("duplicated",), ("graceful-stop",)),
            Bug("consume-called-once", ("stuck",), _REBALANCES),
            _SEND_ERROR_ONLY_LOGGED,
        ),
    ),
    Application(
        "kafkajs-router", "router.js", _node, "orders.toml",
        needs=("node", "npm"),
        bugs=(Bug("error-at-tombstone", ("stuck",), ("tombstone",)), _SEND_ERROR_ONLY_LOGGED, _RESET_TO_LATEST),
    ),
    Application(
        "http-signups", "signups.py", _service, None,
        options=_post("signups", "user"),
        needs=("curl",),
        bugs=(Bug("responds-before-acknowledgement", ("lost",), ("refused-write", *_KILLS, *_OUTAGES)),),
    ),
    Application(
        "postgres-sink", "sink.py", _service, "orders.toml",
        options=(*_WITH_POSTGRES, "--output", f"{_PSQL} -Atc 'SELECT * FROM orders ORDER BY id'"),
        bugs=(
            Bug("swallowed-database-error", ("lost",), ("dependency-down", "dependency-stall", "cut-request")),
            Bug("commit-before-insert", ("lost",), ("kill-after-commit", "kill-before-request")),
        ),
    ),
    Application(
        "postgres-outbox", "outbox.py", _service, None,
        options=(*_WITH_POSTGRES, *_post("bookings", "booking")),
        needs=("curl",),
        bugs=(
            Bug(
                "marked-before-sent", ("lost",),
                ("refused-write", "kill-after-request", "cut-response", *_KILLS, *_OUTAGES),
            ),
        ),
    ),
    Application(
        "chain-invoices", "pricing.py", _python, "orders-chain.toml",
        other_sources=("invoicing.py",),
        bugs=(Bug("ignored-send-result", ("lost",), ("refused-write:priced-orders",)),),
    ),
    Application(
        "retry-payments", "payments.py", _python, "payments.toml",
        bugs=(
            Bug("ignored-retry-result", ("lost",), ("refused-write:payments-retry",)),
            Bug("ignored-dead-letter-result", ("lost",), ("refused-write:payments-dead",)),
        ),
    ),
    Application(
        "streams-sales", "Sales.java", partial(_java, STREAMS_JARS), "sales.toml",
        options=("--exactly-once",),
        needs=("java", "mvn"),
        bugs=(_STORE_WITHOUT_CHANGELOG,),
    ),
    Application(
        "streams-sales-at-least-once", "Sales.java", partial(_java, STREAMS_JARS), "sales.toml",
        flags=("--at-least-once",),
        needs=("java", "mvn"),
        bugs=(_STORE_WITHOUT_CHANGELOG,),
    ),
    Application(
        "sqlite-loyalty", "loyalty.py", _python, "orders.toml",
        options=("--exactly-once",),
        bugs=(Bug("no-rebuild-on-empty-disk", ("lost",), ("empty-disk",)),),
    ),
)  # fmt: skip
