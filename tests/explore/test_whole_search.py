"""A whole search finds an application's bugs, explains them, and gives the commands that replay them."""

import json
import re
import shlex

import pytest

from tests.explore.commands import BILLING, decisive, explore, verdicts

pytestmark = pytest.mark.posix("its applications need SIGTERM and a shell")


@pytest.mark.timeout(600)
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
