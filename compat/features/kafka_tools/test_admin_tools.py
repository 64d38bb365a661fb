"""Tests that klamm's and Kafka's tools give the same output, exit status and errors for ACLs, users, quotas, offsets
and tokens.

Each set of tools uses its own resource names. Line order is ignored, because Kafka's depends on its hash maps.
"""

from __future__ import annotations

import re
import shlex
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from compat.clients.java import tools as java_tools
from compat.clients.java.tools import Tools
from compat.features.commands.in_process import klamm
from compat.features.commands.other_clients import join_group
from compat.features.commands.transcript import SETTINGS
from compat.harness.targets import KafkaTarget
from klamm.testing import Cluster

pytestmark = pytest.mark.needs("java", "javac", "mvn")

# In this order. N stands for the name of the kind. After `#`: why only the status is compared.
COMMANDS = """\
kafka-acls --add --allow-principal User:N --operation Read --operation Write --topic N
kafka-acls --add --allow-principal User:N --operation Read --topic N
kafka-acls --add --allow-principal User:N --operation Read --operation DescribeConfigs --topic N
kafka-acls --add --allow-principal User:N-b --allow-host 10.0.0.1 --group N --resource-pattern-type prefixed
kafka-acls --add --deny-principal User:N-c --topic N --topic N-long --resource-pattern-type PREFIXED
kafka-acls --add --allow-principal User:N-p --producer --topic N --transactional-id N --idempotent
kafka-acls --add --allow-principal User:N-q --consumer --topic N --group N
kafka-acls --add --allow-principal User:N-q --cluster --operation ClusterAction
kafka-acls --add --allow-principal User:N-q --user-principal User:N --operation CreateTokens
kafka-acls --add --allow-principal User:N-q --delegation-token N --operation Describe
kafka-acls --add --allow-principal User:N --group N --operation Write # the operations are in any order
kafka-acls --add --allow-principal N --group N
kafka-acls --add --group N
kafka-acls --add --allow-principal User:N
kafka-acls --add --allow-principal User:N --group N --resource-pattern-type match
kafka-acls --add --allow-principal User:N --group N --consumer
kafka-acls --add --allow-principal User:N --group N --topic N --consumer --operation Read
kafka-acls --add --allow-principal User:N --topic N --idempotent
kafka-acls --add --list
kafka-acls --list --topic N
kafka-acls --list --topic N-x --group N --resource-pattern-type match
kafka-acls --list --principal User:N-q --principal User:N-p
kafka-acls --list --principal User:nobody --topic N
kafka-acls --remove --force --allow-principal User:N --operation Read --topic N
kafka-acls --remove --force --allow-principal User:N-p --producer --topic N
kafka-acls --list --topic N
kafka-acls --remove --force --topic N
kafka-acls --list --topic N --resource-pattern-type any
kafka-configs --alter --entity-type users --entity-name N --add-config SCRAM-SHA-512=[password=p]
kafka-configs --alter --user N --add-config SCRAM-SHA-256=[iterations=8192,password=p]
kafka-configs --alter --user N --add-config SCRAM-SHA-512=[iterations=5,password=p]
kafka-configs --alter --user N --add-config SCRAM-SHA-512=[pass=p] # Kafka's message has the password
kafka-configs --alter --user N --add-config producer_byte_rate=1024,consumer_byte_rate=20000000
kafka-configs --describe --user N
kafka-configs --alter --user N --add-config request_percentage=12.5,controller_mutation_rate=5
kafka-configs --alter --user N --client N --add-config producer_byte_rate=5
kafka-configs --alter --entity-type clients --entity-default --entity-type users --entity-name N \
--add-config producer_byte_rate=6
kafka-configs --alter --user-defaults --add-config producer_byte_rate=70000000
kafka-configs --alter --client N --add-config producer_byte_rate=8
kafka-configs --alter --ip 10.0.0.1 --add-config connection_creation_rate=8
kafka-configs --alter --ip-defaults --add-config connection_creation_rate=8000
kafka-configs --alter --ip 10.0.0.1 --add-config producer_byte_rate=8
kafka-configs --alter --client N --add-config nonsense=8
kafka-configs --alter --user N --add-config nonsense=8
kafka-configs --alter --user N --add-config producer_byte_rate=x
kafka-configs --alter --user N --add-config producer_byte_rate=1,SCRAM-SHA-512=[password=p]
kafka-configs --alter --client N --delete-config consumer_byte_rate
kafka-configs --alter --entity-type users --add-config producer_byte_rate=1
kafka-configs --describe --entity-type users --entity-name N
kafka-configs --describe --user nobody
kafka-configs --describe --user-defaults
kafka-configs --describe --entity-type users --entity-name N --entity-type clients
kafka-configs --describe --client N
kafka-configs --describe --entity-type ips
kafka-configs --describe --entity-type users --entity-type topics
kafka-configs --alter --user N --delete-config SCRAM-SHA-256
kafka-configs --alter --user N --delete-config SCRAM-SHA-256
kafka-configs --alter --user N --delete-config request_percentage,producer_byte_rate
kafka-configs --describe --user N
kafka-consumer-groups --reset-offsets --group N --topic N --to-earliest
kafka-consumer-groups --reset-offsets --group N --topic N:0,2 --topic N-with-a-rather-long-name --to-offset 2 --execute
kafka-consumer-groups --reset-offsets --group N --all-topics --shift-by 1 --execute
kafka-consumer-groups --reset-offsets --group N --all-topics --shift-by -2 --execute
kafka-consumer-groups --reset-offsets --group N --topic N --shift-by 1 --execute
kafka-consumer-groups --reset-offsets --group N --topic N --to-current --dry-run
kafka-consumer-groups --reset-offsets --group N --all-topics --to-latest --dry-run --export
kafka-consumer-groups --reset-offsets --group N --group N-2 --topic N --to-latest --dry-run --export
kafka-consumer-groups --reset-offsets --group N --all-topics --by-duration P1DT1H --dry-run
kafka-consumer-groups --reset-offsets --group N --all-topics --by-duration 1h --dry-run
kafka-consumer-groups --reset-offsets --group N --all-topics --to-datetime 2023-11-14T22:13:21.500 --dry-run
kafka-consumer-groups --reset-offsets --group N --all-topics --to-datetime 2023-11-14T23:13:21.000+01:00 --dry-run
kafka-consumer-groups --reset-offsets --group N --all-topics --to-datetime 2020-01-01 --dry-run
kafka-consumer-groups --reset-offsets --group N --all-topics --dry-run # the scenarios are in any order
kafka-consumer-groups --reset-offsets --group N --to-latest --dry-run
kafka-consumer-groups --reset-offsets --group N-3 --all-topics --to-latest --dry-run
kafka-consumer-groups --reset-offsets --group N --topic N-none --to-latest --dry-run
kafka-consumer-groups --reset-offsets --group N --topic N:9 --to-latest --dry-run
kafka-consumer-groups --reset-offsets --group N --topic N --to-latest --to-earliest --dry-run
kafka-consumer-groups --reset-offsets --group N --topic N --to-latest --dry-run --execute
kafka-consumer-groups --reset-offsets --group N --from-file FOLDER/N.csv --execute
kafka-consumer-groups --describe --group N
kafka-consumer-groups --reset-offsets --group N-active --topic N --to-latest --execute
kafka-consumer-groups --delete-offsets --group N-active --topic N
kafka-consumer-groups --delete-offsets --group N --topic N:0,1 --topic N-with-a-rather-long-name
kafka-consumer-groups --delete-offsets --group N --topic N-none
kafka-consumer-groups --delete-offsets --group N --topic N:9
kafka-consumer-groups --delete-offsets --group N-9 --topic N
kafka-consumer-groups --delete-offsets --group N # the options are in any order
kafka-consumer-groups --describe --group N
kafka-get-offsets --topic N.*
kafka-get-offsets --topic N.* --time -2 --partitions 0,2
kafka-get-offsets --topic-partitions N:1-,N-w.*:0 --time max-timestamp
kafka-get-offsets --topic-partitions N:-2 --exclude-internal-topics
kafka-get-offsets --topic N.* --time 1700000001000
kafka-get-offsets --topic N --time x
kafka-get-offsets --topic N-none
"""
TOKEN_COMMANDS = """\
--create --max-life-time-period -1 --renewer-principal User:N
--create --max-life-time-period 600000 --owner-principal User:N
--describe --owner-principal User:N
--renew --renew-time-period -1 --hmac HMAC
--expire --expiry-time-period -1 --hmac HMAC
--expire --expiry-time-period -1 --hmac HMAC # Kafka's message names a Java class
--create
--describe --hmac HMAC
"""
KINDS = ("kafka", "klamm")
_HMAC = r"[\w+/]{86}=="
_OF_RUNNER = re.compile(r"^.*(exit [01]|ToolRunner\$Ended.*)\n", re.MULTILINE)
"""The JVM that runs many tools throws instead of ending, and some tools print that."""


