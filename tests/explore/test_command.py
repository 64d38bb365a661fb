"""`klamm explore` finds an application's bugs, gives no false alarm, and explains what it cannot explore."""

import json
import os
import re
import shlex
import shutil
import socketserver
import subprocess
import sys
import textwrap
import threading
from pathlib import Path
from xml.etree import ElementTree

import pytest
from confluent_kafka import Consumer, TopicPartition

from compat.harness.waiting import wait_until
from klamm.explore.command_run import Setup, new_run
from klamm.explore.history import load_coordinator, requests_of
from klamm.explore.options import Options
from klamm.launch.seed_file import read_seed
from klamm.testing import Cluster
from tests.explore import examples
from tools.docs.explore_picture import GUIDE, PICTURE, write_example

pytestmark = pytest.mark.posix("its applications need SIGTERM and a shell")

EXPLORE = [sys.executable, "-m", "klamm", "explore"]
BILLING = ["--", sys.executable, "billing.py"]
CONNECT = """
import os, time
from confluent_kafka import Producer
producer = Producer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]})
"""


@pytest.fixture
def project(tmp_path):
    return shutil.copytree(Path(__file__).with_name("apps"), tmp_path / "project")


def explore(project, *arguments):
    return subprocess.run([*EXPLORE, *arguments], cwd=project, capture_output=True, text=True, check=False)


def verdicts(project, *arguments):
    """Return the exit status, and the verdict of each fault."""
    done = explore(project, "--seed", "orders.toml", "--json", "found.json", *arguments)
    assert done.returncode in (0, 1), done.stderr
    runs = json.loads((project / "found.json").read_text())["runs"]
    return done.returncode, {each["fault"]: each["verdict"] for each in runs}


def decisive(finding):
    (step,) = (each for each in finding["timeline"] if each["decisive"])
    return step


@pytest.mark.timeout(300)
def test_the_bugs_are_found_explained_replayed_and_accepted(project):
    seed = project / "orders.toml"
    seed.write_text(seed.read_text().replace('"ann"', '"<b>ann"'))
    status, found = verdicts(project, "--html", "found.html", *BILLING)
    assert status == 1
    assert {fault: verdict for fault, verdict in found.items() if verdict in ("lost", "stuck")} == {
        "refused-write:invoices": "lost",
        "kill-before-write:invoices": "lost",
        "tombstone:orders": "stuck",
        "garbage:orders": "stuck",
    }
    assert found["lost-response:invoices"] == "duplicated"
    assert "transaction-timeout" not in found

    findings = {each["fault"]: each for each in json.loads((project / "found.json").read_text())["findings"]}
    held = findings["kill-before-write:invoices"]
    assert "<b>ann" in [each["key"] for each in held["records"]]
    assert "enable.auto.commit=false" in held["advice"]
    assert "klamm kills the application" in [row["text"] for row in held["timeline"]]
    page = (project / "found.html").read_text()
    assert "&lt;b&gt;ann" in page and "<b>ann" not in page
    faults = [row["text"] for row in held["timeline"] if row["is_fault"]]
    assert faults == ["klamm holds back the write", "klamm kills the application"]
    assert decisive(held)["text"].startswith("the application commits offset ")
    assert decisive(findings["lost-response:invoices"])["decisive"] == "This write repeats a record."
    assert "exited with status 1: TypeError" in decisive(findings["tombstone:orders"])["text"]
    texts = [row["text"] for each in findings.values() for row in each["timeline"]]
    assert "klamm writes a record without a value to orders" in texts
    assert not [text for text in texts if re.search(r"\w=|\bNone\b", text.partition(": TypeError")[0])]

    replay = shlex.split(findings["tombstone:orders"]["replay"])[2:]
    done = explore(project, "--accept", "found.json", *replay)
    assert (done.returncode, done.stdout.splitlines()[-1]) == (0, "1 fault: 1 stuck")
    assert "TypeError" in done.stdout


@pytest.mark.timeout(300)
def test_the_corrected_application_loses_nothing(project):
    status, found = verdicts(project, *BILLING, "fixed")
    assert status == 0
    assert {*found.values()} == {"passed", "duplicated", "crashed"}
    assert (found["refused-write:invoices"], found["second-member"]) == ("crashed", "passed")


