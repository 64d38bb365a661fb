"""`klamm explore` finds the bugs that need several failures, a removed broker or concurrent input."""

import json
import shlex
import sys

import pytest

from tests.explore.commands import CONNECT, verdicts

pytestmark = pytest.mark.posix("its applications need SIGTERM and a shell")


def test_the_harder_failures_find_bugs_that_one_refused_write_does_not(project):
    seed = project / "orders.toml"
    seed.write_text(seed.read_text().replace("partitions = 2", "partitions = 1"))
    expected = {
        "refused-write:invoices": "passed",
        "refused-write-and-commit:invoices": "lost",
        "replicas-down:invoices": "lost",
        "fenced-member": "stuck",
    }
    replays = [f"--replay={fault}" for fault in expected]
    assert verdicts(project, "--outage", "1", "--patience", "5", *replays, "--", sys.executable, "fragile.py") == (
        1,
        expected,
    )


def test_input_follows_the_removal_of_a_broker_even_in_a_small_seed(project):
    (project / "orders.toml").write_text('[[topics]]\nname = "orders"\nrecords = [{ value = "a" }, { value = "b" }]')
    found = verdicts(project, "--patience", "8", "--replay", "broker-removed", "--", sys.executable, "fragile.py")
    assert found == (1, {"broker-removed": "stuck"})
    (finding,) = json.loads((project / "found.json").read_text())["findings"]
    assert [each["value"] for each in finding["records"]] == ["b"]


@pytest.mark.soak("waits long for timeouts")
def test_each_group_is_fenced(project):
    services = ["--service", f"billing={shlex.quote(sys.executable)} billing.py fixed"]
    found = verdicts(project, *services, "--replay", "fenced-member", "--", sys.executable, "fragile.py")
    assert found == (1, {"fenced-member": "stuck"})
    (finding,) = json.loads((project / "found.json").read_text())["findings"]
    assert sum("with ILLEGAL_GENERATION" in step["text"] for step in finding["timeline"]) == 2


SHOP = """
import http.server, threading
seen, busy, has_overlapped = set(), [], threading.Event()
class Shop(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        if os.environ["BUG"] == "hangs" and self.path not in seen and busy:
            seen.add(self.path)
            has_overlapped.set()
            return time.sleep(6)
        holder = Shop if os.environ["BUG"] == "shares" else self
        holder.item = self.path
        busy.append(self)
        if len(busy) > 1:
            has_overlapped.set()
        if os.environ["BUG"] and self.path == "/900002":
            has_overlapped.wait(2)  # on a slow machine, the other callers need longer than klamm delays the write
        producer.produce("visits", "begun")
        producer.flush()
        busy.pop()
        producer.produce("bookings", holder.item)
        producer.flush()
        self.send_response(200)
        self.end_headers()
http.server.ThreadingHTTPServer(("127.0.0.1", int(os.environ["KLAMM_PORT"])), Shop).serve_forever()
"""


@pytest.mark.parametrize(
    ("bug", "expected"),
    [
        ("shares", (1, "lost")),
        ("", (0, "passed")),
        pytest.param("hangs", (0, "unfinished"), marks=pytest.mark.soak("waits long for timeouts")),
    ],
)
def test_concurrent_items_show_a_shared_variable_and_a_call_that_hangs(project, bug, expected):
    send = "import http.client; (c := http.client.HTTPConnection('127.0.0.1', {port})).request('GET', '/{item}')"
    arguments = ["--input", shlex.join([sys.executable, "-S", "-c", f"{send}; c.getresponse()"]), "--quiet", "0.5"]
    arguments += ["--patience", "5" if bug == "shares" else "30"]  # a loss takes this long to show
    arguments += [
        "--env",
        f"BUG={bug}",
        "--replay",
        "concurrent-items",
        "--",
        sys.executable,
        "-c",
        CONNECT + SHOP,
    ]
    status, found = verdicts(project, *arguments)
    assert (status, found["concurrent-items"]) == expected


@pytest.mark.soak("waits long for timeouts")
def test_a_consumer_that_never_commits_and_stops_fetching_is_stuck(project):
    script = """
from confluent_kafka import Consumer, TopicPartition
config = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"], "group.id": "none", "enable.auto.commit": False}
consumer = Consumer(config | {"queued.min.messages": 1, "queued.max.messages.kbytes": 1, "fetch.queue.backoff.ms": 1})
consumer.assign([TopicPartition("orders", index, 0) for index in range(2)])
while True:
    if (record := consumer.poll(0.1)) is not None:
        if record.headers():
            consumer.pause(consumer.assignment())
        else:
            producer.produce("copies", record.value())
            producer.flush()
"""
    found = verdicts(project, "--replay", "large-records:orders", "--", sys.executable, "-c", CONNECT + script)
    assert found == (1, {"large-records:orders": "stuck"})
    (project / "known.txt").write_text("lost large-records:orders")
    arguments = ["--accept", "known.txt", "--replay", "large-records:orders", "--", sys.executable, "-c"]
    assert verdicts(project, *arguments, CONNECT + script)[0] == 1, "an entry hides only the verdict that it names"
