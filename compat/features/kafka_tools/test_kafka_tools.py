"""Tests that klamm's and Kafka's tools give the same output and exit status for the same commands.

Each set of tools uses its own topic, whose name and id are masked before the comparison.
"""

from __future__ import annotations

import re
import shlex
import subprocess
import sys

import pytest

from compat.clients.java.tools import Tools
from compat.clients.scenario import free_name
from compat.harness.kafka_jars import ROOT
from compat.harness.targets import Target

pytestmark = pytest.mark.needs("java", "javac", "mvn")

# In this order: later commands use what earlier ones have made. T is the topic; <<< is followed by the standard input.
COMMANDS = """\
kafka-topics --create --topic T --partitions 3 --replication-factor 1 --config retention.ms=100000 --config flush.ms=9
kafka-topics --create --topic T
kafka-topics --create --topic T --if-not-exists
kafka-topics --create --topic T-none --partitions 0
kafka-topics --create --topic T-none --partitions x
kafka-topics --create --topic T-none --replication-factor 9
kafka-topics --create --topic T-none --config nonsense
kafka-topics --create --topic T-none --replica-assignment 1:1
kafka-topics --create
kafka-topics --list --topic T.*
kafka-topics --list --exclude-internal --topic T,T-none
kafka-topics --list --partitions 3
kafka-topics --describe --topic T
kafka-topics --describe --topic T-none
kafka-topics --describe --topic T-none --if-exists
kafka-topics --describe --topic T --topics-with-overrides
kafka-topics --describe --topic T --at-min-isr-partitions
kafka-topics --describe --topic T --under-replicated-partitions
kafka-topics --alter --topic T --partitions 5
kafka-topics --alter --topic T --partitions 2
kafka-topics --alter --topic T-none --partitions 2
kafka-topics --alter --topic T
kafka-topics --list --create
kafka-topics --list --nonsense
kafka-topics --version
kafka-configs --describe --entity-type topics --entity-name T
kafka-configs --describe --topic T --all
kafka-configs --describe --topic T-none
kafka-configs --alter --topic T --add-config retention.ms=5,cleanup.policy=[compact,delete]
kafka-configs --alter --entity-type topics --entity-name T --delete-config retention.ms
kafka-configs --describe --topic T
kafka-configs --alter --topic T --add-config nonsense=1
kafka-configs --alter --topic T
kafka-configs --alter --entity-type topics --add-config retention.ms=5
kafka-configs --describe --entity-type brokers --entity-name 1
kafka-configs --describe --broker 1 --all
kafka-configs --describe --broker 777
kafka-configs --describe --broker x
kafka-broker-api-versions
kafka-console-producer --topic T-lines <<< one\\ntwo\\n\\nthree
kafka-console-producer --topic T-lines --reader-property parse.key=true --compression-codec <<< k\\tv\\n
kafka-console-producer --topic T-lines --reader-property parse.key=true <<< none\\n
kafka-console-producer <<< none\\n
kafka-console-consumer --topic T-lines --from-beginning --max-messages 5 --formatter-property print.key=true
kafka-console-consumer --topic T-lines --group T-group --from-beginning --max-messages 2
kafka-console-consumer --topic T-lines --group T-group --timeout-ms 4000 --formatter-property print.offset=true
kafka-console-consumer --topic T-lines --partition 0 --offset 1 --max-messages 1 --formatter-property print.headers=true
kafka-console-consumer --topic T-lines --offset 1
kafka-consumer-groups --describe --group T-group
kafka-consumer-groups --describe --group T-group --members
kafka-consumer-groups --describe --group T-group --state
kafka-consumer-groups --list --state nonsense
kafka-consumer-groups --delete --group T-group
kafka-consumer-groups --describe
kafka-topics --delete --topic T
kafka-topics --delete --topic T-none
kafka-topics --delete --topic T-none --if-exists
"""


def test_output_and_status_are_those_of_kafkas_tools(tools: Tools, target: Target) -> None:
    def of_kafka(name: str, arguments: list[str], stdin: str) -> tuple[int | None, str]:
        run = tools.run(name, *arguments, stdin=stdin)
        return run.status, run.out

    def of_klamm(name: str, arguments: list[str], stdin: str) -> tuple[int | None, str]:
        command = [sys.executable, "-m", "klamm.cli.kafka_tools", name, *arguments]
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=60, check=False, cwd=ROOT)
        return done.returncode, done.stdout

    topics = {of_kafka: free_name("topic"), of_klamm: free_name("topic")}
    for line in COMMANDS.splitlines():
        found = []
        for run, topic in topics.items():
            command, _, stdin = re.sub(r"\bT\b", topic, line).partition(" <<< ")
            name, *arguments = shlex.split(command)
            stdin = stdin.replace(r"\n", "\n").replace(r"\t", "\t")
            status, out = run(name, ["--bootstrap-server", target.bootstrap, *arguments], stdin)
            out = re.sub(r"TopicId: \S+", "TopicId: ID", out.replace(topic, "T"))
            found.append((status, sorted(out.splitlines())))
        assert found[1] == found[0], line
