"""Runs the commands that print JSON on a small cluster and on a data directory, in states that often go wrong."""

from __future__ import annotations

import json
import shlex
import tarfile
import time
import urllib.request
from pathlib import Path
from typing import Any, Final
from urllib.parse import urljoin

from confluent_kafka import Consumer

from compat.features.commands.in_process import klamm
from compat.features.earlier_releases.comparison.probes.outputs import documents, stable
from klamm.testing import Cluster

_RECORDED: Final = Path(__file__).parents[5] / "tests/data/directories/state/klamm-2579f704.tar.xz"
_SETTINGS: Final = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "log.retention.ms": "-1",
}
_RANDOM_IDS: Final = ("cluster_id", "topic_id")
_INVALID_ARGUMENTS: Final = 2
_RECORDS: Final = """\
{"partition": 0, "timestamp": 1700000000000, "key": "ann", "value": "tea", "headers": [{"name": "h", "value": null}]}
{"partition": 0, "timestamp": 1700000001000, "key": {"base64": "/w=="}, "value": null}
{"partition": 0, "timestamp": 1700000002000, "key": "", "value": {"id": 3, "total": 1.10}}
{"partition": 1, "timestamp": 1700000003000, "value": "Müller"}
"""
_SCHEMA_FILES: Final = {
    "order.avsc": '{"type": "record", "name": "Order", "fields": [{"name": "id", "type": ["long", "string"]}]}',
    "other.avsc": '{"type": "record", "name": "Order", "fields": [{"name": "name", "type": "string"}]}',
    "order.json": '{"type": "object", "properties": {"id": {"type": "integer"}}}',
    "order.proto": 'syntax = "proto3"; import "item.proto"; message Order { int64 id = 1; Item item = 2; }',
    "item.proto": 'syntax = "proto3"; message Item { string name = 1; }',
}


class _Session:
    """Collects the results of commands by their command line. A repeated command line gets a number."""

    def __init__(self, *, checks_status: bool) -> None:
        self._checks_status = checks_status
        self.results: dict[str, Any] = {}
        self.options: list[str] = []

    def run(self, line: str, *varying: str, stdin: str = "", status: int = 0) -> None:
        """Run `klamm LINE`. The fields in `varying` differ between runs or are messages, so only their types count."""
        done = klamm(*shlex.split(line), *self.options, stdin=stdin)
        if self._checks_status and done.status != status:
            raise ChildProcessError(f"`klamm {line}` has exited with {done.status} instead of {status}: {done.err}")
        output = stable(documents(done.out), {*_RANDOM_IDS, *varying})
        self.add(line, {"is_refused": done.status == _INVALID_ARGUMENTS, "status": done.status, "output": output})

    def add(self, line: str, result: Any) -> None:
        case, number = f"json {line}", 1
        while case in self.results:
            number += 1
            case = f"json {line} ({number})"
        self.results[case] = result


def probe(*, checks_status: bool) -> dict[str, Any]:
    """Return the results. `checks_status` is for the checkout: a line that fails in both versions compares nothing."""
    session = _Session(checks_status=checks_status)
    session.run("version --json", "klamm")
    _inspect_files(session)
    with Cluster(config=_SETTINGS, http=True, control=True) as cluster:
        session.options = ["-b", cluster.bootstrap_servers]
        _use_topics(session, cluster)
        _use_groups(session, cluster)
        _use_schemas(session, cluster.registry_url)
        _use_security(session)
        session.run("ready --json")
        session.run("cluster status --json", "directory_id", "high_watermark", "end_offset")
        session.options = ["--url", cluster.control_url]
        _use_controls(session)
    return session.results


def _inspect_files(session: _Session) -> None:
    with tarfile.open(_RECORDED) as archive:
        archive.extractall("recorded", filter="data")
    session.run("log dump --json --print-data-log recorded/data")
    session.run("log verify --json --deep recorded/data")
    segment = Path("recorded/data/orders-0/00000000000000000000.log")
    segment.write_bytes(segment.read_bytes()[:-3])
    session.run("log dump --json recorded/data/orders-0", "message", status=1)
    session.run("log verify --json recorded/data", "message", "recovery", status=1)
    session.run("log repair --json --dry-run recorded/data", "message")
    session.run("log repair --json recorded/data", "message")


