"""The options of `klamm explore` decide what counts as output and as a failure, and its report shows what it saw."""

import json
import re
import shlex
import socketserver
import sys
import textwrap
import threading
from xml.etree import ElementTree

import pytest

from tests.explore.commands import BILLING, CONNECT, decisive, explore, verdicts
from tools.docs.explore_picture import GUIDE, PICTURE, write_example

pytestmark = pytest.mark.posix("its applications need SIGTERM and a shell")


def test_the_example_of_the_manual_prints_what_the_manual_and_the_readme_show(tmp_path):
    write_example(tmp_path)
    done = explore(tmp_path, "--seed", "orders.toml", "--replay", "refused-write:invoices", *BILLING)
    printed = re.search(r"lost refused-write.*?billing.py\n", done.stdout, re.DOTALL)[0]
    printed = re.sub(r'{"order".*', '{"order": 101, "cents": 350}', printed)  # either partition can be read first
    printed = printed.replace(shlex.quote(sys.executable), "python")
    assert printed in GUIDE.read_text("utf-8")
    pictured = "".join(f"{line.text}\n" for line in ElementTree.parse(PICTURE).iterfind("{*}text"))
    assert printed in re.sub(r'{"order".*', '{"order": 101, "cents": 350}', pictured)


def test_duplicates_fail_with_exactly_once(project):
    arguments = ["--exactly-once", "--replay", "kill-after-write:invoices", *BILLING, "fixed"]
    assert verdicts(project, *arguments) == (1, {"kill-after-write:invoices": "duplicated"})


@pytest.mark.parametrize(("mode", "expected"), [("hasty", (1, "lost")), ("patient", (0, "passed"))])
def test_the_registry_fails_once(project, mode, expected):
    schema = """[[schemas]]\nsubject = "orders-value"\ntype = "JSON"\nschema = '{"type": "object"}'\n"""
    (project / "orders.toml").write_text(schema + (project / "orders.toml").read_text())
    arguments = ["--registry", "0", "--quiet", "0.5", "--replay", "registry-error"]
    status, found = verdicts(project, *arguments, "--", sys.executable, "typed.py", mode)
    assert (status, found["registry-error"]) == expected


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


def test_the_observations_of_a_clean_run_are_shown(project):
    script = f"for number in range(12):\n{textwrap.indent(CONNECT, ' ')} producer.produce('ticks', str(number))\n"
    done = explore(project, "--json", "found.json", "--", sys.executable, "-c", f"{script} producer.flush()")
    (observation,) = json.loads((project / "found.json").read_text())["observations"]
    assert observation["kind"] == "producer-per-message"
    assert f"Without any fault: {observation['text']}" in " ".join(done.stdout.split())


def test_placeholders_and_their_variables_need_no_other_option(project, monkeypatch):
    monkeypatch.setenv("KLAMM_PORT", "1")
    before = '[ {port} = "$KLAMM_PORT" ] && [ -d "{state_dir}" ] && echo "{other}" ${port}kept; false'
    assert "{other} kept" in explore(project, "--before", before, "--", "true").stderr