def test_the_example_of_the_manual_prints_what_the_manual_and_the_readme_show(tmp_path):
    write_example(tmp_path)
    done = explore(tmp_path, "--seed", "orders.toml", "--replay", "refused-write:invoices", *BILLING)
    printed = re.search(r"lost refused-write.*?billing.py\n", done.stdout, re.DOTALL)[0]
    printed = re.sub(r'{"order".*', '{"order": 101, "cents": 350}', printed)  # either partition can be read first
    printed = printed.replace(shlex.quote(sys.executable), "python")
    assert printed in GUIDE.read_text("utf-8")
    pictured = "".join(f"{line.text}\n" for line in ElementTree.parse(PICTURE).iterfind("{*}text"))
    assert printed in re.sub(r'{"order".*', '{"order": 101, "cents": 350}', pictured)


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


def test_duplicates_fail_with_exactly_once(project):
    arguments = ["--exactly-once", "--replay", "kill-after-write:invoices", *BILLING, "fixed"]
    assert verdicts(project, *arguments) == (1, {"kill-after-write:invoices": "duplicated"})


def test_a_check_judges_output_that_is_not_in_kafka(project):
    check = 'test "$(sort -u "$KLAMM_RUN_DIR/orders" | wc -l)" -eq 6'
    replays = ["--replay", "kill-after-commit", "--replay", "kill-before-commit"]
    command = [sys.executable, "sink.py", "--password", "hunter2"]
    found = verdicts(project, "--check", check, "--jobs", "2", *replays, "--", *command)
    assert "hunter2" not in (project / "found.json").read_text()
    assert found == (1, {"kill-after-commit": "lost", "kill-before-commit": "passed"})


def test_a_sink_that_swallows_an_error_of_its_database_is_explored_from_a_settings_file(project):
    class Database(socketserver.StreamRequestHandler):
        def handle(self):
            if row := self.rfile.readline():
                with (project / "rows").open("ab") as rows:
                    rows.write(row)
                self.wfile.write(b"stored")

    with socketserver.TCPServer(("127.0.0.1", 0), Database) as database:
        (project / "explore.toml").write_text(
            f'command = [{json.dumps(sys.executable)}, "store.py", "{{db:port}}"]\nseed = "orders.toml"\n'
            'before = ": > rows"\noutput = "cat rows"\nquiet = 0.5\njson = "found.json"\nhtml = "found.html"\n'
            f'[dependencies]\ndb = "127.0.0.1:{database.server_address[1]}"\n'
        )
        threading.Thread(target=database.serve_forever).start()
        try:
            done = explore(project.parent, "--config", "project/explore.toml", "--replay", "cut-request:db")
        finally:
            database.shutdown()
    assert done.returncode == 1, done.stdout + done.stderr
    (finding,) = json.loads((project / "found.json").read_text())["findings"]
    (row,) = (each["value"] for each in finding["records"])
    offset, partition = row["column3"] - 100, row["column4"]
    assert decisive(finding)["text"] == f"the application commits offset {offset + 1} in {partition}"
    assert decisive(finding)["decisive"] == f"This commit passes offset {offset} of {partition}, whose output is lost."
    page = (project / "found.html").read_text()
    assert "Dependencies" in page and "hunter2" not in page


@pytest.mark.skipif(sys.platform != "linux", reason="klamm counts a shell's processes in /proc")
def test_a_process_that_dies_below_its_shell_is_restarted_and_its_exception_is_shown(project):
    script = f"{shlex.quote(sys.executable)} billing.py fixed & sleep 600; wait"
    found = verdicts(project, "--quiet", "0.5", "--replay", "refused-write:invoices", "--", "sh", "-c", script)
    assert found == (0, {"refused-write:invoices": "crashed"})
    (finding,) = json.loads((project / "found.json").read_text())["findings"]
    assert "KafkaException" in finding["output"][-1] and "KafkaException" in decisive(finding)["text"]


def test_a_partial_batch_that_is_written_at_shutdown_is_not_stuck(project):
    arguments = ["--patience", "4", "--replay", "markers-and-gaps:orders", "--", sys.executable, "batches.py"]
    assert verdicts(project, *arguments) == (0, {"markers-and-gaps:orders": "passed"})


def test_a_share_consumer_with_heartbeats_is_explored(project):
    arguments = ["--ignore", "ticks", "--replay", "lost-response:invoices", "--", sys.executable, "shared.py"]
    assert verdicts(project, *arguments) == (0, {"lost-response:invoices": "duplicated"})


