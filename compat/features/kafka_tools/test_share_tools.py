"""Tests that klamm's and Kafka's tools give the same output, exit status and errors for share groups, group configs and
leader elections. The comparison works as in `test_admin_tools.py`.
"""

from __future__ import annotations

import re
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from compat.clients.java.tools import Tools
from compat.features.commands.in_process import klamm
from compat.features.commands.other_clients import join_group, write_transaction
from compat.features.commands.transcript import SETTINGS
from compat.features.kafka_tools.test_admin_tools import KINDS, comparable, result_of
from compat.harness.targets import KafkaTarget
from klamm.testing import Cluster

pytestmark = pytest.mark.needs("java", "javac", "mvn")

# Kafka's share consumer gets its partitions with its second heartbeat.
_SETTINGS = {**SETTINGS, "group.share.heartbeat.interval.ms": "200", "group.share.min.heartbeat.interval.ms": "200"}
_SETTINGS |= {
    "group.share.session.timeout.ms": "600000",
    "group.share.max.session.timeout.ms": "600000",
}  # for N-active
_READ = "kafka-console-share-consumer --topic N --group N --formatter-property print.offset=true"
_RESET = "kafka-share-groups --reset-offsets --group N"
_ELECT = "kafka-leader-election --election-type"
COMMANDS = f"""\
kafka-configs --describe --group N
kafka-configs --describe --group N --all
kafka-configs --alter --group N --add-config share.auto.offset.reset=earliest,consumer.session.timeout.ms=50000
kafka-configs --alter --entity-type groups --entity-name N-2 --add-config share.auto.offset.reset=earliest
kafka-configs --describe --entity-type groups --entity-name N
kafka-configs --describe --group N --all
kafka-configs --describe --group N-active
kafka-configs --alter --group N --delete-config consumer.session.timeout.ms
kafka-configs --alter --group N --delete-config consumer.session.timeout.ms
kafka-configs --alter --group N --delete-config nonsense
kafka-configs --alter --group N --add-config nonsense=1
kafka-configs --alter --group N --add-config share.auto.offset.reset=never
kafka-configs --alter --entity-type groups --add-config share.auto.offset.reset=earliest
kafka-configs --alter --entity-type groups --entity-default --add-config share.auto.offset.reset=earliest
kafka-configs --describe --entity-type groups --entity-default
kafka-configs --describe --group N --topic N
kafka-configs --describe --entity-type groups
{_READ} --max-messages 1 --release --formatter-property print.delivery=true
{_READ} --max-messages 2 --formatter-property print.delivery=true --formatter-property print.headers=true
{_READ} --max-messages 1 --reject --formatter-property print.delivery=true
kafka-share-groups --describe --group N
{_READ} --timeout-ms 1500 --command-property max.poll.records=1 --command-property share.acquire.mode=record_limit
kafka-share-groups --describe --group N --offsets --verbose
kafka-console-share-consumer --topic N --consumer-property group.id=N-2 --max-messages 1 --property print.key=true
kafka-console-share-consumer --topic N --group N-2 --value-deserializer LONG # Kafka's message is in its log
kafka-console-share-consumer --topic N --group N-2 --value-deserializer LONG --reject-message-on-error --timeout-ms 1500
kafka-share-groups --describe --group N-2
{_READ} --reject --release
{_READ} --property print.key=true
{_READ} --max-messages x # Kafka's message is a stack trace
{_READ} --from-beginning
{_READ} --command-property group.id=other # klamm's message is shorter
{_READ} --command-property auto.offset.reset=earliest # Kafka's message is in its log
kafka-console-share-consumer --group N
kafka-share-groups --list
kafka-share-groups --list --state
kafka-share-groups --list --state stable,Dead
kafka-share-groups --list --state Assigning # the states are in any order
kafka-share-groups --list --members
kafka-share-groups --list --group N
kafka-share-groups --list --describe --all-groups
kafka-share-groups --describe
kafka-share-groups --describe --group N --state --members
kafka-share-groups --describe --group N --state Empty
kafka-share-groups --describe --group N --topic N
kafka-share-groups --describe --group N --all-groups
kafka-share-groups --describe --group N --group N-active --state --timeout 20000
kafka-share-groups --describe --group N-active --state --verbose
kafka-share-groups --describe --group N --group N-active --members
kafka-share-groups --describe --group N-active --members --verbose
kafka-share-groups --describe --group N-active
kafka-share-groups --describe --group N-none
kafka-share-groups --describe --group N-consumer
{_RESET} --topic N --to-earliest
{_RESET} --topic N --to-earliest --dry-run --execute
{_RESET} --to-earliest --dry-run
{_RESET} --topic N --dry-run
{_RESET} --topic N --all-topics --to-latest --dry-run
{_RESET} --topic N --shift-by 1 --dry-run
{_RESET} --topic N --to-earliest --dry-run
{_RESET} --topic N:0 --topic N-with-a-rather-long-name --to-offset 1 --execute
{_RESET} --topic N:0 --to-current --dry-run
{_RESET} --all-topics --to-offset 99 --dry-run --export
{_RESET} --all-topics --to-datetime 2023-11-14T22:13:21.500 --dry-run
{_RESET} --all-topics --to-datetime 2020-01-01 --dry-run
{_RESET} --topic N-none --to-latest --dry-run
{_RESET} --topic N:9 --to-latest --dry-run
{_RESET} --from-file FOLDER/N.csv --execute
{_RESET}-new --topic N --to-current --dry-run
{_RESET}-new --all-topics --to-latest --execute
{_RESET}-new --topic N --to-earliest --execute
{_RESET}-active --topic N --to-latest --execute
{_RESET}-consumer --topic N --to-latest --execute
kafka-share-groups --reset-offsets --all-groups --all-topics --to-latest --dry-run
kafka-share-groups --describe --all-groups
kafka-share-groups --delete-offsets --group N
kafka-share-groups --delete-offsets --group N --topic N-with-a-rather-long-name --topic N-none
kafka-share-groups --delete-offsets --group N --topic N
kafka-share-groups --delete-offsets --group N --topic N
kafka-share-groups --delete-offsets --group N-active --topic N
kafka-share-groups --delete-offsets --group N-none --topic N
kafka-share-groups --describe --group N
kafka-share-groups --delete
kafka-share-groups --delete --group N --topic N
kafka-share-groups --delete --group N
kafka-share-groups --delete --group N-2 --group N-active --group N-consumer --group N-none
kafka-share-groups --list
{_ELECT} preferred --topic N --partition 0
{_ELECT} UNCLEAN --topic N --partition 0 --admin.config FOLDER/empty
{_ELECT} preferred --all-topic-partitions
{_ELECT} preferred --topic N --partition 9
{_ELECT} preferred --topic N-none --partition 0
{_ELECT} preferred --path-to-json-file FOLDER/N.json
{_ELECT} preferred --path-to-json-file FOLDER/twice.json
{_ELECT} preferred --path-to-json-file FOLDER/other.json
{_ELECT} preferred --path-to-json-file FOLDER/missing.json # Kafka's message names a Java class
{_ELECT} preferred --topic N
{_ELECT} preferred --topic N --partition x
{_ELECT} preferred --all-topic-partitions --partition 0
{_ELECT} preferred
{_ELECT} best --all-topic-partitions # Kafka's message lists the types
kafka-leader-election --all-topic-partitions
""".replace("LONG", "org.apache.kafka.common.serialization.LongDeserializer")
_FUTURES = re.compile(r"(java\.lang\.RuntimeException: |java\.util\.concurrent\.ExecutionException: |joptsimple\S+ )")
"""Kafka's tools print the Java exceptions that wrap the cause."""


