"""Judges the routes on which records leave a topic and come back. librdkafka says what has arrived.

Each partition must keep its order and its bytes, and each key must be where the application puts it. Otherwise klamm
must have refused, and have written nothing or said how much. An undamaged round trip must not be refused.
"""

import io
import json
import logging
import sys
from contextlib import contextmanager, redirect_stderr, redirect_stdout
from itertools import count
from typing import NamedTuple
from unittest.mock import patch

from confluent_kafka import Producer

from klamm.cli.main import main
from klamm.testing import Cluster, ClusterError
from tests.cli.stuck_transactions import short_transaction_waits
from tests.console.running import Console
from tests.proxy.conftest import Running
from tests.untidy_topics import UntidyTopic, read_topic

_TIMEOUT_S = 60


class Done(NamedTuple):
    status: int
    out: bytes
    err: str


class Outcome(NamedTuple):
    """What a route has told its user."""

    said: str
    is_refused: bool = False


class _Pipe(io.RawIOBase):
    """Delivers its data in pieces, as a pipe does."""

    def __init__(self, data, piece_bytes):
        self._data, self._piece_bytes = io.BytesIO(data), piece_bytes

    def readable(self):
        return True

    def readinto(self, buffer):
        return self._data.readinto(memoryview(buffer)[: self._piece_bytes])


def run_command(words, data=b"", *, piece_bytes=2**16):
    """Run klamm in this process."""
    written, err = io.BytesIO(), io.StringIO()
    out = io.TextIOWrapper(written, encoding="utf-8", newline="", write_through=True)
    stdin = io.TextIOWrapper(io.BufferedReader(_Pipe(data, piece_bytes)))
    with redirect_stdout(out), redirect_stderr(err), patch.object(sys, "stdin", stdin):
        status = main(words)
    return Done(status, written.getvalue(), err.getvalue())


@contextmanager
def _logged_warnings():
    text = io.StringIO()
    handler = logging.StreamHandler(text)
    handler.setLevel(logging.WARNING)
    logging.getLogger("klamm").addHandler(handler)
    try:
        yield text
    finally:
        logging.getLogger("klamm").removeHandler(handler)