def test_a_job_that_leaves_its_input_for_the_next_start_loses_nothing(project):
    found = verdicts(project, "--replay", "refused-write:invoices", "--", sys.executable, "batches.py", "job")
    assert found == (0, {"refused-write:invoices": "passed"})


def test_the_observations_of_a_clean_run_are_shown(project):
    script = f"for number in range(12):\n{textwrap.indent(CONNECT, ' ')} producer.produce('ticks', str(number))\n"
    done = explore(project, "--json", "found.json", "--", sys.executable, "-c", f"{script} producer.flush()")
    (observation,) = json.loads((project / "found.json").read_text())["observations"]
    assert observation["kind"] == "producer-per-message"
    assert f"Without any fault: {observation['text']}" in " ".join(done.stdout.split())


def test_an_interrupted_search_reports_the_faults_that_it_has_tried(project):
    before = "echo >> runs; if [ $(wc -l < runs) -eq 5 ]; then touch waiting; sleep 600; fi"  # after 3 clean runs
    replays = ["--replay", "kill-after-write:invoices", "--replay", "kill-after-commit"]
    command = [*EXPLORE, "--seed", "orders.toml", "--before", before, *replays, *BILLING, "fixed"]
    with subprocess.Popen(command, cwd=project, stdout=subprocess.PIPE, text=True) as exploring:
        try:
            wait_until((project / "waiting").exists, timeout_s=90)
            exploring.terminate()
            output, _ = exploring.communicate(timeout=30)
        finally:
            exploring.kill()
    assert exploring.returncode == 130
    assert "Faults not tried: 1." in output and output.endswith("1 fault: 1 duplicated\n")


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["--", "no-such-program"], "cannot run no-such-program: No such file or directory"),
        (["--", sys.executable, "-c", "import shop"], "No module named 'shop'"),
        (["--", "true"], "has exited before it has connected"),
        (["--start-timeout", "1", "--", "sleep", "600"], "has not connected within 1 s"),
        (
            ["--start-timeout", "5", "--patience", "1", "--", sys.executable, "-c",
             f"{CONNECT}while True: producer.produce('ticks', 'x'); producer.flush(); time.sleep(0.05)"],
            "has not come to rest",
        ),
        (["--before", "echo no database; false", "--", "true"], "no database"),
        (["--seed", "missing.toml", "--", "true"], "missing.toml"),
        (["--accept", "billing.py", "--", "true"], "--accept billing.py: line 1 needs a verdict"),
        (["--seed", "orders.toml", "--json", "orders.toml", "--", "true"], "would overwrite orders.toml"),
        (["--quiet", "soon", "--", "true"], "--quiet must be above 0"),
    ],
)  # fmt: skip
def test_what_cannot_be_explored_is_explained(project, arguments, message):
    done = explore(project, *arguments)
    assert done.returncode == 2
    assert message in done.stderr and "klamm/explore" not in done.stderr


def is_alive(pid):
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    stat = Path(f"/proc/{pid}/stat")
    return not stat.exists() or ") Z " not in stat.read_text()


def test_sigterm_does_not_wait_for_a_shell_command(project):
    with subprocess.Popen([*EXPLORE, "--before", "touch began; sleep 600", "--", "true"], cwd=project) as exploring:
        try:
            wait_until((project / "began").exists)
            exploring.terminate()
            assert exploring.wait(30) == 130
        finally:
            exploring.kill()


def test_no_process_outlives_a_killed_exploration(project):
    script, pids = "sleep 600 & echo $$ $! > pids; wait", project / "pids"
    with subprocess.Popen([*EXPLORE, "--", "sh", "-c", script], cwd=project) as exploring:
        try:
            wait_until(lambda: pids.exists() and pids.read_text().endswith("\n"))
            shell, child = map(int, pids.read_text().split())
            assert is_alive(shell) and is_alive(child)
        finally:
            exploring.kill()
    wait_until(lambda: not is_alive(shell) and not is_alive(child))


def test_a_topic_with_limits_leaves_a_gap_and_the_other_faults_still_run(project):
    seed = project / "orders.toml"
    limits = 'config = { "max.message.bytes" = "100000", "min.compaction.lag.ms" = "3600000" }\nreplication_factor = 1'
    seed.write_text(seed.read_text().replace('name = "orders"', f'name = "orders"\n{limits}'))
    expected = {"large-records:orders": "not_reached", "compacted-batch:orders": "passed"}
    expected["broker-removed"] = "not_reached"
    assert verdicts(project, *(f"--replay={fault}" for fault in expected), *BILLING, "fixed") == (0, expected)
    assert "orders has too few replicas" in (project / "found.json").read_text()