@pytest.fixture(params=["klamm", pytest.param("kafka", marks=pytest.mark.soak("starts real Kafka"))])
def servers(request: pytest.FixtureRequest) -> Iterator[tuple[str, float]]:
    """The address, and how long the broker may take to apply a change that it has acknowledged."""
    if request.param == "klamm":
        with Cluster(config=_SETTINGS) as cluster:
            yield cluster.bootstrap_servers, 0.0
    else:
        with KafkaTarget(_SETTINGS) as kafka:
            yield kafka.bootstrap, 0.2


def prepare(address: str, kind: str, folder: Path) -> None:
    records = "".join(
        f'{{"timestamp": {1700000000000 + 1000 * n}, "partition": 0, "value": "v{n}"}}\n' for n in range(4)
    )
    for topic, partitions in ((kind, "2"), (f"{kind}-with-a-rather-long-name", "1")):
        assert klamm("-b", address, "topics", "create", topic, "-p", partitions, "-c", "retention.ms=-1").status == 0
        assert klamm("-b", address, "produce", topic, "--json", stdin=records).status == 0
    write_transaction(address, kind, kind, [b"before a marker"], commit=True)
    assert klamm("-b", address, "groups", "seek", f"{kind}-consumer", "--topic", kind, "--to", "end").status == 0
    (folder / f"{kind}.csv").write_text(f"{kind},0,2\n")
    (folder / f"{kind}.json").write_text(f'{{"partitions": [{{"topic": "{kind}", "partition": 1}}]}}')


def test_the_tools_are_kafkas(tools: Tools, servers: tuple[str, float], tmp_path: Path) -> None:
    address, settle_s = servers
    entry = '{"topic": "t", "partition": 0}'
    for name, text in {"empty": "", "twice.json": f'{{"partitions": [{entry}, {entry}]}}', "other.json": "{}"}.items():
        (tmp_path / name).write_text(text)
    for kind in KINDS:
        prepare(address, kind, tmp_path)
    for kind in KINDS:
        join_group(address, "share", f"{kind}-active", kind)
    differences = []
    for line in COMMANDS.replace("FOLDER", str(tmp_path)).splitlines():
        results = []
        for kind in KINDS:
            status, text = result_of(kind, tools, line, ["--bootstrap-server", address])
            text = _FUTURES.sub("", text)
            is_about_all = not re.search(r"\bN\b", line)
            results.append(comparable("no name" if is_about_all else kind, (status, text)))
        if results[0] != results[1]:
            differences.append(f"{line}\n  Kafka: {results[0]}\n  klamm: {results[1]}")
        time.sleep(settle_s)
    assert not differences, "\n".join(differences)
