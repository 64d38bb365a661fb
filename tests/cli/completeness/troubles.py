"""Runs the readings on a healthy cluster and again after a failure, and compares the results.

A command's time is counted instead of measured: its pauses and its waits for a frozen broker only advance a clock.
For a route, the requests to a frozen broker are counted.
"""

import base64
import http.client
import json
import re
import sys
import threading
import time
from contextlib import ExitStack, closing, contextmanager
from typing import NamedTuple
from unittest.mock import patch
from urllib.parse import urlsplit

from compat.features.commands.in_process import klamm
from compat.features.commands.other_clients import join_group, leave_group
from compat.harness.waiting import wait_until
from klamm.cli.client_access import access_from, read_settings
from klamm.cli.connecting import open_client, parse_bootstrap
from klamm.client import topics
from klamm.client.wire_client import WireClient
from klamm.console.cluster import CLIENT_ID, WATCHING_CLIENT_ID
from klamm.server.cluster_client import ClusterClient
from klamm.server.shares import state_client
from klamm.testing import Cluster
from tests.cli.completeness.readings import GROUPS

TIMEOUT_S = 10
SAME, SAYS_SO, SILENT, LATE = "same", "says so", "different, and does not say why", "late"
ONLY_WARNS = "says what is missing, but has status 0"
CRASH, FALSE_WARNING = "crashes", "warns although nothing is missing, or of something else"
MAY_NOT_CHECK = re.compile(r"klamm: .* may be missing.*, because broker \d is down, and this user may not check .*")
"""An ordinary user cannot find out whether a broker had the only replica of a coordinator's partition."""
_CRASH = re.compile(r"Traceback|status 500")
_TIMED_OUT = "no response .*in time|does not respond|cannot be read"
_OFFLINE_CAUSES = {
    "orders": r"orders-\d|partitions that have no leader",
    "__consumer_offsets": "__consumer_offsets|The coordinator is not available",
    "_schemas": "_schemas|[Rr]egistry",
}
SCHEMA = {"type": "record", "name": "Payment", "fields": [{"name": "cents", "type": "int"}]}
CONFIG = {
    "offsets.topic.num.partitions": 3,
    "transaction.state.log.num.partitions": 3,
    "share.coordinator.state.topic.num.partitions": 3,
    "delegation.token.secret.key": "judge",
    "broker.session.timeout.ms": 600_000,  # only a control fences a broker
}
PERMISSIONS = [
    "--allow-principal alice --allow-principal bob --topic orders --topic payments --topic refunds --operation read",
    "--allow-principal alice --topic refunds --operation write",
    "--allow-principal alice --operation read --group reader --group sharer "
    + " ".join(f"--group {name}" for name in GROUPS),
    "--allow-principal bob --cluster --operation alter",
]
"""The commands' ordinary user is alice. The console's is bob, because it requires ALTER on the cluster."""
_ROUTINE = re.compile(
    r"klamm: this is a dry run.*|Consumer group .* has no active members.|Processed a total of \d+ messages"
)


class Trouble(NamedTuple):
    """What happens to a broker. It has the only replica of some partitions of the topic `offline`."""

    action: str
    broker: int
    offline: str = ""
    is_fenced: bool = True

    def __str__(self):
        unfenced = "" if self.is_fenced else " unfenced"
        return f"{self.offline} offline" if self.offline else f"{self.action} {self.broker}{unfenced}"

    @property
    def hides_data(self):
        return bool(self.offline) or not self.is_fenced

    @property
    def cause(self):
        """The pattern of the complaints that can explain a missing part of a result."""
        if not self.is_fenced:
            return _TIMED_OUT
        return _OFFLINE_CAUSES.get(self.offline, self.offline or "(?!)")

    @property
    def broker_cause(self):
        """The pattern of the complaints that name the broker. `cluster status` does that in its table."""
        return rf"broker {self.broker}\b|\Astatus 1\Z" + ("" if self.is_fenced else f"|{_TIMED_OUT}")


class Result(NamedTuple):
    """`complaint` has the warnings and errors.

    `silent_s` is how long a command has waited before the first one. `timeouts` is how often a route has waited for a
    frozen broker.
    """

    output: str
    complaint: str
    silent_s: float = 0
    timeouts: int = 0