class Judge:
    """Creates an untidy topic, and tries routes on it. `faults` maps each kind of wrong result to an example."""

    def __init__(self, cluster, seed, folder):
        self.cluster, self.folder, self.name = cluster, folder, f"routed-{seed}"
        self.topic = UntidyTopic(cluster, self.name, seed)
        self.faults = {}
        self.verdict_count = 0
        self._numbers = count()
        self._places = {}

    def command(self, *words, **options):
        return run_command([*words, "--bootstrap-server", self.cluster.bootstrap_servers], **options)

    def new_topic(self, partition_count):
        name = f"{self.name}-to-{next(self._numbers)}"
        self.cluster.create_topic(name, partition_count)
        return name

    def _http(self, path, body=None, content_type="application/json"):
        return Console({"console": self.cluster.rest_url}).ask(path, body, Content_Type=content_type)

    # -- verdicts

    def expect(self, kind, is_right, detail):
        self.verdict_count += 1
        if not is_right:
            self.faults.setdefault(kind, f"{self.topic}: {detail}"[:400])

    def _places_of_keys(self, partition_count):
        """Return the partition in which the application puts each key, if a topic has this many partitions."""
        if partition_count not in self._places:
            name = self.new_topic(partition_count)
            producer = Producer(self.cluster.client_config | {"partitioner": self.topic.partitioner, "log_level": 0})
            producer.list_topics(name, _TIMEOUT_S)
            for key in {each.key for rows in self.topic.records.values() for each in rows}:
                producer.produce(name, b"", key)
            assert producer.flush(_TIMEOUT_S) == 0
            placed = read_topic(self.cluster.client_config, name)
            self._places[partition_count] = {each.key: index for index, rows in placed.items() for each in rows}
        return self._places[partition_count]

    def _differences(self, arrived, has_headers):
        """Yield each kind of difference from the source, with a word that a warning about it contains."""

        def by_key(records):
            rows = {}
            for key, value, headers in (each.content for partition in records.values() for each in partition):
                rows.setdefault(key, []).append((value, headers if has_headers else ()))
            return rows

        def unordered(records):
            return sorted(repr((key, each)) for key, rows in by_key(records).items() for each in rows)

        def keys_in_order(records):
            return {index: [each.key for each in rows] for index, rows in records.items()}

        source = self.topic.records
        has_same_records = unordered(arrived) == unordered(source)
        if not has_same_records:
            yield "other records or bytes", ""
        elif by_key(arrived) != by_key(source):
            yield "a key's order", "offset"
        places = self._places_of_keys(len(arrived))
        # A dump names neither its topic's partitioner nor the partition count, and three keys fit many by chance.
        could_know = len(places) > 3 or len(arrived) == len(source)
        if could_know and any(places.get(each.key, index) != index for index, rows in arrived.items() for each in rows):
            yield "keys in two partitions", "partition"
        elif has_same_records and len(arrived) == len(source) and keys_in_order(arrived) != keys_in_order(source):
            yield "a partition's order", "offset"

    def compare(self, route, outcome, arrived, *, has_headers=True, may_refuse=False, may_warn=False):
        self.expect(f"{route}: refused", may_refuse or not outcome.is_refused, outcome.said)
        if outcome.is_refused:
            stored_count = sum(map(len, arrived.values()))
            is_named = not stored_count or f"{stored_count} record" in outcome.said
            self.expect(f"{route}: written in spite of a refusal", is_named, outcome.said)
            return
        for kind, word in self._differences(arrived, has_headers):
            has_warned = may_warn and outcome.said and word in outcome.said
            self.expect(f"{route}: {kind}", has_warned, f"it says {outcome.said!r}")

    def expect_notice_of_hidden_records(self, route, said):
        self.expect(f"{route}: open transaction", ("transaction" in said) == ("open" in self.topic.features), said)

    def _target_counts(self):
        return self.topic.partition_count, self.topic.partition_count + 5, 2

    def _read(self, name):
        return read_topic(self.cluster.client_config, name)

    # -- ways out

    def printed(self):
        done = self.command("consume", self.name, "--exit", "--json")
        self.expect_notice_of_hidden_records("consume", done.err)
        self.expect("consume: status", done.status == ("open" in self.topic.features), done.err)
        return done.out

    def exported(self, start):
        """Return the console's export, without the lines that a consumer does not get, as klamm advises."""
        lines = self._http(f"/api/export?topic={self.name}&format=jsonl&start={start}").body.split(b"\n")[:-1]
        committed = {(index, each.offset) for index, rows in self.topic.records.items() for each in rows}
        rows = map(json.loads, lines)
        kept = [line for line, row in zip(lines, rows, strict=True) if (row["partition"], row["offset"]) in committed]
        return b"".join(line + b"\n" for line in kept)

    # -- ways back

    def judge_produce(self, route, data, partition_count, *options, may_refuse=False):
        target = self.new_topic(partition_count)
        done = self.command("produce", target, *options, data=data)
        self.compare(route, Outcome(done.err, bool(done.status)), self._read(target), may_refuse=may_refuse)

    def judge_seed(self, route, data, topics=(), *, may_refuse=False, way_out="JSON"):
        path = self.folder / "seed"
        path.write_bytes(data)
        try:
            with _logged_warnings() as log, Cluster(seed=path, topics=topics) as seeded:
                arrived = read_topic(seeded.client_config, self.name)
        except ClusterError as error:
            self.expect(f"{route}: refused", may_refuse, error)
            self.expect(f"{route}: unclear refusal", way_out in str(error), error)
        else:
            self.compare(route, Outcome(log.getvalue()), arrived, may_warn=True)

    # -- routes

    def judge_pipes(self):
        printed = self.printed()
        for partition_count in self._target_counts():
            self.judge_produce("consume | produce", printed, partition_count, "--json")
        partition_count = self.topic.partition_count
        self.judge_produce("consume | produce, without --json", printed, partition_count)
        backwards = b"".join(line + b"\n" for line in reversed(printed.split(b"\n")[:-1]))
        self.judge_produce("consume | tac | produce", backwards, partition_count, "--json", may_refuse=True)

    def judge_plain_pipe(self):
        """Judge only the number of records, because plain lines have no keys, headers or nulls."""
        done = self.command("consume", self.name, "--exit")
        target = self.new_topic(1)
        self.command("produce", target, data=done.out)
        is_complete = len(self._read(target)[0]) == sum(map(len, self.topic.records.values()))
        self.expect("consume | produce, as text: other records", is_complete or "line" in done.err, done.err)

    def judge_seeds(self):
        printed = self.printed()
        count, misplaced = self.topic.partition_count, {"may_refuse": True, "way_out": "--allow key-placement"}
        self.judge_seed("consume as a seed", printed, **misplaced)  # a dump does not show its last empty partitions
        self.judge_seed("consume as a seed, more partitions", printed, [f"{self.name}:{count + 5}"], **misplaced)
        self.judge_seed("consume as a seed, declared", printed, [f"{self.name}:{count}"])
        array = b"[" + printed.rstrip().replace(b"\n", b",\n") + b"]"
        self.judge_seed("a JSON array as a seed", array, may_refuse=True)

    def judge_exports(self):
        partition_count = self.topic.partition_count
        self.judge_produce("export | produce", self.exported("oldest"), partition_count, "--json")
        newest = self.exported("newest")
        self.judge_produce("newest export | produce", newest, partition_count, "--json", may_refuse=True)
        self.judge_seed("export as a seed", newest, [f"{self.name}:{partition_count}"])
        csv = self._http(f"/api/export?topic={self.name}&format=csv&start=oldest").body
        self.judge_produce("CSV export | produce", csv, partition_count, may_refuse=True)
        self.judge_seed("CSV export as a seed", csv, may_refuse=True)

    def judge_copies(self):
        for partition_count in self._target_counts():
            for options in ((), ("--partitioner", "same")):
                if options and partition_count > self.topic.partition_count:
                    continue  # the user then wants the keys where no partitioner puts them
                target = self.new_topic(partition_count)
                done = first = self.command("copy", self.name, target, *options)
                if first.status and "open" in self.topic.features:
                    done = self.command("copy", self.name, target, *options, "--allow", "incomplete")
                route, lacks_partitions = " ".join(["copy", *options]), partition_count < self.topic.partition_count
                self.compare(route, Outcome("", bool(done.status)), self._read(target), may_refuse=lacks_partitions)
                if not done.status:
                    self.expect_notice_of_hidden_records("copy", first.err)

    def judge_console_copy(self):
        target = self.new_topic(self.topic.partition_count)
        fields = {"topic": self.name, "to": target, "dry_run": False}
        response = self._http("/api/records/copy", json.dumps(fields).encode())
        self.expect_notice_of_hidden_records("console copy", "" if response.status == 200 else response.json["error"])
        if response.status != 200:
            response = self._http("/api/records/copy", json.dumps(fields | {"allow": ["incomplete"]}).encode())
        self.compare("console copy", Outcome("", bool(response.json["error"])), self._read(target))

    def judge_rest(self):
        path = f"/topics/{self.name}/records?format=binary"
        response = self._http(path + ("&timeout_ms=1" if "open" in self.topic.features else ""))
        self.expect_notice_of_hidden_records("REST", "" if response.status == 200 else response.json["message"])
        if response.status != 200:
            response = self._http(f"{path}&allow=incomplete")
        rows = [json.loads(line) for line in response.body.splitlines()]
        target = self.new_topic(self.topic.partition_count)
        body = {"records": [{name: row[name] for name in ("key", "value", "partition")} for row in rows]}
        sent = self._http(f"/topics/{target}", json.dumps(body).encode(), "application/vnd.kafka.binary.v2+json")
        self.compare("REST v2", Outcome("", sent.status != 200), self._read(target), has_headers=False)
        target = self.new_topic(self.topic.partition_count)
        bodies = [
            {"partition_id": row["partition"], "headers": row["headers"]}
            | {part: {"type": "BINARY", "data": row[part]} for part in ("key", "value")}
            for row in rows
        ]
        cluster_id = self._http("/v3/clusters").json["data"][0]["cluster_id"]
        path = f"/v3/clusters/{cluster_id}/topics/{target}/records"
        sent = self._http(path, "\n".join(map(json.dumps, bodies)).encode())
        self.compare("REST v3", Outcome("", sent.status != 200), self._read(target))

    def judge_replay(self):
        target, trace = self.new_topic(self.topic.partition_count), self.folder / "trace"
        proxy = Running(self.cluster.bootstrap_servers)
        try:
            run_command(["produce", target, "--json", "-b", proxy.address], self.printed(), piece_bytes=1000)
            trace.write_text("".join(proxy.call(lambda: list(proxy.recorded))))
        finally:
            proxy.stop()
        for partition_count in self._target_counts()[:2]:
            with Cluster(topics={target: partition_count}) as other:
                done = run_command(["proxy", "replay", str(trace), "--to", other.bootstrap_servers])
                said = done.out.decode() + done.err if done.status else done.err
                self.compare("replay", Outcome(said), read_topic(other.client_config, target), may_warn=True)

    def judge_routes_onto_the_source(self):
        """Send the records to their own topic. This must be the last route on the topic."""
        printed = self.printed()
        said = {"consume | produce": self.command("produce", self.name, "--json", data=printed).err}
        said["copy"] = self.command("copy", self.name, self.name, "--max-messages", "1").err
        if self.cluster.engine != "kafka":
            body = json.dumps({"topic": self.name, "to": self.name, "dry_run": True}).encode()
            said["console copy"] = str(self._http("/api/records/copy", body).json["findings"])
        for route, text in said.items():
            self.expect(f"{route}: onto its source", "twice" in text, f"it says {text!r}")


@short_transaction_waits()
def judge_all(cluster, seed, folder):
    """Try all routes that the cluster has, and return the faults."""
    judge = Judge(cluster, seed, folder)
    judge.judge_pipes()
    judge.judge_plain_pipe()
    judge.judge_copies()
    judge.judge_seeds()
    judge.judge_replay()
    if cluster.engine != "kafka":
        judge.judge_exports()
        judge.judge_console_copy()
        judge.judge_rest()
    judge.judge_routes_onto_the_source()
    assert judge.verdict_count > 25
    return judge.faults
