"""Counts the imports at three stages of startup, so that imports that are merely postponed count too.

Imports account for most startup time and memory, and their number does not depend on the machine's load.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from klamm.client.wire_client import WireClient
from klamm.kproto.messages.list_groups import ListGroupsRequest, ListGroupsResponse
from klamm.kproto.messages.list_partition_reassignments import (
    ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse,
)
from tests.launch.first_requests import first_requests

pytestmark = pytest.mark.posix("it has other modules, and no limit of descriptors")

MODULES_MAX = {"response": 272, "produced": 285, "consumed": 346}
"""Of klamm, for `klamm start`. Before you raise one, try to import the new module where it is first needed."""
MORE_FOR_A_CLUSTER = 28
AFTER_A_SECOND = {"klamm.server.restart_preparation", "klamm.log.partition.resume_point"}
"""A timer imports these, so they would count only on a slow machine."""
NEVER = (
    "klamm.console", "klamm.coordinators.groups.consumer", "klamm.coordinators.groups.share.",
    "klamm.coordinators.groups.streams", "klamm.coordinators.shares.", "klamm.faults", "klamm.http",
    "klamm.kproto.messages.header", "klamm.log.cleaner.cleaning", "klamm.log.tools", "klamm.metadata.controller.acls",
    "klamm.metadata.raft.messages", "klamm.metrics", "klamm.presets", "klamm.proxy", "klamm.registry", "klamm.rest",
    "klamm.schemas", "klamm.server.replication.replica_fetcher", "klamm.server.security.authorizer",
    "klamm.server.security.sasl", "klamm.server.shares", "klamm.system.tls_layer",
)  # fmt: skip
"""The beginnings of the names of features that are off, or that these requests do not use."""

# The program first imports the other modules that klamm may use. What these import depends on the Python version.
PROGRAM = """
import argparse, array, asyncio, bisect, concurrent.futures.thread, contextlib, copy, gc, importlib.util, json, mmap
import __future__, fcntl, importlib.machinery, queue, random, resource, sys, threading, zlib

with contextlib.suppress(ImportError):
    import uvloop
argparse.ArgumentParser(formatter_class=lambda prog: argparse.HelpFormatter(prog, width=80)).parse_args([])
allowed, threshold = set(sys.modules), gc.get_threshold()

def report():
    for _ in sys.stdin:
        print(json.dumps(sorted(set(sys.modules.copy()) - allowed)), flush=True)

if sys.argv[1] == "start":
    from klamm.cli.main import main

    threading.Thread(target=report, daemon=True).start()
    main()
else:
    from klamm.testing import Cluster

    with Cluster() as cluster:
        assert gc.isenabled() and gc.get_threshold() == threshold
        print(json.dumps({"bootstrap_servers": cluster.bootstrap_servers}), flush=True)
        report()
"""
START = ["start", "--port", "0", "--ready-file", "-", "--data-dir", "data"]


@contextmanager
def running(program: str, arguments: list[str], directory: Path, **variables: str) -> Iterator[subprocess.Popen[str]]:
    environ = {**os.environ, "PYTHONPATH": str(Path(__file__).parents[2]), **variables}
    command, pipe = [sys.executable, "-c", program, *arguments], subprocess.PIPE
    with subprocess.Popen(command, cwd=directory, env=environ, stdin=pipe, stdout=pipe, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


@pytest.mark.parametrize(
    ("arguments", "variables", "more"),
    [
        pytest.param(START, {}, 0, id="klamm start"),
        pytest.param(START, {"KLAMM_PURE_PYTHON": "1"}, 0, id="without native code"),
        pytest.param([*START, "--override", "message.max.bytes=2000000"], {}, 0, id="with a setting"),
        pytest.param(["cluster"], {}, MORE_FOR_A_CLUSTER, id="Cluster"),
    ],
)
def test_a_start_imports_only_what_it_needs(tmp_path, arguments, variables, more) -> None:
    imported = {}
    with running(PROGRAM, arguments, tmp_path, **variables) as process:
        for moment in first_requests(json.loads(process.stdout.readline())["bootstrap_servers"]):
            print(file=process.stdin, flush=True)
            imported[moment] = json.loads(process.stdout.readline())
    assert imported.keys() == MODULES_MAX.keys()
    for moment, names in imported.items():
        own = [name for name in names if name.partition(".")[0] == "klamm" and name not in AFTER_A_SECOND]
        others = [name for name in names if not name.startswith(("klamm", "encodings.", "crc32c._crc32c"))]
        assert others == [], moment
        assert [name for name in own if name.startswith(NEVER)] == [], moment
        assert len(own) <= MODULES_MAX[moment] + more, (moment, len(own))
    assert "klamm.coordinators.groups.group_coordinator" not in imported["produced"]
    assert "klamm.coordinators.groups.group_coordinator" in imported["consumed"]


@pytest.mark.parametrize("more", [[], ["--brokers", "1"]], ids=["a node", "a cluster"])
def test_a_restart_does_not_import_the_properties_library(tmp_path, more) -> None:
    for _ in range(2):
        with running(PROGRAM, [*START, *more], tmp_path) as process:
            assert process.stdout.readline()
            print(file=process.stdin, flush=True)
            assert "javaproperties" not in json.loads(process.stdout.readline())
    assert list(tmp_path.rglob("meta.properties"))


WITHOUT_DESCRIPTORS = """
import contextlib, os, resource, sys
from klamm.testing import Cluster

with Cluster(data_dir="data", process=False) as cluster:
    cluster.create_topic("t")
    print(cluster.bootstrap_servers, flush=True)
    sys.stdin.readline()
    resource.setrlimit(resource.RLIMIT_NOFILE, (256, 256))
    for _ in range(2):
        with contextlib.suppress(OSError):
            while True:
                os.dup(0)
        print(flush=True)
        sys.stdin.readline()
"""


def test_late_imports_work_without_a_free_descriptor(tmp_path) -> None:
    with running(WITHOUT_DESCRIPTORS, [], tmp_path) as process, WireClient(process.stdout.readline().strip()) as client:
        client.versions()
        for request, response in (
            (ListGroupsRequest(), ListGroupsResponse),
            (ListPartitionReassignmentsRequest(timeout_ms=30_000, topics=None), ListPartitionReassignmentsResponse),
        ):
            print(file=process.stdin, flush=True)
            assert process.stdout.readline()  # all descriptors are in use now
            assert client.ask_newest(request, response).error_code == 0


@pytest.mark.parametrize(
    ("command", "unused"),
    [
        ("topics", {"dataclasses", "asyncio", "klamm.client.producing"}),
        ("produce", {"dataclasses", "asyncio", "klamm.client.topics"}),
        ("consume", {"dataclasses", "asyncio", "klamm.client.topics", "klamm.record_tools.write_check"}),
    ],
)
def test_a_command_leaves_out_expensive_modules(command, unused):
    program = f"import sys; from klamm.cli.main import parser; parser({command!r}); print(*sys.modules)"
    modules = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout.split()
    assert f"klamm.cli.commands.{command}" in modules and unused.isdisjoint(modules)