@pytest.fixture(params=["klamm", pytest.param("kafka", marks=pytest.mark.soak("starts real Kafka"))])
def server(request: pytest.FixtureRequest) -> Iterator[tuple[str, float]]:
    """The address, and how long the broker may take to apply a change that it has acknowledged."""
    if request.param == "klamm":
        with Cluster(config=SETTINGS) as cluster:
            yield cluster.bootstrap_servers, 0.0
    else:
        with KafkaTarget(SETTINGS) as kafka:
            yield kafka.bootstrap, 0.2


def result_of(kind: str, tools: Tools, line: str, where: list[str]) -> tuple[int | None, str]:
    """The status and the output of a command; if it has failed, the first line of its message."""
    command, _, reason = re.sub(r"\bN\b", kind, line).partition(" # ")
    name, *arguments = shlex.split(command)
    done = tools.run(name, *where, *arguments) if kind == "kafka" else klamm(name, *where, *arguments)
    text = _OF_RUNNER.sub("", done.out + done.err if done.status else done.out)
    if done.status:
        text = "" if reason else next(line for line in text.splitlines() if line and not line.startswith("Calling"))
    return done.status, text


def comparable(kind: str, result: tuple[int | None, str]) -> tuple[int | None, list[str]]:
    text = re.sub(rf"\b{kind}\b(?![.-](cluster|common))", "N", result[1]).replace("\n \t", "\n\t")
    return result[0], sorted(text.split("\n"))


