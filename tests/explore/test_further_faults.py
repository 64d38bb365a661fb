"""Bugs that need an error status, a long transaction, a batch or a second instance, and what klamm says about them."""

import http.server
import json
import subprocess
import sys
import threading
from pathlib import Path

import pytest

pytestmark = pytest.mark.posix("its applications need SIGTERM and a shell")

HERE = Path(__file__).parent
SEED = (HERE / "apps/orders.toml").read_text()


def explore(folder, *arguments):
    """Return what the command has printed, and the content of its JSON file."""
    command = [sys.executable, "-m", "klamm", "explore", "--json", "found.json", "--quiet", "0.5", *arguments]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    assert done.returncode in (0, 1), done.stderr
    return done, json.loads((folder / "found.json").read_text())


def verdicts(found):
    return {each["fault"]: each["verdict"] for each in found["runs"]}


@pytest.fixture
def api_port(tmp_path):
    class Api(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            if self.path.startswith("/charge/"):
                with (tmp_path / "rows").open("a") as rows:
                    rows.write(f"{self.path}\n")
            self.send_response(200)
            self.end_headers()

        def log_message(self, *_):
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Api) as server:
        threading.Thread(target=server.serve_forever).start()
        yield server.server_address[1]
        server.shutdown()


@pytest.mark.parametrize(
    ("bug", "expected"),
    [
        ("trusts the last request", {"cut-request:api": "lost", "error-status:api": "lost"}),
        ("leaves its batch", {"cut-request:api": "lost"}),
        ("none", {"error-status:api": "passed"}),
    ],
)
def test_the_last_request_for_a_record_fails_while_its_batch_has_further_records(tmp_path, api_port, bug, expected):
    (tmp_path / "orders.toml").write_text(SEED.replace("partitions = 2", "partitions = 1"))
    options = ["--quick", "--seed", "orders.toml", "--before", ": > rows", "--output", "cat rows"]
    options += ["--dependency", f"api=127.0.0.1:{api_port}", *(f"--replay={fault}" for fault in expected)]
    _, found = explore(tmp_path, *options, "--", sys.executable, HERE / "apps/charges.py", "{api:port}", bug)
    assert verdicts(found) == expected


def test_a_quick_search_announces_a_loss_and_does_not_blame_a_commit_that_came_last(tmp_path):
    keys = ["ann", "bob", "eve"] * 2  # all in one partition
    records = [{"key": key, "value": {"id": 700 + number}} for number, key in enumerate(keys)]
    (tmp_path / "seed.json").write_text(
        json.dumps({"topics": [{"name": "orders", "partitions": 2, "records": records}]})
    )
    done, found = explore(tmp_path, "--quick", "--seed", "seed.json", "--", sys.executable, HERE / "apps/payments.py")
    findings = {each["fault"]: each for each in found["findings"]}
    killed = findings["kill-before-write:paid"]
    assert (killed["verdict"], killed["is_cause_known"]) == ("lost", False)
    assert "its second delivery is skipped" in killed["advice"] and " --quick --replay " in killed["replay"]
    assert "klamm explore: found lost kill-before-write:paid\n  klamm held back" in done.stderr
    assert findings["tombstone:orders"]["is_cause_known"]
    assert {"partitions:orders", "broker-down", "restart"} <= {each["subject"] for each in found["gaps"]}


def test_two_relays_without_a_lock_send_a_row_twice(tmp_path):
    relay = (HERE / "relays/outbox.py").read_text().replace("unlink()", "unlink(missing_ok=True)")
    options = ["--quick", "--input", "touch {run_dir}/{item}.row", "--replay", "second-instance"]
    _, found = explore(tmp_path, *options, "--", sys.executable, "-c", relay, "retries")
    assert verdicts(found) == {"second-instance": "duplicated"}