def verdict(reading, expected, result, cause):
    """Compare a result with the healthy cluster's. Only a failure whose text matches `cause` excuses a difference.

    A warning is enough for Kafka's tools, which keep Kafka's statuses, and for a user who may not check whether
    anything is missing. A route must fail whenever it names a gap.
    """
    if _CRASH.search(result.complaint):
        return CRASH
    if result.silent_s > TIMEOUT_S * 1.25 or (result.silent_s >= TIMEOUT_S and not result.complaint):
        return LATE  # the margin is for the last pause
    if result.timeouts > (2 if '"error"' in result.complaint and '"incomplete"' not in result.complaint else 1):
        return LATE  # before a route fails, it retries once, because another broker may have taken over
    known_lines = expected.complaint.splitlines()
    news = "\n".join(line for line in result.complaint.splitlines() if line not in known_lines)
    is_different = reading.stable_lines(result.output) != reading.stable_lines(expected.output)
    if re.search(cause, news):
        may_only_warn = reading.line.startswith("kafka-") or MAY_NOT_CHECK.search(news)
        has_failed = re.search(r"(?m)^status \d+$", result.complaint)
        return SAYS_SO if has_failed or may_only_warn or not (is_different or reading.is_route) else ONLY_WARNS
    if is_different:
        return SILENT
    if not news:
        return SAME
    return SAYS_SO if MAY_NOT_CHECK.fullmatch(news) else FALSE_WARNING


class CountingClock:
    def __init__(self, skips_pauses):
        self.skipped_s = self.silent_s = 0.0
        self._skips_pauses = skips_pauses

    def monotonic(self):
        return time.monotonic() + self.skipped_s

    def sleep(self, seconds):
        (self.skip if self._skips_pauses else time.sleep)(seconds)

    def skip(self, seconds):
        self.skipped_s += seconds
        if not complaint_in(sys.stderr.getvalue()):
            self.silent_s += seconds


def complaint_in(stderr):
    return _ROUTINE.sub("", stderr).strip()


class Shop:
    """Three brokers with records, a transaction, a schema, and a group of each type."""

    def __init__(self, cluster, folder):
        self.cluster, self._folder, self._trouble = cluster, folder, None
        self.urls, self._broker = cluster.nodes[1].urls, 3
        (folder / "payment.avsc").write_text(json.dumps(SCHEMA))
        for user in "admin", "alice", "bob":
            (folder / user).write_text(
                f"request.timeout.ms={TIMEOUT_S * 1000}\nsecurity.protocol=SASL_PLAINTEXT\n"
                "sasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config=org.apache.kafka.common.security.scram."
                f'ScramLoginModule required username="{user}" password="{user}-secret";\n'
            )

    def fill(self):
        self.cluster.produce("orders", records=[{"partition": n % 3, "value": f"order {n}"} for n in range(9)])
        self.cluster.produce("orders", "order 9", partition=2, transaction="committed")
        self.change("schemas register payments-value {schema_file} --registry {registry}")
        self.cluster.produce("payments", {"cents": 5}, value_schema="payments-value")
        for group, group_type in GROUPS.items():
            if group_type != "classic":
                server, login = self.cluster.nodes[1].bootstrap_servers, self._admin_access().login
                join_group(server, group_type, group, "orders", login)
                leave_group(server, group_type, group, login)
            self.change(f"groups seek {group} --to 1 --topic orders --topic payments")
        for permission in PERMISSIONS:
            self.change(f"acls create {permission}")
        self.change("quotas set --client-id other producer_byte_rate=1000000")
        self.change("kafka-configs --alter --group sharer --add-config share.auto.offset.reset=earliest")
        self.rewind_reader()

    def _admin_access(self):
        return access_from(read_settings(str(self._folder / "admin")))

    def rewind_reader(self):
        self.cluster.seek("reader", "orders", to="earliest")
        self.command("groups delete sharer", "admin")  # it does not exist before the first reading

    def change(self, line):
        result = self.command(line, "admin")
        assert not result.complaint, result

    def prepare(self, trouble):
        """Leave two of three partitions of the topic, or its only one, with a single replica."""
        self.urls, self._broker = self.cluster.nodes[2 if trouble.broker == 1 else 1].urls, trouble.broker
        if not trouble.offline:
            return
        with open_client(parse_bootstrap(self.cluster.bootstrap_servers), self._admin_access(), 30) as client:
            (topic,) = client.run(topics.list_topics([trouble.offline]))
            targets = {(topic.name, each.index): [trouble.broker] for each in topic.partitions[-2:]}
            assert not client.run(topics.reassign(targets))
            wait_until(lambda: not client.run(topics.list_reassignments()))

    def begin(self, trouble):
        options = {} if trouble.is_fenced else {"failover": False}
        self.cluster.node(trouble.broker, trouble.action, **options)
        self._trouble = trouble

    def read(self, reading, *, is_admin):
        if reading.is_route:
            return self.route(reading.line.format(broker=self._broker), "admin" if is_admin else "bob")
        return self.command(reading.line, "admin" if is_admin else "alice")

    def command(self, line, user):
        names = {"registry": self.urls["registry"], "schema_file": self._folder / "payment.avsc"}
        words = [word.format(no_commits="enable.auto.commit=false", **names) for word in line.split()]
        words += ["--bootstrap-server", self.cluster.bootstrap_servers, "--command-config", str(self._folder / user)]
        words += [] if line.startswith("kafka-") else ["--timeout", str(TIMEOUT_S)]
        with self._counting_time() as clock:
            done = klamm(*words)
        printed_errors = re.findall(r"(?m)^Error.*|-> ERROR.*", done.out)  # Kafka's tools print some to stdout
        complaints = [complaint_in(done.err), *printed_errors, f"status {done.status}" if done.status else ""]
        return Result(done.out, "\n".join(filter(None, complaints)), clock.silent_s)

    @contextmanager
    def _counting_time(self):
        trouble, read = self._trouble, WireClient._read
        clock = CountingClock(skips_pauses=trouble is not None and trouble.hides_data)
        is_frozen = trouble is not None and trouble.action == "pause"
        frozen = parse_bootstrap(self.cluster.nodes[trouble.broker].bootstrap_servers)[0].port if is_frozen else None

        def read_unless_frozen(client, size):
            if threading.current_thread() is threading.main_thread() and client._socket.getpeername()[1] == frozen:
                clock.skip(client._socket.gettimeout())
                raise TimeoutError
            return read(client, size)

        with (
            patch("klamm.cli.connecting.time", clock),
            patch.object(WireClient, "_read", read_unless_frozen),
            patch("klamm.client.bootstrap._HEAD_START_S", 0.1 if is_frozen else TIMEOUT_S),  # its threads really wait
        ):
            yield clock

    @contextmanager
    def _counting_timeouts(self):
        """Collect the requests that the console sends to a frozen broker."""
        trouble, send, requests = self._trouble, ClusterClient._send, []
        frozen = trouble.broker if trouble is not None and trouble.action == "pause" else None

        def counting_send(client, destination, request, newest):
            if destination == frozen and client._client_id in (CLIENT_ID, WATCHING_CLIENT_ID):
                requests.append(request)
            return send(client, destination, request, newest)

        with patch.object(ClusterClient, "_send", counting_send):
            yield requests

    def route(self, path, user):
        login = base64.b64encode(f"{user}:{user}-secret".encode()).decode()
        connection = http.client.HTTPConnection(urlsplit(self.urls["console"]).netloc, timeout=120)
        with closing(connection), self._counting_timeouts() as unanswered:
            connection.request("GET", path, headers={"Authorization": f"Basic {login}"})
            response = connection.getresponse()
            if path.startswith("/api/live") and response.status == 200:  # it never ends, so take its first event
                body = next(line for line in response if line.startswith(b"data:")).decode()
            else:
                body = response.read().decode()
        complaints = re.findall(r'"(?:warnings": ?\[|incomplete": ?\[|error": ?|problem": ?)"[^"]*', body)
        complaints += response.headers.get_all("Warning", [])
        if response.status != 200:
            complaints = [*(complaints or [body]), f"status {response.status}"]
        elif path.startswith("/api/live") and '"error":' in body:  # an event has no other way to fail
            complaints.append("status 503")
        return Result(body, "\n".join(complaints), timeouts=len(unanswered))