def test_the_tools_are_kafkas(tools: Tools, server: tuple[str, float], tmp_path: Path) -> None:
    address, settle_s = server
    records = "".join(f'{{"timestamp": {1700000000000 + 1000 * n}, "partition": 0, "value": ""}}\n' for n in range(4))
    for kind in KINDS:
        for topic, partitions in ((kind, "3"), (f"{kind}-with-a-rather-long-name", "1")):
            assert (
                klamm("-b", address, "topics", "create", topic, "-p", partitions, "-c", "retention.ms=-1").status == 0
            )
            assert klamm("-b", address, "produce", topic, "--json", stdin=records).status == 0
        (tmp_path / f"{kind}.csv").write_text(f'{kind},1,5\n"{kind}-with-a-rather-long-name",0,1\n')
    for line in COMMANDS.replace("FOLDER", str(tmp_path)).splitlines():
        for kind in KINDS if "--reset-offsets --group N-active" in line else ():
            join_group(address, "consumer", f"{kind}-active", kind)
        expected, actual = (
            comparable(kind, result_of(kind, tools, line, ["--bootstrap-server", address])) for kind in KINDS
        )
        assert actual == expected, line
        time.sleep(settle_s)


def test_delegation_tokens(tools: Tools, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(java_tools.MAINS, "kafka-delegation-tokens", "org.apache.kafka.tools.DelegationTokenCommand")
    hmacs = dict.fromkeys(KINDS, "")
    with Cluster(secure="scram", config={"delegation.token.secret.key": "secret"}) as cluster:
        (tmp_path / "client").write_text(cluster.client_properties)
        where = ["--bootstrap-server", cluster.bootstrap_servers, "--command-config", str(tmp_path / "client")]
        for line in TOKEN_COMMANDS.splitlines():
            results = []
            for kind in KINDS:
                # The HMAC stays out of the line, where result_of would replace the N of a random "+N/".
                hmac = ["--hmac", hmacs[kind]] if "HMAC" in line else []
                command = f"kafka-delegation-tokens {line}".replace(" --hmac HMAC", "")
                status, text = result_of(kind, tools, command, where + hmac)
                hmacs[kind] = hmacs[kind] or re.findall(_HMAC, text)[0]
                text = re.sub(rf"{_HMAC}|(?<![\w-])[\w-]{{22}}(?=\s)|\d{{4}}-[\d-]+T[\d:]+", "X", text)
                results.append(comparable(kind, (status, text)))
            assert results[1] == results[0], line