def _use_topics(session: _Session, cluster: Cluster) -> None:
    session.run("topics list --json")
    session.run("topics create orders copy empty gone -p 2 -c max.message.bytes=2000 --json")
    session.run("topics create orders --json", status=1)
    session.run("topics create orders --if-not-exists --json")
    session.run("produce orders --json", stdin=_RECORDS)
    session.run("produce orders --json", stdin="")
    session.run("produce orders --json", stdin='{"id": 4}\n', status=_INVALID_ARGUMENTS)
    for outcome in ("committed", "aborted", "committed"):
        cluster.produce("payments", values=["a", "b"], timestamp=1700000000000, transaction=outcome)
    for position in ("start", "end", "1", "-1", "@1700000001500", "2023-11-14T22:13:22Z"):
        session.run(f"consume orders -p 0 --exit --offset={position} --json")
    session.run("consume orders -p 1 --exit --json")
    session.run("consume payments --exit --json")
    session.run("consume payments --exit --offset=-3 --json")
    session.run("consume payments --exit --isolation-level read_uncommitted --json")
    session.run("consume missing --exit --json", status=1)
    session.run("copy orders copy --filter tea --dry-run --json")
    session.run("copy orders copy --keep-timestamps --partitioner same --json")
    session.run("copy empty copy --json")
    session.run("topics alter-config copy --set segment.ms=600000 --delete max.message.bytes --json")
    session.run("topics add-partitions copy --total 3 --json")
    session.run("topics delete-records orders --before 1 --dry-run --json")
    session.run("topics delete-records copy --before 2 -p 0 --json")
    session.run("topics describe orders copy empty --json")
    session.run("topics describe missing --json", status=1)
    session.run("topics describe copy --no-offsets --json")
    session.run("topics list --internal --json")


def _use_groups(session: _Session, cluster: Cluster) -> None:
    session.run("groups list --lag --json")
    session.run("groups seek all --to start --topic orders --json")
    session.run("groups seek some --to 1 --topic orders:0 --json")
    session.run("groups seek idle --to start --topic empty --json")
    session.run("groups seek orphan --to start --topic gone --json")
    session.run("topics delete gone missing --json", status=1)
    cluster.seek("ahead", "orders", to=99)
    cluster.seek("behind", "copy", partition=0, to=0)
    for position in ("+1", "-1", "end", "@1700000001500"):
        session.run(f"groups seek all --to={position} --dry-run --json")
    settings = {"bootstrap.servers": cluster.bootstrap_servers, "group.id": "new", "enable.auto.commit": False}
    member = Consumer(settings)
    try:
        member.subscribe(["orders"])
        deadline_s = time.monotonic() + 60
        while not member.assignment():
            if time.monotonic() > deadline_s:
                raise TimeoutError("the consumer has got no partitions")
            member.poll(0.1)
        session.run("groups list --lag --json")
        for group in ("all", "some", "idle", "orphan", "ahead", "behind", "new"):
            session.run(f"groups describe {group} --json", "member")
        session.run("groups describe missing --json", status=1)
        with urllib.request.urlopen(urljoin(cluster.console_url, "/api/groups"), timeout=30) as response:
            session.add("the console's /api/groups", stable(json.load(response), ()))
    finally:
        member.close()
    session.run("consume payments --group reader --from-beginning --exit --json")
    session.run("groups delete-offsets all --topic orders --json")
    session.run("groups delete some missing --json", status=1)


def _use_schemas(session: _Session, registry_url: str) -> None:
    for name, text in _SCHEMA_FILES.items():
        Path(name).write_text(text, "utf-8")
    without_registry = session.options
    session.options = [*without_registry, "--registry", registry_url]
    session.run("schemas list --json")
    for kind in ("avsc", "json", "proto"):
        session.run(f"schemas register {kind}-value order.{kind} --json")
        session.run(f"schemas check {kind}-value order.{kind} --json")
        session.run(f"schemas show {kind}-value --json")
        session.run(f"produce {kind} --json", stdin='{"timestamp": 1, "value": {"id": 7}}\n')
        session.run(f"consume {kind} --exit --json")
    session.run("schemas check avsc-value other.avsc --json", "messages", status=1)
    session.run("schemas register avsc-value other.avsc --json", status=1)
    session.run("schemas show --id 1 --json")
    session.run("schemas list --json")
    session.run("schemas level json-value --set FULL --json")
    session.run("schemas delete json-value --json")
    session.options = without_registry


def _use_security(session: _Session) -> None:
    session.run("acls create --allow-principal bob --consumer --topic orders --group shop --json")
    session.run("acls list --json")
    session.run("acls delete --allow-principal bob --dry-run --json")
    session.run("acls delete --allow-principal bob --topic orders --json")
    session.run("users create dora --password secret --json")
    session.run("users update dora --password other --iterations 8192 --json")
    session.run("users list --json")
    session.run("users delete dora missing --json", status=1)
    session.run("quotas set --user dora --default client-id producer_byte_rate=1024 request_percentage=12.5 --json")
    session.run("quotas list --json")
    session.run("quotas delete --user dora --default client-id --json")


def _use_controls(session: _Session) -> None:
    session.run("control create_topic invoices partitions=2")
    session.run("control produce invoices key=ann value=tea headers=source=web timestamp=1700000000000")
    session.run("control records invoices")
    session.run("control records avsc decode=true")
    session.run("control wait topic=invoices records=1")
    session.run("control seek billing topic=invoices to=latest")
    session.run("control wait group=billing lag=0")
    session.run("control offsets ahead")
    session.run("control offsets orphan")
    session.run("control fault lose_response api=Produce topic=invoices")
    session.run("control clear", "text")
    session.run("control delete_records invoices")
    session.run("control delete_topic invoices")