def test_settings_that_suit_only_one_broker_leave_a_gap(project):
    expected = {"leader-change": "not_reached", "lost-response:invoices": "duplicated"}
    replays = [f"--replay={fault}" for fault in expected]
    assert verdicts(project, "--override", "node.id=5", *replays, *BILLING, "fixed") == (0, expected)


def test_a_command_for_an_earlier_release_keeps_its_own_port_variable(project, monkeypatch):
    monkeypatch.setenv("KLAMM_PORT", "1234")
    assert "port 1234." in explore(project, "--before", 'echo "port $KLAMM_PORT."; false', "--", "true").stderr


def test_a_second_broker_does_not_give_the_application_a_list_of_addresses(project):
    script = 'case "$KAFKA_BOOTSTRAP_SERVERS" in *,*) exit 1;; esac; exec "$0" billing.py fixed'
    status, found = verdicts(project, "--replay", "leader-change", "--", "sh", "-c", script, sys.executable)
    assert status == 0 and found["leader-change"] in ("passed", "duplicated")


@pytest.mark.soak("waits long for timeouts")
def test_a_service_that_starts_slowly_beside_a_fast_one_is_not_stuck(project):
    fast = f"{CONNECT}producer.list_topics()\ntime.sleep(600)"
    slow = shlex.join(["sh", "-c", 'sleep 5; exec "$0" billing.py fixed', sys.executable])
    options = ["--patience", "2s", "--quiet", "1s", "--service", f"slow={slow}", "--replay", "garbage:orders"]
    assert verdicts(project, *options, "--", sys.executable, "-c", fast) == (0, {"garbage:orders": "passed"})


def test_a_second_stop_signal_does_not_abort_the_clean_up():
    script = """
import signal
from klamm.system.processes import interrupt_once_on_stop
interrupt_once_on_stop()
try:
    signal.raise_signal(signal.SIGTERM)
except KeyboardInterrupt:
    signal.raise_signal(signal.SIGTERM)
    print("cleaned up")
"""
    assert subprocess.check_output([sys.executable, "-c", script], text=True) == "cleaned up\n"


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
    (project / "known.txt").write_text("lost large-records:orders")  # the verdict of klamm 0.2
    arguments = ["--accept", "known.txt", "--replay", "large-records:orders", "--", sys.executable, "-c"]
    assert verdicts(project, *arguments, CONNECT + script)[0] == 0


def test_the_coordinator_is_loaded_before_an_application_meets_a_strict_cluster():
    with Cluster(config={"klamm.lenient": "false"}) as cluster:
        load_coordinator(cluster)
        consumer = Consumer(cluster.client_config | {"group.id": "billing"})
        consumer.committed([TopicPartition("orders", 0)], timeout=30)
        consumer.close()
        lookups = [each for each in requests_of(cluster, "FindCoordinator") if each.client_id == "rdkafka"]
    assert lookups and not any(each.errors for each in lookups)


@pytest.mark.parametrize(("api", "is_stuck"), [("JoinGroup", False), ("Fetch", True)])
def test_an_application_that_waits_for_a_rebalance_gets_more_time(project, api, is_stuck):
    command = [sys.executable, str(project / "billing.py"), "fixed"]
    options = Options({"billing": command}, read_seed(str(project / "orders.toml")), patience_s=0.2, quiet_s=0.1)
    behaviour = examples.BILLING._replace(startup_s=0, pause_s=0, commit_delay_s=0)
    with new_run(Setup(options, behaviour), threading.Event()) as run:
        held = run.cluster.fault(
            "hold", api=api, side="request", times=0, **{"group": "billing"} if not is_stuck else {}
        )
        run.begin()
        run.cluster.wait(fault=held, timeout=60)
        other = Consumer(run.cluster.client_config | {"group.id": "other"})  # it has the same client id
        other.subscribe(["orders"])
        wait_until(lambda: any("other" in each.groups for each in requests_of(run.cluster, "SyncGroup")))
        other.close()
        run.until(bool, 30 if is_stuck else 1)
        assert run.is_stuck == is_stuck
