"""klamm's own restart neither cures a hang unnoticed, nor causes a finding."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.posix("its applications need SIGTERM and a shell")

OUTBOX = Path(__file__).with_name("relays") / "outbox.py"


def explore(tmp_path, reaction, *options, send="touch {run_dir}/{item}.row"):
    command = [sys.executable, "-m", "klamm", "explore", "--json", "found.json", "--quiet", "0.5", *options]
    command += ["--input", send, "--replay", "refused-write:events"]
    done = subprocess.run(
        [*command, "--", sys.executable, OUTBOX, reaction], cwd=tmp_path, capture_output=True, text=True
    )
    assert done.returncode in (0, 1), done.stderr
    return done.returncode, json.loads((tmp_path / "found.json").read_text())


def test_a_relay_that_needs_a_restart_is_stuck(tmp_path):
    status, found = explore(tmp_path, "hangs", "--patience", "4")
    (finding,) = found["findings"]
    assert (status, finding["verdict"]) == (1, "stuck")
    assert "until klamm restarted it" in finding["effect"] and "--patience" in finding["effect"]


def test_a_wrong_order_is_reported_and_input_follows_the_restart(tmp_path):
    status, found = explore(tmp_path, "postpones")
    (finding,) = found["findings"]
    assert (status, finding["verdict"], [each["value"] for each in finding["records"]]) == (0, "reordered", [900001])
    steps = [each["text"] for each in finding["timeline"]]
    assert steps.index("klamm sends SIGTERM to the application") < steps.index(
        "the application acknowledges item 900006"
    )


def test_an_application_that_repeats_its_output_at_any_start_is_not_restarted(tmp_path):
    status, found = explore(tmp_path, "retries and forgets", "--exactly-once")
    assert (status, found["runs"][0]["verdict"]) == (0, "passed")
    assert "only if output is missing" in found["notes"][0]


def test_a_last_item_that_is_stored_but_refused_is_no_hang(tmp_path):
    send = """sh -c 'd={run_dir}; [ -e $d/{item}.seen ] || touch $d/{item}.seen $d/{item}.row
        [ {item} != 900006 ] || [ ! -e $d/refused ]'"""
    status, found = explore(tmp_path, "postpones", "--patience", "4", send=send)
    assert (status, found["runs"][0]["verdict"]) == (0, "unfinished")