@contextmanager
def open_shop(folder):
    declared = {"topics": {"orders": 3, "payments": 1, "refunds": 1}, "groups": GROUPS, "config": CONFIG}
    with ExitStack() as stack:
        # No setting shortens these waits, and the readings would sit through dozens of them.
        stack.enter_context(patch("klamm.server.cluster_client._RETRIES_MS", 500))
        stack.enter_context(patch("klamm.console.cluster._TIMEOUT_MS", 3000))
        # The console would still show the observations from before the failure.
        stack.enter_context(patch("klamm.console.observations._KEPT_FACTOR", 0))
        cluster = Cluster(brokers=3, controllers=1, secure="scram,acl", http=True, process=False, **declared)
        shop = Shop(stack.enter_context(cluster), folder)
        shop.fill()
        yield shop


def judge(shop, trouble, readings, *, is_admin):
    """Return each reading's verdict, and its result after the failure."""
    shop.prepare(trouble)
    expected = [shop.read(reading, is_admin=is_admin) for reading in readings]
    assert not is_admin or not any(result.complaint for result in expected), expected
    shop.rewind_reader()
    shop.begin(trouble)
    # A broker would try for 20 s to read the offline state of a share group.
    attempts = 2 if trouble.offline == "__share_group_state" else state_client.ATTEMPTS
    with patch.object(state_client, "ATTEMPTS", attempts):
        results = [shop.read(reading, is_admin=is_admin) for reading in readings]
    verdicts = {}
    for reading, before, after in zip(readings, expected, results, strict=True):
        cause = trouble.broker_cause if reading.is_about_brokers else trouble.cause
        verdicts[reading] = verdict(reading, before, after, cause), after
    return verdicts
